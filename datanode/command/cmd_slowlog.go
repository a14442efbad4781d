package command

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/redact"
	"github.com/atolldb/atoll/datanode/datatype"
)

// slowlog-max-len limits each namespace's slow log. These constants limit all slow logs of a node together.
const (
	slowNamespacesMax = 4096
	slowBytesMax      = 64 << 20
	slowEntryBytes    = 256 // Memory of an entry in addition to its strings.
)

// slowShown limits the number and length of the arguments in a slow log entry, as in Redis.
var slowShown = redact.Limits{Count: 32, Bytes: 128}

type slowEntry struct {
	id, nodeID int64 // The id that the tenant sees, and the node-wide id that admins see.
	namespace  uint64
	at         time.Time
	took       time.Duration
	cmd        *command
	args       []string
	addr, name string
	bytes      int
}

// slowRing is the slow log of one namespace, oldest first.
type slowRing struct {
	entries []slowEntry
	nextID  int64
	bytes   int
}

// slowLogs holds the slow log of each namespace. Admins' commands, which tenants must not see, are in a separate log
// under adminScope.
type slowLogs struct {
	mu     sync.Mutex
	rings  map[uint64]*slowRing
	nextID int64
	bytes  int
}

// scopeID returns the key of the session's slow log, latency events and pauses. It is adminScope for an admin, and
// otherwise the id of the session's namespace.
func (s *Session) scopeID() uint64 {
	if s.auth.grant.Admin() {
		return adminScope
	}
	return s.auth.grant.NamespaceID
}

// adminScope takes the place of a namespace's id for the slow log, latency events and pauses of admins. No namespace
// has this id.
const adminScope = 0

