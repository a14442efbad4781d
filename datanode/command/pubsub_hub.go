package command

import (
	"context"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
)

// Message is a pub/sub message in a namespace.
type Message = pubsub.Message

// pubsubState is a session's side of pub/sub.
type pubsubState struct {
	pubsub.Subscriber
	// sentinelEvents is set once the session has subscribed to Sentinel events, which each node announces by itself.
	sentinelEvents atomic.Bool
	onPublish      func() func(context.Context) // Keeps a PUBLISH from overtaking earlier SUBSCRIBE commands. Set by SetSubscribeBarrier.
	synced         bool                         // This pipeline has passed the subscribe barrier.
}

// Subscribed reports whether the session has any subscription. Any goroutine may call it.
func (s *Session) Subscribed() bool { return s.pubsub.Subscribed() }

// Publish sends a message to its subscribers in the namespace, on this node and on the other nodes of the group. It
// returns the number of receivers on this node, and doesn't block. A message about a write must be published only after
// the write's commit.
func (e *Executor) Publish(m *Message) int {
	e.broker.Published.Add(1)
	if deliversAtHome(e.view(), m.Namespace) {
		return e.publishAtHome(m)
	}
	if epoch := e.leadingEpoch(); epoch != 0 {
		m.FromPrimary = true
		e.namespaceState(m.Namespace).hub.RetainForEpoch(epoch)
	}
	receivers := e.publishLocally(m)
	e.node.Publish(m)
	return receivers
}

// PublishLocally sends a message to the subscribers on this node only, and returns their number. It is called
// for messages that arrive from other nodes, and passes on those that are meant for a former home primary (pubsub_shards.go).
// A relayed message whose delivery is costly is retained and delivered later, and the result is then 0.
func (e *Executor) PublishLocally(m *Message) int {
	if st, ok := e.stats.namespaces.find(m.Namespace); ok && m.Relayed && e.broker.TakeRelayed(&st.hub, m) {
		return 0
	}
	defer e.chargeSince(m.Namespace, e.elapsed())
	return e.publishLocally(m)
}

func (e *Executor) publishLocally(m *Message) int {
	if m.Revision != 0 {
		return e.publishAtHome(m)
	}
	found, ok := e.stats.namespaces.find(m.Namespace)
	if !ok {
		return 0
	}
	return e.deliver(found, m)
}

func (e *Executor) deliver(st *namespaceState, m *Message) int {
	receivers, bytes := st.hub.Deliver(m)
	if receivers > 0 {
		e.countPushBytes(st, bytes)
	}
	return receivers
}

// RunPublishQueue publishes the messages that wait for the commits of their writes, and costly ones from other nodes. It runs until ctx ends.
func (e *Executor) RunPublishQueue(ctx context.Context) { e.broker.Run(ctx) }

// countPushBytes counts the bytes of out-of-band messages as output of the namespace, and charges them to its rate limit.
func (e *Executor) countPushBytes(st *namespaceState, bytes int) {
	st.counters.Add(stats.OutBytes, uint64(bytes))
	st.usage.MarkForReport()
	if m := st.shards.Load(); m != nil && m.of.Limits != nil && m.of.Limits.OutBytes.Hard != 0 {
		st.rates.OutBytes.Charge(bytes, m.of.Limits.OutBytes.Hard, e.env.Clock().UnixNano())
	}
}
