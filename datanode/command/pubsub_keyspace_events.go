package command

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/internal/limit/semaphore"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// Keyspace notifications.
//
// A namespace can have changes of its keys published on Redis' keyspace and keyevent channels. The setting is part of
// the namespace's metadata, so it is the same on every node. Commands record events as they run (datatype.Events), and
// the node that executed the batch publishes them after the commit.

// notifyChanges is how many times per second a namespace may change notify-keyspace-events through one node. Each
// change is a write to the cluster's metadata.
const notifyChanges = 10

// notifySameWait is the timeout for a CONFIG SET that sets notify-keyspace-events to its current value. Many
// applications do that at startup, and would give up before the usual timeout if the metadata service had no leader.
const notifySameWait = time.Second

const errNotifyOften = Error("LIMIT settings: a namespace may change notify-keyspace-events at most 10 times a second, nothing was changed")

// setKeyspaceEvents asks the metadata leader to set notify-keyspace-events for the session's namespace. On failure it writes
// the error reply and returns false.
//
// Many applications set the option at every start, usually to its current value. The leader is asked even then, because
// this node's view may not yet show a change made through another node. But if the view shows the requested value,
// setKeyspaceEvents also succeeds when the leader is unreachable or the rate limit is reached, so that those applications can
// start.
func (c *Ctx) setKeyspaceEvents(events keyevent.Classes) bool {
	s := c.Session
	if s.auth.view.Namespace(s.auth.grant.NamespaceID).Notify != events {
		return c.changeKeyspaceEvents(events)
	}
	if !s.ns.state.rates.ConfigNoOps.TryCharge(1, notifyChanges, c.Env.Clock().UnixNano()) {
		return true
	}
	ctx, cancel := context.WithTimeout(c.ctx, notifySameWait)
	defer cancel()
	c.ctx = ctx
	return c.sendKeyspaceEventsSetting(events, true)
}

// notifyGate lets one session of a namespace at a time change notify-keyspace-events through this node.
type notifyGate struct {
	busy    semaphore.Lazy
	changes atomic.Uint64    // The number of successful changes.
	last    keyevent.Classes // The value of the last one. It is guarded by busy.
}

// changeKeyspaceEvents is setKeyspaceEvents for a value that the view doesn't show. The instances of an application often send the same
// change at once. The first one makes it, and the others wait for that and don't count against the rate limit.
func (c *Ctx) changeKeyspaceEvents(events keyevent.Classes) bool {
	st := c.Session.ns.state
	gate, before := &st.notify, st.notify.changes.Load()
	ctx, cancel := context.WithTimeout(c.ctx, c.ex.limits.NamespaceTimeout)
	defer cancel()
	c.ctx = ctx
	select {
	case gate.busy.Slot() <- struct{}{}:
		defer gate.busy.Release()
	case <-ctx.Done():
		c.Fail(errMetadataUnreachable)
		return false
	}
	switch {
	case gate.changes.Load() != before && gate.last == events:
		return true
	case !st.rates.ConfigChanges.TryCharge(1, notifyChanges, c.Env.Clock().UnixNano()):
		c.Fail(errNotifyOften)
		return false
	case !c.sendKeyspaceEventsSetting(events, false):
		return false
	}
	gate.last = events
	gate.changes.Add(1)
	return true
}

// sendKeyspaceEventsSetting sends the setting to the metadata leader. same means that the view already shows it.
func (c *Ctx) sendKeyspaceEventsSetting(events keyevent.Classes, same bool) bool {
	s := c.Session
	r, failure := c.sendNamespaceRequest(NamespaceCall{Op: NamespaceNotify, ID: s.auth.grant.NamespaceID, Events: events, TokenID: s.auth.grant.TokenID, Client: s.Peer.Remote})
	switch {
	case failure != "" && !same, failure == errRevoked:
		c.Fail(failure)
		return false
	case r.Status != NamespaceOK:
		c.Out.Error("ERR " + r.Message)
		return false
	}
	return true
}

// publishEvents publishes a batch's keyspace events, and the messages of its transaction or script.
func (e *Executor) publishEvents(sc *scratch, s *Session) {
	if sc.messages.total > 0 {
		sc.announceWaitIfBusy(&s.ns.state.hub)
	}
	w := pubsub.Write{Namespace: s.auth.grant.NamespaceID, Classes: s.ns.notify}
	if sc.ctx.Tx != nil {
		w.Index, w.Commit = sc.tx.LogIndex(), pubsub.CommitPoint{Store: sc.ctx.handle.Store(), Index: sc.tx.DependencyIndex(), Level: s.ns.durability}
	}
	if sc.hasCostlyMessages() {
		each := sc.messages.total / time.Duration(max(sc.ctx.eventCount()+len(sc.published), 1))
		sc.yielding.StartYielding(e.yield)
		w.Progress = func() { sc.yielding.Spend(each) }
	}
	e.broker.PublishBatch(&w, sc.ctx.Events, sc.published)
}

// eventCount returns the number of keyspace events that the batch has recorded.
func (c *Ctx) eventCount() int {
	if c.Events == nil {
		return 0
	}
	return c.Events.Len()
}

// NotifyBackgroundDeletes is called after the store's background expiry or eviction has deleted keys or hash fields, while the keys are
// still locked. It notifies blocked clients, invalidates clients' cached keys and publishes keyspace events.
func (e *Executor) NotifyBackgroundDeletes(v *tenant.View, swept store.Swept) {
	shard := placement.ShardID(swept.Namespace)
	swept.Namespace = tenantOf(v, swept.Namespace)
	if st, ok := e.stats.namespaces.find(swept.Namespace); ok {
		st.counters.CountEvicted(swept.Keys)
		st.shardState(shard).blocked.WakeForExpiredKeys(&swept)
		st.tracking.InvalidateBackgroundDeletes(&swept)
	}
	if ns := v.Namespace(swept.Namespace); ns != nil && ns.Notify.ZeroIfDisabled() != 0 {
		e.broker.PublishBackgroundDeletes(ns.Notify, durabilities[ns.Durability], &swept)
	}
}
