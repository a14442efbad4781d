package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

const (
	latencySamples       = 160 // Samples retained per event, as in Redis.
	latencyNamespacesMax = 4096
)

// latencySample is the highest latency seen during one second. at is that second in Unix time, and ms is the latency in
// milliseconds.
type latencySample struct{ at, ms int64 }

// latencyEvent holds the samples of one kind of event, oldest first.
type latencyEvent struct {
	samples []latencySample
	max     int64 // Highest latency since the last reset, in milliseconds.
}

// latencies holds the events of the LATENCY command by namespace id. The key adminScope holds the events of the whole
// node.
type latencies struct {
	mu      sync.Mutex
	byScope map[uint64]map[string]*latencyEvent
}

func (l *latencies) add(scope uint64, event string, now time.Time, ms int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byScope == nil {
		l.byScope = map[uint64]map[string]*latencyEvent{adminScope: {}}
	}
	if l.byScope[scope] == nil {
		if len(l.byScope) >= latencyNamespacesMax {
			l.forgetOldest()
		}
		l.byScope[scope] = make(map[string]*latencyEvent, 1)
	}
	l.byScope[scope][event] = l.byScope[scope][event].with(now.Unix(), ms)
	if scope != adminScope {
		l.byScope[adminScope][event] = l.byScope[adminScope][event].with(now.Unix(), ms)
	}
}

// with adds a sample and returns the event, which it allocates if e is nil. As in Redis, the samples of one second are
// merged into their maximum.
func (e *latencyEvent) with(at, ms int64) *latencyEvent {
	if e == nil {
		e = new(latencyEvent)
	}
	e.max = max(e.max, ms)
	if n := len(e.samples); n > 0 && e.samples[n-1].at == at {
		e.samples[n-1].ms = max(e.samples[n-1].ms, ms)
		return e
	}
	if len(e.samples) == latencySamples {
		e.samples = append(e.samples[:0], e.samples[1:]...)
	}
	e.samples = append(e.samples, latencySample{at, ms})
	return e
}

// forgetOldest deletes the events of the namespace whose last sample is the oldest.
func (l *latencies) forgetOldest() {
	newest := func(events map[string]*latencyEvent) (at int64) {
		for _, e := range events {
			at = max(at, e.samples[len(e.samples)-1].at)
		}
		return at
	}
	var oldest uint64
	least := int64(-1)
	for scope, events := range l.byScope {
		if at := newest(events); scope != adminScope && (least < 0 || at < least) {
			oldest, least = scope, at
		}
	}
	delete(l.byScope, oldest)
}

// namedEvent is a copy of an event with its name.
type namedEvent struct {
	name string
	latencyEvent
}

// list returns copies of the latency events of a namespace, sorted by name. scope is the namespace's id, or adminScope
// for the whole node.
func (l *latencies) list(scope uint64) []namedEvent {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := make([]namedEvent, 0, 2)
	for name, e := range l.byScope[scope] {
		list = append(list, namedEvent{name, latencyEvent{slices.Clone(e.samples), e.max}})
	}
	slices.SortFunc(list, func(a, b namedEvent) int { return cmp.Compare(a.name, b.name) })
	return list
}

func (l *latencies) get(scope uint64, event []byte) (latencyEvent, bool) {
	for _, e := range l.list(scope) {
		if e.name == string(event) {
			return e.latencyEvent, true
		}
	}
	return latencyEvent{}, false
}

// reset deletes the named latency events, or all events if names is empty, and returns the number deleted. scope is a
// namespace's id, or adminScope for the whole node.
func (l *latencies) reset(scope uint64, names [][]byte) (n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	events := l.byScope[scope]
	if len(names) == 0 {
		n = int64(len(events))
		clear(events)
	}
	for _, name := range names {
		if events[string(name)] != nil {
			delete(events, string(name))
			n++
		}
	}
	if scope != adminScope && len(events) == 0 {
		delete(l.byScope, scope)
	}
	return n
}

