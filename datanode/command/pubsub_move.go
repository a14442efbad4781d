package command

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/push"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Subscribers at a move or a switchover.
//
// Closing a subscriber's connection would tell it that it has missed messages. But a Celery worker then drops its other
// connections too, and loses the task that one of them is fetching. So subscriptions follow the namespace:
//
//   - PUBLISH is held from the seal on, like a write. So the source's primary has delivered its messages by the time
//     that a view names the new owner. Nothing waits for messages between the nodes of a group, which are best-effort.
//   - Publishers may reach the new owner before subscribers do. So its nodes retain the namespace's messages for
//     HoldTimeout after the switch, and a subscriber that arrives gets those of its channels first.
//   - A subscriber is disconnected if the retained messages are incomplete, or if it has missed a whole placement.
//
// Subscribers that follow the primary (balancer.go) change their node at a switchover too. PUBLISH is held while the old
// primary has stopped, and the new one retains its own messages for HoldTimeout. Both also relay their messages to each
// other, so such a subscriber could get a message on both nodes. It therefore gets none that a primary has relayed.

const (
	// followedSubscriptionBytesMax limits the subscriptions that travel with a session, including subscriptionOverhead.
	followedSubscriptionBytesMax = 384 << 10
	// retainedBytesMax limits one namespace's retained messages. Those of all namespaces may use half of the memory
	// that is allowed for push messages.
	retainedBytesMax = push.SoftBytesMax

	errMessagesMissed = Error("TRYAGAIN the namespace has moved to another node, and this connection's subscriptions could not be transferred: reconnect and subscribe again")
)

// retainedMessages are the messages that a namespace has published since it moved to this node's group, or
// since this node became its primary, whichever was later.
type retainedMessages struct {
	move   atomic.Uint64 // The last move that prepareArrival has seen.
	epoch  atomic.Uint64 // The last epoch that retainFor has seen. Like a move, it is a revision.
	active atomic.Bool   // messages has all messages since the later of the two.

	mu       sync.Mutex // Guards changes, and is held while a message is delivered or a subscriber arrives.
	messages []*Message
	bytes    int
	expires  time.Time // Zero until the move has been switched.
}

// expireRetained drops the retained messages HoldTimeout after their move has ended.
func (e *Executor) expireRetained(st *namespaceState, v *tenant.View) {
	r := &st.hub.retained
	if !r.active.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch ns, now := v.Namespace(st.id), e.env.Clock(); {
	case ns == nil || !r.expires.IsZero() && now.After(r.expires):
		st.hub.dropRetained()
	case r.expires.IsZero() && v.Revision() >= r.move.Load() && ns.Placement.GetMove().GetId() != r.move.Load():
		r.expires = now.Add(e.limits.HoldTimeout)
	}
}

// retainFor begins to retain the messages of an epoch in which this node is the primary. It acts once for each epoch, and
// not for one that began before this process, or before the namespace came here.
func (e *Executor) retainFor(h *hub, epoch uint64) {
	r := &h.retained
	isNew := func() bool { return epoch > max(r.epoch.Load(), r.move.Load(), e.firstRevision.Load()) }
	if !isNew() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if isNew() {
		h.dropRetained()
		r.expires = e.env.Clock().Add(e.limits.HoldTimeout)
		r.active.Store(true)
		r.epoch.Store(epoch)
	}
}

// forEpoch reports whether the messages are retained for a new primary's subscribers, and not for those of a move.
func (r *retainedMessages) forEpoch() bool { return r.epoch.Load() > r.move.Load() }

// retain adds a message to the retained ones, or drops them all if it doesn't fit. The caller holds their lock.
func (e *Executor) retain(h *hub, m *Message) {
	r, size := &h.retained, m.size()
	if r.forEpoch() && m.Relayed { // Subscribers may have got it on the former primary.
		return
	}
	if !r.active.Load() || r.bytes+size > retainedBytesMax || int64(e.sessions.PushQueueBytes()+size) > e.sessions.pushed.BytesMax()/2 {
		h.dropRetained()
		return
	}
	r.messages, r.bytes = append(r.messages, m.clone()), r.bytes+size
	h.account.Charge(size)
}

// dropRetained ends the retention of messages. The caller holds their lock.
func (h *hub) dropRetained() {
	r := &h.retained
	h.account.Charge(-r.bytes)
	r.messages, r.bytes, r.expires = nil, 0, time.Time{}
	r.active.Store(false)
}

// HandOffSoon makes a session that follows the primary check at once whether it is on the right node.
func (s *Session) HandOffSoon() {
	if s.followsPrimary(&s.auth.grant) {
		s.handoff.mustRelocate.Store(true)
	}
}

// MustRelocate reports whether the session must follow its namespace without waiting for a command. The caller must then
// call Executor.Relocate and check TakeHandoff. The callback of OnPushes announces that MustRelocate has become true.
func (s *Session) MustRelocate() bool { return s.handoff.mustRelocate.Load() }

