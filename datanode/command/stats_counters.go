package command

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// namespaceCounters count what one namespace has done on this node since the node started.
type namespaceCounters struct {
	commands     atomic.Uint64
	connections  atomic.Uint64 // Connections that have authenticated.
	in, out      atomic.Uint64 // Bytes of requests and of replies.
	limited      atomic.Uint64 // Commands that a hard limit refused.
	hits, misses atomic.Uint64 // Lookups of keys by reads.
	expired      atomic.Uint64 // Keys that were deleted because they expired.
	fields       atomic.Uint64 // Hash fields that were deleted because they expired.
	evictedKeys  atomic.Uint64 // Keys that were deleted to make room.

	families  [familiesMax]atomic.Pointer[familyStats] // Indexed by command.family; nil before the first call.
	errors    [family.CountedCodes]atomic.Uint64       // Error replies, by code.
	byCommand atomic.Pointer[byCommand]                // Nil if the namespace has no counters per command.
	base      atomic.Pointer[counts]                   // The counts at the last CONFIG RESETSTAT.
	flow      rateMeter
}

// counts is a snapshot of the counters that INFO shows for a namespace or a node.
type counts struct {
	in, out, limited, connections, commands uint64
	hits, misses, expired, fields           uint64
	evictedKeys                             uint64
	rejected, evicted                       uint64 // Connections; counted only for the node.
	errors                                  [family.CountedCodes]uint64
}

// plus adds o if by is 1, and subtracts o if by is ^uint64(0), which is -1 modulo 2^64.
func (c *counts) plus(o *counts, by uint64) {
	c.in += by * o.in
	c.out += by * o.out
	c.limited += by * o.limited
	c.connections += by * o.connections
	c.commands += by * o.commands
	c.hits += by * o.hits
	c.misses += by * o.misses
	c.expired += by * o.expired
	c.fields += by * o.fields
	c.evictedKeys += by * o.evictedKeys
	c.rejected += by * o.rejected
	c.evicted += by * o.evicted
	for i, n := range o.errors {
		c.errors[i] += by * n
	}
}

// since returns c minus base, the counts at the last reset. base is nil if there was no reset.
func (c counts) since(base *counts) counts {
	if base != nil {
		c.plus(base, ^uint64(0))
	}
	return c
}

func (c *counts) errorReplies() (n uint64) {
	for _, e := range c.errors {
		n += e
	}
	return n
}

// snapshot returns the current values of the counters.
func (nc *namespaceCounters) snapshot() counts {
	c := counts{
		in: nc.in.Load(), out: nc.out.Load(), limited: nc.limited.Load(), connections: nc.connections.Load(), commands: nc.commands.Load(),
		hits: nc.hits.Load(), misses: nc.misses.Load(), expired: nc.expired.Load(), fields: nc.fields.Load(), evictedKeys: nc.evictedKeys.Load(),
	}
	for i := range nc.errors {
		c.errors[i] = nc.errors[i].Load()
	}
	return c
}

// countLookups adds a batch's keyspace hits and misses.
func (nc *namespaceCounters) countLookups(l *datatype.Lookups) {
	if l.Hits > 0 {
		nc.hits.Add(l.Hits)
	}
	if l.Misses > 0 {
		nc.misses.Add(l.Misses)
	}
}

// countEvicted counts the evicted keys among those that the store has deleted in the background.
func (nc *namespaceCounters) countEvicted(keys []store.SweptKey) {
	n := uint64(0)
	for i := range keys {
		if keys[i].Evicted {
			n++
		}
	}
	nc.evictedKeys.Add(n)
}

// CountExpired counts keys and hash fields of a namespace that were deleted because they had expired.
func (e *Executor) CountExpired(namespace uint64, keys, fields int) {
	st := e.namespaceState(namespace)
	st.counters.expired.Add(uint64(keys))
	st.counters.fields.Add(uint64(fields))
}

