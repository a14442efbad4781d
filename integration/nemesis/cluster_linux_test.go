package nemesis

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	size     = 3         // machines of a group
	diskSize = 512 << 20 // bytes of each machine's in-memory disk

	readyWait = 3 * time.Minute // limit for waits that normally take a second; long, so that a busy machine doesn't fail a test
	stopWait  = 60 * time.Second
	pollEvery = 20 * time.Millisecond
)

// process is a node of the cluster. It keeps its directory and addresses over restarts.
type process struct {
	t       testing.TB
	on      *machine
	kind    string // meta or data
	program string
	args    []string

	dead   sync.Mutex // held while a fault damages the process's files; acquired before mu
	mu     sync.Mutex // guards the fields below, since faults and checks run concurrently
	env    []string   // extra environment variables for the next start
	token  string     // join token; passed to every start, since the first may meet a full disk or be killed
	cmd    *exec.Cmd
	exit   chan struct{} // closed when the process has ended
	wanted bool          // it was started, and the test hasn't ended it
	log    string        // path of the log file
	disk   disk
}

func (p *process) id() string  { return fmt.Sprintf("%s-%d", p.kind, p.on.number) }
func (p *process) dir() string { return filepath.Join(p.on.disk, p.kind) }

// logText returns the output of all the process's runs.
func (p *process) logText() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		p.t.Error(err)
	}
	return string(text)
}

// start starts the process, unless it is already running.
func (p *process) start() {
	p.dead.Lock()
	defer p.dead.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wanted = true
	if p.runs() {
		return
	}
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		p.t.Error(err)
		return
	}
	defer log.Close()
	cmd := exec.Command(p.program, append([]string{p.kind, "--node-id", p.id(), "--data-dir", p.dir(), "--allow-plaintext"}, p.args...)...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(s string) bool { return strings.HasPrefix(s, "ATOLL_") || strings.HasPrefix(s, "GOGC=") }), p.env...)
	if p.token != "" {
		cmd.Env = append(cmd.Env, "ATOLL_JOIN_TOKEN="+p.token)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := p.disk.start(cmd, func() { p.on.do(cmd.Start) }); err != nil {
		p.t.Errorf("start %s: %v", p.id(), err)
	}
	exit := make(chan struct{})
	p.cmd, p.exit, p.env = cmd, exit, nil
	go func() { // The cleanup kills the process, which ends this goroutine.
		_ = cmd.Wait() // stop checks cmd.ProcessState instead.
		close(exit)
	}()
}

func (p *process) runs() bool {
	if p.cmd == nil {
		return false
	}
	select {
	case <-p.exit:
		return false
	default:
		return true
	}
}

// signal sends a signal. It returns the signalled command and a channel that is closed when the command exits, or nil for both if the
// process isn't running.
func (p *process) signal(s syscall.Signal) (*exec.Cmd, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.runs() {
		return nil, nil
	}
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Error(err)
	}
	if s == syscall.SIGKILL || s == syscall.SIGTERM {
		p.wanted = false
	}
	return p.cmd, p.exit
}

// kill sends SIGKILL and waits for the exit.
func (p *process) kill() {
	if cmd, exit := p.signal(syscall.SIGKILL); cmd != nil {
		<-exit
	}
}

// stop sends SIGTERM, and fails the test if the process doesn't exit cleanly. Death by SIGKILL or SIGTERM is accepted: another fault may
// kill the process meanwhile, or may have started it so recently that it has no signal handler yet.
func (p *process) stop() {
	cmd, exit := p.signal(syscall.SIGTERM)
	if cmd == nil {
		return
	}
	select {
	case <-exit:
		status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus)
		if !cmd.ProcessState.Success() && status.Signal() != syscall.SIGKILL && status.Signal() != syscall.SIGTERM {
			p.t.Errorf("%s ended with %v", p.id(), cmd.ProcessState)
		}
	case <-time.After(stopWait):
		p.t.Errorf("%s has not stopped after %v", p.id(), stopWait)
		p.kill()
	}
}

// whileDead kills the process and calls harm. No other fault can restart the process until harm has returned.
func (p *process) whileDead(harm func()) {
	p.dead.Lock()
	defer p.dead.Unlock()
	p.kill()
	harm()
}

// next sets environment variables for the next start only.
func (p *process) next(env ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.env = env
}

// silent is a go-redis logger that discards the messages about refused connections.
type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

// cluster has one data node on each machine. Each group has size machines, and those of the first group also run the metadata nodes.
type cluster struct {
	t        *testing.T
	machines []*machine
	net      *network
	meta     []*process
	data     []*process
	token    string // admin token
	admins   workload.Admin
}

// groupOf returns the id of the group of a machine's data node.
func groupOf(machine int) uint32 { return uint32((machine-1)/size + 1) }

