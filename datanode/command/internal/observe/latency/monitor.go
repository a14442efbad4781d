// Package latency holds what the LATENCY command shows, and writes its replies: the latency spikes of each namespace,
// and histograms of execution times with the buckets of Redis.
package latency

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

const (
	samplesMax    = 160 // Samples retained per event, as in Redis.
	namespacesMax = 4096
	nodeScope     = 0 // The key of the events of the whole node. No namespace has this id.
)

// sample is the highest latency seen during one second. at is that second in Unix time, and ms is the latency in
// milliseconds.
type sample struct{ at, ms int64 }

// event holds the samples of one kind of event, oldest first.
type event struct {
	samples []sample
	max     int64 // Highest latency since the last reset, in milliseconds.
}

// Monitor holds the events of the LATENCY command by namespace id. The id 0 stands for the whole node. The zero value
// is ready for use, and safe for concurrent use.
type Monitor struct {
	mu      sync.Mutex
	byScope map[uint64]map[string]*event
}

// Add records that an event took ms milliseconds. scope is a namespace's id, or 0 for an event that only admins see.
func (m *Monitor) Add(scope uint64, name string, now time.Time, ms int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byScope == nil {
		m.byScope = map[uint64]map[string]*event{nodeScope: {}}
	}
	if m.byScope[scope] == nil {
		if len(m.byScope) >= namespacesMax {
			m.forgetOldest()
		}
		m.byScope[scope] = make(map[string]*event, 1)
	}
	m.byScope[scope][name] = m.byScope[scope][name].addSample(now.Unix(), ms)
	if scope != nodeScope {
		m.byScope[nodeScope][name] = m.byScope[nodeScope][name].addSample(now.Unix(), ms)
	}
}

// addSample adds a sample and returns the event, which it allocates if e is nil. As in Redis, the samples of one second are
// merged into their maximum.
func (e *event) addSample(at, ms int64) *event {
	if e == nil {
		e = new(event)
	}
	e.max = max(e.max, ms)
	if n := len(e.samples); n > 0 && e.samples[n-1].at == at {
		e.samples[n-1].ms = max(e.samples[n-1].ms, ms)
		return e
	}
	if len(e.samples) == samplesMax {
		e.samples = append(e.samples[:0], e.samples[1:]...)
	}
	e.samples = append(e.samples, sample{at, ms})
	return e
}

// forgetOldest deletes the events of the namespace whose last sample is the oldest.
func (m *Monitor) forgetOldest() {
	newest := func(events map[string]*event) (at int64) {
		for _, e := range events {
			at = max(at, e.samples[len(e.samples)-1].at)
		}
		return at
	}
	var oldest uint64
	least := int64(-1)
	for scope, events := range m.byScope {
		if at := newest(events); scope != nodeScope && (least < 0 || at < least) {
			oldest, least = scope, at
		}
	}
	delete(m.byScope, oldest)
}

// namedEvent is a copy of an event with its name.
type namedEvent struct {
	name string
	event
}

// list returns copies of the latency events of a namespace, sorted by name. scope is the namespace's id, or nodeScope
// for the whole node.
func (m *Monitor) list(scope uint64) []namedEvent {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := make([]namedEvent, 0, 2)
	for name, e := range m.byScope[scope] {
		list = append(list, namedEvent{name, event{slices.Clone(e.samples), e.max}})
	}
	slices.SortFunc(list, func(a, b namedEvent) int { return cmp.Compare(a.name, b.name) })
	return list
}

func (m *Monitor) get(scope uint64, name []byte) (event, bool) {
	for _, e := range m.list(scope) {
		if e.name == string(name) {
			return e.event, true
		}
	}
	return event{}, false
}

// Reset deletes the named latency events, or all events if names is empty, and returns the number deleted. scope is a
// namespace's id, or 0 for the whole node.
func (m *Monitor) Reset(scope uint64, names [][]byte) (n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	events := m.byScope[scope]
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
	if scope != nodeScope && len(events) == 0 {
		delete(m.byScope, scope)
	}
	return n
}
