package command

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/tenant"
)

// monitorsMax is how many connections may monitor one namespace: each costs all of its commands.
const monitorsMax = 16

// monitorShown is how much of a command monitors are shown. Redis shows all of it.
var monitorShown = shownArgs{count: 256, bytes: 4096}

// monitorLineMax is how long a monitor's line gets before the rest of the arguments is left out, in bytes: one command
// must not be more than what may wait for a monitor.
const monitorLineMax = monitorBytesMax / 16

// monitorBytesMax is what may wait for a session to show it one command more, in bytes.
const monitorBytesMax = 1 << 20

// monitors are the sessions that MONITOR.
type monitors struct {
	active   atomic.Bool // false: there are none, which is all that a run looks at
	mu       sync.RWMutex
	sessions map[*Session]struct{}
}

// add makes s a monitor, unless its namespace has too many.
func (m *monitors) add(s *Session) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, part := 0, s.scopeID()
	for other := range m.sessions {
		if g := other.sharedGrant(); other != s && g.NamespaceID == s.auth.grant.NamespaceID && g.Admin() == (part == adminScope) {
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

// monitor makes the session one that is shown what others of its namespace do; an admin's, what all do.
func monitor(c *Ctx) {
	s := c.Session
	if s.multi.running {
		c.Out.Error("ERR MONITOR isn't allowed for DENY BLOCKING client")
		return
	}
	c.pushesFor()
	if !c.ex.sessions.monitors.add(s) {
		c.Out.Error("ERR too many connections monitor this namespace: at most " + strconv.Itoa(monitorsMax))
		return
	}
	s.push.monitoring.Store(true)
	c.Out.OK()
}

// stopMonitoring is RESET's.
func (e *Executor) stopMonitoring(s *Session) {
	if s.push.monitoring.Load() {
		s.push.monitoring.Store(false)
		e.sessions.monitors.remove(s)
		s.Pushes().drop()
	}
}

// checkMonitor refuses a monitor the commands on rows, as Redis does.
func checkMonitor(c *candidate) string {
	if c.cmd.Flags&(family.FlagWrite|family.FlagReadOnly) != 0 && c.session.push.monitoring.Load() {
		return "ERR Replica can't interact with the keyspace"
	}
	return ""
}

// monitored is a command as it was executed, cut to what monitors are shown.
type monitored struct {
	at       time.Time
	db       int
	scripted bool   // a script has called it
	args     []byte // quoted, each behind a space
}

// monitored returns a command that the session executes now. As in Redis, operators' commands are not shown.
func (e *Executor) monitored(s *Session, cmd *command, args [][]byte) (m monitored, shown bool) {
	if cmd.Flags&family.FlagAdmin != 0 {
		return m, false
	}
	m = monitored{at: e.env.Clock(), db: s.DB, scripted: s.script.running}
	n := 0
	for a := range monitorShown.of(cmd, args) {
		if len(m.args) > monitorLineMax {
			m.args = fmt.Appendf(m.args, ` "... (%d more arguments)"`, len(args)-n)
			break
		}
		m.args = appendQuoted(append(m.args, ' '), a)
		n++
	}
	return m, true
}

// feedMonitors shows monitors a command that a session has executed.
func (e *Executor) feedMonitors(s *Session, cmd *command, args [][]byte) {
	if !e.sessions.monitors.watching(s) {
		return
	}
	if m, shown := e.monitored(s, cmd, args); shown {
		e.sendToMonitors(s, &m)
	}
}

// watching reports whether any monitor is shown the session's commands.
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

// visibleTo reports whether a monitor with grant g is shown the session's commands. A tenant sees the sessions that CLIENT LIST shows it.
func (s *Session) visibleTo(g *tenant.Grant) bool {
	return g.Admin() || g.Valid() && g.NamespaceID == s.auth.grant.NamespaceID && !s.auth.grant.Admin()
}

// scriptTrace holds back the lines of a script and its commands, so that monitors don't see a try that is given up and repeated. It holds at most
// two long lines' worth: a script that passes this is shown as it goes, and once more if it begins anew.
type scriptTrace struct {
	lines []monitored
	bytes int
}

func (t *scriptTrace) add(c *Ctx, cmd *command, args [][]byte) {
	if m, shown := c.ex.monitored(c.Session, cmd, args); shown {
		t.lines = append(t.lines, m)
		t.bytes += len(m.args) + messageOverhead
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

// sendToMonitors sends a session's command to the monitors that may see it. The run's locks may be held: it does not log.
func (e *Executor) sendToMonitors(s *Session, cmd *monitored) {
	var line, named *message // for the namespace's own, and for admins
	defer func() {
		for _, text := range []*message{line, named} {
			if text != nil {
				text.release()
			}
		}
	}()
	m := &e.sessions.monitors
	m.mu.RLock()
	defer m.mu.RUnlock()
	for to := range m.sessions {
		g := to.sharedGrant()
		if !s.visibleTo(&g) {
			continue
		}
		text := &line
		if g.Admin() {
			text = &named
		}
		if *text == nil {
			*text = newMessage(to.Pushes().of.Load(), monitorLine(s, &g, cmd))
		}
		if !to.Pushes().add(*text, monitorBytesMax) {
			e.disconnectSlow(to)
		}
	}
}

// monitorLine is a command as MONITOR shows it to one with grant g. To admins the namespace stands before the address.
func monitorLine(s *Session, g *tenant.Grant, cmd *monitored) []byte {
	addr := s.Peer.Remote
	switch {
	case cmd.scripted:
		addr = "lua"
	case addr == "":
		addr = "replica:0" // that has passed it on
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
