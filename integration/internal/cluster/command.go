package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/programtest"
)

// Command is one run of the atoll program, as a real process or as a simulated one. It is used like exec.Cmd.
type Command struct {
	Args           []string // Without the program's name.
	Env            []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// Real is the real process after Start, for tests that ask the kernel about it. It is nil in a simulation.
	Real *exec.Cmd

	t        testing.TB
	program  string                // If empty, the program is built from this repository.
	computer *machinetest.Computer // If nil, a simulated command runs on the clients' computer.
	launch   func(*exec.Cmd) error // See Process.Launch.
	trace    io.Writer             // If it is not nil, it gets each line that a simulated command logs, before the line is queued for Stderr.
	process  *machinetest.Process
	outputMu sync.Mutex // Stdout and Stderr may be the same writer.
	traceMu  sync.Mutex // It is separate, so that a breakpoint doesn't hold back the lines before it.
}

// NewCommand prepares a command without starting it.
func NewCommand(t testing.TB, args ...string) *Command {
	return &Command{t: t, Args: args, Env: Environ()}
}

// Start starts the command.
func (c *Command) Start() error {
	if simulated != nil {
		return c.startSimulated()
	}
	if c.program == "" {
		c.program = programtest.Path(c.t)
	}
	c.Real = exec.Command(c.program, c.Args...)
	c.Real.Env = c.Env
	c.Real.Stdin = c.Stdin
	c.Real.Stdout = c.Stdout
	c.Real.Stderr = c.Stderr
	if c.launch != nil {
		return c.launch(c.Real)
	}
	return c.Real.Start()
}

func (c *Command) startSimulated() error {
	if c.program != "" {
		return fmt.Errorf("the program %s can't run in a simulation", c.program)
	}
	if c.computer == nil {
		c.computer = simulated.client
	}
	if c.Stdin == nil {
		c.Stdin = strings.NewReader("")
	}
	c.process = c.computer.NewProcess()
	c.process.Trace = output{c.process, &c.traceMu, c.trace}
	stdout := output{c.process, &c.outputMu, c.Stdout}
	stderr := c.process.LogOutput(output{c.process, &c.outputMu, c.Stderr})
	c.process.Start(func(ctx context.Context) int {
		return simulated.main(ctx, c.process.Machine(), c.Args, c.Env, c.Stdin, stdout, stderr)
	})
	return nil
}

// output is a simulated command's stdout, stderr or trace. It drops what the goroutines of an ended process write.
type output struct {
	process *machinetest.Process
	mu      *sync.Mutex
	to      io.Writer
}

func (o output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.to == nil || o.process.Ended() {
		return len(b), nil
	}
	return o.to.Write(b)
}

// Wait waits for the end of the command. It returns an error unless the exit code is 0.
func (c *Command) Wait() error {
	if c.process == nil {
		return c.Real.Wait()
	}
	code := c.process.Wait()
	c.traceMu.Lock() // A last write may be in progress.
	defer c.traceMu.Unlock()
	c.outputMu.Lock()
	defer c.outputMu.Unlock()
	if code != 0 {
		return exitError(code)
	}
	return nil
}

// Run starts the command and waits for its end.
func (c *Command) Run() error {
	if err := c.Start(); err != nil {
		return err
	}
	return c.Wait()
}

// Signal sends a signal to a command that was started.
func (c *Command) Signal(s os.Signal) error {
	if c.process == nil {
		return c.Real.Process.Signal(s)
	}
	if c.process.Ended() {
		return os.ErrProcessDone
	}
	Logf("sending the signal %q to %s", s, c.computer.Name)
	c.process.Signal(s)
	return nil
}

// exitError is the exit code of a simulated command that has failed.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("exit status %d", int(e)) }
func (e exitError) ExitCode() int { return int(e) }

// ExitCode returns the exit code that the error of a command stands for. It is -1 if the command was killed or never ran.
func ExitCode(err error) int {
	if err == nil {
		return 0
	}
	var exit interface{ ExitCode() int }
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	return -1
}
