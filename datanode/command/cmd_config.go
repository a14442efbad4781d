package command

import (
	"math"
	"net"

	"github.com/atolldb/atoll/datanode/command/internal/handler/config"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ConnLimits holds the limits on client connections. CONFIG SET can change them, so package resp loads a limit each
// time that it checks one.
type ConnLimits = config.ConnLimits

// ConnLimits returns the connection limits that the network layer, package resp, enforces.
func (e *Executor) ConnLimits() *ConnLimits { return &e.tunables.Conns }

// fixedSettings returns what CONFIG GET shows in addition to the tunables.
func fixedSettings(c *Ctx) *config.Fixed {
	s, l := c.Session, &c.ex.limits
	ns := s.auth.view.Namespace(s.auth.grant.NamespaceID)
	f := &config.Fixed{
		Threads: l.Threads, BulkBytes: l.BulkBytes, ForwardWrites: l.ForwardWrites, Packing: c.Env.Data.SingleRowLimits(),
		ClusterMode: s.ns.clusterMode, Notify: ns.Notify,
		Fsyncs: ns.Durability == atollpb.Durability_DURABILITY_LOCAL || ns.Durability == atollpb.Durability_DURABILITY_DURABLE,
	}
	_, f.Port, _ = net.SplitHostPort(c.ex.node.Facts().RESPAddr)
	f.MaxMemory, f.Policy = s.auth.maxmemory()
	return f
}

// maxmemory returns the settings of the session's namespace that stand for Redis' maxmemory and maxmemory-policy: the
// hard limit on bytes, or 0 without one, and the name of the eviction policy.
func (a *authState) maxmemory() (bytes int64, policy string) {
	ns := a.view.Namespace(a.grant.NamespaceID)
	if ns.Limits != nil {
		bytes = int64(min(ns.Limits.Bytes.Hard, math.MaxInt64))
	}
	return bytes, ns.Eviction.Name()
}

func configGet(c *Ctx) {
	found, err := c.ex.tunables.Get(c.Args[2:], fixedSettings(c))
	if err != nil {
		c.Fail(err)
		return
	}
	c.Out.Map(len(found) / 2)
	wire.WriteElements(c.Out, found)
}

// configSet implements CONFIG SET, and applies either all of the given settings or none. Only admins may change the
// node's tunables. A tenant may set notify-keyspace-events, which is stored with its namespace for the whole cluster.
// All other settings are fixed when the node starts.
func configSet(c *Ctx) {
	for i := 2; i < len(c.Args); i += 2 {
		const hint = "can't set immutable config: this is a setting of the namespace, which an operator can change with atoll ns update NAME "
		switch {
		case is(c.Args[i], "maxmemory"):
			c.Fail(config.Refusal(c.Args[i], hint+"--limit bytes=SIZE"))
			return
		case is(c.Args[i], "maxmemory-policy"):
			c.Fail(config.Refusal(c.Args[i], hint+"--eviction POLICY"))
			return
		case !is(c.Args[i], config.Notify) && !c.Session.auth.grant.IsAdmin():
			c.Fail(errAdmin)
			return
		}
	}
	change, refusal := c.ex.tunables.ParseConfigSet(c.Args[2:], fixedSettings(c))
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	if change.Notify != nil && !c.setKeyspaceEvents(*change.Notify) {
		return
	}
	c.ex.tunables.Apply(change, c.ex.log, c.Session.auth.grant.TokenID)
	c.Out.OK()
}

// configResetStat implements CONFIG RESETSTAT. It resets INFO stats, commandstats and errorstats, and LATENCY
// HISTOGRAM.
func configResetStat(c *Ctx) {
	c.visibleStats().Reset()
	c.Out.OK()
}
