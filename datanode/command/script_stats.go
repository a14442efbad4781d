package command

import "time"

// scriptStats sums up the statistics of the commands that a script calls. The node's counters are shared by all processors, and to update them for each call
// costs more than a short command does.
type scriptStats struct {
	commands [4]calledCommand // a script with more different commands flushes earlier
	n        int              // entries of commands in use
}

type calledCommand struct {
	cmd           *command
	calls, failed int
	took          time.Duration
}

// add notes one call.
func (st *scriptStats) add(c *Ctx, p *planned, took time.Duration) {
	i := 0
	for i < st.n && st.commands[i].cmd != p.cmd {
		i++
	}
	if i == len(st.commands) {
		st.flush(c)
		i = 0
	}
	if i == st.n {
		st.commands[i] = calledCommand{cmd: p.cmd}
		st.n++
	}
	called := &st.commands[i]
	called.calls++
	called.failed += int(bit(p.failed))
	called.took += took
}

// flush adds the calls to the counters of the node and the namespace.
func (st *scriptStats) flush(c *Ctx) {
	for _, called := range st.commands[:st.n] {
		c.ex.countCalls(c.Session, called.cmd, called.calls, called.failed, called.took)
	}
	st.n = 0
}
