package tracking

import (
	"bytes"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// invalidationChannel is the pub/sub channel on which a RESP2 session receives the invalidations that are redirected to
// it.
const invalidationChannel = "__redis__:invalidate"

// invalidation is a message that invalidates some keys or, if keys is nil, all keys.
type invalidation struct {
	keys  [][]byte
	index uint64 // The log entry that changed the keys if a replica is applying it; otherwise 0.
}

func (n *invalidation) encode(resp3 bool) []byte {
	b := make([]byte, 0, 64+keysSize(n.keys, push.BulkOverhead))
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

// keysSize returns the length of all keys, plus overhead for each.
func keysSize(keys [][]byte, overhead int) (n int) {
	for _, key := range keys {
		n += len(key) + overhead
	}
	return n
}

// invalidateChanges sends invalidations for changed keys to the clients that track them. by is the session that changed
// the keys, or nil if no local session did. The caller holds the keys' locks, and the function never waits for a
// client.
func (ns *Namespace) invalidateChanges(ch *Changes, by *Client) {
	if ch.all {
		ns.InvalidateAll()
		return
	}
	var all [][]byte
	broad, recent := ns.prefixCount.Load() > 0, ns.recent.Load()
	for i := range ch.list {
		key := ch.at(i)
		if recent != nil && ch.index != 0 {
			slot := recent.counterFor(key)
			slot.Store(max(slot.Load(), ch.index))
		}
		if to := ns.table.takeReaders(key, ch.list[i].what, by); len(to) > 0 {
			ns.invalidate(to, invalidation{keys: [][]byte{key}, index: ch.index})
		}
		if broad {
			all = append(all, key)
		}
	}
	if broad {
		ns.invalidateByPrefix(all, by, ch.index)
	}
}

// invalidateByPrefix sends invalidations to BCAST clients, with one message for each matching prefix.
func (ns *Namespace) invalidateByPrefix(keys [][]byte, by *Client, index uint64) {
	slices.SortFunc(keys, bytes.Compare)
	keys = slices.CompactFunc(keys, bytes.Equal)
	ns.mu.RLock()
	defer ns.mu.RUnlock()
	found := map[string][][]byte{}
	for _, key := range keys {
		for _, n := range ns.lengths {
			if n > len(key) {
				break
			}
			if ns.prefixes[string(key[:n])] != nil {
				found[string(key[:n])] = append(found[string(key[:n])], key)
			}
		}
	}
	for _, prefix := range slices.Sorted(maps.Keys(found)) {
		to := make([]*tracker, 0, len(ns.prefixes[prefix]))
		for t := range ns.prefixes[prefix] {
			if mode := t.mode.Load(); mode != nil && !(mode.NoLoop && t.client == by) {
				to = append(to, t)
			}
		}
		ns.invalidate(to, invalidation{keys: found[prefix], index: index})
	}
}

// InvalidateAll tells all tracking clients of a namespace to drop their whole caches.
func (ns *Namespace) InvalidateAll() {
	if ns.sessions.Load() == 0 {
		return
	}
	ns.mu.RLock()
	to := slices.Collect(maps.Keys(ns.trackers))
	ns.mu.RUnlock()
	ns.recent.Store(nil)
	ns.table.clear()
	ns.invalidate(to, invalidation{})
}

// invalidateExpired sends the invalidations for keys that a read has found expired. Reads take shared locks, so several
// reads can find the same key expired at once. Only the first read sends the invalidations. The mutex makes the other
// reads wait for that, so that no client gets its reply before its invalidation is queued.
func (ns *Namespace) invalidateExpired(ch *Changes) {
	ns.expiredMu.Lock()
	defer ns.expiredMu.Unlock()
	ns.invalidateChanges(ch, nil)
}

// InvalidateBackgroundDeletes sends invalidations for the keys and hash fields that the background expiry or eviction
// has deleted. The caller holds the keys' locks.
func (ns *Namespace) InvalidateBackgroundDeletes(swept *store.Swept) {
	if ns.sessions.Load() == 0 {
		return
	}
	var ch Changes
	for i := range swept.Keys {
		what := store.Written
		if swept.Keys[i].Gone {
			what = store.Deleted
		}
		ch.add(swept.Keys[i].Key, what)
	}
	ns.invalidateChanges(&ch, nil)
}

// invalidate sends the tracker an invalidation of keys or, if keys is nil, of its whole cache.
func (t *tracker) invalidate(keys [][]byte) { t.of.invalidate([]*tracker{t}, invalidation{keys: keys}) }

// invalidate queues an invalidation for each tracker's client, or for the client that the tracker redirects to. It
// never waits for a client.
func (ns *Namespace) invalidate(to []*tracker, n invalidation) {
	var forms push.Forms
	defer forms.Release()
	size := 0
	for _, t := range to {
		mode := t.mode.Load()
		if mode == nil || t.deferral.Load().deferInvalidation(&n, mode) {
			continue
		}
		target, redirected := t.client, mode.Redirect != 0
		if redirected {
			if target = t.redirectTarget(mode); target == nil || !target.pushes.OpenQueueForRedirect(ns.account) {
				continue
			}
		}
		resp3 := target.pushes.RESP3()
		if !resp3 && !(redirected && target.conn.Subscribed()) {
			continue // As in Redis: in RESP2, only a subscriber can tell a message from a reply.
		}
		m := forms.GetOrEncode(resp3, ns.account, func() []byte { return n.encode(resp3) })
		if !target.pushes.Send(m, push.HardBytesMax) {
			continue
		}
		if redirected && target.pushes.Closing() { // The target began to close after redirectTarget checked.
			t.notifyBrokenRedirect(mode)
		}
		size += m.Len()
		ns.node.sent.Add(1)
	}
	if size > 0 {
		ns.sent(size)
	}
}

// redirectTarget returns the client that the tracker redirects its invalidations to. If that client is closing, gone or
// in another namespace, it notifies the tracker's client and returns nil.
func (t *tracker) redirectTarget(mode *Mode) *Client {
	target := t.of.node.cfg.Client(mode.Redirect)
	if target == nil || target.pushes.Closing() || target.conn.NamespaceID() != t.of.id {
		t.notifyBrokenRedirect(mode)
		return nil
	}
	target.isRedirectTarget.Store(true)
	return target
}

// notifyBrokenRedirect tells the tracker's client that an invalidation could not be sent to the client which it
// redirects to.
func (t *tracker) notifyBrokenRedirect(mode *Mode) {
	t.broken.Store(true)
	if p := t.client.pushes; p.RESP3() {
		b := redcon.AppendBulkString([]byte(">2\r\n"), "tracking-redir-broken")
		p.SendBytes(redcon.AppendInt(b, mode.Redirect))
	}
}

// BreakRedirects is called when c, the client with the given ID, has begun to close. If it has undelivered messages, the
// clients that redirect to it are told that their redirection is broken.
func (ns *Namespace) BreakRedirects(c *Client, id int64) {
	if !c.IsRedirectTarget() || !c.pushes.HasUndelivered() {
		return
	}
	ns.mu.RLock()
	defer ns.mu.RUnlock()
	for t := range ns.trackers {
		if mode := t.mode.Load(); mode != nil && mode.Redirect == id {
			t.notifyBrokenRedirect(mode)
		}
	}
}
