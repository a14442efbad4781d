// Package failures lists the background work that has failed lately. Such work is retried regularly, so an entry that is not renewed
// lapses, and successful work has nothing to report.
package failures

import (
	"slices"
	"sync"
	"time"
)

const (
	// lifetime is how long an entry stays without a further failure. It must exceed the time between two attempts.
	lifetime = 30 * time.Second
	// entriesMax bounds the list. Further failures are left out.
	entriesMax = 64
)

// Failure is the latest error of one kind of work in one namespace.
type Failure struct {
	Namespace uint64
	Task      string
	Err       error
	Time      time.Time
}

// List is safe for concurrent use. The zero value is empty.
type List struct {
	mu      sync.Mutex
	entries []Failure
}

// Record adds or renews an entry, and reports whether it has added one.
func (l *List) Record(f Failure) (added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removeLapsed(f.Time)
	for i, old := range l.entries {
		if old.Namespace == f.Namespace && old.Task == f.Task {
			l.entries[i] = f
			return false
		}
	}
	if len(l.entries) == entriesMax {
		return false
	}
	l.entries = append(l.entries, f)
	return true
}

// Current returns the entries that haven't lapsed, in the order of their first failures.
func (l *List) Current(now time.Time) []Failure {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removeLapsed(now)
	return slices.Clone(l.entries)
}

func (l *List) removeLapsed(now time.Time) {
	l.entries = slices.DeleteFunc(l.entries, func(f Failure) bool { return now.Sub(f.Time) > lifetime })
}
