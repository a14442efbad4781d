package command

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/observe/exectime"
)

// The cost of a message depends on the namespace's patterns and subscribers, and not on the request that publishes it. A delivery can't
// be undone, so it is never interrupted. Instead the hub estimates its cost in advance:
//
//   - A plain PUBLISH or PUBSUB CHANNELS that exceeds a request's budget is a long request. It runs on a goroutine, and takes a turn.
//   - Keyspace events and the messages of a transaction or script spend the request's budget when they are recorded. A batch without
//     a budget keeps its turn until it has published them.
//   - Messages that wait for a commit, and costly ones from other nodes, are delivered by one goroutine for each namespace
//     (pubsub.Broker.Run).

// costlyMessages is the estimated cost from which a batch keeps its turn for its messages.
const costlyMessages = 100 * time.Microsecond

// messageCost is the estimated cost of the messages that a batch publishes after its commit.
type messageCost struct {
	total  time.Duration
	events int // The number of the batch's keyspace events that total includes.
}

// spendOnMessage announces the cost of a message that the batch will publish.
func (sc *scratch) spendOnMessage(cost time.Duration) {
	sc.messages.total += cost
	sc.work.Spend(cost)
}

// spendOnEvents announces the cost of the keyspace events that the batch has recorded since the last call.
func (sc *scratch) spendOnEvents(c *Ctx) {
	ns := &c.Session.ns
	if sc.messages.events < c.Events.Len() && ns.state.hub.SubscriptionCount() > 0 { // The estimate takes the hub's locks.
		sc.announceWaitIfBusy(&ns.state.hub)
	}
	for ; sc.messages.events < c.Events.Len(); sc.messages.events++ {
		db, key, name := c.Events.At(sc.messages.events)
		sc.spendOnMessage(ns.state.hub.EventCost(ns.notify, db, key, name))
	}
}

// hasCostlyMessages reports whether publishing the batch's messages is long work.
func (sc *scratch) hasCostlyMessages() bool {
	return sc.work == nil && sc.messages.total >= costlyMessages
}

// messagesFillBatch reports whether a batch without a budget must end, because its messages take a whole turn.
func (sc *scratch) messagesFillBatch() bool {
	return sc.work == nil && sc.messages.total > limitedBatchMax
}

// publishInTurn is publishEvents for a batch with costly messages, which has kept its turn. A batch over several shards ends that
// turn itself, after the last of them.
func (e *Executor) publishInTurn(sc *scratch, s *Session) {
	if !sc.inShardBatch {
		defer s.turn.End()
	}
	defer e.countLongWork(s)()
	e.publishEvents(sc, s)
}

// beginLongWork is countLongWork for work that ends the session's turn.
func (e *Executor) beginLongWork(s *Session) (end func()) {
	start := s.Out.Len()
	endCount := e.countLongWork(s)
	return func() {
		endCount()
		s.turn.EndWithReplies(s.Out.Len() - start)
	}
}

// countLongWork counts work outside a batch's commands as a long batch of the session's namespace, until end is called.
func (e *Executor) countLongWork(s *Session) (end func()) {
	execution, kind := s.ns.execution, s.kind
	began := e.elapsed()
	if kind.has(ignoresExecutionLimit) {
		return func() {
			now := e.elapsed()
			addExecutionTime(execution, kind, now-began, now)
		}
	}
	execution.Begin(began)
	s.ns.state.usage.MarkForReport()
	return func() { execution.End(e.elapsed()) }
}

// isLongPubSub reports whether a planned command is a standalone one of pub/sub that exceeds a request's budget.
func (e *Executor) isLongPubSub(s *Session, p *planned, args [][]byte) bool {
	if p.kind != kindStandalone || p.flags&family.FlagPubSub == 0 || s.ns.state == nil {
		return false
	}
	hub := &s.ns.state.hub
	switch {
	case p.isPlainPublish():
		return publishCost(hub, args) > e.requestBudget()
	case p.cmd.Kind == family.KindListChannels:
		return listingCost(hub, pubsub.Channel, args) > e.requestBudget()
	case p.cmd.Kind == family.KindListShardChannels:
		return listingCost(hub, pubsub.Shard, args) > e.requestBudget()
	}
	return false
}

// publishCost estimates the time that PUBLISH or a variant takes.
func publishCost(hub *pubsub.Hub, args [][]byte) (cost time.Duration) {
	for _, payload := range args[2:] {
		cost += hub.DeliveryCost(args[1], payload)
	}
	return cost
}

// listingCost estimates the time that PUBSUB CHANNELS or SHARDCHANNELS takes.
func listingCost(hub *pubsub.Hub, kind pubsub.Kind, args [][]byte) time.Duration {
	var pattern []byte
	if len(args) > 2 {
		pattern = args[2]
	}
	return hub.ListingCost(kind, pattern)
}

// newQueuePublisher returns the function that delivers the messages of one queue. The sender of a message from another node isn't
// subject to this node's limit on execution time, so the message waits for that limit instead.
func (e *Executor) newQueuePublisher() func(context.Context, *Message) {
	var credit exectime.Credit
	return func(ctx context.Context, m *Message) {
		if !m.Relayed {
			defer e.chargeSince(m.Namespace, e.elapsed())
			e.Publish(m)
			return
		}
		if st, ok := e.stats.namespaces.find(m.Namespace); ok {
			credit.Await(ctx, &st.execution)
		}
		began := e.elapsed()
		e.publishLocally(m)
		took := e.elapsed() - began
		credit.Spend(took)
		e.chargeNamespace(m.Namespace, took)
	}
}
