// Package slowlog holds a node's slow logs, one for each namespace, within a fixed amount of memory. The caller decides
// which commands are slow, and redacts their arguments.
package slowlog

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
)

// AdminScope takes the place of a namespace's id for the slow log of admins. No namespace has this id.
const AdminScope = 0

// slowlog-max-len limits each namespace's slow log. These constants limit all slow logs of a node together.
const (
	namespacesMax = 4096
	bytesMax      = 64 << 20
	entryBytes    = 256 // Memory of an entry in addition to its strings.
)

// Entry is one slow call of a command.
type Entry struct {
	Namespace  uint64
	At         time.Time
	Took       time.Duration
	Command    string   // The name as it is typed, such as CLIENT LIST.
	Args       []string // The whole call, with secrets redacted and long arguments truncated.
	Addr       string   // The client's address.
	ClientName string

	id, nodeID int64 // The id that the tenant sees, and the node-wide id that admins see.
	bytes      int
}

// ring is the slow log of one namespace, oldest first.
type ring struct {
	entries []Entry
	nextID  int64
	bytes   int
}

// Logs holds the slow log of each namespace. Admins' commands, which tenants must not see, are in a separate log under
// AdminScope. The zero value is ready for use, and safe for concurrent use.
type Logs struct {
	// BytesMax lowers the bound on the memory of all logs, unless it is 0. It must be set before the first use.
	BytesMax int

	mu     sync.Mutex
	rings  map[uint64]*ring
	nextID int64
	bytes  int
}

// Add appends an entry to the slow log of scope, which is a namespace's id or AdminScope. It then drops old entries
// until that log has at most keep entries, and all logs together fit in bytesMax.
func (l *Logs) Add(scope uint64, e Entry, keep int64) {
	e.bytes = entryBytes + len(e.Addr) + len(e.ClientName)
	for _, a := range e.Args {
		e.bytes += len(a) + 16
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rings == nil {
		l.rings = make(map[uint64]*ring)
	}
	r := l.rings[scope]
	if r == nil {
		if len(l.rings) >= namespacesMax {
			l.evictStalestLog()
		}
		r = new(ring)
		l.rings[scope] = r
	}
	e.id, e.nodeID = r.nextID, l.nextID
	r.nextID++
	l.nextID++
	r.entries = append(r.entries, e)
	r.bytes += e.bytes
	l.bytes += e.bytes
	for int64(len(r.entries)) > keep {
		l.dropOldestEntry(r)
	}
	for l.bytes > min(cmp.Or(l.BytesMax, bytesMax), bytesMax) { // Drop from the largest log, so that one tenant can't push out another's entries.
		largest, _ := fairshare.Largest(maps.Values(l.rings), func(r *ring) int { return r.bytes })
		l.dropOldestEntry(largest)
	}
}

// dropOldestEntry removes the oldest entry from one namespace's slow log.
func (l *Logs) dropOldestEntry(r *ring) {
	r.bytes -= r.entries[0].bytes
	l.bytes -= r.entries[0].bytes
	r.entries[0] = Entry{}
	r.entries = r.entries[1:]
}

// evictStalestLog deletes the log whose newest entry is the oldest.
func (l *Logs) evictStalestLog() {
	var oldest uint64
	last := int64(-1)
	for scope, r := range l.rings {
		newest := int64(0)
		if n := len(r.entries); n > 0 {
			newest = r.entries[n-1].nodeID
		}
		if last < 0 || newest < last {
			oldest, last = scope, newest
		}
	}
	l.bytes -= l.rings[oldest].bytes
	delete(l.rings, oldest)
}

// List returns the newest count entries of a namespace's slow log, newest first, or all entries if count is -1. scope
// is the namespace's id. For AdminScope, List merges the logs of all namespaces.
func (l *Logs) List(scope uint64, count int64) (list []Entry) {
	l.mu.Lock()
	for of, r := range l.rings {
		if scope == AdminScope || of == scope {
			n := int64(len(r.entries))
			if count >= 0 {
				n = min(n, count)
			}
			list = append(list, r.entries[int64(len(r.entries))-n:]...)
		}
	}
	l.mu.Unlock() // Sort without the lock, because callers of Add may hold a batch's locks.
	slices.SortFunc(list, func(a, b Entry) int { return cmp.Compare(b.nodeID, a.nodeID) })
	if count >= 0 {
		list = list[:min(int64(len(list)), count)]
	}
	return list
}

// Len returns the number of entries in a namespace's slow log. scope is the namespace's id, or AdminScope for all
// logs.
func (l *Logs) Len(scope uint64) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if scope != AdminScope {
		if r := l.rings[scope]; r != nil {
			n = len(r.entries)
		}
		return n
	}
	for _, r := range l.rings {
		n += len(r.entries)
	}
	return n
}

// Reset empties a namespace's slow log. scope is the namespace's id, or AdminScope for all logs. Entry ids are not
// reset.
func (l *Logs) Reset(scope uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for of, r := range l.rings {
		if scope == AdminScope || of == scope {
			l.bytes -= r.bytes
			r.entries, r.bytes = nil, 0
		}
	}
}
