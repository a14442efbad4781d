package datanode

import (
	"time"

	"github.com/atolldb/atoll/datanode/internal/shard/move"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (n *Node) newMoveWorker() *move.Worker {
	return move.NewWorker(move.Config{
		NodeID: n.cfg.NodeID, ClusterID: n.identity.ClusterID, GroupID: n.member.GroupID, Views: n.views, Store: n.member.Store,
		Conn: n.conns.Get, Change: n.meta.ChangeMove, BytesPerSecond: n.cfg.SyncRateBytes, TimeoutScale: n.cfg.TimeoutScale,
		Now: time.Now, Retention: n.retention.Clock, PreserveUndoneSplit: n.member.PreserveUndoneSplit,
		Log: n.cfg.Log, Restoring: func(namespace uint64) bool { return n.restores.Writes(namespace) },
	})
}

// transferServer implements atollpb.TransferServer.
type transferServer struct {
	atollpb.UnimplementedTransferServer
	n *Node
}

func (s transferServer) Move(stream atollpb.Transfer_MoveServer) error {
	return s.n.moves.Receive(stream)
}
