package command

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/push"
	"github.com/atolldb/atoll/datanode/command/internal/redact"
	"github.com/atolldb/atoll/datanode/tenant"
)

// monitorsMax is the maximum number of MONITOR clients per namespace. Each of them slows down all of the namespace's
// commands.
const monitorsMax = 16

// monitorShown limits the number and length of the arguments that MONITOR shows. Redis has no limit.
var monitorShown = redact.Limits{Count: 256, Bytes: 4096}

// monitorLineMax is the length of a MONITOR line, in bytes, after which the remaining arguments are omitted. It keeps a
// single command from filling a monitor's queue.
const monitorLineMax = monitorBytesMax / 16

// monitorBytesMax is the maximum size of a monitor's queue of unsent lines. A monitor that exceeds it is disconnected.
const monitorBytesMax = 1 << 20

// monitors is the set of sessions that have sent MONITOR.
type monitors struct {
	active   atomic.Bool // False if the set is empty. Most commands check only this field.
	mu       sync.RWMutex
	sessions map[*Session]struct{}
}

// add makes s a monitor. It returns false if the namespace already has monitorsMax monitors.
func (m *monitors) add(s *Session) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, scope := 0, s.scopeID()
	for other := range m.sessions {
		if g := other.sharedGrant(); other != s && g.NamespaceID == s.auth.grant.NamespaceID && g.Admin() == (scope == adminScope) {
			n++
		}
	}
	if n >= monitorsMax {
		return false
	}
	if m.sessions == nil {
		m.sessions = make(map[*Session]struct{})
	}
	m.sessions[s] = struct{}{}
	m.active.Store(true)
	return true
}

func (m *monitors) remove(s *Session) {
	if !m.active.Load() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.sessions, s)
	m.active.Store(len(m.sessions) > 0)
}

// monitor implements MONITOR. The session then receives the commands of its namespace or, if it is an admin's, of all
// namespaces.
func monitor(c *Ctx) {
	s := c.Session
	if s.multi.running {
		c.Out.Error("ERR MONITOR isn't allowed for DENY BLOCKING client")
		return
	}
	c.openPushes()
	if !c.ex.sessions.monitors.add(s) {
		c.Out.Error("ERR too many connections monitor this namespace: at most " + strconv.Itoa(monitorsMax))
		return
	}
	s.monitoring.Store(true)
	c.Out.OK()
}

// stopMonitoring ends MONITOR mode for RESET, and discards the lines that are still queued.
func (e *Executor) stopMonitoring(s *Session) {
	if s.monitoring.Load() {
		s.monitoring.Store(false)
		e.sessions.monitors.remove(s)
		s.push.Drop()
	}
}

// checkMonitor is a precheck that refuses data commands from a session in MONITOR mode, as Redis does.
func checkMonitor(c *candidate) string {
	if c.cmd.Flags&(family.FlagWrite|family.FlagReadOnly) != 0 && c.session.monitoring.Load() {
		return "ERR Replica can't interact with the keyspace"
	}
	return ""
}

// monitored is an executed command, truncated to what MONITOR shows.
type monitored struct {
	at       time.Time
	db       int
	scripted bool   // A script has called the command.
	args     []byte // The quoted arguments, each preceded by a space.
}

// monitored formats a command that the session is executing. As in Redis, admin commands are not shown.
func (e *Executor) monitored(s *Session, cmd *command, args [][]byte) (m monitored, shown bool) {
	if cmd.Flags&family.FlagAdmin != 0 {
		return m, false
	}
	m = monitored{at: e.env.Clock(), db: s.DB, scripted: s.script.running}
	n := 0
	for a := range monitorShown.Args(cmd.full, args) {
		if len(m.args) > monitorLineMax {
			m.args = fmt.Appendf(m.args, ` "... (%d more arguments)"`, len(args)-n)
			break
		}
		m.args = appendQuoted(append(m.args, ' '), a)
		n++
	}
	return m, true
}

