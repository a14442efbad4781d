package command

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/internal/access/acl"
)

// Pushes is a session's queue of out-of-band messages: pub/sub messages, invalidations and MONITOR lines.
type Pushes = push.Queue

// sessionHandle is what the packages push, pubsub and tracking know of a session.
type sessionHandle struct{ s *Session }

func (h sessionHandle) Close()                    { h.s.Close() }
func (h sessionHandle) Closed() bool              { return h.s.conn.closed.Load() }
func (h sessionHandle) UsesTLS() bool             { return h.s.Peer.TLS }
func (h sessionHandle) FollowsPrimary() bool      { return h.s.place.epoch.Load() != 0 }
func (h sessionHandle) PlacementRevision() uint64 { return h.s.ns.homePlacement().GetPlacedBy() }
func (h sessionHandle) NamespaceID() uint64       { return h.s.info.sharedGrant().NamespaceID }
func (h sessionHandle) Subscribed() bool          { return h.s.Subscribed() }

func (h sessionHandle) Rules() *acl.Rules {
	if h.s.multi.running { // A queued AUTH may have replaced the grant since EXEC checked the commands.
		return nil
	}
	return h.s.auth.grant.Rules
}

// EventsOnly is true for the subscriptions that the rules may have allowed only for the sake of Sentinel clients.
func (h sessionHandle) EventsOnly(kind pubsub.Kind, name []byte) bool {
	names := [][]byte{name}
	return h.s.auth.grant.Rules != nil && (h.s.Peer.Sentinel || areSentinelEvents(names) && !h.s.auth.maySubscribe(kind, names))
}

// initPushState gives the parts of a new session their handle.
func (h sessionHandle) initPushState() {
	h.s.push.Init(h)
	h.s.pubsub.Init(h, &h.s.push)
	h.s.tracking.Init(h, &h.s.push)
}

// initPushes connects the parts that send out-of-band messages to the executor.
func (e *Executor) initPushes() {
	clock := func() time.Time { return e.env.Clock() } // Tests replace the clock later.
	e.sessions.pushed.Init(&e.tunables.Conns.MemoryBytes, clock)
	e.broker.Init(pubsub.Config{
		Pushes: &e.sessions.pushed, Clock: clock, RetainFor: e.limits.HoldTimeout, FirstRevision: e.firstRevision.Load, Publish: e.Publish,
		NewQueuePublisher: e.newQueuePublisher, Yield: func() { e.yield() },
		Memory: func(namespace uint64) *budget.Account { return e.namespaceState(namespace).memory },
	})
	e.sessions.tracked.Init(tracking.Config{
		Memory: &e.tunables.Conns.MemoryBytes, DeferMax: e.limits.ApplyTimeout,
		Client: func(id int64) *tracking.Client {
			if s := e.sessions.find(id); s != nil {
				return &s.tracking
			}
			return nil
		},
		Namespace: func(id uint64) *tracking.Namespace {
			if st, ok := e.stats.namespaces.find(tenantOf(e.view(), id)); ok {
				return &st.tracking
			}
			return nil
		},
	})
}

// PushQueue returns the session's queue of out-of-band messages, or nil if it has never needed one. Once created, the
// queue is never replaced. Any goroutine may call PushQueue.
func (s *Session) PushQueue() *Pushes { return s.push.Queue() }

// DrainPushesToReply moves the queued messages to the session's reply buffer, and reports whether there were any. It must not
// run concurrently with the session's commands.
func (s *Session) DrainPushesToReply() bool {
	if s.push.Bytes() == 0 {
		return false
	}
	s.push.DrainAndPause(s.Out)
	return true
}

// OnPushes sets a callback that tells the connection to check its message queue. It is called when another session has
// created the queue, and when messages arrive after PushQueue.HandToEventLoop. It runs under locks, including key locks,
// so it must not block.
func (s *Session) OnPushes(notify func()) { s.push.SetNotifyFunc(notify) }

// CloseIfSlowSubscriber closes a session whose message queue has exceeded its share, or the soft limit for too long, and reports
// whether it did. Any goroutine may call it.
func (e *Executor) CloseIfSlowSubscriber(s *Session, now time.Time) bool {
	return s.push.DisconnectIfSlow(now)
}

// openPushQueue creates the session's message queue if necessary, and charges its new messages to the session's current
// namespace.
func (c *Ctx) openPushQueue() { c.Session.push.OpenQueue(c.pubSubHub().Account()) }
