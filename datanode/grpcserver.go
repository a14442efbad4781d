package datanode

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// replicationServer is the gRPC service that a data node offers to the other nodes and to the metadata leader. Most
// methods only delegate to another component of the node.
type replicationServer struct {
	atollpb.UnimplementedReplicationServer
	n *Node
}

func (s *replicationServer) Follow(stream grpc.BidiStreamingServer[atollpb.SinkMessage, atollpb.SourceMessage]) error {
	return s.n.member.ServeFollower(stream)
}

func (s *replicationServer) Snapshot(r *atollpb.SnapshotRequest, stream grpc.ServerStreamingServer[atollpb.SnapshotFrame]) error {
	return s.n.member.ServeSnapshot(r, stream)
}

func (s *replicationServer) Publish(stream grpc.ClientStreamingServer[atollpb.PublishRequest, atollpb.PublishResponse]) error {
	return s.n.relay.Receive(stream)
}

func (s *replicationServer) Promise(ctx context.Context, r *atollpb.PromiseRequest) (*atollpb.PromiseResponse, error) {
	return s.n.member.FenceEpoch(ctx, r)
}

func (s *replicationServer) Attend(r *atollpb.AttendRequest, stream grpc.ServerStreamingServer[atollpb.AttendResponse]) error {
	return s.n.member.ServeLiveness(r, stream)
}

func (s *replicationServer) Forward(stream atollpb.Replication_ForwardServer) error {
	end := s.n.member.BeginForwarding()
	defer end()
	return s.n.forwardServer.Forward(stream)
}

func (s *replicationServer) Session(stream atollpb.Replication_SessionServer) error {
	end := s.n.member.BeginForwarding()
	defer end()
	return s.n.forwardServer.ServeSession(stream)
}

func (s *replicationServer) Edits(r *atollpb.EditsRequest, stream grpc.ServerStreamingServer[atollpb.EditsResponse]) error {
	return s.n.member.StreamChangedKeys(r, stream)
}

func (s *replicationServer) PutBack(ctx context.Context, r *atollpb.PutBackRequest) (*atollpb.PutBackResponse, error) {
	return s.n.member.RestoreLostWrites(ctx, r)
}

func (s *replicationServer) Lost(ctx context.Context, r *atollpb.LostRequest) (*atollpb.LostResponse, error) {
	return s.n.member.HandleLostWrites(ctx, r)
}

func (s *replicationServer) Backups(ctx context.Context, r *atollpb.BackupsRequest) (*atollpb.BackupsResponse, error) {
	return s.n.backups.HandleRequest(ctx, r)
}

// Restore starts, shows or stops a point-in-time restore of a namespace on this primary.
func (s *replicationServer) Restore(ctx context.Context, r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	store, err := s.n.member.PrimaryStore(ctx, r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil {
		return nil, err
	}
	return s.n.restores.HandleRequest(ctx, store, r)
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
	out, shard := &atollpb.UnflushResponse{}, placement.ShardID(r.GetNamespaceId())
	if r.GetFlush() != 0 {
		var undo *store.SharedFlush
		if r.GetUndoNumber() != 0 {
			undo = &store.SharedFlush{Number: r.GetUndoNumber(), Slots: int(r.GetUndoSlots()), Undoes: r.GetFlush()}
		}
		out.Refused = command.UnflushShard(ctx, s.n.executor, shard, r.GetFlush(), undo)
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
	return s.n.executor.ServeAPIRequest(ctx, r, resp.SplitInline), nil
}

// pastDataServer implements atollpb.PastDataServer.
type pastDataServer struct {
	atollpb.UnimplementedPastDataServer
	n *Node
}

// ReadPast sends a namespace's data of a past time to the primary of another group, or from a replica to its primary.
func (s pastDataServer) ReadPast(r *atollpb.RestoreRequest, stream grpc.ServerStreamingServer[atollpb.PastFrame]) error {
	if err := recipient.Of(r).Check(s.n.identity.ClusterID(), s.n.cfg.NodeID); err != nil {
		return err
	}
	store, err := s.n.member.PrimaryStore(stream.Context(), r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil { // This node is not the primary.
		return s.n.restores.StreamSourceRows(nil, r, stream)
	}
	return s.n.restores.StreamSourceRows(store, r, stream)
}

// RestoreParts carries out this group's parts of a restore that the primary of another group coordinates.
func (s pastDataServer) RestoreParts(stream atollpb.PastData_RestorePartsServer) error {
	r, err := stream.Recv()
	if err != nil {
		return err
	}
	store, err := s.n.member.PrimaryStore(stream.Context(), r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil {
		return err
	}
	return s.n.restores.ServeParts(store, r, stream)
}

// lostWritesServer is the gRPC service with which the nodes of a group compare their lost writes.
type lostWritesServer struct {
	atollpb.UnimplementedLostWritesServer
	n *Node
}

func (s lostWritesServer) FindLost(ctx context.Context, r *atollpb.FindLostRequest) (*atollpb.FindLostResponse, error) {
	return s.n.member.FindLostWrites(ctx, r)
}
