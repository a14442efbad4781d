package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// confirmTimeout bounds the check that a majority of the metadata nodes still follows this leader.
const confirmTimeout = time.Second

// routeGroupRequest decides where a data node's request for a group is handled. On the Raft leader it returns the group's failover
// controller and the term. On a follower it returns a client of the leader, unless the request was already forwarded
// once. Errors are gRPC statuses.
func (c *Controller) routeGroupRequest(clusterID string, id uint32, forwarded bool) (fc *failoverController, term uint64, leader atollpb.MetadataClient, err error) {
	if clusterID != c.node.ClusterID() {
		return nil, 0, nil, status.Error(codes.FailedPrecondition, consensus.ErrForeign.Error())
	}
	term, ok := c.leaderTerm()
	if !ok {
		leader, err := c.leaderToForwardTo(forwarded)
		return nil, 0, leader, err
	}
	if c.node.State().Group(id).GetRecord() == nil {
		return nil, 0, nil, status.Errorf(codes.FailedPrecondition, "group %d has no failover configuration yet", id)
	}
	fc = c.failoverControllerFor(term, id)
	if fc == nil {
		return nil, 0, nil, status.Error(codes.Unavailable, "the metadata leader is still starting")
	}
	return fc, term, nil, nil
}

// HandleLease implements the Metadata.Lease RPC, by which a primary renews its lease. A follower forwards it to the
// leader.
func (c *Controller) HandleLease(ctx context.Context, r *atollpb.LeaseRequest) (*atollpb.LeaseResponse, error) {
	fc, term, leader, err := c.routeGroupRequest(r.ClusterId, r.GroupId, r.Forwarded)
	if err != nil {
		return nil, err
	}
	if leader != nil {
		r.Forwarded = true
		return leader.Lease(ctx, r)
	}
	err = c.leadershipChecks.do(func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.config.TimeoutScale.Scale(confirmTimeout))
		defer cancel()
		return c.node.VerifyLeader(ctx, term)
	})
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return &atollpb.LeaseResponse{Confirmed: fc.grantLease(r)}, nil
}

// grantLease renews the primary's lease, unless its epoch has ended or a successor has been proposed. The caller must
// have confirmed its Raft leadership after the request arrived.
func (fc *failoverController) grantLease(request *atollpb.LeaseRequest) bool {
	_, record, ok := fc.refreshFailoverConfig()
	if !ok || group.MemberOf(request.Primary) != record.Primary {
		return false
	}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	next, granted := fc.watch.GrantLease(record, request.Epoch, fc.now())
	fc.watch = next
	if !granted {
		return false
	}
	fc.health.leasedEpoch = request.Epoch
	fc.watch = fc.watch.RecordKnownRevision(record, request.RecordRevision, fc.now())
	acknowledgesArming := record.Failover == group.Arming && request.RecordRevision == record.Revision
	if acknowledgesArming && fc.armRevision != record.Revision {
		fc.armRevision = record.Revision
		fc.wake()
	}
	return true
}

// HandleChangeGroup implements the Metadata.ChangeGroup RPC, by which a primary adds or removes an in-sync member. A
// follower forwards it to the leader.
func (c *Controller) HandleChangeGroup(ctx context.Context, r *atollpb.ChangeGroupRequest) (*atollpb.ChangeGroupResponse, error) {
	fc, _, leader, err := c.routeGroupRequest(r.ClusterId, r.GroupId, r.Forwarded)
	if err != nil {
		return nil, err
	}
	if leader != nil {
		r.Forwarded = true
		return leader.ChangeGroup(ctx, r)
	}
	change, why := fc.validateChangeRequest(r)
	if why != "" {
		return &atollpb.ChangeGroupResponse{Refused: why}, nil
	}
	result, err := fc.proposeChange(ctx, change)
	if refusal, ok := errors.AsType[*raftfsm.Error](err); ok {
		return &atollpb.ChangeGroupResponse{Refused: refusal.Message}, nil
	}
	if err != nil {
		return nil, unavailable(err)
	}
	return &atollpb.ChangeGroupResponse{Revision: result.Revision}, nil
}

// unavailable converts the error of a failed proposal to a gRPC status. DeadlineExceeded means that the change may have
// been committed, and Unavailable that it was not.
func unavailable(err error) error {
	if errors.Is(err, consensus.ErrIndeterminate) {
		return status.Error(codes.DeadlineExceeded, err.Error())
	}
	return status.Error(codes.Unavailable, err.Error())
}

// validateChangeRequest validates a primary's request and returns the change to propose, or the reason for refusing it.
func (fc *failoverController) validateChangeRequest(request *atollpb.ChangeGroupRequest) (change group.Change, refused string) {
	_, record, _ := fc.refreshFailoverConfig()
	change = group.Change{Revision: request.RecordRevision, Member: group.MemberOf(request.Member)}
	primary := group.MemberOf(request.Primary)
	if primary != record.Primary || request.Epoch != record.Epoch {
		return change, fmt.Sprintf("node %s isn't the primary of epoch %d: node %s is the primary, in epoch %d", primary.Node, request.Epoch, record.Primary.Node, record.Epoch)
	}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if fc.watch.Deposed { // The successor looks silent to a deposed primary, which must not remove it from the set.
		return change, fmt.Sprintf("node %s is being replaced as the primary", record.Primary.Node)
	}
	switch request.Kind {
	case atollpb.GroupChangeKind_GROUP_CHANGE_KIND_ADD:
		if fc.liveHeartbeat(change.Member) == nil {
			return change, fmt.Sprintf("node %s doesn't answer the metadata leader", change.Member.Node)
		}
		change.Kind = group.Add
	case atollpb.GroupChangeKind_GROUP_CHANGE_KIND_REMOVE:
		change.Kind = group.Remove
	default:
		return change, "the requested kind of change to the group's configuration is unknown"
	}
	return change, ""
}