// feedMonitors sends a command that the session has executed to the MONITOR clients that may see it.
func (e *Executor) feedMonitors(s *Session, cmd *command, args [][]byte) {
	if !e.sessions.monitors.watching(s) {
		return
	}
	if m, shown := e.monitored(s, cmd, args); shown {
		e.sendToMonitors(s, &m)
	}
}

// watching reports whether any monitor may see the session's commands.
func (m *monitors) watching(s *Session) bool {
	if !m.active.Load() {
		return false
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	for to := range m.sessions {
		if g := to.sharedGrant(); s.visibleTo(&g) {
			return true
		}
	}
	return false
}

// visibleTo reports whether a MONITOR client with the permissions g may see the session's commands. A tenant sees the
// same sessions as in CLIENT LIST.
func (s *Session) visibleTo(g *tenant.Grant) bool {
	return g.Admin() || g.Valid() && g.NamespaceID == s.auth.grant.NamespaceID && !s.auth.grant.Admin()
}

// scriptTrace buffers the MONITOR lines of a script and its commands, so that monitors don't see an attempt that is
// abandoned and repeated. The buffer is flushed when it exceeds monitorLineMax. A script with more output is therefore
// shown while it runs, and shown again if it is restarted.
type scriptTrace struct {
	lines []monitored
	bytes int
}

func (t *scriptTrace) add(c *Ctx, cmd *command, args [][]byte) {
	if m, shown := c.ex.monitored(c.Session, cmd, args); shown {
		t.lines = append(t.lines, m)
		t.bytes += len(m.args) + push.MessageOverhead
	}
	if t.bytes > monitorLineMax {
		t.flush(c)
	}
}

func (t *scriptTrace) flush(c *Ctx) {
	for i := range t.lines {
		c.ex.sendToMonitors(c.Session, &t.lines[i])
	}
	*t = scriptTrace{}
}

// sendToMonitors sends a session's command to the MONITOR clients that may see it. It must not log anything, because
// the caller may hold a batch's key locks.
func (e *Executor) sendToMonitors(s *Session, cmd *monitored) {
	var lines push.Forms // The line for tenants, and the line with the namespace's name for admins.
	defer lines.Release()
	m := &e.sessions.monitors
	m.mu.RLock()
	defer m.mu.RUnlock()
	for to := range m.sessions {
		g := to.sharedGrant()
		if !s.visibleTo(&g) {
			continue
		}
		to.push.Send(lines.Get(g.Admin(), to.push.Account(), func() []byte { return monitorLine(s, &g, cmd) }), monitorBytesMax)
	}
}

// monitorLine formats a command for a MONITOR client with the permissions g. For admins, the namespace's name precedes
// the client's address.
func monitorLine(s *Session, g *tenant.Grant, cmd *monitored) []byte {
	addr := s.shownAddr()
	switch {
	case cmd.scripted:
		addr = "lua"
	case addr == "":
		addr = "replica:0" // A replica has forwarded the command.
	case s.Peer.Socket:
		addr = "unix:" + addr
	}
	if g.Admin() {
		s.info.mu.Lock()
		name := s.info.namespace
		s.info.mu.Unlock()
		if name != "" {
			addr = name + " " + addr
		}
	}
	return fmt.Appendf(nil, "+%d.%06d [%d %s]%s\r\n", cmd.at.Unix(), cmd.at.Nanosecond()/1000, cmd.db, addr, cmd.args)
}

// appendQuoted appends a in quotes, as Redis' sdscatrepr does.
func appendQuoted(dst, a []byte) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for _, c := range a {
		switch {
		case c == '\\' || c == '"':
			dst = append(dst, '\\', c)
		case c == '\n':
			dst = append(dst, '\\', 'n')
		case c == '\r':
			dst = append(dst, '\\', 'r')
		case c == '\t':
			dst = append(dst, '\\', 't')
		case c == '\a':
			dst = append(dst, '\\', 'a')
		case c == '\b':
			dst = append(dst, '\\', 'b')
		case c < ' ' || c > '~':
			dst = append(dst, '\\', 'x', hex[c>>4], hex[c&15])
		default:
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}
