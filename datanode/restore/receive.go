package restore

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// If another group had the source at the requested time, that group's primary rebuilds the data, and sends the rows
// (send.go). They go into a temporary store here, and the restore continues as it does from a local save. Writing them
// straight into the target would save one copy, but a restore of selected keys has to read whole values, and the other
// group would have to wait for this group's replicas.

// pastStream is the receiving end of Jobs.StreamSourceRows.
type pastStream = grpc.ServerStreamingClient[atollpb.PastFrame]

// receiveSourceRows returns a temporary store with the rows that the source's group sends.
func (o *restoreJob) receiveSourceRows(ctx context.Context) (rows *store.Store, err error) {
	defer recoverTx(&err)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := o.openSourceStream(ctx)
	var header *atollpb.PastHeader
	for err == nil && header == nil {
		var frame *atollpb.PastFrame
		frame, err = stream.Recv()
		header = frame.GetHeader()
		if p := frame.GetProgress(); p.GetStep() != "" {
			o.status.update(func(r *atollpb.RestoreResponse) { r.Step, r.Done, r.Most = p.GetStep(), p.GetDone(), p.GetMost() })
		}
	}
	if err != nil {
		return nil, o.sourceGroupError(err)
	}
	o.source = placement.ShardID(header.GetNamespaceId())
	if o.pointInTime, rows, err = o.jobs.cfg.Empty(); err != nil {
		return nil, err
	}
	if o.request.GetByOwner() { // Tenants aren't told about groups.
		o.setStep("receive the rows")
	} else {
		o.setStep(fmt.Sprintf("receive the rows from group %d", o.sourceGroup()))
	}
	if o.request.GetOnly() == "" {
		o.status.update(func(r *atollpb.RestoreResponse) { r.Most = header.GetBytes() })
		if err := o.pointInTime.CheckDiskSpace(header.GetBytes()); err != nil {
			return nil, err
		}
	}
	return rows, o.loadRows(stream, header, rows)
}

// openSourceStream opens the stream from the node that provides the source.
func (o *restoreJob) openSourceStream(ctx context.Context) (pastStream, error) {
	if o.replica != "" {
		return o.callReplica(ctx, o.replica, atollpb.RestoreOp_RESTORE_OP_CHECK)
	}
	r := proto.CloneOf(o.request)
	r.Op = atollpb.RestoreOp_RESTORE_OP_CHECK
	client, err := o.dialPrimary(o.sourceGroup(), r)
	if err != nil {
		return nil, err
	}
	return client.ReadPast(ctx, r)
}

// dialPrimary returns a client of a group's primary, and addresses r to that node.
func (o *restoreJob) dialPrimary(group uint32, r *atollpb.RestoreRequest) (atollpb.PastDataClient, error) {
	primary := o.view.Node(o.view.Group(group).GetPrimary())
	if primary == nil {
		return nil, errors.New("that group has no primary")
	}
	return o.dial(primary, r)
}

// dial returns a client of a node, and addresses r to that node.
func (o *restoreJob) dial(node *atollpb.Node, r *atollpb.RestoreRequest) (atollpb.PastDataClient, error) {
	conn, err := o.jobs.cfg.Conn(node.GetClusterAddr())
	if err != nil {
		return nil, err
	}
	r.ToNodeId = node.GetId()
	return atollpb.NewPastDataClient(conn), nil
}

func (o *restoreJob) sourceGroupError(err error) error {
	if errors.Is(err, errGroupBusy) {
		return err
	}
	return fmt.Errorf("get the data from group %d: %s", o.sourceGroup(), status.Convert(err).Message())
}

// loadRows writes the rest of the stream into the empty store rows.
func (o *restoreJob) loadRows(stream pastStream, header *atollpb.PastHeader, rows *store.Store) error {
	stage, received, told := rows.NewRestoreStage(uint64(o.source), header.GetVersions(), 0), uint64(0), uint64(0)
	for {
		frame, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return o.sourceGroupError(err)
		}
		for _, row := range frame.GetRows() {
			if err := stage.Add(int(row.GetDb()), row.GetKey(), row.GetValue()); err != nil {
				return err
			}
			received += uint64(len(row.GetKey()) + len(row.GetValue()))
		}
		if received-told < progressEvery {
			continue
		}
		told = received
		o.status.update(func(r *atollpb.RestoreResponse) { r.Done = received })
		if err := o.pointInTime.CheckDiskSpace(received); err != nil { // The rows so far will be copied once more.
			return err
		}
	}
	if err := stage.Flush(); err != nil {
		return err
	}
	var tx store.Tx
	rows.Shard(o.source).Begin(&tx, store.TxOptions{Write: true, Exclusive: true, Patient: true})
	defer tx.End()
	putFunctions(&tx, header.GetFunctions())
	if err := tx.AttachRestoreStage(stage); err != nil {
		return err
	}
	if err := tx.Commit(store.Async); err != nil {
		return err
	}
	if keys := uint64(rows.Shard(o.source).Counters().Keys); o.request.GetOnly() == "" && !o.isPart() && keys != header.GetKeys() {
		return fmt.Errorf("the transfer from group %d ended with %d keys, but %d were expected", o.sourceGroup(), keys, header.GetKeys())
	}
	return nil
}
