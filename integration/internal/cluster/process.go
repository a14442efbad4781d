package cluster

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// ReadyWait and StopWait bound waits that normally take milliseconds. They are long, so that a busy machine doesn't
// fail a test. PollEvery is the shortest pause between two checks of a condition.
const (
	ReadyWait = 60 * time.Second
	StopWait  = 60 * time.Second
	PollEvery = 10 * time.Millisecond
)

// Process is one node of a cluster. It has its own data directory and ports, which stay the same over restarts.
type Process struct {
	T                               testing.TB
	Kind                            string // server, meta or data
	Dir                             string
	RESPAddr, HTTPAddr, ClusterAddr string
	BalancerAddr                    string // Set by Group.JoinWithBalancerAddr.
	Args                            []string
	TokenDir                        string // The data directory that has the admin token.
	JoinToken                       string // If empty, Start creates a join token when it needs one.
	Program                         string // The path of the atoll binary. If empty, it is built from this repository.

	Computer *machinetest.Computer // The node's own simulated computer, or nil for a real process.
	OnLog    func(line string)     // Gets each line that a simulated node logs, even if Computer.Log is broken. The node waits for it.

	Env []string // Further variables of the node, as NAME=value.

	Launch func(*exec.Cmd) error // If it is not nil, it starts the real process, as in another network namespace.

	Cmd      *Command
	Exited   chan struct{} // Closed when the process has exited.
	ExitErr  error         // Valid once Exited is closed.
	LogFiles []string      // One file for each start.

	scaled bool // The test has called TolerateStalls.
}

// NewProcess prepares a node without starting it. The test's cleanup kills the node, and prints its logs if the test
// failed.
func NewProcess(t testing.TB, kind string, args ...string) *Process {
	t.Helper()
	ports := porttest.Addrs(t, 3)
	p := &Process{
		T: t, Kind: kind, Dir: filepath.Join(t.TempDir(), kind), Args: args,
		RESPAddr: ports[0], HTTPAddr: ports[1], ClusterAddr: ports[2],
	}
	p.TokenDir = p.Dir
	_, p.scaled = tolerant.Load(t)
	if simulated != nil {
		p.Computer = simulated.newComputer(kind)
	}
	if kind != "data" {
		MetaNodes.Store(p.ClusterAddr, p)
	}
	t.Cleanup(func() {
		p.Kill()
		for _, name := range p.LogFiles {
			programtest.CheckRaces(t, ReadText(name))
		}
		if t.Failed() && simulated == nil { // A simulation prints its merged log.
			for i, name := range p.LogFiles {
				t.Logf("log of %s, start %d:\n%s", p.Kind, i+1, Tail(ReadText(name)))
			}
		}
	})
	return p
}

// StartServer starts `atoll server` and waits until it is ready.
func StartServer(t testing.TB, args ...string) *Process {
	t.Helper()
	p := NewProcess(t, "server", args...)
	p.Start()
	p.WaitReady()
	return p
}

// StartDataNode starts a data node that joins this node's cluster. It doesn't wait until the new node is ready.
func (p *Process) StartDataNode(args ...string) *Process {
	p.T.Helper()
	d := NewProcess(p.T, "data", append([]string{"--join", p.ClusterAddr}, args...)...)
	d.HTTPAddr, d.TokenDir = p.HTTPAddr, p.TokenDir
	d.Start()
	return d
}

// Start starts the process, or starts it again after it has exited. It doesn't wait until the node is ready.
func (p *Process) Start() {
	p.T.Helper()
	if p.Running() {
		p.T.Fatalf("%s still runs", p.Kind)
	}
	p.ensureJoinToken()
	args := []string{p.Kind, "--data-dir", p.Dir, "--cluster-addr", p.ClusterAddr}
	if p.Kind != "meta" {
		args = append(args, "--resp-addr", p.RESPAddr)
	}
	if p.Kind != "data" {
		args = append(args, "--http-addr", p.HTTPAddr)
	}
	name := filepath.Join(p.T.TempDir(), "log")
	log, err := os.Create(name)
	if err != nil {
		p.T.Fatal(err)
	}
	p.LogFiles = append(p.LogFiles, name)
	cmd := &Command{
		Args: append(args, p.Args...), Env: Environ("ATOLL_JOIN_TOKEN=" + p.JoinToken), Stdout: log, Stderr: log,
		t: p.T, program: p.Program, computer: p.Computer, launch: p.Launch,
	}
	if simulated != nil {
		cmd.trace = mergedLogWriter{p.Computer.Name, p.OnLog}
		cmd.Env = append(cmd.Env, "ATOLL_LOOP_BUDGET="+simulated.drawLoopBudget(p).String())
	}
	cmd.Env = append(cmd.Env, p.Env...)
	if p.scaled && p.Program == "" {
		cmd.Env = append(cmd.Env, "ATOLL_TIMEOUT_SCALE="+strconv.Itoa(TimeoutScale))
	}
	if err := cmd.Start(); err != nil {
		p.T.Fatal(err)
	}
	exit := make(chan struct{})
	p.Cmd = cmd
	p.Exited = exit
	go func() { // The cleanup kills the process, which ends this goroutine.
		p.ExitErr = cmd.Wait()
		_ = log.Close() // The writes were not buffered.
		close(exit)
	}()
}

