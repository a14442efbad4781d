package command

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/outage"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// OpenRoute makes one attempt to start a routed session on a node, which may be this one.
type OpenRoute func(ctx context.Context, v *tenant.View, node string, session *atollpb.HandoffSession) (*multiplex.Stream, error)

// nodeRoutes is what the Routers of all sessions share.
type nodeRoutes struct {
	open    OpenRoute
	outages sync.Map // Maps a group's ID to its *outage.Tracker.
}

// routeClient implements route.Client for a session.
type routeClient struct {
	ex        *Executor
	s         *Session
	namespace *namespaceState
	planCopy  []planned // For a round that outlasts its iteration of an event loop.

	// The requests of the current round.
	cmds                 []redcon.Command
	plan                 []planned
	answered, replyBytes int
	began                time.Duration
}

// routeClientOf returns a session's routeClient, and creates its Router on first use.
func (e *Executor) routeClientOf(s *Session) *routeClient {
	r, st := &s.route, s.ns.state
	if r.client == nil {
		if r.written == nil {
			r.written = make(map[uint32]uint64)
		}
		r.client = &routeClient{ex: e, s: s, namespace: st}
		r.router = route.New(r.client, route.Config{
			Namespace: st.id, NodeID: e.nodeID(), Group: e.groupID(), HoldTimeout: e.limits.HoldTimeout, Clock: e.env.Clock, Written: r.written,
			Cursors: func() *family.Cursors { return e.cursors.forNamespace(st.id) },
		})
	}
	return r.client
}

// AwaitsShards reports whether the session has sent non-blocking commands to other shards, or from an event loop to the primary, that are
// not answered yet. The client must then not be told that nothing was executed. Any goroutine may call it.
func (s *Session) AwaitsShards() bool { return s.conn.awaitsShards.Load() }

// Open lets only one caller at a time try a group that has been unreachable for HoldTimeout. Otherwise the commands for that group
// would occupy all connections of an application's pool.
func (c *routeClient) Open(ctx context.Context, v *tenant.View, group uint32, node string) (*multiplex.Stream, error) {
	e := c.ex
	s := c.s
	g := &c.s.auth.grant
	origin := &atollpb.RouteOrigin{SameNode: node == e.nodeID(), AnyRole: s.ns.clusterMode && node == e.nodeID()}
	if s.kind.has(servesAdminAPI) {
		origin.Api = &atollpb.RouteAPIGrant{NamespaceId: g.NamespaceID, Role: g.Role, SignedIn: s.auth.signedIn}
	}
	found, _ := e.routes.outages.LoadOrStore(group, new(outage.Tracker))
	tracker := found.(*outage.Tracker)
	term := outage.TermOf(v.Group(group))
	endProbe, ok := tracker.BeginProbe(term, e.env.Clock(), e.limits.HoldTimeout)
	if !ok {
		return nil, route.Unavailable(group)
	}
	defer endProbe()
	stream, err := e.routes.open(ctx, v, node, &atollpb.HandoffSession{
		TokenId: g.TokenID, TokenHash: g.SecretHash(), RemoteAddr: s.displayAddr(), LocalAddr: s.Peer.Local, Name: s.Name(), Routed: origin,
	})
	if _, final := errors.AsType[Error](err); err == nil || final {
		tracker.End()
		return stream, err
	}
	e.log.Debug("a shard's primary can't be reached", "group", group, "err", err)
	if now := e.env.Clock(); now.Sub(tracker.RecordRefusal(term, now, e.limits.HoldTimeout)) >= e.limits.HoldTimeout {
		return nil, route.Unavailable(group)
	}
	return nil, err
}

func (c *routeClient) View() (*tenant.View, <-chan struct{}) {
	changed := c.ex.node.Changed()
	return cmp.Or(c.ex.view(), c.s.auth.view), changed
}

func (c *routeClient) Wait(ctx context.Context, blocked bool, until func(context.Context) error) error {
	if blocked {
		return c.ex.wait(ctx, c.s, waitPrimaryCall, 0, until)
	}
	return c.ex.wait(ctx, c.s, waitShard, 0, until)
}

func (c *routeClient) Gone() bool { return c.s.conn.closed.Load() || c.s.conn.drop }

func (c *routeClient) MayAllocate(n int) bool {
	if c.s.kind.has(servesAdminAPI) { // Only its reply buffer is charged to a budget.
		return c.s.Out.Reserve(c.s.route.router.Bytes() + n)
	}
	return c.s.Out.RequestMemory(n)
}

func (c *routeClient) Invalidate(keys [][]byte) { c.s.tracking.Invalidate(keys) }

func (c *routeClient) InvalidationsLost() { c.s.dropCacheOrClose() }

func (c *routeClient) ChargeScript(n *atollpb.RouteNotice) {
	if r := c.namespace.shards.Load().first.restrictions; r != nil {
		c.namespace.rates.ChargeUsed(&r.limits, n.ScriptCommands, n.ScriptInBytes, n.ScriptOutBytes, c.ex.env.Clock().UnixNano())
	}
}

// dropCacheOrClose deals with a client that may have missed invalidations. Its next reads are tracked again. But a client in BCAST
// mode may never send another command, and would miss later invalidations too. Any goroutine may call dropCacheOrClose.
func (s *Session) dropCacheOrClose() {
	s.tracking.InvalidateAll()
	if mode := s.tracking.Mode(); mode != nil && mode.Broadcast {
		s.Close()
	}
}

// invalidateIfRoutesChanged deals with the tracking clients of a sharded namespace when keys get another primary in view v.
func invalidateIfRoutesChanged(v *tenant.View, st *namespaceState) {
	if version := route.MapVersion(v, st.id); st.routeVersion.Swap(version) != version && st.tracking.ClientCount() > 0 {
		for _, s := range st.orderedSessions() {
			s.dropCacheOrClose()
		}
	}
}