// add appends an entry to the slow log of scope, which is a namespace's id or adminScope. It then drops old entries
// until that log has at most keep entries, and all logs together fit in slowBytesMax.
func (l *slowLogs) add(scope uint64, e slowEntry, keep int64) {
	e.bytes = slowEntryBytes + len(e.addr) + len(e.name)
	for _, a := range e.args {
		e.bytes += len(a) + 16
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rings == nil {
		l.rings = make(map[uint64]*slowRing)
	}
	r := l.rings[scope]
	if r == nil {
		if len(l.rings) >= slowNamespacesMax {
			l.forgetOldest()
		}
		r = new(slowRing)
		l.rings[scope] = r
	}
	e.id, e.nodeID = r.nextID, l.nextID
	r.nextID++
	l.nextID++
	r.entries = append(r.entries, e)
	r.bytes += e.bytes
	l.bytes += e.bytes
	for int64(len(r.entries)) > keep {
		l.drop(r)
	}
	for l.bytes > slowBytesMax { // Drop from the largest log, so that one tenant can't push out another's entries.
		largest := r
		for _, other := range l.rings {
			if other.bytes > largest.bytes {
				largest = other
			}
		}
		l.drop(largest)
	}
}

// drop removes the oldest entry from one namespace's slow log.
func (l *slowLogs) drop(r *slowRing) {
	r.bytes -= r.entries[0].bytes
	l.bytes -= r.entries[0].bytes
	r.entries[0] = slowEntry{}
	r.entries = r.entries[1:]
}

// forgetOldest deletes the log whose newest entry is the oldest.
func (l *slowLogs) forgetOldest() {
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

// list returns the newest count entries of a namespace's slow log, newest first, or all entries if count is -1. scope
// is the namespace's id. For adminScope, list merges the logs of all namespaces.
func (l *slowLogs) list(scope uint64, count int64) (list []slowEntry) {
	l.mu.Lock()
	for of, r := range l.rings {
		if scope == adminScope || of == scope {
			n := int64(len(r.entries))
			if count >= 0 {
				n = min(n, count)
			}
			list = append(list, r.entries[int64(len(r.entries))-n:]...)
		}
	}
	l.mu.Unlock() // Sort without the lock, because callers of add may hold a batch's locks.
	slices.SortFunc(list, func(a, b slowEntry) int { return cmp.Compare(b.nodeID, a.nodeID) })
	if count >= 0 {
		list = list[:min(int64(len(list)), count)]
	}
	return list
}

// count returns the number of entries in a namespace's slow log. scope is the namespace's id, or adminScope for all
// logs.
func (l *slowLogs) count(scope uint64) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if scope != adminScope {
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

// reset empties a namespace's slow log. scope is the namespace's id, or adminScope for all logs. Entry ids are not
// reset.
func (l *slowLogs) reset(scope uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for of, r := range l.rings {
		if scope == adminScope || of == scope {
			l.bytes -= r.bytes
			r.entries, r.bytes = nil, 0
		}
	}
}

// recordSlow adds a command to the slow log and to the latency events, if took reaches their thresholds. took is the
// command's own execution time, without the waits for locks and for the commit.
func (e *Executor) recordSlow(s *Session, cmd *command, args [][]byte, took time.Duration) {
	if !s.auth.grant.Valid() { // An unauthenticated session has no slow log.
		return
	}
	now := e.env.Clock()
	if us, keep := e.tunables.slowMicros.Load(), e.tunables.slowLen.Load(); us >= 0 && keep > 0 && took.Microseconds() >= us {
		entry := slowEntry{namespace: s.auth.grant.NamespaceID, at: now, took: took, cmd: cmd, addr: s.shownAddr(), name: s.Name()}
		for a := range slowShown.Args(cmd.full, args) {
			entry.args = append(entry.args, string(a))
		}
		e.slow.add(s.scopeID(), entry, keep)
	}
	if ms := e.tunables.latencyMS.Load(); ms > 0 && took.Milliseconds() >= ms {
		event := "command"
		if cmd.Flags&family.FlagFast != 0 {
			event = "fast-command"
		}
		e.latency.add(s.scopeID(), event, now, took.Milliseconds())
	}
}

func slowlogSpec() family.Spec {
	const flags = family.FlagAdmin | family.FlagLoading | family.FlagStale | family.FlagSession
	sub := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: flags, Scope: family.ScopeTenant, Since: since, Summary: summary, Run: onSession(run)}
	}
	return family.Spec{Name: "slowlog", Arity: -2, Flags: family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "2.2.12",
		Summary: "Subcommands for the slow log.", Subs: []family.Spec{
			sub("get", -2, "2.2.12", "Lists the newest slow log entries: 10 by default, or the given count, or all for -1.", slowlogGet),
			sub("len", 2, "2.2.12", "Counts the slow log entries.", slowlogLen),
			{Name: "reset", Arity: 2, Flags: flags | family.FlagShared, Scope: family.ScopeTenant, Since: "2.2.12",
				Summary: "Empties the slow log of the namespace.", Run: onSession(slowlogReset)},
			family.Help("6.2.0"),
		}}
}

// slowlogGet implements SLOWLOG GET with Redis' six fields per entry. An admin gets the entries of all namespaces. The
// namespace is then prefixed to the client's name, because client libraries reject a seventh field.
func slowlogGet(c *Ctx) {
	count := int64(10)
	if len(c.Args) > 3 {
		c.Out.Error("ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP.")
		return
	}
	if len(c.Args) == 3 {
		var ok bool
		if count, ok = datatype.ParseInt(c.Args[2]); !ok || count < -1 {
			c.Out.Error("ERR count should be greater than or equal to -1")
			return
		}
	}
	list := c.ex.slow.list(c.Session.scopeID(), count)
	admin := c.Session.auth.grant.Admin()
	c.Out.Array(len(list))
	for i := range list {
		e := &list[i]
		id, name := e.id, e.name
		if admin {
			id, name = e.nodeID, strings.TrimSuffix(c.namespaceName(e.namespace)+" "+name, " ")
		}
		c.Out.Array(6)
		c.Out.Int(id)
		c.Out.Int(e.at.Unix())
		c.Out.Int(e.took.Microseconds())
		writeStrings(c.Out, e.args)
		c.Out.BulkString(e.addr)
		c.Out.BulkString(name)
	}
}

// namespaceName returns the name of a namespace, or "" if it has been deleted.
func (c *Ctx) namespaceName(id uint64) string {
	if ns := c.handle.View().Namespace(id); ns != nil {
		return ns.Name
	}
	return ""
}

func slowlogLen(c *Ctx) { c.Out.Int(int64(c.ex.slow.count(c.Session.scopeID()))) }

func slowlogReset(c *Ctx) {
	c.ex.slow.reset(c.Session.scopeID())
	c.Out.OK()
}
