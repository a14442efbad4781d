package datanode

import (
	"time"

	"github.com/atolldb/atoll/datanode/internal/shard/move"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// buildMoves builds the worker that moves shards between groups, and splits them.
func (n *Node) buildMoves() {
	n.moves = move.NewWorker(move.Config{
		NodeID:              n.cfg.NodeID,
		ClusterID:           n.identity.ClusterID,
		GroupID:             n.member.GroupID,
		Views:               n.views,
		Store:               n.member.Store,
		Conn:                n.conns.Get,
		Change:              n.meta.ChangeMove,
		Restoring:           func(namespace uint64) bool { return n.restores.Writes(namespace) },
		PreserveUndoneSplit: n.member.PreserveUndoneSplit,
		BytesPerSecond:      n.cfg.SyncRateBytes,
		TimeoutScale:        n.cfg.TimeoutScale,
		Retention:           n.retention.Clock,
		Now:                 time.Now,
		Log:                 n.cfg.Log,
	})
}

func (n *Node) registerMoves(s grpc.ServiceRegistrar) {
	atollpb.RegisterTransferServer(s, transferServer{n: n})
	atollpb.RegisterArrivalsServer(s, move.ArrivalsServer{Worker: n.moves})
}

func (n *Node) startMoves(start startFunc) {
	start("move namespaces", unfailing(n.moves.Run))
}

// reportMoves adds the progress of moves and the stray copies of shards to a report.
func (n *Node) reportMoves(report *atollpb.NodeReport) {
	report.Moves, report.StrayCopies, report.StrayCopiesPending = n.moves.Report()
}

// transferServer implements atollpb.TransferServer.
type transferServer struct {
	atollpb.UnimplementedTransferServer
	n *Node
}

func (s transferServer) Move(stream atollpb.Transfer_MoveServer) error {
	return s.n.moves.Receive(stream)
}