// Running reports whether the process was started and has not exited.
func (p *Process) Running() bool {
	if p.Cmd == nil {
		return false
	}
	select {
	case <-p.Exited:
		return false
	default:
		return true
	}
}

// Environ returns the test's environment without Atoll's variables, followed by more. It also leaves out GOGC, so that
// the program uses memory as it does for users.
func Environ(more ...string) []string {
	env := slices.DeleteFunc(os.Environ(), func(s string) bool { return strings.HasPrefix(s, "ATOLL_") || strings.HasPrefix(s, "GOGC=") })
	return append(append(env, "GORACE="+strings.TrimSpace(os.Getenv("GORACE")+" "+NoExitSleep)), more...)
}

// NoExitSleep is the GORACE option that removes the race detector's one-second sleep at exit. The sleep finds nothing,
// because the program waits for all its goroutines.
const NoExitSleep = "atexit_sleep_ms=0"

// WaitReady waits until the node serves requests.
func (p *Process) WaitReady() {
	p.T.Helper()
	p.RetryUntil("ready", func(ctx context.Context) error {
		if p.Kind != "data" {
			if err := GetReady(ctx, p.HTTPAddr); err != nil {
				return err
			}
		}
		if p.Kind == "meta" {
			return nil
		}
		_, err := p.Do(ctx, "", "PING")
		return err
	})
}

// GetReady returns nil if the admin API at addr reports that its node is ready.
func GetReady(ctx context.Context, addr string) error {
	c, err := NewAdminClient(addr, "")
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Ready(ctx)
}

// RetryUntil calls f until it returns nil. It fails the test if the process exits first, or after ReadyWait.
func (p *Process) RetryUntil(what string, f func(context.Context) error) {
	p.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), ReadyWait)
	defer cancel()
	var previous error
	for {
		began := time.Now()
		err := f(ctx)
		if err == nil {
			return
		}
		if ctx.Err() != nil { // The deadline may have interrupted this attempt, whose error then doesn't name the cause.
			err = errors.Join(previous, err)
		}
		previous = err
		select {
		case <-p.Exited:
			p.T.Fatalf("%s ended while it was awaited to be %s: %v\n%s", p.Kind, what, p.ExitErr, Tail(p.Log()))
		case <-ctx.Done():
			p.T.Fatalf("%s is not %s after %v: %v\n%s", p.Kind, what, ReadyWait, err, Tail(p.Log()))
		case <-time.After(pauseAfterCheck(began)):
		}
	}
}

// Kill sends SIGKILL and waits for the exit. Unlike a power cut, this loses nothing that is in the page cache.
func (p *Process) Kill() {
	if p.Cmd == nil {
		return
	}
	if err := p.Cmd.Signal(os.Kill); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.T.Error(err)
	}
	<-p.Exited
}

// Signal sends a signal to the running process.
func (p *Process) Signal(s os.Signal) {
	p.T.Helper()
	if err := p.Cmd.Signal(s); err != nil {
		p.T.Fatal(err)
	}
}

// PID returns the id of a real process.
func (p *Process) PID() int { return p.Cmd.Real.Process.Pid }

// Stop sends SIGTERM and requires a clean exit.
func (p *Process) Stop() {
	p.T.Helper()
	p.Signal(syscall.SIGTERM)
	select {
	case <-p.Exited:
		if p.ExitErr != nil {
			p.T.Errorf("%s ended with %v\n%s", p.Kind, p.ExitErr, Tail(p.Log()))
		}
	case <-time.After(StopWait):
		p.T.Errorf("%s has not stopped after %v\n%s", p.Kind, StopWait, Tail(p.Log()))
		p.Kill()
	}
}

// Restart starts the process again and waits until it is ready.
func (p *Process) Restart() {
	p.T.Helper()
	p.Start()
	p.WaitReady()
}

// Log returns what the process has written since its last start. A node writes each line a moment after it has logged it.
func (p *Process) Log() string {
	if len(p.LogFiles) == 0 {
		return ""
	}
	return ReadText(p.LogFiles[len(p.LogFiles)-1])
}

// WaitLog waits until the process has logged a line that contains text.
func (p *Process) WaitLog(text string) {
	p.T.Helper()
	for end := time.Now().Add(ReadyWait); ; time.Sleep(PollEvery) {
		running := p.Running() // Read first, because the text may be the process's last words.
		if strings.Contains(p.Log(), text) {
			return
		}
		if !running || time.Now().After(end) {
			p.T.Fatalf("%s has not logged %q (running: %t):\n%s", p.Kind, text, running, Tail(p.Log()))
		}
	}
}

// WaitFailure waits until the process exits by itself. It requires a non-zero exit code, and a last line that contains
// want.
func (p *Process) WaitFailure(want string) {
	p.T.Helper()
	select {
	case <-p.Exited:
	case <-time.After(ReadyWait):
		p.T.Fatalf("it runs: %s", Tail(p.Log()))
	}
	lines := strings.Split(strings.TrimSpace(p.Log()), "\n")
	last := lines[len(lines)-1]
	if p.ExitErr == nil || !strings.HasPrefix(last, "atoll: ") || !strings.Contains(last, want) {
		p.T.Errorf("it ended with %v and said %q, want %q", p.ExitErr, last, want)
	}
}
