// Package watch streams the metadata to data nodes, each of which keeps a local copy called its view. A stream begins
// with a delta or a full view, and continues with live changes and heartbeats, in frames of bounded size.
package watch

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/viewframe"
)

const (
	heartbeat = time.Second
	// leaderlessMax is how long a stream stays open while this node has no leader. viewAheadMax is how long it stays
	// open while the watcher's view is newer than this node's state. In both cases another metadata node may be more up
	// to date. No heartbeats are sent meanwhile, because a heartbeat confirms that the view is current.
	leaderlessMax = 5 * time.Second
	viewAheadMax  = 5 * time.Second
	// pause is the minimum time between two deltas. A single change is sent at once, and a burst is merged.
	pause = 5 * time.Millisecond
)

// Source provides the metadata that is streamed. *consensus.Node implements it, except in tests.
type Source interface {
	ClusterID() string
	State() *raftfsm.State
	Feed() *raftfsm.Feed
	// Follows reports whether committed changes are currently reaching the state.
	Follows() bool
}

// Server streams metadata changes to any number of watchers independently. A watcher that needs changes that are no
// longer buffered gets a full view instead, so no watcher ever blocks the state machine.
type Server struct {
	source Source
	log    *slog.Logger
	once   sync.Once
	done   chan struct{}
}

// New returns a server for a source.
func New(source Source, log *slog.Logger) *Server {
	return &Server{source: source, log: log, done: make(chan struct{})}
}

// Close ends all current and future streams with Unavailable.
func (s *Server) Close() { s.once.Do(func() { close(s.done) }) }

// Stream is the sending half of Metadata.Watch.
type Stream interface {
	Context() context.Context
	Send(*atollpb.ViewFrame) error
}

// Watch implements the Metadata.Watch RPC. It returns Unavailable if the caller should try another metadata node, and
// FailedPrecondition if the caller belongs to another cluster.
func (s *Server) Watch(r *atollpb.WatchRequest, stream Stream) error {
	if err := rpc.CheckWire(r.GetWireVersion()); err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	cluster := s.source.State().Cluster()
	if cluster == nil {
		return status.Error(codes.Unavailable, "the cluster is not initialised")
	}
	if r.ClusterId != cluster.ClusterId {
		return status.Errorf(codes.FailedPrecondition, "node %q %v (%s), not to this one (%s)", r.NodeId, consensus.ErrForeign, r.ClusterId, cluster.ClusterId)
	}
	w := &watcher{Server: s, stream: stream, revision: r.Revision, node: r.NodeId}
	if r.MetadataHistoryId != cluster.MetadataHistoryId {
		w.revision = 0
	}
	return w.run()
}

// watcher holds the server's state for one Watch stream.
type watcher struct {
	*Server
	stream   Stream
	node     string
	revision uint64 // of the watcher's view; 0 for none
}

func (w *watcher) run() error {
	ticker := time.NewTicker(heartbeat)
	defer ticker.Stop()
	// leaderAt is the last time that this node knew a Raft leader. currentAt is the last time that the watcher's view
	// was not newer than this node's state.
	leaderAt, currentAt := time.Now(), time.Now()
	var pausing <-chan time.Time
	for {
		var changed <-chan struct{}
		if pausing == nil {
			changed = w.source.Feed().Changed()
			sent, err := w.sendPendingChanges()
			if err != nil {
				return err
			}
			if sent {
				pausing = time.After(pause)
				continue
			}
		}
		select {
		case <-pausing:
			pausing = nil
			continue
		case <-changed:
			continue
		case <-ticker.C:
		case <-w.done:
			return status.Error(codes.Unavailable, "the metadata node is stopping")
		case <-w.stream.Context().Done():
			return status.FromContextError(w.stream.Context().Err()).Err()
		}
		now := time.Now()
		revision := w.source.State().Revision()
		if w.source.Follows() {
			leaderAt = now
		}
		if w.revision <= revision {
			currentAt = now
		}
		switch {
		case leaderAt == now && currentAt == now:
			if err := w.stream.Send(&atollpb.ViewFrame{Heartbeat: true, Revision: w.revision}); err != nil {
				return err
			}
		case now.Sub(leaderAt) >= leaderlessMax:
			return status.Error(codes.Unavailable, consensus.ErrNoLeader.Error())
		case now.Sub(currentAt) >= viewAheadMax:
			return status.Errorf(codes.Unavailable, "the metadata node is at revision %d, behind the data node's revision %d", revision, w.revision)
		}
	}
}

// sendPendingChanges brings the watcher to the newest state and reports whether it had to send anything.
func (w *watcher) sendPendingChanges() (bool, error) {
	state := w.source.State()
	if w.revision > state.Revision() {
		return false, nil // the watcher got its view from a node that is ahead of this one
	}
	if w.revision > 0 {
		deltas, ok := w.source.Feed().Since(w.revision)
		// After a start, the state is ahead of the feed until a leader lets the node apply its log.
		stuck := len(deltas) == 0 && w.revision < state.Revision() && !w.source.Follows()
		if ok && !stuck {
			if len(deltas) == 0 {
				return false, nil
			}
			delta := merge(w.revision, deltas)
			w.revision = delta.Revision
			return true, sendFrames(w.stream.Send, delta.FromRevision, delta.Revision, false, func(c *viewframe.Cutter) { addDelta(c, delta) })
		}
	}
	w.log.Debug("watcher takes a full view", "node_id", w.node, "from", w.revision, "revision", state.Revision())
	w.revision = state.Revision()
	return true, SendFullView(state, w.stream.Send)
}
