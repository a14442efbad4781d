package membership

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	joinRetryMax = time.Second
	joinTimeout  = 2 * time.Second // How long a node that can serve without the metadata service tries to join at startup.
	// idInUseTimeout is how long a node waits if another process is registered under its ID. A registration that lasts
	// longer belongs to a live process. This node must then give up, or it would displace that process as soon as the
	// process pauses briefly.
	idInUseTimeout = 10 * time.Second
)

// Registration registers the node with the metadata service: its id, its addresses, and its incarnation (the id of its
// data directory).
type Registration struct {
	Identity    *Identity
	Client      *Client
	Views       *tenant.Views
	ClusterAddr string // This node's address for other nodes, as sent in the join request.
	// Request returns a join request that describes the node's current state and data.
	Request func() *atollpb.JoinRequest
	// Enlisted reports whether the view has the node's current registration, including its boot ID.
	Enlisted func(*tenant.View) bool
	// KeepJoining makes JoinWithRetry retry after a refusal instead of returning it.
	KeepJoining bool
	// TimeoutScale multiplies idInUseTimeout. That timeout must exceed the time that the metadata service takes to
	// notice a stopped node.
	TimeoutScale rpc.TimeoutScale
	Log          *slog.Logger
}

// Join makes one attempt to join. It doesn't store the response.
func (r *Registration) Join(ctx context.Context) (reply *atollpb.JoinResponse, err error) {
	request := r.Request()
	err = r.Client.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) (err error) {
		reply, err = m.Join(ctx, request)
		return err
	})
	// A metadata node of an older release ignores the requested group.
	if got, want := reply.GetGroup().GetId(), request.GetGroupId(); got != 0 && want != 0 && got != want {
		return nil, status.Errorf(codes.FailedPrecondition,
			"this node is set to join group %d, but the metadata service has put it in group %d: metadata nodes of an earlier release ignore the requested group, so upgrade the cluster, and remove this node (atoll node remove) before it joins again", want, got)
	}
	if ignoresRegion(request, reply) {
		return nil, status.Errorf(codes.FailedPrecondition,
			"a new node can have a region only from format version 5 on, and this one was registered without: start it without --region, or run atoll node remove %s and finish the upgrade first", request.NodeId)
	}
	return reply, err
}

// ignoresRegion reports whether a new replica was registered without its region, as a metadata node of an older release does.
// A standby would then join the in-sync set.
func ignoresRegion(request *atollpb.JoinRequest, reply *atollpb.JoinResponse) bool {
	if request.GetRegion() == "" || request.HasData || reply.GetGroup().GetPrimary() == request.NodeId {
		return false
	}
	return slices.ContainsFunc(reply.GetNodes(), func(n *atollpb.Node) bool { return n.Id == request.NodeId && n.Region == "" })
}

// JoinWithRetry retries Join until it succeeds, and stores the response in the identity. It returns nil, nil if ctx ends, or
// if impatient is set and no attempt succeeds within joinTimeout. While another process uses the node's ID, it waits
// for up to idInUseTimeout. It returns an error if the cluster refuses the node.
func (r *Registration) JoinWithRetry(ctx context.Context, impatient bool) (*atollpb.JoinResponse, error) {
	began, warned, reason := time.Now(), false, ""
	var inUse time.Time // Since when another process has been using this node's ID.
	backoff := retry.Backoff{Min: 20 * time.Millisecond, Max: joinRetryMax}
	for {
		reply, err := r.Join(ctx)
		taken := status.Code(err) == codes.AlreadyExists
		if !taken {
			inUse = time.Time{}
		} else if inUse.IsZero() {
			inUse = time.Now()
		}
		no := Refused(err) || taken && time.Since(inUse) > r.TimeoutScale.Scale(idInUseTimeout)
		switch {
		case err == nil:
			if err := r.Identity.RecordJoined(reply); err != nil {
				return nil, err
			}
			r.Log.Info("joined the cluster", "cluster_id", reply.GetClusterId(), "node_id", r.Identity.NodeID(),
				"incarnation", r.Identity.Incarnation(), "revision", reply.GetRevision(), "primary", reply.GetGroup().GetPrimary())
			return reply, nil
		case ctx.Err() != nil:
			return nil, nil
		case no && !r.KeepJoining:
			return nil, refusal(err)
		case no:
			if why := refusal(err); why.Error() != reason {
				reason = why.Error()
				r.Log.Error("the data node is refused, and serves nothing; the metadata node goes on", "err", why)
			}
			backoff.Min = joinRetryMax
		case impatient && !taken && time.Since(began) > joinTimeout:
			return nil, nil
		}
		if backoff.Peek() == joinRetryMax && !warned {
			r.Log.Warn("can't join the cluster yet", "err", err)
			warned = true
		}
		if !backoff.Wait(ctx) {
			return nil, nil
		}
	}
}

// KeepRegistered watches the view until ctx ends, and joins again whenever the node's registration is out of date:
//
//   - The view has another address for this node. Either the metadata was restored from before the node moved, or
//     another process runs on a copy of this data directory. In the second case one of the two processes must exit.
//   - The view lacks the node's boot ID or TLS address. The cluster records them only once all nodes run a release that
//     reports them.
//   - The promotion of another region has lost the node's last join.
func (r *Registration) KeepRegistered(ctx context.Context) error {
	for v := range r.Views.Updates(ctx) {
		if ctx.Err() != nil || v == nil || v.Revision() < r.Identity.LastJoin().GetRevision() {
			continue
		}
		at := v.Node(r.Identity.NodeID())
		moved := at.GetClusterAddr() != r.ClusterAddr
		outdated := at.GetIncarnation() == r.Identity.Incarnation() && (moved || !r.Enlisted(v))
		if outdated || failback.WasAbandoned(v.Cluster(), r.Identity.LastJoin().GetRevision()) {
			r.Log.Warn("this node's registration is out of date; joining again", "addr", at.GetClusterAddr())
			if _, err := r.JoinWithRetry(ctx, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// The metadata nodes of all releases refuse a join with only a code and a text. So these two phrases are part of the protocol, and
// must never change. They say that the node's data is the cause. Both have spaces, so that a node id in the text can't match them.
const (
	discardAdvice = "start it with --discard-data" // From raftfsm.RegisterNode.
	otherCluster  = "belongs to another cluster"   // From consensus.ErrForeign.
)

// Discardable reports whether err, from a refused join, means that the cluster would accept the node without its data.
// The data must not be discarded after any other error.
func Discardable(err error) bool {
	return status.Code(err) == codes.FailedPrecondition &&
		(strings.Contains(err.Error(), discardAdvice) || strings.Contains(err.Error(), otherCluster))
}

// refusal converts the error of a refused join into a message for the operator.
func refusal(err error) error {
	text := status.Convert(err).Message()
	if Discardable(err) && !strings.Contains(text, discardAdvice) {
		text += ": " + discardAdvice + " to throw its data away"
	}
	return fmt.Errorf("join the cluster: %s", text)
}
