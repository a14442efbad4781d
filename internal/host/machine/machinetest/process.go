package machinetest

import (
	"context"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
)

const (
	// Killed is the exit code of a process that was killed.
	Killed = -1

	// slowProcessorDelay is what each use of the network or the disk costs on a slow processor.
	slowProcessorDelay = 100 * time.Millisecond

	// uptimeAtBoot is the uptime when the first process starts.
	uptimeAtBoot = time.Minute
)

// Process is one run of a program on a Computer. It implements machine.Host.
//
// Goroutines can't be killed, so the end of a process isolates them instead. Its sockets and files are closed, and a goroutine that
// uses the disk afterwards blocks forever. The program's context is then canceled, so that its timers stop using the processor.
type Process struct {
	Trace io.Writer // If it is set before Start, it gets the text of each call of TraceLog, on the caller's goroutine.

	computer *Computer
	bootID   string
	bootTime time.Time
	exited   chan struct{}
	onDisk   sync.WaitGroup // Disk operations in progress.
	sockets  descriptorTable
	schedule Part // It hangs from SIGSTOP to SIGCONT.

	mu       sync.Mutex
	ended    bool
	exitCode int
	cancel   context.CancelFunc
	handlers map[os.Signal]chan<- os.Signal
	files    map[*os.File]bool
}

func newProcess(c *Computer, bootID string, bootTime time.Time) *Process {
	p := &Process{
		computer: c, bootID: bootID, bootTime: bootTime, exited: make(chan struct{}), cancel: func() {},
		handlers: map[os.Signal]chan<- os.Signal{}, files: map[*os.File]bool{},
	}
	p.sockets = descriptorTable{process: p, network: c.network}
	return p
}

// Machine returns the machine as this process sees it.
func (p *Process) Machine() machine.Machine { return machine.Simulated(p) }

// Start runs main on a new goroutine. SIGTERM and SIGINT cancel its context, and the process ends with the code that it returns.
func (p *Process) Start(main func(context.Context) int) {
	ctx, cancel := context.WithCancel(context.Background())
	p.mu.Lock()
	p.cancel = cancel
	p.mu.Unlock()
	go func() {
		code := main(ctx)
		p.awaitProcessor()
		p.end(code)
	}()
}

// Wait waits for the end of the process, and returns its exit code.
func (p *Process) Wait() int {
	<-p.exited
	return p.exitCode
}

// Ended reports whether the process has ended. Whatever its goroutines still do must then have no effect.
func (p *Process) Ended() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ended
}

// Kill ends the process. When it returns, the process's ports and locks are free.
func (p *Process) Kill() { p.end(Killed) }

// Signal sends a signal. Without a handler, any signal but SIGSTOP, SIGCONT, SIGTERM and SIGINT kills the process.
func (p *Process) Signal(s os.Signal) {
	p.mu.Lock()
	handler := p.handlers[s]
	cancel := p.cancel
	p.mu.Unlock()
	switch {
	case s == syscall.SIGSTOP:
		p.schedule.Set(Hangs)
	case s == syscall.SIGCONT:
		p.schedule.Set(Works)
	case s == syscall.SIGTERM || s == syscall.SIGINT:
		cancel()
	case handler == nil:
		p.Kill()
	default:
		select {
		case handler <- s:
		default:
		}
	}
}

func (p *Process) end(code int) {
	p.mu.Lock()
	first := !p.ended
	p.ended = true
	cancel := p.cancel
	p.mu.Unlock()
	if !first {
		<-p.exited
		return
	}
	p.computer.network.disconnect(p)
	p.onDisk.Wait()
	p.closeFiles()
	cancel()
	p.exitCode = code
	close(p.exited)
}

func (p *Process) closeFiles() {
	p.mu.Lock()
	files := slices.Collect(maps.Keys(p.files))
	clear(p.files)
	p.mu.Unlock()
	for _, f := range files { // The errors only say that the program has closed the file.
		if raw, err := f.SyscallConn(); err == nil {
			// A mapping of the file would keep the lock after the close.
			_ = raw.Control(func(fd uintptr) { _ = syscall.Flock(int(fd), syscall.LOCK_UN) })
		}
		_ = f.Close()
	}
}

// awaitProcessor delays the calling goroutine as the state of the processor requires.
func (p *Process) awaitProcessor() {
	p.computer.Processor.await(slowProcessorDelay, p.exited)
	p.schedule.await(0, p.exited)
}

// runsFreely reports whether awaitProcessor would return at once.
func (p *Process) runsFreely() bool {
	return p.computer.Processor.current() == Works && p.schedule.current() == Works
}

// BootID implements machine.Kernel.
func (p *Process) BootID() string { return p.bootID }

// Uptime implements machine.Kernel.
func (p *Process) Uptime() time.Duration { return uptimeAtBoot + time.Since(p.bootTime) }

// Notify implements machine.Kernel, with one handler for each signal.
func (p *Process) Notify(c chan<- os.Signal, s os.Signal) (stop func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handlers[s] = c
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.handlers, s)
	}
}

// Exit implements machine.Kernel.
func (p *Process) Exit(code int) {
	p.awaitProcessor()
	p.end(code)
	select {}
}