// counts returns the node's totals. Its commands and connections include those of sessions without a namespace.
func (e *Executor) counts() counts {
	e.stats.deletedMu.Lock()
	all := e.stats.deleted
	for st := range e.namespaceStates {
		c := st.counters.snapshot()
		all.plus(&c, 1)
	}
	e.stats.deletedMu.Unlock()
	all.connections, all.commands = e.sessions.Total(), 0
	all.rejected, all.evicted = e.sessions.rejected.Load(), e.sessions.evicted.Load()
	for i := range e.stats.commands {
		all.commands += e.stats.commands[i].times.calls()
	}
	return all
}

// forgetNamespace drops the state of a deleted namespace. Its counts remain part of the node's totals.
func (e *Executor) forgetNamespace(st *namespaceState) {
	e.stats.owners.dismiss(st)
	e.stats.deletedMu.Lock()
	defer e.stats.deletedMu.Unlock()
	if e.stats.namespaces.CompareAndDelete(st.id, st) {
		c := st.counters.snapshot()
		e.stats.deleted.plus(&c, 1)
		st.scripts.Close()
		st.libraries.Close()
		st.hub.retained.mu.Lock()
		defer st.hub.retained.mu.Unlock()
		st.hub.dropRetained()
	}
}

// counts returns the counts since the last CONFIG RESETSTAT: the node's for an admin, and otherwise those of the
// session's namespace.
func (w *infoWriter) counts() counts {
	if w.admin {
		return w.ex.counts().since(w.ex.stats.base.Load())
	}
	return w.Session.ns.state.counters.snapshot().since(w.Session.ns.state.counters.base.Load())
}

// rateMeter computes the rates of three counters for INFO. Each rate covers the time since the previous measurement,
// which is at least one second.
type rateMeter struct {
	mu   sync.Mutex
	at   time.Duration
	sums [3]uint64
	rate [3]float64
}

// perSecond returns the counters' rates, given their values at the monotonic time now. A counter that has decreased
// because of a reset has the rate 0.
func (f *rateMeter) perSecond(now time.Duration, sums [3]uint64) [3]float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if passed := now - f.at; passed >= time.Second {
		for i, n := range sums {
			f.rate[i] = float64(n-min(n, f.sums[i])) / passed.Seconds()
		}
		f.at, f.sums = now, sums
	}
	return f.rate
}

// flow returns the commands, request bytes and reply bytes per second.
func (w *infoWriter) flow(sum *counts) [3]float64 {
	f := &w.Session.ns.state.counters.flow
	if w.admin {
		f = &w.ex.stats.flow
	}
	return f.perSecond(w.ex.elapsed(), [3]uint64{sum.commands, sum.in, sum.out})
}

// infoErrorStats writes INFO errorstats: the number of error replies for each error code.
func infoErrorStats(w *infoWriter) {
	sum := w.counts()
	for i, n := range sum.errors {
		if n > 0 {
			fmt.Fprintf(w, "errorstat_%s:count=%d\r\n", family.ErrorCode(i), n)
		}
	}
}

// configResetStat implements CONFIG RESETSTAT. It resets INFO stats, commandstats and errorstats, and LATENCY
// HISTOGRAM. A tenant resets its namespace's figures and an admin the node's, and neither changes what the other sees.
// Prometheus metrics are not reset.
func configResetStat(c *Ctx) {
	if c.Session.auth.grant.Admin() {
		for i := range c.ex.stats.commands {
			c.ex.stats.commands[i].reset()
		}
		now := c.ex.counts()
		now.commands = 0 // The command counters were reset above, so they need no baseline.
		c.ex.stats.base.Store(&now)
	} else {
		st := c.Session.ns.state
		now := st.counters.snapshot()
		st.counters.base.Store(&now)
		if b := st.counters.byCommand.Load(); b != nil {
			for i := range *b {
				(*b)[i].Store(nil)
			}
		}
	}
	c.Out.OK()
}
