package command

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/push"
	"github.com/atolldb/atoll/datanode/command/internal/stats"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/tidwall/redcon"
)

// These are the limits on subscriptions. The names of subscriptions also count towards client-memory.
const (
	// channelBytesMax is the maximum length of a channel's name or a pattern.
	channelBytesMax = 4096
	// matchStepsMax limits the work of matching one message against all PSUBSCRIBE patterns to about 20 ms, during
	// which the namespace's subscriptions are locked. The unit is pattern bytes compared. A pathological pattern costs
	// its length times the channel's length. 10,000 ordinary patterns use a tenth of the limit.
	matchStepsMax = 4 << 20
	// patternBytesMax is the maximum total length of a namespace's distinct patterns on one node.
	patternBytesMax = 1 << 20
	// subscriptionsMax is how many subscriptions a session may have.
	subscriptionsMax = 65_536
	// namespaceSubscriptionsMax is how many subscriptions all sessions of a namespace may have on one node.
	namespaceSubscriptionsMax = 1 << 20
	// subscriptionOverhead is the estimated memory of a subscription without its name, in bytes.
	subscriptionOverhead = 256
)

// The kinds of subscriptions.
const (
	toChannel = iota
	toPattern
	toShard
	subscriptionKinds
)

// Message is a pub/sub message in a namespace.
type Message struct {
	Namespace uint64
	Channel   []byte
	Payload   []byte
	Shard     bool // The message was published with SPUBLISH.
	// Index is the log entry of the write that the message announces, or 0 for none. A subscriber that receives the
	// message should be able to read that write.
	Index       uint64
	Relayed     bool // The message was published on another node.
	FromPrimary bool // The node on which it was published is the primary.
}

// hub holds the pub/sub subscriptions of one namespace. Before use, only account.node must be set.
//
// The lock order is retainedMessages.mu, hub.order, topic.mu, Pushes.mu. hub.mu is never held together with one of the
// last three.
type hub struct {
	account   push.Account
	live      atomic.Int64 // The number of subscriptions.
	listeners atomic.Int64 // The number of sessions with at least one subscription.
	// order is held while a message is queued for its subscribers, so that all subscribers on this node receive
	// messages in the same order.
	order  sync.Mutex
	mu     sync.RWMutex
	topics [subscriptionKinds]map[string]*topic
	// patternBytes is the total length of all patterns.
	patternBytes int
	// patternBudgetExceeded counts the messages whose pattern matching stopped at matchStepsMax. PublishLocally moves the count to the
	// node's statistics.
	patternBudgetExceeded atomic.Uint64
	retained              retainedMessages
}

// topic is a channel or pattern together with its subscribers.
type topic struct {
	name string
	mu   sync.Mutex // Guards subs and gone.
	subs []*subscription
	gone bool // The last subscriber has left. New subscribers must create a new topic.
}

// subscription connects one session to one topic.
type subscription struct {
	session *Session
	topic   *topic
	at      int // The index in topic.subs.
}

// pubsubState is a session's side of pub/sub.
type pubsubState struct {
	subs   *subscriptions // Nil until the session subscribes to something.
	counts [subscriptionKinds]atomic.Int64
	// sentinelEvents is set once the session has subscribed to Sentinel events, which each node announces by itself.
	sentinelEvents atomic.Bool
	onPublish      func() func(context.Context) // Keeps a PUBLISH from overtaking earlier SUBSCRIBE commands. Set by OnPublish.
	synced         bool                         // onPublish was called in this pipeline.
}

// count returns the number that SUBSCRIBE and PSUBSCRIBE report. It excludes shard channels.
func (p *pubsubState) count() int64 { return p.counts[toChannel].Load() + p.counts[toPattern].Load() }

// countNew returns how many distinct names the session has not yet subscribed to. It stops counting above
// subscriptionsMax.
func (p *pubsubState) countNew(kind int, names [][]byte) int64 {
	found := make(map[string]struct{})
	for _, name := range names {
		if len(found) > subscriptionsMax {
			break
		}
		if p.subs == nil || p.subs.by[kind][string(name)] == nil {
			found[string(name)] = struct{}{}
		}
	}
	return int64(len(found))
}

// subscriptions are a session's subscriptions, by kind and name. Only the goroutine that executes the session's
// commands may access them.
type subscriptions struct {
	hub      *hub
	by       [subscriptionKinds]map[string]*subscription
	bytes    int
	placedBy uint64 // The namespace's placement when the session became a subscriber.
}

// find returns the topic with the given name. If there is none, it creates the topic if create is set, and otherwise
// returns nil.
func (h *hub) find(kind int, name []byte, create bool) *topic {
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
		if kind == toPattern {
			h.patternBytes += len(t.name)
		}
	}
	return t
}