func latencySpec() family.Spec {
	const flags = family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession
	sub := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: flags, Scope: family.ScopeTenant, Since: since, Summary: summary, Run: onSession(run)}
	}
	return family.Spec{Name: "latency", Arity: -2, Flags: family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "2.8.13",
		Summary: "Subcommands for latency monitoring.", Subs: []family.Spec{
			sub("doctor", 2, "2.8.13", "Summarizes latency events in plain text.", latencyDoctor),
			sub("graph", 3, "2.8.13", "Draws the samples of an event.", latencyGraph),
			sub("histogram", -2, "7.0.0", "Returns histograms of command execution times.", latencyHistogram),
			sub("history", 3, "2.8.13", "Lists the samples of an event.", latencyHistory),
			sub("latest", 2, "2.8.13", "Shows the newest and the highest sample of each event.", latencyLatest),
			{Name: "reset", Arity: -2, Flags: flags | family.FlagShared, Scope: family.ScopeTenant, Since: "2.8.13",
				Summary: "Clears the latency samples of events.", Run: onSession(latencyReset)},
			family.Help("2.8.13"),
		}}
}

func latencyHistory(c *Ctx) {
	e, _ := c.ex.latency.get(c.Session.scopeID(), c.Args[2])
	c.Out.Array(len(e.samples))
	for _, s := range e.samples {
		c.Out.Array(2)
		c.Out.Int(s.at)
		c.Out.Int(s.ms)
	}
}

func latencyLatest(c *Ctx) {
	list := c.ex.latency.list(c.Session.scopeID())
	c.Out.Array(len(list))
	for _, e := range list {
		last := e.samples[len(e.samples)-1]
		c.Out.Array(4)
		c.Out.BulkString(e.name)
		c.Out.Int(last.at)
		c.Out.Int(last.ms)
		c.Out.Int(e.max)
	}
}

func latencyReset(c *Ctx) { c.Out.Int(c.ex.latency.reset(c.Session.scopeID(), c.Args[2:])) }

// graphRows is the height of the output of LATENCY GRAPH, in lines.
const graphRows = 4

// latencyGraph implements LATENCY GRAPH. It draws the samples as columns, with the newest on the right. Unlike Redis,
// it doesn't label them with their age.
func latencyGraph(c *Ctx) {
	e, ok := c.ex.latency.get(c.Session.scopeID(), c.Args[2])
	if !ok {
		c.Out.Error("ERR No samples available for event '" + printable(c.Args[2], 128) + "'")
		return
	}
	low, high := e.samples[0].ms, e.samples[0].ms
	for _, s := range e.samples {
		low, high = min(low, s.ms), max(high, s.ms)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s - high %d ms, low %d ms (all time high %d ms)\n%s\n", c.Arg(2), high, low, e.max, strings.Repeat("-", 80))
	shown := e.samples[max(0, len(e.samples)-80):]
	const marks = "_o#"
	for row := graphRows - 1; row >= 0; row-- {
		for _, s := range shown {
			steps := int64(graphRows*len(marks) - 1)
			level := int(steps)
			if high > low {
				level = int((s.ms - low) * steps / (high - low))
			}
			switch {
			case level/len(marks) == row:
				b.WriteByte(marks[level%len(marks)])
			case level/len(marks) > row:
				b.WriteByte('|')
			default:
				b.WriteByte(' ')
			}
		}
		b.WriteByte('\n')
	}
	c.Out.Verbatim("txt", b.String())
}

func latencyDoctor(c *Ctx) {
	threshold := c.ex.tunables.latencyMS.Load()
	if threshold == 0 {
		c.Out.Verbatim("txt", "Latency monitoring is disabled on this node. An admin may use \"CONFIG SET latency-monitor-threshold "+
			"<milliseconds>.\" in order to enable it.\n")
		return
	}
	list := c.ex.latency.list(c.Session.scopeID())
	if len(list) == 0 {
		c.Out.Verbatim("txt", fmt.Sprintf("No latency spike of %d ms or more was observed. SLOWLOG GET shows slow commands.\n", threshold))
		return
	}
	var b strings.Builder
	for _, e := range list {
		sum, low := int64(0), e.samples[0].ms
		for _, s := range e.samples {
			sum, low = sum+s.ms, min(low, s.ms)
		}
		fmt.Fprintf(&b, "%s: %d latency spikes (average %d ms, least %d ms). Worst all time event %d ms.\n",
			e.name, len(e.samples), sum/int64(len(e.samples)), low, e.max)
	}
	b.WriteString("SLOWLOG GET shows which commands are slow.\n")
	c.Out.Verbatim("txt", b.String())
}
