package command

import "github.com/atolldb/atoll/datanode/tenant"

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
