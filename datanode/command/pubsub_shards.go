package command

import (
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Messages of a sharded namespace that is not in cluster mode.
//
// All subscribers are on the primary of the group that has slot 0, but the primary of any shard publishes keyspace events and the
// messages of transactions and scripts. If it sent them to all nodes, a subscriber that changes its node would get some twice and miss
// others, because a move of slot 0 doesn't pause the other shards. So each message is delivered on exactly one node: the first whose
// view names it as the home primary. Every other node passes it on to the one that its own view names. What must hold:
//
//   - A node passes a message on only with a view that is at least as new as the sender's, so that no message goes in circles.
//   - A subscriber doesn't leave between the look at the view and the delivery (namespaceState.delivering).
//   - A new home primary retains what it delivers for the subscribers that have yet to arrive (pubsub_move.go).

// deliversAtHome reports whether a namespace's messages go only to its home primary. v may be nil.
func deliversAtHome(v *tenant.View, namespace uint64) bool {
	if v == nil {
		return false
	}
	ns := v.Namespace(namespace)
	return ns != nil && ns.Sharded() && !ns.ClusterMode
}

// publishAtHome delivers a message if this node is the home primary, and otherwise sends it there. It returns the number of receivers
// on this node.
func (e *Executor) publishAtHome(m *Message) int {
	st := e.namespaceState(m.Namespace)
	st.delivering.RLock()
	defer st.delivering.RUnlock()
	v := e.view()
	switch home := v.GroupOf(m.Namespace); {
	case home.GetPrimary() == e.nodeID() && (m.Revision <= v.Revision() || deliversAtHome(v, m.Namespace)):
		e.prepareForIncomingMove(st, v.Namespace(m.Namespace))
		st.hub.RetainForEpoch(home.GetEpoch())
		m.Relayed = false // No subscriber has had it on another node.
		return e.deliver(st, m)
	case m.Revision <= v.Revision() && home.GetPrimary() != "":
		m.To, m.Revision = home.GetPrimary(), v.Revision()
		e.node.Publish(m)
	default:
		e.broker.Dropped.Add(1)
	}
	return 0
}

// subscribers returns the subscribers that PUBLISH and PUBSUB count. A routed script asks the home primary (pubsub.Remote). A routed
// transaction needn't, because the home answers these commands itself (runsOnPrimary).
func (c *Ctx) subscribers() pubsub.Counter {
	s, st := c.Session, c.Session.ns.state
	if !s.kind.has(servesRouter) || !s.script.running || !feature.SubscriberQuery.EnabledAt(s.ns.format) {
		return &st.hub
	}
	if v := s.auth.view; !deliversAtHome(v, st.id) || v.GroupOf(st.id).GetPrimary() == c.ex.nodeID() {
		return &st.hub
	}
	outer := &c.scratch.ctx // A pipeline would otherwise hold all its locks during one round trip for each script.
	if outer.homeSubscribers == nil {
		outer.homeSubscribers = pubsub.NewRemote(outer.askHome, outer.Tx.ChargeUntilEnd)
	}
	return outer.homeSubscribers
}

// subscriberReportWait limits how long a script waits for a report once the home primary has accepted its query.
const subscriberReportWait = 2 * time.Second

// askHome sends a routed script's query to the home primary. If that fails, the script is undone, and its session refuses the request,
// so that the Router sends it again.
func (c *Ctx) askHome(query *atollpb.SubscriberQuery) (report *atollpb.SubscriberReport) {
	c.scratch.work.RequireUnlimited()
	e, s := c.ex, c.Session
	grant := &atollpb.RouteAPIGrant{NamespaceId: s.ns.state.id, Role: atollpb.Role_ROLE_READ_ONLY, SignedIn: true}
	state := &atollpb.HandoffSession{RemoteAddr: s.Peer.Remote, Routed: &atollpb.RouteOrigin{Api: grant, Subscribers: query}}
	ctx, stop := route.CancelWhen(c.Tx.ShouldEndSoon, scriptGrace) // A pending role change blocks all namespaces.
	defer stop()
	stream, err := e.routes.open(ctx, s.auth.view, s.auth.view.GroupOf(grant.NamespaceId).GetPrimary(), state)
	if err == nil {
		report, err = route.ReadSubscriberReport(ctx, stream, e.limits.TimeoutScale.Scale(subscriberReportWait), c.Tx.ChargeWorking)
	}
	switch {
	case errors.Is(err, errReportLarge):
		panic(store.Refusal{Err: errReportLarge})
	case err == nil:
		return report
	}
	e.log.Debug("a script can't reach the home primary", "namespace_id", grant.NamespaceId, "err", err)
	s.routeTarget.interrupted.Store(true)
	if s.multi.open { // Otherwise EXEC would start over without being admitted again.
		s.stopAttempt(replan)
	}
	panic(store.Refusal{Err: errRestartBatch})
}

const errReportLarge = Error("LIMIT reply: the list of subscriptions that the script needs exceeds output-max or client-memory; nothing was written")

// answerSubscriberQuery writes the only reply of a routed session that askHome has opened.
func (e *Executor) answerSubscriberQuery(s *Session, query *atollpb.SubscriberQuery) error {
	if s.auth.view.GroupOf(s.ns.state.id).GetPrimary() != e.nodeID() {
		return errors.New("the node is not the namespace's home primary")
	}
	s.conn.closing = true
	report := s.ns.state.hub.Report(query, s.reserveBufferMemory)
	if report == nil {
		return errReportLarge
	}
	route.WriteSubscriberReport(s.Out, report)
	if s.Out.Overflowed() {
		return errReportLarge
	}
	return nil
}
