package command

import (
	"bytes"
	"context"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/store"
)

// Messages that tell of a write.
//
// A run shows its rows at once, and its replies wait until the group keeps what they rest on (store.Keeper). Events of keys, and what a transaction or a script
// publishes, would tell of the write before that: whoever acts on them would act on something that a failover may undo. So they wait, too, and no run and no
// connection waits for them.
//
// They are queued under the run's locks, and so come in the order of the writes. The entries of one durability are kept in the order of the log, so one queue for
// each holds nobody up for long: whatever stands before a message is kept sooner. What is never kept, as far as this node learns, is told to nobody.
//
// Invalidations of tracked keys don't wait. They say only that a value may be old, and whoever reads it again waits for what the new one rests on. If they came
// later, a client could read from its cache what another client knows to be overwritten.

// commitPoint is what a run's messages rest on. The zero basis is nothing.
type commitPoint struct {
	store *store.Store
	index uint64
	level store.Durability
}

// needsReplicas reports whether the write has to outlive the primary.
func (b commitPoint) needsReplicas() bool { return b.store != nil && b.level >= store.Replicated }

// delayedMessage is a message that waits for its basis.
type delayedMessage struct {
	commitPoint
	*Message
	memory *budget.Account // that it is charged to
}

// size is what a message takes while it waits, in bytes.
func (m *Message) size() int { return len(m.Channel) + len(m.Payload) + delayedMessageOverhead }

// clone returns the message in memory of its own.
func (m *Message) clone() *Message {
	own := *m
	own.Channel, own.Payload = bytes.Clone(m.Channel), bytes.Clone(m.Payload)
	return &own
}

const (
	delayedMessageOverhead = 128
	delayedBytesMax        = 16 << 20 // of one namespace in a queue; what comes beyond is dropped, as it is for a slow subscriber
)

// publishQueue is a queue of news.
type publishQueue struct {
	mu      sync.Mutex
	waiting []delayedMessage
	bytes   map[uint64]int // by namespace
	ready   chan struct{}  // holds one
}

// publishAfterCommit publishes a message once its basis is settled. It keeps nothing of the message, and waits for nobody.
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
	if len(q.waiting) == 0 && b.store.IsSettled(b.index, b.level) {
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
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// TellKept publishes what has waited for the group to keep a write, until ctx ends.
func (e *Executor) TellKept(ctx context.Context) {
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

// publishNext publishes the first message, and reports whether there was one. Until then the message stays in the queue, so that none overtakes it.
func (q *publishQueue) publishNext(e *Executor) bool {
	q.mu.Lock()
	if len(q.waiting) == 0 {
		q.waiting, q.bytes = nil, nil
		q.mu.Unlock()
		return false
	}
	n := q.waiting[0]
	q.mu.Unlock()
	if err := n.store.Settled(n.index, n.level); err == nil {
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
