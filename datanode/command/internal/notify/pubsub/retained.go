package pubsub

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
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
//     Config.RetainFor after the switch, and a subscriber that arrives gets those of its channels first.
//   - A subscriber is disconnected if the retained messages are incomplete, or if it has missed a whole placement.
//
// Subscribers that follow the primary change their node at a switchover too. PUBLISH is held while the old primary has
// stopped, and the new one retains its own messages for Config.RetainFor. Both also relay their messages to each other,
// so such a subscriber could get a message on both nodes. It therefore gets none that a primary has relayed.

const (
	// HandoffBytesMax limits the subscriptions that are handed off with a session, as Subscriber.Bytes counts them.
	HandoffBytesMax = 384 << 10
	// retainedBytesMax limits one namespace's retained messages. Those of all namespaces may use half of the memory
	// that is allowed for push messages.
	retainedBytesMax = push.SoftBytesMax
)

// retainedMessages are the messages that a namespace has published since it moved to this node's group, or
// since this node became its primary, whichever was later.
type retainedMessages struct {
	move   atomic.Uint64 // The last move that RetainForMove has seen.
	epoch  atomic.Uint64 // The last epoch that RetainForEpoch has seen. Like a move, it is a revision.
	active atomic.Bool   // messages has all messages since the later of the two.

	mu       sync.Mutex // Guards changes, and is held while a message is delivered or a subscriber arrives.
	messages []*Message
	bytes    int
	expires  time.Time // Zero until the move has been switched.
}

// forNewPrimary reports whether the messages are retained for a new primary's subscribers, and not for those of a move.
func (r *retainedMessages) forNewPrimary() bool { return r.epoch.Load() > r.move.Load() }

// RetainForMove begins to retain the messages of a namespace that arrives by the given move. It acts once for each move,
// and then calls prepare. Other callers for the same move wait until prepare has returned.
func (h *Hub) RetainForMove(move uint64, prepare func()) {
	r := &h.retained
	if move <= r.move.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if move > r.move.Load() {
		prepare()
		h.dropRetainedLocked()
		r.active.Store(true)
		r.move.Store(move)
	}
}

// RetainForEpoch begins to retain the messages of an epoch in which this node is the primary. It acts once for each
// epoch, and not for one that began before this process, or before the namespace came here.
func (h *Hub) RetainForEpoch(epoch uint64) {
	r := &h.retained
	isNew := func() bool { return epoch > max(r.epoch.Load(), r.move.Load(), h.broker.cfg.FirstRevision()) }
	if !isNew() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if isNew() {
		h.dropRetainedLocked()
		r.expires = h.broker.cfg.Clock().Add(h.broker.cfg.RetainFor)
		r.active.Store(true)
		r.epoch.Store(epoch)
	}
}

// ExpireRetained drops the retained messages once Config.RetainFor has passed since their move ended or their epoch
// began. ns is the namespace in the view of the given revision, or nil if it was deleted.
func (h *Hub) ExpireRetained(ns *tenant.Namespace, revision uint64) {
	r := &h.retained
	if !r.active.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch now := h.broker.cfg.Clock(); {
	case ns == nil || !r.expires.IsZero() && now.After(r.expires):
		h.dropRetainedLocked()
	case r.expires.IsZero() && revision >= r.move.Load() && ns.Placement.GetMove().GetId() != r.move.Load():
		r.expires = now.Add(h.broker.cfg.RetainFor)
	}
}

// IsRetaining reports whether the hub retains messages, so that ExpireRetained must still be called.
func (h *Hub) IsRetaining() bool { return h.retained.active.Load() }

// RetentionMarks are the last move and epoch for which a hub has retained messages. A hub that replaces it must not begin again for
// these, because it would claim to have all of their messages.
type RetentionMarks struct{ move, epoch uint64 }

// RetentionMarks returns the hub's marks.
func (h *Hub) RetentionMarks() RetentionMarks {
	return RetentionMarks{h.retained.move.Load(), h.retained.epoch.Load()}
}

// RestoreRetentionMarks gives a new hub the marks of the hub that it replaces.
func (h *Hub) RestoreRetentionMarks(marks RetentionMarks) {
	h.retained.move.Store(marks.move)
	h.retained.epoch.Store(marks.epoch)
}

// DropRetained ends the retention of messages, and frees their memory.
func (h *Hub) DropRetained() {
	h.retained.mu.Lock()
	defer h.retained.mu.Unlock()
	h.dropRetainedLocked()
}

