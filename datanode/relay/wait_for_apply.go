package relay

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// delayQueue holds back keyspace notifications from another node until this node has applied the write that caused
// them. A notified subscriber can then read that write. Later messages of the same namespace wait too, to preserve
// their order. Other namespaces are not delayed. After ageMax a message is delivered regardless.
type delayQueue struct {
	relay *Relay

	mu           sync.Mutex
	changed      sync.Cond
	waiting      []delayedMessage
	bytes        int
	perNamespace map[uint64]int // The number of queued messages of each namespace.
	ended        bool
}

type delayedMessage struct {
	*Message
	at time.Time
}

func newDelayQueue(r *Relay) *delayQueue {
	l := &delayQueue{relay: r, perNamespace: make(map[uint64]int)}
	l.changed.L = &l.mu
	return l
}

// deliverOrEnqueue passes a message to this node's subscribers now, or queues it. If the queue is full it drops the message
// instead of blocking, because all namespaces share the stream.
func (l *delayQueue) deliverOrEnqueue(p *atollpb.PublishedMessage) {
	m := &Message{
		Namespace: p.GetNamespaceId(), Channel: p.GetChannel(), Payload: p.GetPayload(), Shard: p.GetShard(), Index: p.GetAfterIndex(),
		Relayed: true, FromPrimary: p.GetFromPrimary(), Revision: p.GetRevision(),
	}
	if l.enqueueUnlessDeliverable(m) {
		l.relay.cfg.Deliver(m)
	}
}

// isReady reports whether this node has applied the write that m announces, or has the view that m needs.
func (l *delayQueue) isReady(m *Message) bool {
	if m.Revision != 0 {
		return l.relay.knowsHome(m)
	}
	return m.Index == 0 || l.relay.cfg.Shows(m.Index)
}

// enqueueUnlessDeliverable returns true if m can be delivered at once. Otherwise it queues or drops m.
func (l *delayQueue) enqueueUnlessDeliverable(m *Message) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.perNamespace[m.Namespace] == 0 && l.isReady(m) {
		return true
	}
	if l.bytes > bytesMax {
		l.relay.dropped.Add(1)
		return false
	}
	late := delayedMessage{m, time.Now()}
	l.waiting = append(l.waiting, late)
	l.bytes += late.size()
	l.perNamespace[m.Namespace]++
	l.changed.Broadcast()
	return false
}

// run delivers the queued messages in order, until end has been called and the queue is empty. Once ctx has ended, it
// no longer waits for writes to be applied.
func (l *delayQueue) run(ctx context.Context) {
	for {
		l.mu.Lock()
		for len(l.waiting) == 0 && !l.ended {
			l.changed.Wait()
		}
		if len(l.waiting) == 0 {
			l.mu.Unlock()
			return
		}
		m := l.waiting[0]
		l.mu.Unlock()

		if !l.isReady(m.Message) {
			ctx, cancel := context.WithDeadline(ctx, m.at.Add(ageMax))
			if m.Revision != 0 { // On a timeout the message is delivered anyway.
				_, _ = l.relay.cfg.Views.Wait(ctx, m.Revision)
			} else {
				_ = l.relay.cfg.WaitApplied(ctx, m.Index)
			}
			cancel()
		}
		l.relay.cfg.Deliver(m.Message)

		l.mu.Lock()
		l.waiting[0] = delayedMessage{}
		if l.waiting = l.waiting[1:]; len(l.waiting) == 0 {
			l.waiting = nil
		}
		l.bytes -= m.size()
		if l.perNamespace[m.Namespace]--; l.perNamespace[m.Namespace] == 0 {
			delete(l.perNamespace, m.Namespace)
		}
		l.mu.Unlock()
	}
}

// end signals that the stream has ended.
func (l *delayQueue) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	l.changed.Broadcast()
}
