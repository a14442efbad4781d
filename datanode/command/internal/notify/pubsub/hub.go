package pubsub

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/datanode/datatype"
)

// Kind is a kind of subscription.
type Kind int

// The kinds of SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE.
const (
	Channel Kind = iota
	Pattern
	Shard
	kinds
)

// protocolWord returns the protocol's word for this kind, such as "pmessage" for "message".
func (k Kind) protocolWord(word string) string { return [kinds]string{"", "p", "s"}[k] + word }

// Hub holds the subscriptions of one namespace. Any goroutine may call its methods.
//
// The lock order is retainedMessages.mu, Hub.order, topic.mu, and the lock of a push.Queue. Hub.mu is never held
// together with one of the last three.
type Hub struct {
	broker               *Broker
	account              push.Account
	live                 atomic.Int64 // The number of subscriptions.
	subscribers          atomic.Int64 // The number of connections with at least one subscription.
	patternSubscriptions atomic.Int64
	// order is held while a message is queued for its subscribers, so that all subscribers on this node receive
	// messages in the same order.
	order  sync.Mutex
	mu     sync.RWMutex
	topics [kinds]map[string]*topic
	// The total lengths of all patterns and of all other topics' names, and the sum of backtrackBytes for the patterns.
	patternBytes   int
	channelBytes   int
	backtrackBytes int
	retained       retainedMessages
}

// Init must be called before the hub is used.
func (h *Hub) Init(b *Broker) {
	h.broker = b
	h.account.Init(b.cfg.Pushes)
}

// Account returns the account of the namespace's out-of-band messages.
func (h *Hub) Account() *push.Account { return &h.account }

// SubscriptionCount returns the number of subscriptions.
func (h *Hub) SubscriptionCount() int { return int(h.live.Load()) }

// SubscriberCount returns the number of connections with at least one subscription.
func (h *Hub) SubscriberCount() int { return int(h.subscribers.Load()) }

// Unused reports whether the hub has no subscriptions, and its account has no queues.
func (h *Hub) Unused() bool { return h.live.Load() == 0 && h.account.QueueCount() == 0 }

// TopicCount returns the number of channels, patterns or shard channels that have subscribers.
func (h *Hub) TopicCount(kind Kind) int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return len(h.topics[kind])
}

// TopicNames returns the channels, patterns or shard channels that have subscribers, in no particular order.
func (h *Hub) TopicNames(kind Kind) []string {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return slices.Collect(maps.Keys(h.topics[kind]))
}

// TopicSubscriberCount returns the number of subscribers of one channel, pattern or shard channel.
func (h *Hub) TopicSubscriberCount(kind Kind, name []byte) int {
	if t := h.find(kind, name, false); t != nil {
		return t.count()
	}
	return 0
}

// find returns the topic with the given name. If there is none, it creates the topic if create is set, and otherwise
// returns nil.
func (h *Hub) find(kind Kind, name []byte, create bool) *topic {
	h.mu.RLock()
	t := h.topics[kind][string(name)]
	h.mu.RUnlock()
	if t != nil || !create {
		return t
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if t = h.topics[kind][string(name)]; t == nil {
		if h.topics[kind] == nil {
			h.topics[kind] = make(map[string]*topic)
		}
		t = &topic{name: string(name)}
		h.topics[kind][t.name] = t
		h.countName(kind, t.name, 1)
	}
	return t
}

// countName updates the sums when a topic is added (n is 1) or removed (n is -1). The caller holds h.mu.
func (h *Hub) countName(kind Kind, name string, n int) {
	if kind != Pattern {
		h.channelBytes += n * len(name)
		return
	}
	h.patternBytes += n * len(name)
	h.backtrackBytes += n * backtrackBytes(name)
}

// removeTopic removes a topic whose last subscriber has left, unless a new topic has already replaced it.
func (h *Hub) removeTopic(kind Kind, t *topic) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.topics[kind][t.name] != t {
		return
	}
	delete(h.topics[kind], t.name)
	h.countName(kind, t.name, -1)
	if len(h.topics[kind]) == 0 {
		h.topics[kind] = nil // Free the map's memory.
	}
}

