package membership

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	joinRetryMax = time.Second
	joinPatience = 2 * time.Second // of a node that could serve without the metadata service
	// inUsePatience is how long a node waits for another process to be forgotten that lived under its id. One that is heard of
	// for longer is alive: the node must not stay to take its place when that one halts for a moment.
	inUsePatience = 10 * time.Second
)

// Registration has the cluster know the node, with its disk and its addresses.
type Registration struct {
	Identity    *Identity
	Client      *Client
	Views       *tenant.Views
	ClusterAddr string // that Request names
	// Request returns what the node says of itself now, and of its data.
	Request func() *atollpb.JoinRequest
	// Enlisted reports whether a view has the node as it is now, with its boot.
	Enlisted func(*tenant.View) bool
	// KeepJoining tries again where the cluster refuses the node, instead of ending.
	KeepJoining bool
	Log         *slog.Logger
}

// Join asks the cluster once to take the node. It remembers nothing.
func (r *Registration) Join(ctx context.Context) (reply *atollpb.JoinResponse, err error) {
	request := r.Request()
	err = r.Client.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) (err error) {
		reply, err = m.Join(ctx, request)
		return err
	})
	return reply, err
}

// Arrive joins the cluster, however often that takes, and notes the answer in the identity. An impatient node gets nil when nobody answers
// for a while, and every node when ctx ends; one whose id is in use waits for that to end. An error is the cluster's refusal.
func (r *Registration) Arrive(ctx context.Context, impatient bool) (*atollpb.JoinResponse, error) {
	began, warned, reason := time.Now(), false, ""
	var inUse time.Time // since when its id is
	backoff := retry.Backoff{Min: 20 * time.Millisecond, Max: joinRetryMax}
	for {
		reply, err := r.Join(ctx)
		taken := status.Code(err) == codes.AlreadyExists
		if !taken {
			inUse = time.Time{}
		} else if inUse.IsZero() {
			inUse = time.Now()
		}
		no := Refused(err) || taken && time.Since(inUse) > inUsePatience
		switch {
		case err == nil:
			if err := r.Identity.NoteJoined(reply); err != nil {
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
		case impatient && !taken && time.Since(began) > joinPatience:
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

// Stay joins again, until ctx ends, where the cluster has come to know the node at another address than the one it registers: the metadata
// was restored from before the node moved, or another process runs on a copy of its data directory, and then one of the two has to end. It does also where
// the cluster doesn't know the node's boot, which it has no room for until all nodes run a program that tells it.
func (r *Registration) Stay(ctx context.Context) error {
	for ctx.Err() == nil {
		changed := r.Views.Changed()
		if v := r.Views.Current(); v != nil && v.Revision() >= r.Identity.Joined().GetRevision() {
			at := v.Node(r.Identity.NodeID())
			moved := at.GetClusterAddr() != r.ClusterAddr
			if at.GetIncarnation() == r.Identity.Incarnation() && (moved || !r.Enlisted(v)) {
				r.Log.Warn("the cluster knows this node by another address or boot; joining again", "addr", at.GetClusterAddr())
				if _, err := r.Arrive(ctx, false); err != nil {
					return err
				}
			}
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
	return nil
}

// discardFlag is what a refusal names that this node's rows are the reason of.
const discardFlag = "--discard-data"

// Discardable reports whether a refusal means that the cluster would take the node without its rows. Any other refusal must not cost them.
func Discardable(err error) bool {
	return status.Code(err) == codes.FailedPrecondition &&
		(strings.Contains(err.Error(), discardFlag) || strings.Contains(err.Error(), "belongs to another cluster"))
}

// refusal is the message of a join that can't succeed.
func refusal(err error) error {
	text := status.Convert(err).Message()
	if Discardable(err) && !strings.Contains(text, discardFlag) {
		text += ": start it with " + discardFlag + " to throw its data away"
	}
	return fmt.Errorf("join the cluster: %s", text)
}
