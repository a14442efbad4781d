package cli

import (
	"io"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/logqueue"
	"github.com/atolldb/atoll/internal/host/machine"
)

// exitFlushMax bounds how long the end of a command waits for a slow stderr to take the queued lines.
const exitFlushMax = 10 * time.Second

// errorOutput is the program's stderr.
type errorOutput struct {
	machine machine.Machine
	direct  io.Writer
	queue   *logqueue.Queue // nil unless the command has called QueueStderr
}

func (o *errorOutput) Write(text []byte) (int, error) {
	o.machine.TraceLog(text)
	if o.queue != nil {
		return o.queue.Write(text)
	}
	return o.direct.Write(text)
}

func (o *errorOutput) close() {
	if o.queue != nil {
		o.queue.Close(exitFlushMax)
	}
}

// QueueStderr makes all later writes to Stderr return at once, including that of the command's error, and lets the process survive a
// closed pipe. Execute closes the queue. A command may call it once, before it starts goroutines. For notice, see logqueue.Open.
func (p *Program) QueueStderr(notice func(dropped uint64) []byte) *logqueue.Queue {
	ignoreClosedPipes(p.Machine)
	p.stderr.queue = logqueue.Open(p.stderr.direct, notice)
	return p.stderr.queue
}
