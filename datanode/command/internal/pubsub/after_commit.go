package pubsub

import (
	"context"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/store"
)

// Messages that announce a write.
//
// A batch's writes are visible on the primary at once, but its replies wait until the group has committed the log entry
// that they depend on. Keyspace events, and messages published by a transaction or script, must wait too. Otherwise a
// subscriber could act on a write that a failover then undoes. These messages wait in a queue, so they delay neither
// the batch nor the connection.
//
// Messages are queued under the batch's locks, so they are in the order of the writes. There is one queue for each
// durability level. Entries reach a level in log order, so a message is not held up for long by those ahead of it. A
// message is dropped if this node can't confirm that its entry was committed.
//
// Invalidations for client-side caching don't wait. They only say that a value may be stale, and a client that reads
// the key again waits for the new value's commit. If they were delayed, a client could read a value from its cache that
// another client knows to be overwritten.

// CommitPoint is the log entry that a batch's messages wait for, and the durability level that it must reach. With the
// zero value, messages don't wait.
type CommitPoint struct {
	Store *store.Store
	Index uint64
	Level store.Durability
}

// needsReplicas reports whether the write must be acknowledged by replicas.
func (on CommitPoint) needsReplicas() bool { return on.Store != nil && on.Level >= store.Replicated }

// delayedMessage is a message that waits for its CommitPoint.
type delayedMessage struct {
	on CommitPoint
	*Message
	memory *budget.Account // The account that the message is charged to.
}

// delayedBytesMax limits the waiting messages per namespace and queue. Further messages are dropped.
const delayedBytesMax = 16 << 20

// delayQueue is a FIFO queue of messages that wait for their writes to be committed.
type delayQueue struct {
	mu      sync.Mutex
	waiting []delayedMessage
	bytes   map[uint64]int // The size of the waiting messages, by namespace ID.
	ready   chan struct{}  // Signals that messages were added.
}

// publishAfterCommit publishes m once its commit point has been reached. It does not block, and copies m if
// it has to queue it.
func (b *Broker) publishAfterCommit(on CommitPoint, m *Message) {
	if !on.needsReplicas() {
		b.cfg.Publish(m)
		return
	}
	q := &b.delayed[0]
	if on.Level == store.Durable {
		q = &b.delayed[1]
	}
	q.mu.Lock()
	if len(q.waiting) == 0 && on.Store.IsDurable(on.Index, on.Level) {
		q.mu.Unlock()
		b.cfg.Publish(m)
		return
	}
	defer q.mu.Unlock()
	memory := b.cfg.Memory(m.Namespace)
	if q.bytes[m.Namespace]+m.Size() > delayedBytesMax || memory.TryCharge(m.Size()) != nil {
		b.Dropped.Add(1)
		return
	}
	if q.bytes == nil {
		q.bytes = make(map[uint64]int)
	}
	q.waiting = append(q.waiting, delayedMessage{on, m.Clone(), memory})
	q.bytes[m.Namespace] += m.Size()
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// Run publishes queued messages as the group commits their writes. It runs until ctx ends.
func (b *Broker) Run(ctx context.Context) {
	var all sync.WaitGroup
	for i := range b.delayed {
		all.Go(func() {
			for q := &b.delayed[i]; ; {
				select {
				case <-ctx.Done():
					return
				case <-q.ready:
				}
				for ctx.Err() == nil && q.publishNext(b) {
				}
			}
		})
	}
	all.Wait()
}

// publishNext waits for the first message's commit and publishes the message. It returns false if the queue is empty.
// The message stays in the queue until it is published, so that later messages can't overtake it.
func (q *delayQueue) publishNext(b *Broker) bool {
	q.mu.Lock()
	if len(q.waiting) == 0 {
		q.waiting, q.bytes = nil, nil
		q.mu.Unlock()
		return false
	}
	n := q.waiting[0]
	q.mu.Unlock()
	if err := n.on.Store.WaitDurable(n.on.Index, n.on.Level); err == nil {
		b.cfg.PublishQueued(n.Message)
	} else {
		b.Dropped.Add(1)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting[0] = delayedMessage{}
	q.waiting = q.waiting[1:]
	q.bytes[n.Namespace] -= n.Size()
	n.memory.Release(n.Size())
	return true
}
