package command

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// commandStatsOwnersMax is the maximum number of namespaces with per-command counters. Each command that a namespace
// uses takes 192 bytes, so the total is at most 48 MiB.
const commandStatsOwnersMax = 1024

// commandStats counts the calls of one command, either for the whole node or for one namespace.
type commandStats struct {
	times    histogram
	micros   atomic.Uint64 // The total time. A batch's time is divided evenly among its commands.
	rejected atomic.Uint64 // Calls that were refused before execution.
	failed   atomic.Uint64 // Calls that were executed and replied with an error.
}

// add counts n calls, of which failed replied with an error. took is their total time.
func (st *commandStats) add(n, failed int, took time.Duration) {
	st.times[bucketOf(took/time.Duration(n))].Add(uint64(n))
	st.micros.Add(uint64(took.Microseconds()))
	if failed > 0 {
		st.failed.Add(uint64(failed))
	}
}

func (st *commandStats) reset() {
	for i := range st.times {
		st.times[i].Store(0)
	}
	st.micros.Store(0)
	st.rejected.Store(0)
	st.failed.Store(0)
}

// byCommand holds a namespace's per-command counters, indexed by command.order. An element is nil until the command's
// first call.
type byCommand []atomic.Pointer[commandStats]

// of returns a command's counters, and creates them on first use.
func (b byCommand) of(cmd *command) *commandStats {
	st := b[cmd.order].Load()
	if st == nil {
		b[cmd.order].CompareAndSwap(nil, new(commandStats))
		if st = b[cmd.order].Load(); st == nil { // CONFIG RESETSTAT has just cleared the element.
			st = new(commandStats)
		}
	}
	return st
}

// commandStatsOwners lists the namespaces that have per-command counters.
type commandStatsOwners struct {
	mu   sync.Mutex
	list []*namespaceState
	// floor is the number of commands that a namespace must have executed to enter the list. It is 0 while the list has
	// room. When the list is full, a new namespace replaces the least busy member once it has executed twice as many
	// commands as that member. The factor keeps equally busy namespaces from replacing each other repeatedly.
	floor atomic.Uint64
}

// admit allocates per-command counters for a namespace; commands is the size of the command table. It returns nil if
// the list is full and the namespace is not busy enough.
func (o *commandStatsOwners) admit(st *namespaceState, commands int) *byCommand {
	n := st.counters.commands.Load()
	if n < o.floor.Load() {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if b := st.counters.byCommand.Load(); b != nil {
		return b
	}
	if len(o.list) >= commandStatsOwnersMax {
		least := 0
		for i, other := range o.list {
			if other.counters.commands.Load() < o.list[least].counters.commands.Load() {
				least = i
			}
		}
		floor := 2 * o.list[least].counters.commands.Load()
		if o.floor.Store(floor); n < floor {
			return nil
		}
		o.list[least].counters.byCommand.Store(nil)
		o.list = slices.Delete(o.list, least, least+1)
	}
	b := make(byCommand, commands)
	st.counters.byCommand.Store(&b)
	o.list = append(o.list, st)
	return &b
}

// dismiss removes a deleted namespace from the list.
func (o *commandStatsOwners) dismiss(st *namespaceState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if st.counters.byCommand.Swap(nil) == nil {
		return
	}
	o.list = slices.DeleteFunc(o.list, func(other *namespaceState) bool { return other == st })
	o.floor.Store(0)
}

// commandStats returns a namespace's counters for a command, or nil if the namespace gets no per-command counters.
func (e *Executor) commandStats(st *namespaceState, cmd *command) *commandStats {
	b := st.counters.byCommand.Load()
	if b == nil {
		if b = e.stats.owners.admit(st, len(e.table.list)); b == nil {
			return nil
		}
	}
	return b.of(cmd)
}

// statsOf returns the command's counters that the session may see: the node's for an admin, and otherwise its
// namespace's. It may return nil if there were no calls.
func (c *Ctx) statsOf(cmd *command) *commandStats {
	if c.Session.auth.grant.Admin() {
		return &c.ex.stats.commands[cmd.order]
	}
	if b := c.Session.ns.state.counters.byCommand.Load(); b != nil {
		return (*b)[cmd.order].Load()
	}
	return nil
}

func infoCommandStats(w *infoWriter) {
	for _, cmd := range w.ex.table.list {
		st := w.statsOf(cmd)
		if st == nil {
			continue
		}
		calls, micros, rejected := st.times.calls(), st.micros.Load(), st.rejected.Load()
		if calls+rejected == 0 {
			continue
		}
		fmt.Fprintf(w, "cmdstat_%s:calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d\r\n",
			cmd.full, calls, micros, float64(micros)/float64(max(1, calls)), rejected, st.failed.Load())
	}
}

// infoLatencyStats writes INFO latencystats: the 50th, 99th and 99.9th percentile of each command's time, in
// microseconds.
func infoLatencyStats(w *infoWriter) {
	for _, cmd := range w.ex.table.list {
		st := w.statsOf(cmd)
		if st == nil || st.times.calls() == 0 {
			continue
		}
		fmt.Fprintf(w, "latency_percentiles_usec_%s:p50=%.3f,p99=%.3f,p99.9=%.3f\r\n",
			cmd.full, st.times.within(0.5), st.times.within(0.99), st.times.within(0.999))
	}
}
