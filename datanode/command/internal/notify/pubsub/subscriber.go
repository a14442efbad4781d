package pubsub

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// Conn is what the package knows of a subscriber's connection.
type Conn interface {
	// UsesTLS may be called by any goroutine, also under locks.
	UsesTLS() bool
	// FollowsPrimary reports whether the connection changes its node whenever the primary does. Any goroutine may call
	// it, also under locks.
	FollowsPrimary() bool
	// PlacementRevision returns the revision of the namespace's placement, as the connection's current command sees it.
	PlacementRevision() uint64
	// Rules returns the token's rules that have allowed the connection's current command, or nil if they aren't known.
	Rules() *acl.Rules
	// EventsOnly reports whether a new subscription may receive only Sentinel events, and no messages of clients.
	EventsOnly(kind Kind, name []byte) bool
}

// Subscriber is a connection's side of pub/sub. Only the goroutine that executes the connection's commands may call its
// methods, except for Count, Subscribed and AllowedBy.
type Subscriber struct {
	conn   Conn
	pushes *push.Client
	subs   *subscriptions // Nil until the connection subscribes to something.
	counts [kinds]atomic.Int64

	// mu lets AllowedBy read subs. The connection's own goroutine holds it only while it changes subs or its maps.
	mu        sync.Mutex
	allowedBy *acl.Rules // Rules that are known to allow every subscription.
}

// subscriptions are a connection's subscriptions, by kind and name.
type subscriptions struct {
	hub      *Hub
	by       [kinds]map[string]*subscription
	bytes    int
	placedBy uint64 // The namespace's placement when the connection became a subscriber.
}

// Init must be called before the first subscription.
func (s *Subscriber) Init(conn Conn, pushes *push.Client) { s.conn, s.pushes = conn, pushes }

// Count returns the number of subscriptions of one kind.
func (s *Subscriber) Count(kind Kind) int { return int(s.counts[kind].Load()) }

// Subscribed reports whether there is any subscription.
func (s *Subscriber) Subscribed() bool {
	return s.counts[Channel].Load() > 0 || s.counts[Pattern].Load() > 0 || s.counts[Shard].Load() > 0
}

// Hub returns the hub in which the connection has subscribed since the last Reset, or nil.
func (s *Subscriber) Hub() *Hub {
	if s.subs == nil {
		return nil
	}
	return s.subs.hub
}

// Bytes returns the memory of the subscriptions.
func (s *Subscriber) Bytes() int {
	if s.subs == nil {
		return 0
	}
	return s.subs.bytes
}

// Names returns the names of the subscriptions of one kind, sorted.
func (s *Subscriber) Names(kind Kind) (names [][]byte) {
	if s.subs == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.subs.by[kind])) {
		names = append(names, []byte(name))
	}
	return names
}

// Subscribe adds a subscription that CheckLimitsAndReserve has counted, and reports whether it is new. The connection's push.Client must
// have a queue.
func (s *Subscriber) Subscribe(h *Hub, kind Kind, name []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if rules := s.conn.Rules(); !s.Subscribed() {
		s.allowedBy = rules
	} else if rules != s.allowedBy {
		s.allowedBy = nil
	}
	if s.subs == nil {
		s.subs = &subscriptions{hub: h}
	}
	if sub := s.subs.by[kind][string(name)]; sub != nil {
		sub.eventsOnly.Store(s.conn.EventsOnly(kind, name))
		h.live.Add(-1)
		return false
	}
	sub := &subscription{subscriber: s}
	sub.eventsOnly.Store(s.conn.EventsOnly(kind, name))
	for {
		t := h.find(kind, name, true)
		if t.add(sub) {
			break
		}
		h.removeTopic(kind, t)
	}
	if s.subs.by[kind] == nil {
		s.subs.by[kind] = make(map[string]*subscription)
	}
	s.subs.by[kind][sub.topic.name] = sub
	s.subs.bytes += len(name) + subscriptionOverhead
	if !s.Subscribed() {
		h.subscribers.Add(1)
		s.subs.placedBy = s.conn.PlacementRevision()
	}
	s.counts[kind].Add(1)
	if kind == Pattern {
		h.patternSubscriptions.Add(1)
	}
	return true
}

