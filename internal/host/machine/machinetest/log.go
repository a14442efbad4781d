package machinetest

import (
	"io"
	"syscall"
	"time"
)

// slowLogDelay is what each write to a slow log output costs.
const slowLogDelay = 500 * time.Millisecond

// LogOutput returns a stderr for the process, which passes writes on to w as the computer's part Log allows.
func (p *Process) LogOutput(w io.Writer) io.Writer { return logOutput{process: p, to: w} }

type logOutput struct {
	process *Process
	to      io.Writer
}

func (o logOutput) Write(text []byte) (int, error) {
	if o.process.Ended() {
		return len(text), nil
	}
	switch o.process.computer.Log.await(slowLogDelay, o.process.exited) {
	case Fails:
		return 0, syscall.EIO
	case Refuses:
		return 0, syscall.EPIPE
	default:
		return o.to.Write(text)
	}
}

// TraceLog implements machine.Kernel.
func (p *Process) TraceLog(text []byte) {
	if p.Trace != nil {
		_, _ = p.Trace.Write(text) // The program can't notice its tracer.
	}
}
