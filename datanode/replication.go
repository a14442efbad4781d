package datanode

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/network/directrpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// openMember builds the node's member of its group, which opens the store if there is one.
func (n *Node) openMember() error {
	n.member = replication.NewMember(replication.Config{
		// The node.
		NodeID:       n.cfg.NodeID,
		Incarnation:  n.identity.Incarnation(),
		BootID:       bootID(n.cfg.Machine, n.cfg.Dir),
		ClusterID:    n.identity.ClusterID,
		ClusterAddr:  n.cfg.ClusterAddr,
		SentinelAddr: n.cfg.sentinelAddr(),
		Now:          time.Now,
		Logger:       n.cfg.Log,

		// Its data.
		FS:             machinefs.New(n.cfg.Machine),
		Dir:            n.cfg.Dir,
		Options:        n.storeOptions,
		HadData:        n.identity.HasData(),
		NoteData:       n.identity.RecordHasData,
		Lost:           n.lostWriteCallbacks(),
		SavesKept:      n.cfg.SavesKept,
		AutoSavesEvery: n.cfg.AutoSavesEvery,
		AutoSavesKept:  n.cfg.AutoSavesKept,

		// The metadata service.
		Views:       n.views,
		Joined:      n.joined,
		JoinedGroup: n.groupID,
		Peers:       n.joinedGroup,
		BeginEpoch:  n.beginEpoch,
		Lease:       n.requestLease,
		ChangeGroup: n.changeInSyncSet,

		// The other members.
		Conn:             n.conns.Get,
		DirectConn:       n.directConnFunc(),
		DialTCP:          n.cfg.Machine.DialTCP,
		Replicated:       n.sessions.hooks.sendReplicated,
		BytesPerSecond:   n.cfg.SyncRateBytes,
		SnapshotIdle:     n.cfg.SnapshotIdle,
		ComparePerSecond: n.cfg.CompareRateBytes,
		TimeoutScale:     n.cfg.TimeoutScale,
	})
	return n.member.Open()
}

// directConnFunc returns replication.Config.DirectConn. Its streams pass the gate too.
func (n *Node) directConnFunc() func(address string) grpc.ClientConnInterface {
	if !n.cfg.DirectLog || n.cfg.Identity == nil {
		return nil
	}
	return func(address string) grpc.ClientConnInterface {
		return directrpc.Client{Addr: address, Dial: n.cfg.Identity.DialDirect, Interceptor: n.gate.StreamInterceptor(), TimeoutScale: n.cfg.TimeoutScale}
	}
}

func (n *Node) beginEpoch(ctx context.Context, r *atollpb.BeginEpochRequest) error {
	r.ClusterId = n.identity.ClusterID()
	return n.meta.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
		reply, err := m.BeginEpoch(ctx, r)
		if err == nil {
			n.cfg.Log.Info("got a new epoch", "revision", reply.GetRevision(), "after_index", r.GetLastIndex())
		}
		return err
	})
}

// requestLease asks the metadata service to confirm that this node is still the primary of its epoch.
func (n *Node) requestLease(ctx context.Context, r *atollpb.LeaseRequest) (confirmed bool, err error) {
	r.ClusterId = n.identity.ClusterID()
	err = n.meta.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
		reply, err := m.Lease(ctx, r)
		confirmed = reply.GetConfirmed()
		return err
	})
	return confirmed, err
}

// changeInSyncSet asks the metadata service to change the set of in-sync replicas.
func (n *Node) changeInSyncSet(ctx context.Context, r *atollpb.ChangeGroupRequest) (reply *atollpb.ChangeGroupResponse, err error) {
	r.ClusterId = n.identity.ClusterID()
	err = n.meta.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
		reply, err = m.ChangeGroup(ctx, r)
		return err
	})
	return reply, err
}

// leadingEpoch implements command.Config.LeadingEpoch.
func (n *Node) leadingEpoch() uint64 {
	if s := n.member.Store(); s != nil && s.Role() != store.Replica {
		return s.Applied().Epoch
	}
	return 0
}

// Acks implements command.Node. It counts the replicas that have acknowledged the entry at index.
func (n *Node) Acks(index uint64) command.Acks { return command.Acks(n.member.Acks(index)) }

func (n *Node) visibleAcks(w readbarrier.Writes, request bool) command.Acks {
	return command.Acks(n.member.VisibleAcks(w, request))
}

// PrepareShutdown prepares a shutdown. If this node is the primary, it waits until another node has taken over or ctx ends.
func (n *Node) PrepareShutdown(ctx context.Context) error { return n.member.PrepareShutdown(ctx) }

// answerTime is added to the timeout of a switchover, to leave the metadata service time to respond.
const answerTime = 2 * time.Second

// HandOver implements command.Node. It asks the metadata service for a switchover (a planned change of primary), and
// waits for the resulting view.
func (n *Node) HandOver(ctx context.Context, call command.Switchover) (refused string, err error) {
	r := &atollpb.HandOverRequest{
		ClusterId:  n.identity.ClusterID(),
		NodeId:     n.cfg.NodeID,
		Target:     call.To,
		Reason:     "FAILOVER",
		TimeoutMs:  call.Timeout.Milliseconds(),
		Abort:      call.Abort,
		TokenId:    call.TokenID,
		ClientAddr: strings.ToValidUTF8(call.Client, "?"),
	}
	oldPrimary := n.views.Current().Group(n.member.GroupID()).GetPrimary()
	timeout := call.Timeout + n.cfg.TimeoutScale.Scale(answerTime)
	var reply *atollpb.HandOverResponse
	maybe, err := n.meta.CallWithOutcomeWithin(ctx, timeout, func(ctx context.Context, m atollpb.MetadataClient) (err error) {
		reply, err = m.HandOver(ctx, r)
		return err
	})
	switch {
	case err != nil && !maybe:
		return "", fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	case err != nil:
		return "", err
	case reply.GetRefused() != "":
		return reply.GetRefused(), nil
	case !call.Abort && reply.GetPrimary() == oldPrimary:
		return fmt.Sprintf("node %s is still the primary", oldPrimary), nil
	}
	if _, err := n.views.Wait(ctx, reply.GetRevision()); err != nil {
		return "", err
	}
	return "", nil
}

// isSwitchoverTarget reports whether a switchover to this node is in progress. The old primary accepts no writes while
// this node catches up.
func (n *Node) isSwitchoverTarget() bool {
	v := n.views.Current()
	return v != nil && v.Group(n.member.GroupID()).GetPromotion().GetTarget() == n.cfg.NodeID
}

// syncLog fsyncs the log now, instead of waiting for the periodic fsync.
func (n *Node) syncLog() {
	if s := n.member.Store(); s != nil {
		if err := s.SyncLog(); err != nil && !errors.Is(err, store.ErrClosed) {
			n.cfg.Fatal(err)
		}
	}
}

func (n *Node) registerReplication(s grpc.ServiceRegistrar) {
	atollpb.RegisterReplicationServer(s, &replicationServer{n: n})
}

// replicationServer is the gRPC service that a data node offers to the other nodes and to the metadata leader. It also has methods
// of other features, which are in forwarding.go, lostwrites.go, backup.go and namespaces.go.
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

func (s *replicationServer) Promise(ctx context.Context, r *atollpb.PromiseRequest) (*atollpb.PromiseResponse, error) {
	return s.n.member.FenceEpoch(ctx, r)
}

func (s *replicationServer) Attend(r *atollpb.AttendRequest, stream grpc.ServerStreamingServer[atollpb.AttendResponse]) error {
	return s.n.member.ServeLiveness(r, stream)
}
