package faults

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/retry"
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
	olderFiles string // A copy of its directory from the start of the episode, if a fault needs one.

	harmed   atomic.Bool  // It has been a victim in this episode.
	older    atomic.Bool  // Its files were rolled back in this episode.
	disabled atomic.Int32 // The number of faults that excuse it from answering.

	mu    sync.Mutex // Serializes starts, stops and changes of the files.
	holds int        // The number of faults that keep it from starting.
}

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
