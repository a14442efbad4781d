package command

import (
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/monitor"
	"github.com/atolldb/atoll/datanode/internal/limit/attempt"
)

// monitorCommand implements MONITOR. The session then receives the commands of its namespace or, if it is an admin's, of
// all namespaces.
func monitorCommand(c *Ctx) {
	s := c.Session
	if s.multi.running {
		c.Out.Error("ERR MONITOR isn't allowed for DENY BLOCKING client")
		return
	}
	c.openPushQueue()
	if !c.ex.sessions.monitors.Add(&s.push, s.auth.grant) {
		c.Out.Error("ERR too many MONITOR connections in this namespace: the limit is " + strconv.Itoa(monitor.ClientsMax))
		return
	}
	s.monitoring.Store(true)
	c.Out.OK()
}

// checkMonitor is a precheck that refuses data commands from a session in MONITOR mode, as Redis does.
func checkMonitor(c *candidate) string {
	if c.cmd.Flags&(family.FlagWrite|family.FlagReadOnly) != 0 && c.session.monitoring.Load() {
		return "ERR Replica can't interact with the keyspace"
	}
	return ""
}

// showsInMonitor reports whether MONITOR shows the command. As in Redis, it doesn't show admin commands.
func (c *command) showsInMonitor() bool { return c.Flags&family.FlagAdmin == 0 }

// monitorCaller describes the session for the MONITOR line of its current command.
func (s *Session) monitorCaller() monitor.Caller {
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	return monitor.Caller{Grant: s.auth.grant, Namespace: s.info.namespace, DB: s.DB, Addr: s.displayAddr(), Socket: s.Peer.Socket, Scripted: s.script.running}
}

// feedMonitors sends a command that the session has executed outside any batch to the MONITOR clients that may see it.
func (e *Executor) feedMonitors(s *Session, cmd *command, args [][]byte) {
	e.feedMonitorsAfterBatch(nil, s, cmd, args)
}

// feedMonitorsAfterBatch is like feedMonitors, for a command in the batch of sc.
func (e *Executor) feedMonitorsAfterBatch(sc *scratch, s *Session, cmd *command, args [][]byte) {
	if e.sessions.monitors.HasMonitorFor(&s.auth.grant) && !s.routeTarget.origin.Load().GetSameNode() {
		e.addMonitorLine(sc, s, cmd, args)
	}
}

func (e *Executor) addMonitorLine(sc *scratch, s *Session, cmd *command, args [][]byte) {
	if !cmd.showsInMonitor() {
		return
	}
	line := monitor.NewLine(s.monitorCaller(), e.env.Clock(), cmd.full, args)
	blocked := s.outcome.reason == waitKeys // The command stays blocked if its batch is discarded.
	sc.addEffect(attempt.Effect{Kind: attempt.MonitorLine, Final: blocked, Text: line.Args(), Show: func() { e.sessions.monitors.Send(line) }})
}
