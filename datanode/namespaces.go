package datanode

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var namespaceOps = map[command.NamespaceOp]atollpb.NamespacesOp{
	command.NamespaceAdd: atollpb.NamespacesOp_NAMESPACES_OP_ADD,
	command.NamespaceSet: atollpb.NamespacesOp_NAMESPACES_OP_SET,
	command.NamespaceDel: atollpb.NamespacesOp_NAMESPACES_OP_DEL,

	command.NamespaceNotify: atollpb.NamespacesOp_NAMESPACES_OP_NOTIFY,
}

var namespaceStatus = map[atollpb.NamespacesResult]command.NamespaceStatus{
	atollpb.NamespacesResult_NAMESPACES_RESULT_OK:           command.NamespaceOK,
	atollpb.NamespacesResult_NAMESPACES_RESULT_EXISTS:       command.NamespaceExists,
	atollpb.NamespacesResult_NAMESPACES_RESULT_TOKEN_EXISTS: command.NamespaceTokenExists,
	atollpb.NamespacesResult_NAMESPACES_RESULT_NOT_FOUND:    command.NamespaceNotFound,
	atollpb.NamespacesResult_NAMESPACES_RESULT_FORBIDDEN:    command.NamespaceForbidden,
	atollpb.NamespacesResult_NAMESPACES_RESULT_INVALID:      command.NamespaceInvalid,
}

// waitApplied is how long a namespace change waits for all live nodes to apply it.
const waitApplied = time.Second

// Namespaces implements command.Node. It sends a namespace operation to the metadata service. All attempts carry the
// same request id, so that a retry on another metadata node doesn't apply the change twice.
func (n *Node) Namespaces(ctx context.Context, call command.NamespaceCall) (command.NamespaceResult, error) {
	r := &atollpb.NamespacesRequest{
		ClusterId:     n.identity.ClusterID(),
		NodeId:        n.cfg.NodeID,
		RequestId:     rand.Text(),
		Op:            namespaceOps[call.Op],
		Name:          call.Name,
		NamespaceId:   call.ID,
		TokenHash:     call.TokenHash,
		NotifyEvents:  call.Events.String(),
		WaitAppliedMs: n.cfg.TimeoutScale.Scale(waitApplied).Milliseconds(),
		TokenId:       call.TokenID,
		ClientAddr:    strings.ToValidUTF8(call.Client, "?"),
	}
	var reply *atollpb.NamespacesResponse
	maybe, err := n.meta.CallWithOutcome(ctx, func(ctx context.Context, m atollpb.MetadataClient) (err error) {
		reply, err = m.Namespaces(ctx, r)
		return err
	})
	switch {
	// Unauthenticated refers to the client's token, because the node itself authenticates by certificate.
	case !maybe && status.Code(err) == codes.Unauthenticated:
		return command.NamespaceResult{}, fmt.Errorf("%w: %w", command.ErrRevoked, err)
	case err != nil && !maybe:
		return command.NamespaceResult{}, fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	case err != nil:
		return command.NamespaceResult{}, err
	}
	result := command.NamespaceResult{
		Status: namespaceStatus[reply.GetResult()], Message: reply.GetMessage(), Lagging: reply.GetLaggingNodes(),
	}
	if result.Status == command.NamespaceOK {
		if _, err := n.views.Wait(ctx, reply.GetRevision()); err != nil {
			return result, err
		}
	}
	return result, nil
}

func (n *Node) registerNamespaces(s grpc.ServiceRegistrar) {
	atollpb.RegisterTenantDataServer(s, tenantDataServer{n: n})
}

// tenantDataServer is the gRPC service through which the admin API reaches a namespace's data.
type tenantDataServer struct {
	atollpb.UnimplementedTenantDataServer
	n *Node
}