// forget removes a topic whose last subscriber has left, unless a new topic has already replaced it.
func (h *hub) forget(kind int, t *topic) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.topics[kind][t.name] != t {
		return
	}
	delete(h.topics[kind], t.name)
	if kind == toPattern {
		h.patternBytes -= len(t.name)
	}
	if len(h.topics[kind]) == 0 {
		h.topics[kind] = nil // Free the map's memory.
	}
}

// add adds a subscription to the topic. It returns false if the topic is already marked as gone.
func (t *topic) add(s *subscription) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.gone {
		return false
	}
	s.topic, s.at = t, len(t.subs)
	t.subs = append(t.subs, s)
	return true
}

// remove removes a subscription. If that was the last one, it marks the topic as gone and returns true.
func (t *topic) remove(s *subscription) (gone bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := len(t.subs) - 1
	t.subs[s.at] = t.subs[last]
	t.subs[s.at].at = s.at
	t.subs[last] = nil
	t.subs = t.subs[:last]
	t.gone = last == 0
	return t.gone
}

func (t *topic) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.subs)
}

// subscribe subscribes the session to a topic, and reports whether the subscription is new. The caller has already
// counted the subscription in h.live.
func (s *Session) subscribe(h *hub, kind int, name []byte) bool {
	if s.pubsub.subs == nil {
		s.pubsub.subs = &subscriptions{hub: h}
	}
	if s.pubsub.subs.by[kind][string(name)] != nil {
		h.live.Add(-1)
		return false
	}
	sub := &subscription{session: s}
	for {
		t := h.find(kind, name, true)
		if t.add(sub) {
			break
		}
		h.forget(kind, t)
	}
	if s.pubsub.subs.by[kind] == nil {
		s.pubsub.subs.by[kind] = make(map[string]*subscription)
	}
	s.pubsub.subs.by[kind][sub.topic.name] = sub
	s.pubsub.subs.bytes += len(name) + subscriptionOverhead
	if !s.Subscribed() {
		h.listeners.Add(1)
		s.pubsub.subs.placedBy = s.place.admission.Placement.GetPlacedBy()
	}
	s.pubsub.counts[kind].Add(1)
	return true
}

// unsubscribe ends one subscription, and reports whether it existed. After it returns, no more messages are queued for
// that subscription.
func (s *Session) unsubscribe(kind int, name []byte) bool {
	if s.pubsub.subs == nil {
		return false
	}
	sub, h := s.pubsub.subs.by[kind][string(name)], s.pubsub.subs.hub
	if sub == nil {
		return false
	}
	delete(s.pubsub.subs.by[kind], sub.topic.name)
	if len(s.pubsub.subs.by[kind]) == 0 {
		s.pubsub.subs.by[kind] = nil
	}
	if sub.topic.remove(sub) {
		h.forget(kind, sub.topic)
	}
	h.live.Add(-1)
	s.pubsub.subs.bytes -= len(name) + subscriptionOverhead
	if s.pubsub.counts[kind].Add(-1); !s.Subscribed() {
		h.listeners.Add(-1)
	}
	return true
}

// unsubscribeAll ends all of the session's subscriptions without sending confirmations. It must not run concurrently
// with the session's commands.
func (s *Session) unsubscribeAll() {
	if s.pubsub.subs == nil {
		return
	}
	for kind := range s.pubsub.subs.by {
		for name := range s.pubsub.subs.by[kind] {
			s.unsubscribe(kind, []byte(name))
		}
	}
	s.pubsub.subs = nil
}

// Subscribed reports whether the session has any subscription. Any goroutine may call it.
func (s *Session) Subscribed() bool {
	return s.pubsub.count() > 0 || s.pubsub.counts[toShard].Load() > 0
}

// encodedMessage is a message for the subscribers of one topic. It is encoded on demand, at most once for each RESP
// version.
type encodedMessage struct {
	of    *push.Account
	parts [4][]byte
	n     int // The number of parts in use.
	resp  push.Forms
	only  func(*Session) bool // If set, it chooses the subscribers that get the message.
}

func (o *encodedMessage) in(resp3 bool) *push.Message {
	return o.resp.Get(resp3, o.of, func() []byte {
		return appendPush(make([]byte, 0, 16+argumentsSize(o.parts[:o.n], push.BulkOverhead)), resp3, o.parts[:o.n]...)
	})
}

// appendPush appends an out-of-band message that consists of bulk strings: a push in RESP3, and an array in RESP2.
func appendPush(dst []byte, resp3 bool, parts ...[]byte) []byte {
	kind := byte('*')
	if resp3 {
		kind = '>'
	}
	dst = append(strconv.AppendInt(append(dst, kind), int64(len(parts)), 10), '\r', '\n')
	for _, b := range parts {
		dst = redcon.AppendBulk(dst, b)
	}
	return dst
}