// dropRetainedLocked is DropRetained for a caller that holds the lock.
func (h *Hub) dropRetainedLocked() {
	r := &h.retained
	h.account.Charge(-r.bytes)
	r.messages, r.bytes, r.expires = nil, 0, time.Time{}
	r.active.Store(false)
}

// retain adds a message to the retained ones, or drops them all if it doesn't fit. The caller holds their lock.
func (h *Hub) retain(m *Message) {
	r, node, size := &h.retained, h.broker.cfg.Pushes, m.Size()
	if r.forNewPrimary() && m.Relayed { // Subscribers may have got it on the former primary.
		return
	}
	if !r.active.Load() || r.bytes+size > retainedBytesMax || int64(node.Bytes()+size) > node.BytesMax()/2 {
		h.dropRetainedLocked()
		return
	}
	r.messages, r.bytes = append(r.messages, m.Clone()), r.bytes+size
	h.account.Charge(size)
}

// TakeSubscriptions ends the subscriptions of a connection that leaves this node, and returns them for the next node.
// There must be at least one. epoch is that of the primary which the connection follows, or 0.
func (s *Subscriber) TakeSubscriptions(epoch uint64) *atollpb.HandoffSubscriptions {
	defer s.Reset()
	return &atollpb.HandoffSubscriptions{
		Channels: s.Names(Channel), Patterns: s.Names(Pattern), ShardChannels: s.Names(Shard), PlacedBy: s.subs.placedBy, Epoch: epoch,
	}
}

// UpdatePlacement records that the connection has stayed on its node through a split, and so has missed no message.
func (s *Subscriber) UpdatePlacement() {
	if s.Subscribed() {
		s.subs.placedBy = s.conn.PlacementRevision()
	}
}

// Arrival describes a subscriber that has come from another node.
type Arrival struct {
	List      *atollpb.HandoffSubscriptions // The result of TakeSubscriptions on that node.
	Placement *atollpb.Placement            // The current placement of the namespace's slot 0.
	Epoch     uint64                        // The group's current epoch.
	// FromPreviousPlacement is true if the placement in List directly precedes Placement.
	FromPreviousPlacement bool
	// FromPreviousEpoch is true if the epoch in List directly precedes Epoch.
	FromPreviousEpoch bool
	// Admit calls Subscriber.CheckLimitsAndReserve and opens the connection's queue. It reports whether the names were admitted.
	Admit func(kind Kind, names [][]byte) bool
}

// ResumeSubscriptions subscribes a connection that has come from another node, without confirmations, and queues the
// messages that it has missed. It returns false if some of these are not retained, or a limit is exceeded. The caller
// must then close the connection.
func (s *Subscriber) ResumeSubscriptions(h *Hub, a Arrival) bool {
	moved := a.List.GetPlacedBy() != a.Placement.GetPlacedBy()
	if !moved {
		h.RetainForEpoch(a.Epoch)
	}
	r := &h.retained
	r.mu.Lock()
	defer r.mu.Unlock()
	complete := r.forNewPrimary() && r.epoch.Load() == a.Epoch && a.FromPreviousEpoch
	if moved {
		complete = !r.forNewPrimary() && r.move.Load() == a.Placement.GetPlacedBy() && a.Placement.GetAssignment() == nil && a.FromPreviousPlacement
	}
	if !complete || !r.active.Load() {
		return false
	}
	for kind, names := range [kinds][][]byte{Channel: a.List.GetChannels(), Pattern: a.List.GetPatterns(), Shard: a.List.GetShardChannels()} {
		if !a.Admit(Kind(kind), names) {
			return false
		}
		for _, name := range names {
			s.Subscribe(h, Kind(kind), name)
		}
	}
	return s.replay(r.messages)
}

// replay queues the messages that match the subscriptions. It returns false if the patterns take too long.
func (s *Subscriber) replay(messages []*Message) bool {
	if s.subs == nil {
		return true
	}
	steps := matchStepsMax
	for _, m := range messages {
		if s.subs.by[m.kind()][string(m.Channel)] != nil {
			s.pushes.SendBytes(m.encode(m.kind(), "", s.pushes.RESP3()))
		}
		if m.Shard {
			continue
		}
		for pattern := range s.subs.by[Pattern] {
			match, complete := datatype.Glob([]byte(pattern), m.Channel, &steps)
			if !complete {
				return false
			}
			if match {
				s.pushes.SendBytes(m.encode(Pattern, pattern, s.pushes.RESP3()))
			}
		}
	}
	return true
}