func (s tenantDataServer) Access(ctx context.Context, r *atollpb.AccessRequest) (*atollpb.AccessResponse, error) {
	var err error
	if r.GetOp() == atollpb.AccessOp_ACCESS_OP_SHARD_REFUSALS || r.GetOp() == atollpb.AccessOp_ACCESS_OP_HOT_KEYS { // Replicas execute requests too.
		err = recipient.Of(r).Check(s.n.identity.ClusterID(), s.n.cfg.NodeID)
	} else {
		_, err = s.n.member.PrimaryStore(ctx, r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	}
	if err != nil {
		return nil, err
	}
	return s.n.sessions.executor.ServeAPIRequest(ctx, r, resp.SplitInline), nil
}

func (n *Node) startFlushReports(start startFunc) {
	start("report flushes", unfailing(n.newFlushReporter().Run))
}

// newFlushReporter returns the task that reports FLUSHDB and FLUSHALL commands to the metadata service, for the audit.
func (n *Node) newFlushReporter() *membership.FlushReporter {
	return &membership.FlushReporter{Flushes: n.sessions.executor, Identity: n.identity, Client: n.meta, Views: n.views, Window: membership.FlushWindow}
}

// Unflush lists a shard's FLUSHDB and FLUSHALL commands that can still be undone. If the request names such a
// command, Unflush first undoes that command.
func (s *replicationServer) Unflush(ctx context.Context, r *atollpb.UnflushRequest) (*atollpb.UnflushResponse, error) {
	st, err := s.n.member.PrimaryStore(ctx, r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil {
		return nil, err
	}
	if r.GetRevision() != 0 {
		if _, err := s.n.views.Wait(ctx, r.GetRevision()); err != nil {
			return nil, err
		}
	}
	out := &atollpb.UnflushResponse{}
	shard := placement.ShardID(r.GetNamespaceId())
	if r.GetFlush() != 0 {
		var undo *store.SharedFlush
		if r.GetUndoNumber() != 0 {
			undo = &store.SharedFlush{Number: r.GetUndoNumber(), Slots: int(r.GetUndoSlots()), Undoes: r.GetFlush()}
		}
		out.Refused = command.UnflushShard(ctx, s.n.sessions.executor, shard, r.GetFlush(), undo)
		s.n.cfg.Log.Info("a caller of the admin API asked to undo a flush", "namespace_id", r.GetNamespaceId(), "flush", r.GetFlush(), "token", r.GetTokenId(), "refused", out.GetRefused())
	}
	if err := st.Shard(shard).CheckSplit(); errors.Is(err, store.ErrSplitWithIndexes) || errors.Is(err, store.ErrCrossSlotRule) {
		out.Unsplittable = err.Error()
	}
	for _, a := range st.Shard(shard).UndoableFlushDBs() {
		f := &atollpb.Flushed{Flush: a.Flush, AtMs: a.SinceMS, UntilMs: a.UntilMS, Slots: uint32(a.Slots), Undoes: a.Undoes}
		for _, d := range a.Databases {
			f.Databases = append(f.Databases, &atollpb.FlushedDatabase{Db: uint32(d.DB), Keys: uint64(d.Keys), Bytes: uint64(d.Bytes)})
		}
		out.Flushed = append(out.Flushed, f)
	}
	return out, nil
}

// lockingImports returns, by namespace, the imports of the shards in this group that an import has locked. The stale or
// incoming copy of a move has the import's rows too, but the import goes on in the owner.
func (n *Node) lockingImports(s *store.Store) map[uint64][]store.Import {
	v := n.views.Current()
	imports := make(map[uint64][]store.Import)
	for _, namespace := range s.ImportingNamespaces() {
		id := placement.ShardID(namespace)
		if v != nil {
			if shard, ns := v.Shard(id); ns != nil {
				if !shard.IsActive() || shard.Owner() != n.member.GroupID() {
					continue
				}
				namespace = ns.ID
			}
		}
		imports[namespace] = append(imports[namespace], s.Shard(id).Imports()...)
	}
	return imports
}

// importProgress records, for each namespace that is importing data from Redis, when the import last advanced.
type importProgress map[uint64]importPositions

type importPositions struct {
	imports []store.Import
	since   time.Time
}

// idleTimes returns, for each of the namespaces, the milliseconds since its imports were first seen at their current
// positions.
func (p *importProgress) idleTimes(namespaces map[uint64][]store.Import, now time.Time) map[uint64]int64 {
	if len(namespaces) == 0 {
		*p = nil
		return nil
	}
	same := func(a, b store.Import) bool { return a.Name == b.Name && bytes.Equal(a.Position, b.Position) }
	next := importProgress{}
	idle := map[uint64]int64{}
	for id, imports := range namespaces {
		last, known := (*p)[id]
		if !known || !slices.EqualFunc(imports, last.imports, same) {
			last = importPositions{imports, now}
		}
		next[id] = last
		idle[id] = now.Sub(last.since).Milliseconds()
	}
	*p = next
	return idle
}

func (n *Node) importMetrics() prometheus.Collector {
	return metric.New(nil, func(emit func(float64, ...string)) {
		if s := n.member.Store(); s != nil {
			emit(float64(len(n.lockingImports(s))))
		}
	}, metric.Of("atoll_namespaces_importing", "Namespaces that refuse writes until their import ends. atoll status lists them.", func(n float64) float64 { return n }))
}

// purgeReport caches the deleted namespaces that this node must report as purged: their rows are durably deleted,
// but the view doesn't record that yet. A primary waits until the in-sync set has the purges. Otherwise the tombstone
// could be removed while a failover can still bring the rows back.
type purgeReport struct {
	store *store.Store
	view  *tenant.View
	gone  int // Number of shards that the store had purged when list was computed.
	list  []uint64
	index uint64 // The log has the purges in list at or before this index.
}

// purgedNamespaceIDs returns the ids of the namespaces to report as purged. The list is recomputed only if the store, the number of
// purged namespaces or the view's deleted namespaces have changed. self is "node id/incarnation".
func (p *purgeReport) purgedNamespaceIDs(s *store.Store, v *tenant.View, self string) []uint64 {
	if p.store != s || p.gone != s.ReclaimedNamespaceCount() || !v.SameTombstones(p.view) {
		gone := s.ReclaimedNamespaces()
		*p = purgeReport{store: s, gone: len(gone), index: s.Applied().Index, list: unrecordedPurges(v, gone, self)}
	}
	p.view = v // Don't keep the old view alive.
	if s.Log().Committed() < p.index {
		return nil
	}
	return p.list
}

// unrecordedPurges returns the namespaces whose shards are all in gone, which is sorted, and whose tombstones don't list the node self yet.
func unrecordedPurges(v *tenant.View, gone []uint64, self string) (list []uint64) {
	if len(gone) == 0 {
		return nil
	}
	remains := func(s placement.Shard) bool {
		_, ok := slices.BinarySearch(gone, uint64(s.ID))
		return !ok
	}
	for ns := range v.Tombstones() {
		if !slices.ContainsFunc(ns.AllShards(), remains) && !slices.Contains(ns.PurgedBy, self) {
			list = append(list, ns.ID)
		}
	}
	return list
}
