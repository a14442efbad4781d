package datanode

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/move"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (n *Node) newMoveWorker() *move.Worker {
	return move.NewWorker(move.Config{
		NodeID: n.cfg.NodeID, ClusterID: n.identity.ClusterID, GroupID: n.member.GroupID, Views: n.views, Store: n.member.Store,
		Conn: n.conns.Get, Change: n.changeMove, BytesPerSecond: n.cfg.SyncRateBytes, TimeoutScale: n.cfg.TimeoutScale,
		Now: time.Now, Log: n.cfg.Log,
	})
}

func (n *Node) changeMove(ctx context.Context, r *atollpb.ChangeMoveRequest) (reply *atollpb.ChangeMoveResponse, err error) {
	err = n.meta.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) (err error) {
		reply, err = m.ChangeMove(ctx, r)
		return err
	})
	return reply, err
}
