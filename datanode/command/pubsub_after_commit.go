package command

import (
	"bytes"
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

// commitPoint is the log entry that a batch's messages wait for, and the durability level that it must reach. With the
// zero value, messages don't wait.
type commitPoint struct {
	store *store.Store
	index uint64
	level store.Durability
}

// needsReplicas reports whether the write must be acknowledged by replicas.
func (b commitPoint) needsReplicas() bool { return b.store != nil && b.level >= store.Replicated }

// delayedMessage is a message that waits for its commitPoint.
type delayedMessage struct {
	commitPoint
	*Message
	memory *budget.Account // The account that the message is charged to.
}

// size returns the memory that a queued message takes, in bytes.
func (m *Message) size() int { return len(m.Channel) + len(m.Payload) + delayedMessageOverhead }

// clone returns a deep copy of the message.
func (m *Message) clone() *Message {
	own := *m
	own.Channel, own.Payload = bytes.Clone(m.Channel), bytes.Clone(m.Payload)
	return &own
}

const (
	delayedMessageOverhead = 128
	delayedBytesMax        = 16 << 20 // Per namespace and queue. Further messages are dropped.
)

// publishQueue is a FIFO queue of messages that wait for their writes to be committed.
type publishQueue struct {
	mu      sync.Mutex
	waiting []delayedMessage
	bytes   map[uint64]int // The size of the waiting messages, by namespace ID.
	ready   chan struct{}  // Signals that messages were added.
}

// publishAfterCommit publishes m once the entry b has reached its durability level. It doesn't block, and copies m if
// it has to queue it.
func (e *Executor) publishAfterCommit(b commitPoint, m *Message) {
	if !b.needsReplicas() {
		e.Publish(m)
		return
	}
	q := &e.publishQueues[0]
	if b.level == store.Durable {
		q = &e.publishQueues[1]
	}
	q.mu.Lock()
	if len(q.waiting) == 0 && b.store.IsDurable(b.index, b.level) {
		q.mu.Unlock()
		e.Publish(m)
		return
	}
	defer q.mu.Unlock()
	memory := e.namespaceState(m.Namespace).memory
	if q.bytes[m.Namespace]+m.size() > delayedBytesMax || memory.Charge(m.size()) != nil {
		e.stats.droppedMessages.Add(1)
		return
	}
	if q.bytes == nil {
		q.bytes = make(map[uint64]int)
	}
	q.waiting = append(q.waiting, delayedMessage{b, m.clone(), memory})
	q.bytes[m.Namespace] += m.size()
	wakeUp(q.ready)
}

// RunPublishQueue publishes queued messages as the group commits their writes. It runs until ctx ends.
func (e *Executor) RunPublishQueue(ctx context.Context) {
	var all sync.WaitGroup
	for i := range e.publishQueues {
		all.Go(func() {
			for q := &e.publishQueues[i]; ; {
				select {
				case <-ctx.Done():
					return
				case <-q.ready:
				}
				for ctx.Err() == nil && q.publishNext(e) {
				}
			}
		})
	}
	all.Wait()
}

// publishNext waits for the first message's commit and publishes the message. It returns false if the queue is empty.
// The message stays in the queue until it is published, so that later messages can't overtake it.
func (q *publishQueue) publishNext(e *Executor) bool {
	q.mu.Lock()
	if len(q.waiting) == 0 {
		q.waiting, q.bytes = nil, nil
		q.mu.Unlock()
		return false
	}
	n := q.waiting[0]
	q.mu.Unlock()
	if err := n.store.WaitDurable(n.index, n.level); err == nil {
		e.Publish(n.Message)
	} else {
		e.stats.droppedMessages.Add(1)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting[0] = delayedMessage{}
	q.waiting = q.waiting[1:]
	q.bytes[n.Namespace] -= n.size()
	n.memory.Release(n.size())
	return true
}