// Unsubscribe ends one subscription, and reports whether it existed. After it returns, no more messages are queued for
// that subscription.
func (s *Subscriber) Unsubscribe(kind Kind, name []byte) bool {
	if s.subs == nil {
		return false
	}
	sub, h := s.subs.by[kind][string(name)], s.subs.hub
	if sub == nil {
		return false
	}
	s.mu.Lock()
	delete(s.subs.by[kind], sub.topic.name)
	if len(s.subs.by[kind]) == 0 {
		s.subs.by[kind] = nil
	}
	s.mu.Unlock()
	if sub.topic.remove(sub) {
		h.removeTopic(kind, sub.topic)
	}
	h.live.Add(-1)
	if kind == Pattern {
		h.patternSubscriptions.Add(-1)
	}
	s.subs.bytes -= len(name) + subscriptionOverhead
	if s.counts[kind].Add(-1); !s.Subscribed() {
		h.subscribers.Add(-1)
	}
	return true
}

// EndShardChannels ends the subscriptions to the shard channels whose slots have left this node. As Redis Cluster does, it
// queues a sunsubscribe message for each, after which clients subscribe at the new owner.
func (s *Subscriber) EndShardChannels(proto int, hasLeft func(slot int) bool) {
	for _, name := range s.Names(Shard) {
		if hasLeft(hashslot.Of(name)) {
			s.Unsubscribe(Shard, name)
			s.queueConfirmation(proto, Change{Kind: Shard, Name: name})
		}
	}
}

// Reset ends all subscriptions. The connection may then subscribe in another hub.
func (s *Subscriber) Reset() {
	if s.subs == nil {
		return
	}
	for kind := range s.subs.by {
		for name := range s.subs.by[kind] {
			s.Unsubscribe(Kind(kind), []byte(name))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subs = nil
}

// recheckSteps bounds the matching in AllowedBy, for each subscription. One goroutine checks the subscribers of all tenants,
// so a tenant with costly patterns and long names must not hold it up.
const recheckSteps = 256

// AllowedBy reports whether a token's rules allow every subscription that receives clients' messages. It matches them only once
// after the rules have changed, and returns false if that takes too long.
func (s *Subscriber) AllowedBy(rules *acl.Rules) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.subs == nil || s.allowedBy == rules || rules.AllowsAllChannels() {
		return true
	}
	steps := min(acl.StepsMax, recheckSteps*(16+s.Count(Channel)+s.Count(Shard)))
	for kind := range s.subs.by {
		for name, sub := range s.subs.by[kind] {
			if !sub.eventsOnly.Load() && !rules.AllowsChannel([]byte(name), Kind(kind) == Pattern, &steps) {
				return false
			}
		}
	}
	s.allowedBy = rules
	return true
}

// Change is a subscription that has begun or ended. Name is nil for an UNSUBSCRIBE that has found nothing to end.
// Name is not copied, so it must stay valid for as long as the change may be undone.
type Change struct {
	Kind  Kind
	Name  []byte
	Begun bool
}

// Undo reverses the changes of a transaction that has failed. It ignores the limits, which held before.
func (s *Subscriber) Undo(changes []Change) {
	for _, c := range slices.Backward(changes) {
		if c.Begun {
			s.Unsubscribe(c.Kind, c.Name)
		} else {
			s.subs.hub.live.Add(1)
			s.Subscribe(s.subs.hub, c.Kind, c.Name)
			s.mu.Lock()
			s.allowedBy = nil // Earlier rules may have allowed this subscription.
			s.mu.Unlock()
		}
	}
}

// WriteConfirmation writes the confirmation of a change to out. As in Redis, CLIENT REPLY OFF and SKIP don't suppress
// it. So if silenced is true, it is sent as an out-of-band message, for which the connection's push.Client must have a
// queue.
func (s *Subscriber) WriteConfirmation(out *family.Reply, silenced bool, c Change) {
	if silenced {
		s.queueConfirmation(out.Proto(), c)
		return
	}
	word, count := "unsubscribe", s.Count(Channel)+s.Count(Pattern)
	if c.Begun {
		word = "subscribe"
	}
	if c.Kind == Shard {
		count = s.Count(Shard)
	}
	out.Push(3)
	out.BulkString(c.Kind.protocolWord(word))
	if c.Name == nil {
		out.Null()
	} else {
		out.Bulk(c.Name)
	}
	out.Int(int64(count))
}

// queueConfirmation sends the confirmation of a change as an out-of-band message, in the given RESP version.
func (s *Subscriber) queueConfirmation(proto int, c Change) {
	message := family.NewReply(0)
	message.SetProto(proto)
	s.WriteConfirmation(message, false, c)
	s.pushes.SendBytes(message.Bytes())
}
