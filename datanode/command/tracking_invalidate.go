package command

import (
	"bytes"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/command/internal/push"
	"github.com/tidwall/redcon"
)

// invalidationChannel is the pub/sub channel on which a RESP2 session receives the invalidations that are redirected to
// it.
const invalidationChannel = "__redis__:invalidate"

// invalidation is a message that invalidates some keys or, if keys is nil, all keys. It is encoded at most once for
// each RESP version.
type invalidation struct {
	of    *push.Account
	keys  [][]byte
	index uint64 // The log entry that changed the keys if a replica is applying it; otherwise 0.
	resp  push.Forms
}

func (n *invalidation) encode(resp3 bool) []byte {
	b := make([]byte, 0, 64+argumentsSize(n.keys, push.BulkOverhead))
	if resp3 {
		b = redcon.AppendBulkString(append(b, ">2\r\n"...), "invalidate")
	} else {
		b = redcon.AppendBulkString(redcon.AppendBulkString(append(b, "*3\r\n"...), "message"), invalidationChannel)
	}
	switch {
	case n.keys != nil:
		b = redcon.AppendArray(b, len(n.keys))
		for _, k := range n.keys {
			b = redcon.AppendBulk(b, k)
		}
	case resp3:
		b = append(b, "_\r\n"...)
	default:
		b = append(b, "$-1\r\n"...)
	}
	return b
}

// invalidateChanges sends invalidations for changed keys to the clients that track them. by is the session that changed
// the keys, or nil if no local session did. The caller holds the keys' locks, and the function never waits for a
// client.
func (e *Executor) invalidateChanges(st *namespaceState, ch *changes, by *Session) {
	if ch.all {
		e.invalidateAll(st)
		return
	}
	var all [][]byte
	broad, recent := st.tracking.prefixCount.Load() > 0, st.tracking.recent.Load()
	for i := range ch.list {
		key := ch.at(i)
		if recent != nil && ch.index != 0 {
			slot := recent.of(key)
			slot.Store(max(slot.Load(), ch.index))
		}
		if to := st.tracking.table.changed(key, ch.list[i].what, by); len(to) > 0 {
			e.invalidate(to, &invalidation{of: st.hub.Account(), keys: [][]byte{key}, index: ch.index})
		}
		if broad {
			all = append(all, key)
		}
	}
	if broad {
		e.invalidateByPrefix(st, all, by, ch.index)
	}
}

// invalidateByPrefix sends invalidations to BCAST clients, with one message for each matching prefix.
func (e *Executor) invalidateByPrefix(st *namespaceState, keys [][]byte, by *Session, index uint64) {
	slices.SortFunc(keys, bytes.Compare)
	keys = slices.CompactFunc(keys, bytes.Equal)
	tr := &st.tracking
	tr.mu.RLock()
	defer tr.mu.RUnlock()
	found := map[string][][]byte{}
	for _, key := range keys {
		for _, n := range tr.lengths {
			if n > len(key) {
				break
			}
			if tr.prefixes[string(key[:n])] != nil {
				found[string(key[:n])] = append(found[string(key[:n])], key)
			}
		}
	}
	for _, prefix := range slices.Sorted(maps.Keys(found)) {
		to := make([]*tracker, 0, len(tr.prefixes[prefix]))
		for t := range tr.prefixes[prefix] {
			if mode := t.mode.Load(); mode != nil && !(mode.noLoop && t.session == by) {
				to = append(to, t)
			}
		}
		e.invalidate(to, &invalidation{of: st.hub.Account(), keys: found[prefix], index: index})
	}
}

// invalidateAll tells all tracking clients of a namespace to drop their whole caches.
func (e *Executor) invalidateAll(st *namespaceState) {
	tr := &st.tracking
	if tr.sessions.Load() == 0 {
		return
	}
	tr.mu.RLock()
	to := slices.Collect(maps.Keys(tr.trackers))
	tr.mu.RUnlock()
	tr.recent.Store(nil)
	tr.table.clear()
	e.invalidate(to, &invalidation{of: st.hub.Account()})
}

// invalidate queues an invalidation for each tracker's session, or for the session that the tracker redirects to. It
// never waits for a client.
func (e *Executor) invalidate(to []*tracker, n *invalidation) {
	defer n.resp.Release()
	size := 0
	for _, t := range to {
		mode := t.mode.Load()
		if mode == nil || t.deferral.Load().take(n, mode) {
			continue
		}
		target := t.session
		if mode.redirect != 0 {
			if target = e.redirectTarget(t, mode); target == nil {
				continue
			}
		}
		p := &target.push
		open := p.Queue() != nil || mode.redirect != 0 && p.OpenFromOutside(n.of)
		resp3 := p.RESP3()
		if !open || !resp3 && (mode.redirect == 0 || !target.Subscribed()) {
			continue // As in Redis: in RESP2, only a subscriber can tell a message from a reply.
		}
		m := n.resp.Get(resp3, n.of, func() []byte { return n.encode(resp3) })
		if !p.Send(m, push.HardBytesMax) {
			continue
		}
		if mode.redirect != 0 && target.push.Closing() { // The target began to close after redirectTarget checked.
			e.redirectBroke(t, mode)
		}
		size += m.Len()
		e.sessions.tracked.sent.Add(1)
	}
	if size > 0 && len(to) > 0 {
		e.countPushed(to[0].of, size)
	}
}

// redirectTarget returns the session that a tracker redirects its invalidations to. If that session is closing, gone or
// in another namespace, it notifies the tracker's client and returns nil.
func (e *Executor) redirectTarget(t *tracker, mode *trackingMode) *Session {
	target := e.sessions.find(mode.redirect)
	if target == nil || target.push.Closing() || target.sharedGrant().NamespaceID != t.of.id {
		e.redirectBroke(t, mode)
		return nil
	}
	target.tracking.isRedirectTarget.Store(true)
	return target
}

// BeginClose must be called as soon as a connection is certain to close, before its last reply is sent, because the
// session stays registered for a while. Clients that redirect their invalidations to the session are told that the
// redirection is broken: at once if messages are still undelivered, and otherwise at their next invalidation.
func (e *Executor) BeginClose(s *Session) {
	if !s.push.BeginClose() || !s.tracking.isRedirectTarget.Load() || s.ns.state == nil || !s.push.Undelivered() {
		return
	}
	tr := &s.ns.state.tracking
	tr.mu.RLock()
	defer tr.mu.RUnlock()
	for t := range tr.trackers {
		if mode := t.mode.Load(); mode != nil && mode.redirect == s.ID {
			e.redirectBroke(t, mode)
		}
	}
}

// redirectBroke tells a tracking session that an invalidation could not be sent to the session which it redirects to.
func (e *Executor) redirectBroke(t *tracker, mode *trackingMode) {
	t.broken.Store(true)
	if p := &t.session.push; p.Queue() != nil && p.RESP3() {
		b := redcon.AppendBulkString([]byte(">2\r\n"), "tracking-redir-broken")
		p.SendBytes(redcon.AppendInt(b, mode.redirect))
	}
}

// invalidateExpired sends the invalidations for keys that a read has found expired. Reads take shared locks, so several
// reads can find the same key expired at once. Only the first read sends the invalidations. The mutex makes the other
// reads wait for that, so that no client gets its reply before its invalidation is queued.
func (e *Executor) invalidateExpired(st *namespaceState, ch *changes) {
	st.tracking.expiredMu.Lock()
	defer st.tracking.expiredMu.Unlock()
	e.invalidateChanges(st, ch, nil)
}