// members returns the data nodes of a group.
func (c *cluster) members(group uint32) []*process { return c.data[(group-1)*size:][:size] }

func newCluster(t *testing.T, groups int) *cluster {
	t.Helper()
	redis.SetLogger(silent{})
	c := &cluster{t: t}
	for i := range groups * size {
		c.machines = append(c.machines, newMachine(t, i+1))
	}
	c.net = newNetwork(t, c.machines)
	logs := logDir(t)
	var metas []string
	for _, m := range c.machines[:size] {
		metas = append(metas, addressOf(m.number)+":7379")
	}
	node := func(m *machine, kind string, args ...string) *process {
		p := &process{t: t, on: m, kind: kind, program: programtest.Path(t), args: args}
		p.log = filepath.Join(logs, p.id()+".log")
		t.Cleanup(func() {
			p.kill()
			programtest.CheckRaces(t, p.logText())
		})
		return p
	}
	for i, m := range c.machines {
		ip := addressOf(m.number)
		if i < size {
			c.meta = append(c.meta, node(m, "meta", "--cluster-addr", metas[i], "--http-addr", ip+":8379", "--delete-grace", "1s"))
		}
		c.data = append(c.data, node(m, "data",
			"--cluster-addr", ip+":7380", "--resp-addr", ip+":6379", "--metrics-addr", ip+metricsPort, "--join", strings.Join(metas, ","),
			"--disk-reserve", "16MiB", "--write-buffer", "1MiB", "--log-segment", "1MiB", "--log-retain", "16MiB", "--block-cache", "8MiB", "--row-cache", "8MiB",
			"--compare-rate", "8MiB", // eight ranges a second
		))
	}
	c.begin(metas[0])
	t.Cleanup(func() {
		if !t.Failed() {
			c.checkCopies()
		}
	})
	return c
}

// begin starts the nodes for the first time, one at a time, and returns when all of them serve.
func (c *cluster) begin(first string) {
	c.t.Helper()
	c.meta[0].start()
	c.wait("the admin's token", func(context.Context) error {
		text, err := os.ReadFile(filepath.Join(c.meta[0].dir(), "admin-token"))
		c.token = strings.TrimSpace(string(text))
		return err
	})
	for _, p := range c.meta {
		a, err := adminapi.NewClient(addressOf(p.on.number)+":8379", c.token)
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(a.Close)
		c.admins.Clients = append(c.admins.Clients, a)
	}
	for _, p := range slices.Concat(c.meta[1:], c.data) {
		if group := groupOf(p.on.number); group > 1 && p == c.members(group)[0] {
			c.change(fmt.Sprint("create group ", group), func(ctx context.Context, a *adminapi.Client, o adminapi.Option) error {
				_, err := a.CreateGroup(ctx, adminapi.CreateGroup{}, o)
				return err
			})
		}
		c.invite(p)
		if p.kind == "meta" {
			p.args = append(p.args, "--join", first)
		}
		p.start()
		c.wait(p.id(), func(ctx context.Context) error {
			if p.kind == "meta" {
				return c.admins.Clients[p.on.number-1].Ready(ctx)
			}
			return c.serving(ctx, p)
		})
	}
}

// serving returns nil once a data node answers.
func (c *cluster) serving(ctx context.Context, p *process) error {
	r := c.redis(p.on.number, c.token)
	defer r.Close()
	return r.Ping(ctx).Err()
}

// redis returns a client of one data node that never retries.
func (c *cluster) redis(machine int, token string) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: addressOf(machine) + ":6379", Password: token, MaxRetries: -1, DisableIdentity: true, Protocol: 2,
		DialTimeout: 500 * time.Millisecond, ReadTimeout: 3 * time.Second, PoolSize: 1, DialerRetries: 1,
	})
}

// group returns the record of the first group.
func (c *cluster) group(ctx context.Context) (g adminapi.Group, err error) {
	err = c.admins.Try(ctx, func(ctx context.Context, a *adminapi.Client) error {
		status, err := a.Group(ctx, 1)
		g = status.Group
		return err
	})
	return g, err
}

// wait polls f until it returns nil, and fails the test after readyWait.
func (c *cluster) wait(what string, f func(context.Context) error) {
	c.t.Helper()
	if err := c.within(readyWait, f); err != nil {
		c.t.Fatalf("no %s after %v: %v", what, readyWait, err)
	}
}

// within polls f until it returns nil. If limit passes first, it returns f's last errors.
func (c *cluster) within(limit time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	var last error
	for {
		err := f(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return errors.Join(last, err)
		}
		last = err
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pollEvery):
		}
	}
}

// node returns the data node with an id, such as data-2.
func (c *cluster) node(id string) *process {
	i := slices.IndexFunc(c.data, func(p *process) bool { return p.id() == id })
	if i < 0 {
		return nil
	}
	return c.data[i]
}
