package command

import "time"

// scriptStats accumulates the statistics of the commands that a script calls. The node's counters are shared by all
// processors, so updating them for each call would cost more than a short command does.
type scriptStats struct {
	commands [4]calledCommand // A fifth distinct command causes an early flush.
	n        int              // The number of entries of commands in use.
}

type calledCommand struct {
	cmd           *command
	calls, failed int
	took          time.Duration
}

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
		c.ex.stats.countCalls(c.Session, called.cmd, called.calls, called.failed, called.took)
	}
	st.n = 0
}
