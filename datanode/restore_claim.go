package datanode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// claimTimeout bounds one attempt of ClaimGroup on one metadata node.
const claimTimeout = 10 * time.Second

// ClaimGroup asks the metadata nodes at the addresses in join which group a node that restores data is to join. It retries
// until one of them answers, or ctx ends. A cluster of an earlier release leaves the choice to the request.
func ClaimGroup(ctx context.Context, identity *mtls.Identity, join []string, r *atollpb.ClaimGroupRequest, log *slog.Logger) (reply *atollpb.ClaimGroupResponse, err error) {
	conns := membership.NewConns(identity)
	defer func() { err = errors.Join(err, conns.Close()) }()
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	for attempt, warned := 0, false; ; attempt++ {
		conn, err := conns.Get(join[attempt%len(join)])
		if err != nil {
			return nil, err
		}
		call, cancel := context.WithTimeout(ctx, claimTimeout)
		reply, err := atollpb.NewRecoveryClient(conn).ClaimGroup(call, r)
		cancel()
		switch {
		case err == nil:
			return reply, nil
		case status.Code(err) == codes.Unimplemented:
			return &atollpb.ClaimGroupResponse{GroupId: r.GroupId}, nil
		case membership.Refused(err):
			return nil, fmt.Errorf("the cluster refused to assign this node to a group: %s", status.Convert(err).Message())
		case !warned && backoff.Peek() == backoff.Max:
			log.Warn("can't ask the cluster for this node's group yet", "err", err)
			warned = true
		}
		if !backoff.Wait(ctx) {
			return nil, ctx.Err()
		}
	}
}
