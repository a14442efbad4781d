package permission

import (
	"cmp"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/command/family"
)

const (
	// EntriesMax is the length of one namespace's log. It is the default of Redis' acllog-max-len.
	EntriesMax = 128
	// NodeEntriesMax bounds all logs of a node together. An entry takes less than 2 KiB.
	NodeEntriesMax = 8192

	userBytesMax   = 128
	clientBytesMax = 1024

	// As in Redis, a denial that repeats one of the newest groupEntries entries within GroupMS only increments its count.
	groupEntries = 10
	GroupMS      = 60_000
)

// AdminScope takes the place of a namespace's id for the denials that belong to no namespace. Whoever reads or resets it
// reads or resets the logs of all namespaces too.
const AdminScope = 0

// Event is one denial.
type Event struct {
	Denial
	Context string // "toplevel", "multi" or "lua".
	User    string
	Client  string // The client's line of CLIENT LIST.
}

// entry is a group of similar events, of which it holds the newest.
type entry struct {
	Event
	count, id            int64
	createdMS, updatedMS int64
}

// namespaceLog holds the entries of one namespace, oldest first. It numbers them itself, because node-wide ids would reveal
// how often other tenants are denied.
type namespaceLog struct {
	entries []*entry
	nextID  int64
}

// Log holds the recent denials of each namespace. The zero value is ready for use, and safe for concurrent use.
type Log struct {
	mu      sync.Mutex
	logs    map[uint64]*namespaceLog
	entries int
}

// Add records an event in the log of scope, which is a namespace's id or AdminScope.
func (l *Log) Add(scope uint64, e Event, nowMS int64) {
	e.User, e.Client = truncate(e.User, userBytesMax), truncate(e.Client, clientBytesMax)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logs == nil {
		l.logs = make(map[uint64]*namespaceLog)
	}
	log := l.logs[scope]
	if log == nil {
		log = new(namespaceLog)
		l.logs[scope] = log
	}
	for i := len(log.entries) - 1; i >= max(0, len(log.entries)-groupEntries); i-- {
		if old := log.entries[i]; old.Denial == e.Denial && old.Context == e.Context && old.User == e.User && nowMS-old.updatedMS <= GroupMS {
			old.Event, old.count, old.updatedMS = e, old.count+1, nowMS
			log.entries = append(slices.Delete(log.entries, i, i+1), old)
			return
		}
	}
	log.entries = append(log.entries, &entry{Event: e, count: 1, id: log.nextID, createdMS: nowMS, updatedMS: nowMS})
	log.nextID++
	switch l.entries++; {
	case len(log.entries) > EntriesMax:
		l.dropOldest(scope)
	case l.entries > NodeEntriesMax:
		l.dropOldest(l.longest())
	}
}

// longest returns the scope with the most entries and, among equals, the oldest entry. Dropping from there keeps one tenant
// from pushing out the entries of others.
func (l *Log) longest() (scope uint64) {
	var most []*entry
	for id, log := range l.logs {
		if n := len(log.entries); n > len(most) || n == len(most) && log.entries[0].updatedMS < most[0].updatedMS {
			scope, most = id, log.entries
		}
	}
	return scope
}

func (l *Log) dropOldest(scope uint64) {
	log := l.logs[scope]
	if log.entries = slices.Delete(log.entries, 0, 1); len(log.entries) == 0 {
		delete(l.logs, scope)
	}
	l.entries--
}

// Reset empties the log of scope.
func (l *Log) Reset(scope uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if scope == AdminScope {
		l.logs, l.entries = nil, 0
	} else if log := l.logs[scope]; log != nil {
		l.entries -= len(log.entries)
		delete(l.logs, scope)
	}
}

// list returns copies of the entries that scope may see, newest first.
func (l *Log) list(scope uint64) (list []entry) {
	add := func(log *namespaceLog) {
		for _, e := range slices.Backward(log.entries) {
			list = append(list, *e)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if scope == AdminScope {
		for _, log := range l.logs {
			add(log)
		}
		slices.SortStableFunc(list, func(a, b entry) int { return cmp.Compare(b.updatedMS, a.updatedMS) })
	} else if log := l.logs[scope]; log != nil {
		add(log)
	}
	return list
}

// WriteReply writes the reply to ACL LOG: the newest count entries of scope, with the ten fields of Redis 7.2.
func (l *Log) WriteReply(out *family.Reply, scope uint64, count, nowMS int64) {
	list := l.list(scope)
	list = list[:max(0, min(count, int64(len(list))))]
	text := func(name, value string) {
		out.BulkString(name)
		out.BulkString(value)
	}
	number := func(name string, value int64) {
		out.BulkString(name)
		out.Int(value)
	}
	out.Array(len(list))
	for i := range list {
		e := &list[i]
		out.Map(10)
		number("count", e.count)
		text("reason", texts[e.Reason].logged)
		text("context", e.Context)
		text("object", e.Object)
		text("username", e.User)
		out.BulkString("age-seconds")
		out.Double(float64(max(0, nowMS-e.updatedMS)) / 1000)
		text("client-info", e.Client)
		number("entry-id", e.id)
		number("timestamp-created", e.createdMS)
		number("timestamp-last-updated", e.updatedMS)
	}
}
