package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/danielgtaylor/huma/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// registerUndoFlush registers the operations that list and undo FLUSHALL and FLUSHDB. They are forwarded to the primaries
// of the namespace's shards, which retain the flushed data.
func (a *api) registerUndoFlush(h huma.API) {
	const path = "/v1/namespaces/{name}"
	register(h, http.MethodGet, path+"/flushes", "list-flushes", "List the FLUSHALL and FLUSHDB calls that can be undone", a.listFlushes)
	register(h, http.MethodPost, path+"/unflush", "unflush-namespace", "Undo a FLUSHALL or FLUSHDB", a.undoFlush)
}

func (a *api) listFlushes(ctx context.Context, in *NamespaceInput) (*reply[adminapi.FlushedData], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	shards := placement.ActiveShards(n)
	lists, err := a.flushesByShard(ctx, shards)
	if err != nil {
		return nil, err
	}
	return flushesReply(mergeFlushes(shards, lists)), nil
}

func flushesReply(list []*retainedFlush) *reply[adminapi.FlushedData] {
	out := adminapi.FlushedData{Flushes: []adminapi.Flush{}}
	for _, f := range list {
		out.Flushes = append(out.Flushes, f.Flush)
	}
	return &reply[adminapi.FlushedData]{out}
}

func (a *api) flushesByShard(ctx context.Context, shards []placement.Shard) (lists [][]*atollpb.Flushed, err error) {
	lists = make([][]*atollpb.Flushed, len(shards))
	for i := 0; err == nil && i < len(shards); i++ {
		lists[i], err = a.sendUnflushRequest(ctx, shards[i], new(atollpb.UnflushRequest))
	}
	return lists, err
}

type unflushInput struct {
	NamespaceInput
	Body adminapi.Unflush
}

func (a *api) undoFlush(ctx context.Context, in *unflushInput) (*reply[adminapi.FlushedData], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	if p := a.admitOwnerChange(ctx); p != nil {
		return nil, p
	}
	if _, err := a.auditRequest(ctx, "unflush-namespace", onNamespace(n.Id, "flush", strconv.FormatUint(in.Body.Flush, 10))); err != nil {
		return nil, err
	}
	shards, lists := placement.ActiveShards(n), make([][]*atollpb.Flushed, 1)
	if len(shards) == 1 {
		lists[0], err = a.sendUnflushRequest(ctx, shards[0], &atollpb.UnflushRequest{Flush: in.Body.Flush})
	} else {
		lists, err = a.undoFlushInShards(ctx, shards, in.Body)
	}
	if err != nil {
		return nil, err
	}
	return flushesReply(mergeFlushes(shards, lists)), nil
}

// undoFlushInShards checks that a flush is complete, undoes it, and returns what each shard retains afterwards.
func (a *api) undoFlushInShards(ctx context.Context, shards []placement.Shard, in adminapi.Unflush) ([][]*atollpb.Flushed, error) {
	lists, err := a.flushesByShard(ctx, shards)
	if err != nil {
		return nil, err
	}
	merged := mergeFlushes(shards, lists)
	at := slices.IndexFunc(merged, func(f *retainedFlush) bool { return f.ID == in.Flush })
	if at < 0 {
		return nil, newProblem(adminapi.CodePrecondition, "no flush with this number can be undone: atoll ns unflush --list shows the flushes that can")
	}
	f, r := merged[at], &atollpb.UnflushRequest{Flush: in.Flush}
	if f.Incomplete != "" && !in.Partial {
		return nil, newProblem(adminapi.CodePrecondition, "flush %d can't be undone as a whole, because %s: set partial (--partial) to undo it in the other shards", f.ID, f.Incomplete)
	}
	r.UndoNumber, r.UndoSlots = f.undoIdentity(shards, merged[0].ID, a.Now().UnixMilli())
	for i, s := range shards {
		if f.databases[s.ID] == 0 {
			continue
		}
		lists[i], err = a.sendUnflushRequest(ctx, s, r)
		if p, ok := errors.AsType[*problem](err); ok {
			p.Detail = fmt.Sprintf("the undo has stopped at shard %d, and may be done in other shards, so repeat it with the same flush, %d: %s", s.ID, f.ID, p.Detail)
		}
		if err != nil {
			return nil, err
		}
	}
	return lists, nil
}

// sendUnflushRequest asks a shard's primary for the flushes that can still be undone. If the request names a flush, the
// primary first undoes that flush.
func (a *api) sendUnflushRequest(ctx context.Context, s placement.Shard, r *atollpb.UnflushRequest) ([]*atollpb.Flushed, error) {
	got, err := a.callUnflush(ctx, s, r)
	return got.GetFlushed(), err
}

// callUnflush is like sendUnflushRequest, but returns the whole response.
func (a *api) callUnflush(ctx context.Context, s placement.Shard, r *atollpb.UnflushRequest) (*atollpb.UnflushResponse, error) {
	state := callerOf(ctx).state
	primary := state.Node(state.Group(s.Owner()).GetPrimary())
	if primary == nil {
		return nil, newProblem(adminapi.CodeUnavailable, "the namespace's group has no primary yet")
	}
	conn, err := a.DataConn(primary.ClusterAddr)
	if err != nil {
		return nil, a.toProblem(err)
	}
	r.ClusterId, r.ToNodeId, r.WireVersion, r.TokenId = state.Cluster().GetClusterId(), primary.Id, rpc.WireVersion, callerOf(ctx).tokenID
	if r.NamespaceId = uint64(s.ID); !s.IsRoot() {
		r.Revision = state.Revision()
	}
	got, err := atollpb.NewReplicationClient(conn).Unflush(ctx, r)
	switch {
	case status.Code(err) == codes.Unimplemented && r.Flush == 0: // an earlier release, which doesn't retain flushed data
		got = &atollpb.UnflushResponse{}
	case err != nil && callerOf(ctx).isTenant():
		return nil, newProblem(adminapi.CodeUnavailable, "the namespace's data node is down or not answering: list the flushes again before you retry")
	case err != nil:
		return nil, newProblem(adminapi.CodeUnavailable, "the request to node %q for the flushes that can be undone failed: %s", primary.Id, status.Convert(err).Message())
	case got.Refused != "":
		return nil, newProblem(adminapi.CodePrecondition, "%s", got.Refused)
	}
	return got, nil
}
