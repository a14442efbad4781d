package command

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// holdersMax bounds the namespaces that have counters by command: 192 bytes for each command that one has sent, 48 MiB
// if every one of them has sent all there are.
const holdersMax = 1024

// commandStats counts the calls of one command, by a node's clients or a namespace's.
type commandStats struct {
	times    histogram
	micros   atomic.Uint64 // a run's time, shared evenly by its commands
	rejected atomic.Uint64 // by a gate
	failed   atomic.Uint64 // executed, and answered with an error
}

// add counts n calls that took so long together.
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

// byCommand are a namespace's, by command.order; nil before the first call of one.
type byCommand []atomic.Pointer[commandStats]

// of returns a command's counters, made at first use.
func (b byCommand) of(cmd *command) *commandStats {
	st := b[cmd.order].Load()
	if st == nil {
		b[cmd.order].CompareAndSwap(nil, new(commandStats))
		if st = b[cmd.order].Load(); st == nil { // reset just now
			st = new(commandStats)
		}
	}
	return st
}

// commandStatsOwners are the namespaces that have counters by command.
type commandStatsOwners struct {
	mu   sync.Mutex
	list []*namespaceState
	// floor is how many commands a namespace must have executed to get a place: 0 while there is room. When there is
	// none, it takes that of the one that has executed fewest, once it has executed twice as many: so that namespaces
	// that are equally busy don't take it from each other again and again.
	floor atomic.Uint64
}

// admit gives a namespace counters of so many commands, and returns them; nil if it doesn't get any.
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
	if len(o.list) >= holdersMax {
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
		o.list[least] = o.list[len(o.list)-1]
		o.list = o.list[:len(o.list)-1]
	}
	b := make(byCommand, commands)
	st.counters.byCommand.Store(&b)
	o.list = append(o.list, st)
	return &b
}

// dismiss takes the place of a namespace that is gone.
func (o *commandStatsOwners) dismiss(st *namespaceState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if st.counters.byCommand.Swap(nil) == nil {
		return
	}
	for i := range o.list {
		if o.list[i] == st {
			o.list[i] = o.list[len(o.list)-1]
			o.list = o.list[:len(o.list)-1]
			break
		}
	}
	o.floor.Store(0)
}

// commandStats returns a namespace's counters of a command; nil if it has none.
func (e *Executor) commandStats(st *namespaceState, cmd *command) *commandStats {
	b := st.counters.byCommand.Load()
	if b == nil {
		if b = e.stats.owners.admit(st, len(e.table.list)); b == nil {
			return nil
		}
	}
	return b.of(cmd)
}

// statsOf returns what the session may see of a command: its namespace's counters, or, an admin, the node's. It is nil
// if there were no calls.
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

// infoLatencyStats has the times that half, 99 % and 99.9 % of a command's calls took at most, in microseconds.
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
