package datanode

import (
	"context"
	"fmt"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// lostWriteCallbacks returns the callbacks that read, preview and restore lost writes. A write is lost if the old primary had
// it and a failover elected a node that didn't.
func (n *Node) lostWriteCallbacks() *lost.Values {
	return &lost.Values{
		Read:    readLost,
		Preview: previewLost,
		Write: func(ctx context.Context, v *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, string) {
			result, err := n.sessions.executor.RestoreLostWrite(ctx, v, changed)
			return result, job.ErrorText(err)
		},
	}
}

// lostPreviewBytes limits the preview that an operator sees of a value that was lost in a failover.
const lostPreviewBytes = 200

func previewLost(dump []byte) (string, error) {
	d, err := datatype.OpenDump(dump)
	if err != nil {
		return "", err
	}
	return d.Preview(lostPreviewBytes)
}

// readLost returns the type, the DUMP payload and the expiry of a key whose write was lost in a failover. s is a
// snapshot of the old data, which nothing else may be using. The payload is nil if it is larger than most, or if the
// key is a function library. Such values can only be recovered from the snapshot itself.
func readLost(s *store.Store, e store.Edit, most int) (t store.Type, value []byte, expireMS int64, err error) {
	var tx store.Tx
	s.Namespace(e.Namespace).Begin(&tx, store.TxOptions{})
	defer tx.End()
	if e.DB == store.FunctionsDB {
		if row, ok := tx.Get(tx.FunctionsDB(), e.Key); ok {
			t = row.Type
		}
		return t, nil, 0, nil
	}
	space := datatype.Space{Tx: &tx, DB: tx.DB(e.DB), Buf: new(datatype.Buffers), DumpRules: true}
	row, ok := space.Row(e.Key)
	if !ok {
		return store.TypeNone, nil, 0, nil
	}
	value, _ = space.Dump(nil, e.Key, func(n int) bool { return n <= most })
	if len(value) > most {
		value = nil
	}
	return row.Type, value, row.ExpireMS, nil
}

// lostWritesNote returns the note about preserved writes for a status report, or "" if the node holds none.
func (n *Node) lostWritesNote(lostKeys uint64) string {
	if lostKeys > 0 {
		return fmt.Sprintf("holds %d keys whose writes the cluster has lost: see atoll lost show %s", lostKeys, n.cfg.NodeID)
	}
	if keys := n.member.UnacknowledgedKeys(); keys > 0 {
		return fmt.Sprintf("holds %d keys whose writes were never acknowledged, so nothing is lost: delete them with atoll lost remove %s", keys, n.cfg.NodeID)
	}
	return ""
}

func (n *Node) registerLostWrites(s grpc.ServiceRegistrar) {
	atollpb.RegisterLostWritesServer(s, lostWritesServer{n: n})
}

// lostWritesServer is the gRPC service with which the nodes of a group compare their lost writes.
type lostWritesServer struct {
	atollpb.UnimplementedLostWritesServer
	n *Node
}

func (s lostWritesServer) FindLost(ctx context.Context, r *atollpb.FindLostRequest) (*atollpb.FindLostResponse, error) {
	return s.n.member.FindLostWrites(ctx, r)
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