// send queues a message for each of the topic's subscribers, and calls disconnect for those whose queues overflow. It
// returns the number of subscribers and the bytes queued.
func (t *topic) send(o *encodedMessage) (receivers, bytes int) {
	defer o.resp.Release()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, sub := range t.subs {
		if o.only != nil && !o.only(sub.session) {
			continue
		}
		receivers++
		if sub.session.push.Disconnected() { // The session is being closed. Don't encode a copy for each of its patterns.
			continue
		}
		if len(o.parts[o.n-1]) > push.HardBytesMax {
			sub.session.push.Disconnect()
			continue
		}
		m := o.in(sub.session.push.RESP3())
		if !sub.session.push.Send(m, push.HardBytesMax) {
			continue
		}
		bytes += m.Len()
	}
	return receivers, bytes
}

var (
	wordMessage        = []byte("message")
	wordPatternMessage = []byte("pmessage")
	wordShardMessage   = []byte("smessage")
)

// send queues a message for the subscribers of its channel and, unless it is a shard message, of all matching patterns.
// It returns the number of subscriptions matched and the bytes queued. It never waits for a client. only may be nil, or
// chooses among the subscribers.
func (h *hub) send(m *Message, only func(*Session) bool) (receivers, bytes int) {
	word := wordMessage
	if m.Shard {
		word = wordShardMessage
	}
	exact, patterns, complete := h.matchingTopics(m)
	if !complete {
		h.patternBudgetExceeded.Add(1)
	}
	if exact == nil && len(patterns) == 0 {
		return 0, 0
	}
	h.order.Lock()
	defer h.order.Unlock()
	if exact != nil {
		receivers, bytes = exact.send(&encodedMessage{of: &h.account, parts: [4][]byte{word, m.Channel, m.Payload}, n: 3, only: only})
	}
	for _, t := range patterns {
		n, size := t.send(&encodedMessage{of: &h.account, parts: [4][]byte{wordPatternMessage, []byte(t.name), m.Channel, m.Payload}, n: 4, only: only})
		receivers, bytes = receivers+n, bytes+size
	}
	return receivers, bytes
}

// matchingTopics returns the topic of the message's channel, or nil if that has no subscribers, and the topics of the
// matching patterns. complete is false if matchStepsMax was reached before all patterns were tried.
func (h *hub) matchingTopics(m *Message) (exact *topic, patterns []*topic, complete bool) {
	if h.live.Load() == 0 {
		return nil, nil, true
	}
	if m.Shard {
		return h.find(toShard, m.Channel, false), nil, true
	}
	exact = h.find(toChannel, m.Channel, false)
	h.mu.RLock()
	defer h.mu.RUnlock()
	steps := matchStepsMax
	for name, t := range h.topics[toPattern] {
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

// receivers returns the number of subscriptions that m currently matches.
func (h *hub) receivers(m *Message) (n int) {
	exact, patterns, _ := h.matchingTopics(m)
	if exact != nil {
		n = exact.count()
	}
	for _, t := range patterns {
		n += t.count()
	}
	return n
}

// Publish sends a message to its subscribers in the namespace, on this node and on the other nodes of the group. It
// returns the number of receivers on this node, and doesn't block. A message about a write must be published only after
// the write's commit.
func (e *Executor) Publish(m *Message) int {
	e.stats.published.Add(1)
	if epoch := e.leadingEpoch(); epoch != 0 {
		m.FromPrimary = true
		e.retainFor(&e.namespaceState(m.Namespace).hub, epoch)
	}
	receivers := e.PublishLocally(m)
	e.node.Publish(m)
	return receivers
}

// PublishLocally sends a message to the subscribers on this node only, and returns their number. It is called directly for
// messages that arrive from other nodes.
func (e *Executor) PublishLocally(m *Message) int {
	found, ok := e.stats.namespaces.Load(m.Namespace)
	if !ok || len(m.Channel) > channelBytesMax {
		return 0
	}
	st := found.(*namespaceState)
	if r := &st.hub.retained; r.active.Load() {
		r.mu.Lock()
		defer r.mu.Unlock()
		e.retain(&st.hub, m)
	}
	var only func(*Session) bool
	if m.Relayed && m.FromPrimary { // Subscribers that follow the primary get the message on that node.
		only = func(s *Session) bool { return s.place.epoch.Load() == 0 }
	}
	receivers, bytes := st.hub.send(m, only)
	if n := st.hub.patternBudgetExceeded.Swap(0); n > 0 {
		e.stats.patternBudgetExceeded.Add(n)
	}
	if receivers == 0 {
		return 0
	}
	e.stats.delivered.Add(uint64(receivers))
	e.countPushed(st, bytes)
	return receivers
}

// countPushed counts the bytes of out-of-band messages as output of the namespace, and charges them to its rate limit.
func (e *Executor) countPushed(st *namespaceState, bytes int) {
	st.counters.Add(stats.OutBytes, uint64(bytes))
	st.usage.Mark()
	if r := st.rules.Load(); r != nil && r.limits.OutBytes.Hard != 0 {
		st.rates.outBytes.charge(bytes, r.limits.OutBytes.Hard, e.env.Clock().UnixNano())
	}
}
