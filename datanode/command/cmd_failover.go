package command

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover"
	"github.com/atolldb/atoll/datanode/command/internal/topology"
)

func failoverSpecs() []family.Spec {
	return []family.Spec{{
		Name: "failover", Arity: -1, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagStale | family.FlagNetwork,
		Scope: family.ScopeAdmin, Group: "server", Since: "6.2.0",
		Summary: "Makes another node of the group the primary, and replies when the switchover is complete.", Run: onSession(failoverCommand),
	}}
}

// failoverCommand implements FAILOVER, with the same errors as Redis. Redis replies at once, whereas this command replies when
// the new primary has taken over.
func failoverCommand(c *Ctx) {
	if c.Session.multi.running { // The transaction's locks would block the switchover.
		c.Fail(errNoMulti)
		return
	}
	options, refusal := failover.Parse(c.Args[1:])
	call := Switchover{Timeout: options.Timeout, Abort: options.Abort}
	if refusal == "" && !call.Abort {
		refusal = c.setSwitchoverTarget(&call, options.Address)
	}
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	call.Timeout = cmp.Or(call.Timeout, c.ex.limits.TimeoutScale.Scale(failoverTime))
	call.TokenID, call.Client = c.Session.auth.grant.TokenID, c.Session.Peer.Remote
	// The timeout is doubled in case the first metadata node that is asked hangs.
	ctx, done := c.Session.conn.withTimeout(c.ctx, 2*(call.Timeout+c.ex.limits.ForwardTimeout))
	defer done()
	refused, err := c.ex.node.HandOver(ctx, call)
	if err != nil {
		c.ex.log.Warn("no answer to FAILOVER", "err", err)
	}
	switch {
	case errors.Is(err, ErrNotForwarded):
		c.Fail(errMetadataUnreachable)
	case err != nil:
		c.Fail(errMetadataMaybe)
	case refused != "":
		c.Out.Error("ERR " + refused)
	default:
		c.Out.OK()
	}
}

// failoverTime is the default for FAILOVER's TIMEOUT option, which limits how long the new primary may take.
const failoverTime = 10 * time.Second

// setSwitchoverTarget sets call.To to the replica whose client address is address. If address is empty, it only checks
// that this node is a primary with replicas.
func (c *Ctx) setSwitchoverTarget(call *Switchover, address string) Error {
	handle, err := c.ex.node.Acquire(c.Session.auth.grant.NamespaceID)
	if err != nil {
		return Error(ErrorText(err))
	}
	defer handle.Release()
	replicas := handle.Group().GetReplicas()
	if address == "" {
		switch {
		case !handle.Primary():
			return "ERR FAILOVER is not valid when server is a replica."
		case len(replicas) == 0:
			return "ERR FAILOVER requires connected replicas."
		}
		return ""
	}
	at := slices.IndexFunc(replicas, func(id string) bool { return topology.HasClientAddress(handle.View().Node(id), address) })
	if at < 0 {
		return "ERR FAILOVER target HOST and PORT is not a replica."
	}
	call.To = replicas[at]
	return ""
}