// Deliver queues a message for its subscribers on this node. It returns the number of subscriptions matched and the
// bytes queued.
func (h *Hub) Deliver(m *Message) (receivers, bytes int) {
	if len(m.Channel) > ChannelBytesMax {
		return 0, 0
	}
	if r := &h.retained; r.active.Load() {
		r.mu.Lock()
		defer r.mu.Unlock()
		h.retain(m)
	}
	return h.send(m, func(sub *subscription) bool {
		// Subscribers that follow the primary get its messages on that node.
		return !sub.eventsOnly.Load() && !(m.Relayed && m.FromPrimary && sub.subscriber.conn.FollowsPrimary())
	})
}

// DeliverFilteredByTLS queues a message only for the subscribers with TLS, or only for those without, and doesn't retain it. It is
// for Sentinel events, which name different ports for the two.
func (h *Hub) DeliverFilteredByTLS(m *Message, tls bool) {
	h.send(m, func(sub *subscription) bool { return sub.subscriber.conn.UsesTLS() == tls })
}

// send queues a message for the subscribers of its channel and, unless it is a shard message, of all matching patterns.
// only chooses among the subscriptions. The results are as for Deliver.
func (h *Hub) send(m *Message, only func(*subscription) bool) (receivers, bytes int) {
	exact, patterns, complete := h.matchingTopics(m)
	if !complete {
		h.broker.Unmatched.Add(1)
	}
	if exact == nil && len(patterns) == 0 {
		return 0, 0
	}
	h.order.Lock()
	defer h.order.Unlock()
	if exact != nil {
		receivers, bytes = exact.send(m.kind(), m, &h.account, only)
	}
	for _, t := range patterns {
		n, size := t.send(Pattern, m, &h.account, only)
		receivers, bytes = receivers+n, bytes+size
	}
	h.broker.Delivered.Add(uint64(receivers))
	return receivers, bytes
}

// matchingTopics returns the topic of the message's channel, or nil if that has no subscribers, and the topics of the
// matching patterns. complete is false if matchStepsMax was reached before all patterns were tried.
func (h *Hub) matchingTopics(m *Message) (exact *topic, patterns []*topic, complete bool) {
	if h.live.Load() == 0 {
		return nil, nil, true
	}
	if m.Shard {
		return h.find(Shard, m.Channel, false), nil, true
	}
	exact = h.find(Channel, m.Channel, false)
	h.mu.RLock()
	defer h.mu.RUnlock()
	steps := matchStepsMax
	yieldAt := steps - yieldSteps
	for name, t := range h.topics[Pattern] {
		if steps < yieldAt {
			h.broker.cfg.Yield()
			yieldAt = steps - yieldSteps
		}
		match, complete := datatype.Glob([]byte(name), m.Channel, &steps)
		if !complete {
			return exact, patterns, false
		}
		if match {
			patterns = append(patterns, t)
		}
	}
	return exact, patterns, true
}

// Busy reports whether Deliver would have to wait for one of the hub's locks right now.
func (h *Hub) Busy() bool {
	for _, mu := range [...]*sync.Mutex{&h.retained.mu, &h.order} {
		if !mu.TryLock() {
			return true
		}
		mu.Unlock()
	}
	if !h.mu.TryRLock() {
		return true
	}
	h.mu.RUnlock()
	return false
}

// ReceiverCount returns the number of subscriptions that m currently matches.
func (h *Hub) ReceiverCount(m *Message) (n int) {
	exact, patterns, _ := h.matchingTopics(m)
	if exact != nil {
		n = exact.count()
	}
	for _, t := range patterns {
		n += t.count()
	}
	return n
}
