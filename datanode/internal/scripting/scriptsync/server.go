package scriptsync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/internal/peer/scriptcopy"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// settleTimeout limits the wait of awaitSettled, which polls at settlePoll. Config.TimeoutScale multiplies it.
	settleTimeout = answerTimeout / 2
	settlePoll    = 2 * time.Millisecond
	// A node stops once its scripts haven't been needed for lingerQuiet, and at the latest after lingerMax.
	lingerQuiet = time.Second
	lingerMax   = 5 * time.Second
)

// Server implements atollpb.ScriptsServer.
type Server struct {
	atollpb.UnimplementedScriptsServer
	Syncer *Syncer
}

// List implements atollpb.ScriptsServer. It includes the namespaces whose scripts are still on their way to this node.
func (server Server) List(ctx context.Context, request *atollpb.ScriptsRequest) (*atollpb.ScriptsList, error) {
	s := server.Syncer
	if err := s.checkRecipient(request); err != nil {
		return nil, err
	}
	s.awaitSettled(ctx, allNamespaces, request.Revision)
	s.markNeeded()
	s.mu.Lock()
	arriving := slices.Collect(maps.Keys(s.pending))
	s.mu.Unlock()
	return &atollpb.ScriptsList{NamespaceIds: append(arriving, s.caches.Namespaces()...)}, nil
}

// Fetch implements atollpb.ScriptsServer.
func (server Server) Fetch(request *atollpb.ScriptsRequest, stream grpc.ServerStreamingServer[atollpb.ScriptsFrame]) error {
	s := server.Syncer
	if err := s.checkRecipient(request); err != nil {
		return err
	}
	s.awaitSettled(stream.Context(), request.NamespaceId, request.Revision)
	s.markNeeded()
	cache := s.caches.Find(request.NamespaceId)
	if cache == nil {
		return stream.Send(&atollpb.ScriptsFrame{})
	}
	state, scripts := cache.Export(scriptcopy.Version{Created: request.KnownCreated, Changed: request.KnownChanged})
	if err := stream.Send(&atollpb.ScriptsFrame{Created: state.Created, Changed: state.Changed, Flushed: state.Flushed}); err != nil {
		return err
	}
	for copied := range scripts {
		if err := stream.Send(&atollpb.ScriptsFrame{Source: copied.Source, Loaded: copied.Loaded, Pinned: copied.Pinned}); err != nil {
			return err
		}
		s.markNeeded()
	}
	return nil
}

// Flush implements atollpb.ScriptsServer.
func (server Server) Flush(_ context.Context, request *atollpb.ScriptsRequest) (*atollpb.ScriptsFlushed, error) {
	s := server.Syncer
	if err := s.checkRecipient(request); err != nil {
		return nil, err
	}
	for namespace, flushed := range request.Flushed {
		if cache := s.caches.Find(namespace); cache != nil {
			cache.ImportFlush(flushed)
		}
	}
	return &atollpb.ScriptsFlushed{}, nil
}

func (s *Syncer) checkRecipient(request *atollpb.ScriptsRequest) error {
	v := s.cfg.Views.Current()
	if v == nil {
		return status.Error(codes.Unavailable, "this node has not joined a cluster yet")
	}
	return recipient.Of(request).Check(v.Cluster().GetClusterId(), s.cfg.NodeID)
}

// awaitSettled waits until the namespace's cache has all that a successor at the given revision needs: this node sends its clients on, and
// has received the scripts of its own predecessors. After a timeout, the sessions that leave later bring the rest.
func (s *Syncer) awaitSettled(ctx context.Context, namespace, revision uint64) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Scale(settleTimeout))
	defer cancel()
	if !s.awaitView(ctx, revision) {
		return
	}
	for ctx.Err() == nil && s.Pending(namespace) && s.hasTransferBefore(namespace, revision) {
		time.Sleep(settlePoll)
	}
}

// awaitView waits until the view has a revision. After a timeout it doesn't wait again until the view changes, because a node that has lost
// the metadata service would otherwise delay its successor once for each namespace.
func (s *Syncer) awaitView(ctx context.Context, revision uint64) (reached bool) {
	current := s.cfg.Views.Revision()
	if current == s.stalledAt.Load() {
		return current >= revision
	}
	_, err := s.cfg.Views.Wait(ctx, revision)
	if errors.Is(err, context.DeadlineExceeded) {
		s.stalledAt.Store(current)
	}
	return err == nil
}

func (s *Syncer) hasTransferBefore(namespace, revision uint64) bool {
	isEarlier := func(t *Transfer) bool { return t.revision < revision }
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.pending[namespace], isEarlier) || slices.ContainsFunc(s.pending[allNamespaces], isEarlier)
}

func (s *Syncer) markNeeded() { s.neededAt.Store(new(time.Now())) }

// Linger waits while other nodes may still fetch scripts. A node that stops calls it after its sessions have left, and before it closes
// its cluster port.
func (s *Syncer) Linger() {
	s.followView()
	if s.neededAt.Load() == nil || len(s.caches.Namespaces()) == 0 {
		return
	}
	deadline := time.Now().Add(lingerMax)
	for {
		left := min(lingerQuiet-time.Since(*s.neededAt.Load()), time.Until(deadline))
		if left <= 0 {
			return
		}
		time.Sleep(left)
	}
}
