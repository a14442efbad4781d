package pubsub

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// Messages that are delivered later.
//
// These wait for the commit of their write, or have come from another node on a stream that all namespaces share. With one queue
// for the node, a namespace with many patterns or subscribers would delay the messages of all others, until those are dropped. So
// each namespace has a queue for each of the two kinds, with a goroutine that exists while the queue has messages.

const (
	// queueBytesMax limits the messages in a queue. Further messages are dropped.
	queueBytesMax = 16 << 20
	// relayedCostMax is the highest estimated cost of a message that is delivered on the goroutine of its stream.
	relayedCostMax = 10 * time.Microsecond
)

type queueKey struct {
	namespace uint64
	relayed   bool
}

func queueKeyOf(m *Message) queueKey { return queueKey{m.Namespace, m.Relayed} }

// queuedMessage is a message that waits for its CommitPoint, and for the messages before it.
type queuedMessage struct {
	on CommitPoint
	*Message
	size   int
	memory *budget.Account // The account that the message is charged to.
}

// queue is guarded by queues.mu. A message stays in it until it is published, so that later messages can't overtake it.
type queue struct {
	key     queueKey
	waiting []queuedMessage
	bytes   int
}

// queues holds the queues that have messages.
type queues struct {
	mu        sync.Mutex
	byKey     map[queueKey]*queue
	unstarted []*queue      // The queues that have no goroutine yet.
	ready     chan struct{} // Signals that unstarted has grown.
}

// hasQueued reports whether m must wait for earlier messages.
func (b *Broker) hasQueued(m *Message) bool {
	b.queues.mu.Lock()
	defer b.queues.mu.Unlock()
	return b.queues.byKey[queueKeyOf(m)] != nil
}

// enqueue retains m, and reports whether its queue and its namespace's memory budget had room.
func (b *Broker) enqueue(on CommitPoint, m *Message) bool {
	key, size, memory := queueKeyOf(m), m.Size(), b.cfg.Memory(m.Namespace)
	all := &b.queues
	all.mu.Lock()
	defer all.mu.Unlock()
	q, exists := all.byKey[key]
	if !exists {
		q = &queue{key: key}
	}
	if q.bytes+size > queueBytesMax || memory.TryCharge(size) != nil {
		return false
	}
	q.waiting = append(q.waiting, queuedMessage{on, m, size, memory})
	q.bytes += size
	if exists {
		return true
	}
	if all.byKey == nil {
		all.byKey = make(map[queueKey]*queue)
	}
	all.byKey[key] = q
	all.unstarted = append(all.unstarted, q)
	select {
	case all.ready <- struct{}{}:
	default:
	}
	return true
}

// TakeRelayed queues or drops a message from another node, unless it is cheap and may be delivered to h at once. In that case it
// returns false. It retains m.
func (b *Broker) TakeRelayed(h *Hub, m *Message) (taken bool) {
	behindOthers := b.hasQueued(m)
	if !behindOthers && h.DeliveryCost(m.Channel, m.Payload) <= relayedCostMax {
		return false
	}
	if b.enqueue(CommitPoint{}, m) {
		return true
	}
	if behindOthers {
		b.Dropped.Add(1)
	}
	return behindOthers
}

// Run publishes the queued messages. It runs until ctx ends.
func (b *Broker) Run(ctx context.Context) {
	var drains sync.WaitGroup
	defer drains.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.queues.ready:
		}
		b.queues.mu.Lock()
		unstarted := b.queues.unstarted
		b.queues.unstarted = nil
		b.queues.mu.Unlock()
		for _, q := range unstarted {
			drains.Go(func() { b.drain(ctx, q) })
		}
	}
}

// drain publishes a queue's messages until it is empty or ctx ends.
func (b *Broker) drain(ctx context.Context, q *queue) {
	var steps work.Budget
	steps.StartYielding(b.cfg.Yield)
	publish := b.cfg.NewQueuePublisher()
	for more := true; more && ctx.Err() == nil; more = b.removeFirst(q) {
		b.queues.mu.Lock()
		first := q.waiting[0]
		b.queues.mu.Unlock()
		if first.on.needsReplicas() && first.on.Store.WaitDurable(first.on.Index, first.on.Level) != nil {
			b.Dropped.Add(1)
			continue
		}
		publish(ctx, first.Message)
		steps.Spend(relayedCostMax)
	}
}

// removeFirst removes a queue's first message, and the queue if that was its last one. It reports whether more are waiting.
func (b *Broker) removeFirst(q *queue) (more bool) {
	b.queues.mu.Lock()
	defer b.queues.mu.Unlock()
	first := q.waiting[0]
	q.waiting[0] = queuedMessage{}
	q.waiting = q.waiting[1:]
	q.bytes -= first.size
	first.memory.Release(first.size)
	if len(q.waiting) == 0 {
		delete(b.queues.byKey, q.key)
	}
	return len(q.waiting) > 0
}
