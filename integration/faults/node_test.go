package faults

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	restartDelay = time.Second // RestartSec of the packaged systemd units.
	stopTimeout  = 30 * time.Second
)

// node is a process under a supervisor.
type node struct {
	*cluster.Process
	id         string
	group      uint32 // 0 if it has no data.
	region     string // It is empty if the cluster has only one.
	olderFiles string // A copy of its directory from the start of the episode, if a fault needs one.
	disk       diskRecord

	harmed         atomic.Bool  // It has been a victim in this episode.
	older          atomic.Bool  // Its files were rolled back in this episode.
	lostFiles      atomic.Bool  // They were rolled back or wiped in this episode.
	disabled       atomic.Int32 // The number of faults that excuse it from answering.
	faults         atomic.Int32 // The number of faults on it or its links that can keep it from working with the others.
	lastFaultEvent atomic.Int64 // When such a fault has last begun or ended, in Unix nanoseconds.
	isolated       atomic.Bool  // It is part of a drill, and not of the cluster.

	mu    sync.Mutex // Serializes starts, stops and changes of the files.
	holds int        // The number of faults that keep it from starting.
}

// hasWorkedSince reports whether no fault has hit the node or its links since a time.
func (n *node) hasWorkedSince(t time.Time) bool {
	return n.faults.Load() == 0 && n.lastFaultEvent.Load() <= t.UnixNano()
}

// cli runs an operator's command against a metadata node.
func (n *node) cli(args ...string) (stdout, stderr string, code int) {
	command := n.Command(args...)
	command.Env = append(command.Env, "ATOLL_TOKEN="+cluster.DeclaredAdminToken)
	var out, errs strings.Builder
	command.Stdout = &out
	command.Stderr = &errs
	code = cluster.ExitCode(command.Run())
	return out.String(), errs.String(), code
}

// run is cli for a command that changes something. It logs the outcome, and returns an error unless the exit code is 0.
func (n *node) run(args ...string) (stdout string, err error) {
	cluster.Logf("running on %s: atoll %s", n.id, strings.Join(args, " "))
	stdout, stderr, code := n.cli(args...)
	if strings.Contains(stderr, "connection reset by peer") { // An idle connection learns of its peer's reboot only when it is used.
		stdout, stderr, code = n.cli(args...)
	}
	cluster.Logf("atoll %s has exited with %d:\n%s%s", strings.Join(args, " "), code, stdout, stderr)
	if code != 0 {
		return stdout, &commandError{args: args, code: code, stderr: stderr}
	}
	return stdout, nil
}

// exitIncomplete is the exit code of a command that has taken effect, and has reported that something is missing.
const exitIncomplete = 5

type commandError struct {
	args   []string
	code   int
	stderr string
}

func (e *commandError) Error() string {
	return fmt.Sprintf("atoll %s has exited with %d: %s", strings.Join(e.args, " "), e.code, e.stderr)
}

func (e *commandError) ExitCode() int { return e.code }

// tookEffect reports whether a command has succeeded, or has at least done what it could.
func tookEffect(err error) bool { return err == nil || cluster.ExitCode(err) == exitIncomplete }

// supervise restarts the node whenever it has exited by itself, until ctx ends.
func (n *node) supervise(ctx context.Context, findings *findings) {
	for retry.Sleep(ctx, restartDelay) {
		n.mu.Lock()
		if n.holds == 0 && !n.Running() {
			cluster.Logf("restarting %s after %v", n.id, n.ExitErr)
			if !n.harmed.Load() {
				findings.addf(exit, "%s has no fault, and has ended with %v", n.id, n.ExitErr)
			}
			n.Start()
		}
		n.mu.Unlock()
	}
}

// holdDown takes steps that end the process. The node starts again when the last hold is released.
func (n *node) holdDown(steps ...func()) (release func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.holds++
	for _, step := range steps {
		step()
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.holds--
		if n.holds == 0 {
			cluster.Logf("starting %s", n.id)
			n.Start()
		}
	}
}

// terminate stops the process as `systemctl stop` does.
func (n *node) terminate() {
	_ = n.Cmd.Signal(syscall.SIGTERM) // Another fault may have ended it.
	select {
	case <-n.Exited:
	case <-time.After(stopTimeout):
		n.Kill()
	}
}

// metric returns the value of a data node's metric that is a whole number and has no labels.
func (n *node) metric(ctx context.Context, name string) (int64, error) {
	page, err := cluster.HTTPGet(ctx, "http://"+cluster.FlagValue(n.Args, "--metrics-addr")+"/metrics")
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(page, "\n"+name+" ")
	value, _, _ := strings.Cut(rest, "\n")
	return strconv.ParseInt(value, 10, 64)
}

// restoreFiles puts olderFiles back.
func (n *node) restoreFiles() {
	n.older.Store(true)
	n.RestoreFiles(n.olderFiles)
	n.lostFiles.Store(true)
	n.disk.erase()
}

// wipe ends the process, and leaves an empty disk.
func (n *node) wipe() {
	n.Wipe()
	n.lostFiles.Store(true)
	n.disk.erase()
}

// directEndpoints returns the ordinary port of each node that has data.
func directEndpoints(nodes []*node) (endpoints []workload.Endpoint) {
	for _, n := range nodes {
		if n.group != 0 {
			endpoints = append(endpoints, workload.Endpoint{Node: n.id, Addr: n.RESPAddr})
		}
	}
	return endpoints
}

// allEndpoints adds the ports for balancers.
func allEndpoints(nodes []*node) []workload.Endpoint {
	endpoints := directEndpoints(nodes)
	for _, n := range nodes {
		if n.group != 0 {
			endpoints = append(endpoints, workload.Endpoint{Node: n.id, Addr: n.BalancerAddr, Balancer: true})
		}
	}
	return endpoints
}

// trackContact tells the operator while a node with older files has reached neither the metadata service nor its primary.
func (b *testbed) trackContact(n *node, line string) {
	switch {
	case !n.older.Load():
	case strings.Contains(line, "not joined yet"):
		b.operator.Unaware.Store(n.id, true)
	case strings.Contains(line, "follows the primary"), strings.Contains(line, "joined the cluster"):
		b.operator.Unaware.Delete(n.id)
	}
}