// Relocate prepares the handoff of an idle session that belongs on another node in view v, or marks its connection for closing.
func (e *Executor) Relocate(s *Session, v *tenant.View) {
	if !e.renewGrant(s, v, e.env.NowMS()) {
		s.conn.closing = true
	}
	s.handoff.mustRelocate.Store(false)
	switch passing := s.handoff.subscriptions != nil; {
	case s.conn.closing:
	case (passing || s.Subscribed() || s.followsPrimary(&s.auth.grant)) && e.leavesFor(s, v, &s.auth.grant):
		e.prepareHandoff(s, s.auth.grant, nil, false)
	case passing: // The namespace has moved again, so the session has missed a placement.
		e.stats.handoffs.closed.Add(1)
		s.conn.closing = true
	}
}

// size returns the memory of the subscriptions in bytes. s may be nil.
func (s *subscriptions) size() int {
	if s == nil {
		return 0
	}
	return s.bytes
}

// takeSubscriptions ends the subscriptions of a session that leaves, and returns them for the next node. Its queued
// messages go to its reply buffer.
func (s *Session) takeSubscriptions() *atollpb.HandoffSubscriptions {
	if !s.Subscribed() {
		return s.handoff.subscriptions
	}
	subs := s.pubsub.subs
	list := &atollpb.HandoffSubscriptions{
		Channels: subs.names(toChannel), Patterns: subs.names(toPattern), ShardChannels: subs.names(toShard), PlacedBy: subs.placedBy,
		Epoch: s.place.epoch.Load(),
	}
	s.unsubscribeAll()
	s.TakePushes()
	return list
}

// resumeSubscriptions subscribes a session that has come from another node, and queues the messages that it has missed. If
// the namespace is served elsewhere, the session keeps the list for its next handoff.
func (e *Executor) resumeSubscriptions(s *Session, v *tenant.View, list *atollpb.HandoffSubscriptions) error {
	if list == nil || !s.auth.grant.Valid() {
		return nil
	}
	if e.leavesFor(s, v, &s.auth.grant) {
		s.handoff.subscriptions = list
		s.handoff.mustRelocate.Store(true)
		return nil
	}
	r, placed, group := &s.ns.state.hub.retained, s.place.admission.Placement, s.group()
	moved := list.GetPlacedBy() != placed.GetPlacedBy()
	if !moved {
		e.retainFor(&s.ns.state.hub, group.GetEpoch())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	complete := r.forEpoch() && r.epoch.Load() == group.GetEpoch() && isPreviousEpoch(group, list.GetEpoch())
	if past := placed.GetPast(); moved {
		complete = !r.forEpoch() && r.move.Load() == placed.GetPlacedBy() && placed.GetAssignment() == nil &&
			len(past) > 0 && past[len(past)-1].GetPlacedBy() == list.GetPlacedBy()
	}
	if !complete || !r.active.Load() || s.place.foreign || !e.subscribeAll(s, list) || !e.replay(s, r.messages) {
		e.stats.handoffs.closed.Add(1)
		return errMessagesMissed
	}
	return nil
}

// subscribeAll subscribes a session without confirmations. It returns false if that exceeds a limit.
func (e *Executor) subscribeAll(s *Session, list *atollpb.HandoffSubscriptions) bool {
	c, h := Ctx{Session: s, ex: e}, &s.ns.state.hub
	c.openPushes()
	for kind, names := range [subscriptionKinds][][]byte{toChannel: list.GetChannels(), toPattern: list.GetPatterns(), toShard: list.GetShardChannels()} {
		if c.refuseSubscriptions(h, kind, names) != "" {
			return false
		}
		for _, name := range names {
			s.subscribe(h, kind, name)
		}
	}
	return true
}

// replay queues the messages that match a session's subscriptions. It returns false if its patterns take too long.
func (e *Executor) replay(s *Session, messages []*Message) bool {
	if s.pubsub.subs == nil {
		return true
	}
	by, steps := &s.pubsub.subs.by, matchStepsMax
	send := func(parts ...[]byte) { s.push.SendBytes(appendPush(nil, s.push.RESP3(), parts...)) }
	for _, m := range messages {
		if m.Shard {
			if by[toShard][string(m.Channel)] != nil {
				send(wordShardMessage, m.Channel, m.Payload)
			}
			continue
		}
		if by[toChannel][string(m.Channel)] != nil {
			send(wordMessage, m.Channel, m.Payload)
		}
		for pattern := range by[toPattern] {
			match, complete := datatype.Glob([]byte(pattern), m.Channel, &steps)
			if !complete {
				return false
			}
			if match {
				send(wordPatternMessage, []byte(pattern), m.Channel, m.Payload)
			}
		}
	}
	return true
}
