package restore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// A primary that has had a full sync lacks the log of the time before it. After a failback, for example, only the other region has
// what was written while it was promoted. The primary then asks its replicas, with a ReadPast request whose operation is SHOW. The first
// replica that can rebuild the data sends it, as the primary of another group would.
const (
	replicaOfferWait = 3 * time.Second // How long a replica that doesn't answer delays the search in the backups.
)

// replicaOffer is a replica's answer. check is nil if the replica can't provide the source.
type replicaOffer struct {
	nodeID string
	check  *atollpb.RestoreResponse
}

// askReplicas returns the first offer of a replica that can provide the source.
func (o *restoreJob) askReplicas(ctx context.Context) (offer replicaOffer, ok bool) {
	if !feature.RestoreFromReplica.EnabledAt(o.view.FormatVersion()) {
		return replicaOffer{}, false
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(ctx, replicaOfferWait)
	defer cancel()
	replicas := o.view.Group(o.group).GetReplicas()
	offers := make(chan replicaOffer, len(replicas))
	for _, id := range replicas {
		calls.Go(func() {
			check, err := o.askReplica(ctx, id)
			if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
				o.jobs.cfg.Logger.Info("a replica can't provide the data for a restore", "replica", id, "at", o.at.UTC(), "err", err)
			}
			offers <- replicaOffer{id, check}
		})
	}
	for range replicas {
		if offer := <-offers; offer.check != nil {
			return offer, true
		}
	}
	return replicaOffer{}, false
}

func (o *restoreJob) askReplica(ctx context.Context, nodeID string) (*atollpb.RestoreResponse, error) {
	stream, err := o.callReplica(ctx, nodeID, atollpb.RestoreOp_RESTORE_OP_SHOW)
	if err != nil {
		return nil, err
	}
	frame, err := stream.Recv()
	return frame.GetProgress(), err
}

func (o *restoreJob) callReplica(ctx context.Context, nodeID string, op atollpb.RestoreOp) (pastStream, error) {
	r := proto.CloneOf(o.request)
	r.Op = op
	r.SourceGroup = o.group
	r.Revision = o.view.Revision() // The replica must know the present epoch to tell whether its log was kept.
	client, err := o.dial(o.view.Node(nodeID), r)
	if err != nil {
		return nil, err
	}
	return client.ReadPast(ctx, r)
}

// useReplica is the counterpart of useSource, whose checks the replica has made.
func (o *restoreJob) useReplica(offer replicaOffer) error {
	if record := offer.check.GetSourceRecord(); record != nil {
		return needsPartsError{record}
	}
	o.replica = offer.nodeID
	o.source = placement.ShardID(offer.check.GetSourceId())
	return nil
}

// offerSource answers askReplica, with one frame or with an error.
func (j *Jobs) offerSource(r *atollpb.RestoreRequest, stream grpc.ServerStreamingServer[atollpb.PastFrame]) error {
	r = proto.CloneOf(r)
	r.Op = atollpb.RestoreOp_RESTORE_OP_CHECK
	r.SourceGroup = j.cfg.Group()
	check, err := j.checkOrStart(stream.Context(), nil, r)
	if err != nil {
		return err
	}
	return stream.Send(&atollpb.PastFrame{Progress: check})
}
