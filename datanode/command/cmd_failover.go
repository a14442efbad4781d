package command

import (
	"cmp"
	"errors"
	"math"
	"net"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/topology"
	"github.com/atolldb/atoll/datanode/datatype"
)

func failoverSpecs() []family.Spec {
	return []family.Spec{{
		Name: "failover", Arity: -1, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagStale | family.FlagNetwork,
		Scope: family.ScopeAdmin, Group: "server", Since: "6.2.0",
		Summary: "Makes another node of the group the primary, and replies when the switchover is complete.", Run: onSession(failover),
	}}
}

// failover implements FAILOVER, with the same errors as Redis. Redis replies at once, whereas this command replies when
// the new primary has taken over.
func failover(c *Ctx) {
	if c.Session.multi.running { // The transaction's locks would block the switchover.
		c.Fail(errNoMulti)
		return
	}
	call, host, refusal := parseFailover(c.Args[1:])
	if refusal == "" && !call.Abort {
		refusal = c.setSwitchoverTarget(&call, host)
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

// parseFailover parses the arguments of FAILOVER as Redis does. address is the host and port of the TO option, or "".
func parseFailover(args [][]byte) (call Switchover, address string, refusal Error) {
	force := false
	for len(args) > 0 {
		n := 1
		switch {
		case is(args[0], "timeout") && len(args) > 1 && call.Timeout == 0:
			ms, ok := datatype.ParseInt(args[1])
			if !ok {
				return call, "", family.ErrNotInteger
			}
			if ms <= 0 {
				return call, "", "ERR FAILOVER timeout must be greater than 0"
			}
			call.Timeout, n = min(time.Duration(nanoseconds(ms, time.Millisecond)), 24*time.Hour), 2
		case is(args[0], "abort") && !call.Abort:
			call.Abort = true
		case is(args[0], "to") && len(args) > 2 && address == "":
			if _, ok := datatype.ParseInt(args[2]); !ok {
				return call, "", family.ErrNotInteger
			}
			address, n = net.JoinHostPort(string(args[1]), string(args[2])), 3
		case is(args[0], "force") && !force:
			force = true
		default:
			return call, "", family.ErrSyntax
		}
		args = args[n:]
	}
	switch {
	case call.Abort && (force || address != "" || call.Timeout != 0):
		return call, "", family.ErrSyntax
	case force && (address == "" || call.Timeout == 0):
		return call, "", "ERR FAILOVER with force option requires both a timeout and target HOST and IP."
	case force:
		return call, "", "ERR FAILOVER FORCE is not supported: to promote a replica that lacks some writes, use atoll group promote --accept-loss"
	}
	return call, address, ""
}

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

// nanoseconds converts n units to nanoseconds. On overflow it returns math.MaxInt64 - 1.
func nanoseconds(n int64, unit time.Duration) int64 {
	if n > (math.MaxInt64-1)/int64(unit) {
		return math.MaxInt64 - 1
	}
	return n * int64(unit)
}
