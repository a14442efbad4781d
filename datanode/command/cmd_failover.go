package command

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
)

func failoverSpecs() []family.Spec {
	return []family.Spec{{
		Name: "failover", Arity: -1, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagStale | family.FlagNetwork,
		Scope: family.ScopeAdmin, Group: "server", Since: "6.2.0",
		Summary: "Makes another node of the group the primary, and replies when the switchover is complete.", Run: onSession(failoverCommand),
	}}
}

const errFailoverForce = Error("ERR FAILOVER FORCE is not supported: to force a failover to a replica that lacks some writes, use atoll group set-primary --accept-loss")

// failoverCommand implements FAILOVER, with the same errors as Redis. Redis replies at once, whereas this command replies when
// the new primary has taken over.
func failoverCommand(c *Ctx) {
	if c.Session.multi.running { // The transaction's locks would block the switchover.
		c.Fail(errNoMulti)
		return
	}
	options, refusal := parseFailover(c.Args[1:])
	if refusal == errFailoverForce && c.isOnStandby() {
		refusal = "ERR FAILOVER FORCE is not supported: " + standby.Advice
	}
	call := Switchover{Timeout: options.Timeout, Abort: options.Abort}
	if refusal == "" && !call.Abort {
		refusal = c.setSwitchoverTarget(&call, options.Address)
	}
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	call.Timeout = cmp.Or(call.Timeout, c.ex.limits.TimeoutScale.Scale(failoverTime))
	call.TokenID = c.Session.auth.grant.TokenID
	call.Client = c.Session.Peer.Remote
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
		case len(standby.ActiveReplicas(handle.Group())) == 0:
			return "ERR FAILOVER requires connected replicas."
		}
		return ""
	}
	at := slices.IndexFunc(replicas, func(id string) bool { return topology.HasClientAddress(handle.View().Node(id), address) })
	if at < 0 {
		return "ERR FAILOVER target HOST and PORT is not a replica."
	}
	if standby.Is(handle.Group(), replicas[at]) {
		return "ERR FAILOVER target is in a standby region: use atoll region switch"
	}
	call.To = replicas[at]
	return ""
}

// failoverTimeoutMax bounds the TIMEOUT option.
const failoverTimeoutMax = 24 * time.Hour

// failoverOptions are the options of FAILOVER. Those that are missing are zero.
type failoverOptions struct {
	Address string // The host and port of the TO option.
	Timeout time.Duration
	Abort   bool
}

// parseFailover parses the arguments of FAILOVER as Redis does.
func parseFailover(options [][]byte) (o failoverOptions, refusal Error) {
	force := false
	for len(options) > 0 {
		n := 1
		switch {
		case is(options[0], "timeout") && len(options) > 1 && o.Timeout == 0:
			ms, ok := datatype.ParseInt(options[1])
			if !ok {
				return o, family.ErrNotInteger
			}
			if ms <= 0 {
				return o, "ERR FAILOVER timeout must be greater than 0"
			}
			o.Timeout = time.Duration(min(ms, failoverTimeoutMax.Milliseconds())) * time.Millisecond
			n = 2
		case is(options[0], "abort") && !o.Abort:
			o.Abort = true
		case is(options[0], "to") && len(options) > 2 && o.Address == "":
			if _, ok := datatype.ParseInt(options[2]); !ok {
				return o, family.ErrNotInteger
			}
			o.Address = net.JoinHostPort(string(options[1]), string(options[2]))
			n = 3
		case is(options[0], "force") && !force:
			force = true
		default:
			return o, family.ErrSyntax
		}
		options = options[n:]
	}
	switch {
	case o.Abort && (force || o.Address != "" || o.Timeout != 0):
		return o, family.ErrSyntax
	case force && (o.Address == "" || o.Timeout == 0):
		return o, "ERR FAILOVER with force option requires both a timeout and target HOST and IP."
	case force:
		return o, errFailoverForce
	}
	return o, ""
}

func (c *Ctx) isOnStandby() bool {
	self := c.ex.node.Facts().NodeID
	handle, err := c.ex.node.Acquire(c.Session.auth.grant.NamespaceID)
	if err != nil {
		return false
	}
	defer handle.Release()
	return standby.Is(handle.Group(), self)
}
