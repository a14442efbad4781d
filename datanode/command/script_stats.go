package command

import (
	"slices"
	"time"
)

// scriptStats accumulates the statistics of the commands that a script calls. The node's counters are shared by all
// processors, so updating them for each call would cost more than a short command does.
type scriptStats []calledCommand

type calledCommand struct {
	cmd           *command
	calls, failed int
	took          time.Duration
}

func (st *scriptStats) add(p *planned, took time.Duration) {
	i := slices.IndexFunc(*st, func(called calledCommand) bool { return called.cmd == p.cmd })
	if i < 0 {
		i = len(*st)
		*st = append(*st, calledCommand{cmd: p.cmd})
	}
	called := &(*st)[i]
	called.calls++
	called.failed += int(bit(p.failed))
	called.took += took
}

// flush adds the calls to the counters of the node and the namespace.
func (st *scriptStats) flush(c *Ctx) {
	for _, called := range *st {
		c.ex.stats.countCalls(c.Session, called.cmd, called.calls, called.failed, called.took)
	}
	*st = (*st)[:0]
}
