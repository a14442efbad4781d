package command

import (
	"runtime"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/failover/sentinel"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/observe/info"
)

// The Sentinel port.
//
// A separate port for Sentinel commands serves clients that insist on a real Sentinel: StackExchange.Redis checks
// redis_mode, and rueidis sends HELLO without a token. On this port a session starts unauthenticated, even from a
// loopback address, and may stay so.

// checkPort refuses, on the Sentinel port, every command that a Redis Sentinel wouldn't know.
func checkPort(c *candidate) string {
	if c.session.Peer.Sentinel && !find(c.ex.table.byName, c.args[0]).has(family.TraitSentinelPort) {
		return unknownCommand(c.args)
	}
	return ""
}

// allowedWithoutToken reports whether a command that normally needs a token is exempt because Sentinel clients need it.
// On a data port, the only exempt commands are those that such a client sends before its first query. Subscriptions
// without a token receive only Sentinel events.
func (c *candidate) allowedWithoutToken() bool {
	return !c.ex.limits.SentinelToken && c.neededBySentinelClients()
}

// exemptFromRules reports whether a command is allowed in spite of a denial by the token's rules, because Sentinel clients
// need it. Such a subscription receives only Sentinel events (sessionHandle.EventsOnly).
func (c *candidate) exemptFromRules(d permission.Denial) bool {
	if !c.session.Peer.Sentinel {
		return d.Reason == permission.Channel && c.cmd.subscribes() && areSentinelEvents(c.args[1:])
	}
	// With a token, CLIENT TRACKING BCAST would show the names of the namespace's keys.
	broadcasts := c.cmd.Kind == family.KindTracking && slices.ContainsFunc(c.args, func(arg []byte) bool { return is(arg, "bcast") })
	return c.neededBySentinelClients() && !broadcasts
}

func (c *candidate) neededBySentinelClients() bool {
	ownPort := c.session.Peer.Sentinel
	switch c.cmd.Kind {
	case family.KindSubscribe:
		return ownPort || areSentinelEvents(c.args[1:])
	case family.KindPatternSubscribe:
		return ownPort || areSentinelEvents(c.args[1:]) || len(c.args) == 2 && is(c.args[1], "*")
	case family.KindPing: // After a refused token, PONG would suggest to a health check that the token works.
		return ownPort || len(c.args) == 1 && !c.session.auth.failed.Load() || c.session.Subscribed()
	case family.KindUnsubscribe:
		return ownPort || c.session.Subscribed()
	}
	return c.cmd.has(family.TraitSentinelHandshake) || ownPort && c.cmd.has(family.TraitSentinelQuery)
}

// UsesSentinel reports whether the session uses this node as a Sentinel, and so may stay connected without a token. On
// a data port this is false once the session's token was refused. Any goroutine may call it.
func (s *Session) UsesSentinel() bool {
	return s.Peer.Sentinel || (s.askedSentinel.Load() || s.Subscribed()) && !s.auth.failed.Load()
}

// areSentinelEvents reports whether every channel or pattern in names is that of a Sentinel event.
func areSentinelEvents(names [][]byte) bool {
	return !slices.ContainsFunc(names, func(name []byte) bool { return !sentinel.IsEventChannel(printable(name, nameBytesMax)) })
}

// infoSentinel implements INFO on the Sentinel port.
func infoSentinel(c *Ctx) {
	w := &infoWriter{Ctx: c}
	g := c.sentinelGroup()
	var names []string
	if g.Primary != nil {
		names = c.masterNames()
	}
	w.reply([]info.Section{
		{Title: "Server", Write: w.sentinelServer},
		{Title: "Sentinel", Write: func() { sentinel.WriteInfo(w, g, names) }},
	})
}

func (w *infoWriter) sentinelServer() {
	_, port := topology.SplitAddress(w.Session.Peer.Local)
	w.WriteField("redis_version", redisVersion)
	w.WriteField("redis_mode", "sentinel")
	w.WriteField("os", runtime.GOOS+" "+runtime.GOARCH)
	w.WriteField("run_id", topology.RunID(w.ex.nodeID()))
	w.WriteField("tcp_port", port)
	w.WriteField("uptime_in_seconds", max(0, int64(w.Env.Clock().Sub(w.ex.started).Seconds())))
}
