package outage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// replyWait is longer than a node's own wait for its replicas or for a primary, so that clients see the node's error.
const replyWait = 12 * time.Second

// node is a process on a host of its own.
type node struct {
	*cluster.Process
	id     string
	host   *host
	volume *volume // Nil unless the row asks for volumes.
}

func (n *node) killAndStart() {
	n.Kill()
	n.Start()
}

// client returns a client that never retries, and has a connection for each concurrent request.
func (n *node) client(token string) *redis.Client {
	return n.Redis(token, func(o *redis.Options) {
		o.Protocol = 2
		o.PoolSize = 1000
		o.ReadTimeout = replyWait
		o.ContextTimeoutEnabled = true
		o.DialerRetries = 1
	})
}

// bed is a running cluster with one group of three. A server is in both lists of nodes.
type bed struct {
	t           *testing.T
	layout      layout
	metas, data []*node
	admin       workload.Admin
}

func newBed(t *testing.T, r row, l layout) *bed {
	b := &bed{t: t, layout: l}
	createBridge(t)
	var declared *cluster.Declared
	if l == separateNodes {
		declared = cluster.Declare(t, "meta", 3, 3)
	} else {
		declared = cluster.Declare(t, "server", 3, 0)
	}
	var join []string
	for i, p := range declared.All() {
		n := &node{Process: p, id: fmt.Sprint(p.Kind, "-", i%3+1), host: newHost(t, i+1)}
		n.configure()
		if n.Kind != "data" {
			n.Args = append(n.Args, r.metaArgs...)
			join = append(join, n.ClusterAddr)
			b.metas = append(b.metas, n)
		}
		if n.Kind != "meta" {
			n.Args = append(n.Args, r.dataArgs...)
			b.data = append(b.data, n)
		}
		if n.Kind != "meta" && r.volumes {
			n.volume = newVolume(t)
			n.Dir = filepath.Join(n.volume.dir, n.Kind)
			n.TokenDir = n.Dir
		}
	}
	for _, p := range declared.All() {
		p.SetFlag("--join", strings.Join(join, ","))
	}

	declared.StartAll()
	for _, n := range b.metas {
		b.admin.Clients = append(b.admin.Clients, n.Admin())
	}
	b.awaitInSync()
	return b
}

// configure moves the node from loopback to its host.
func (n *node) configure() {
	n.Launch = n.host.launch
	n.RESPAddr = n.host.ip + ":6379"
	n.HTTPAddr = n.host.ip + ":8379"
	n.ClusterAddr = n.host.ip + ":" + clusterPort
	n.SetFlag("--probe-addr", n.host.ip+":9380")
	n.SetFlag("--node-id", n.id)
	n.Args = append(n.Args, "--allow-plaintext")
}

func (b *bed) copyLogs() {
	if *keepLogs == "" {
		return
	}
	dir := filepath.Join(*keepLogs, b.t.Name())
	b.must(os.MkdirAll(dir, 0o700))
	for _, n := range slices.Concat(b.metas, b.data) {
		var text []byte
		for _, name := range n.LogFiles {
			text = append(text, cluster.ReadText(name)...)
		}
		b.must(os.WriteFile(filepath.Join(dir, n.id+".log"), text, 0o600))
	}
}

func (b *bed) must(err error) {
	b.t.Helper()
	cluster.Must(b.t, err)
}

// logf logs with the time, to match the nodes' logs, and with the machine's load, which affects every figure.
func (b *bed) logf(format string, args ...any) {
	b.t.Helper()
	load, _, _ := strings.Cut(cluster.ReadText("/proc/loadavg"), " ")
	b.t.Logf("%s (load %s) %s", time.Now().Format("15:04:05.000"), load, fmt.Sprintf(format, args...))
}

// background runs f until stop is called or the test ends. Both wait for f.
func (b *bed) background(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	b.t.Cleanup(stop)
	return stop
}

// every calls f at a fixed interval, without waiting for earlier calls. A request that hangs therefore doesn't hide a recovery.
func (b *bed) every(interval time.Duration, f func(number int)) (stop func()) {
	return b.background(func(ctx context.Context) {
		var calls sync.WaitGroup
		defer calls.Wait()
		ticks := time.Tick(interval)
		for number := 0; ctx.Err() == nil; number++ {
			calls.Go(func() { f(number) })
			<-ticks
		}
	})
}

func (b *bed) retryAdmin(request func(context.Context, *adminapi.Client) error) {
	b.t.Helper()
	b.must(b.admin.Retry(cluster.ReadyWait, request))
}

func (b *bed) awaitInSync() {
	b.t.Helper()
	b.retryAdmin(func(ctx context.Context, a *adminapi.Client) error { return workload.CheckInSync(ctx, a, 1) })
	for _, n := range b.data {
		n.WaitProbe("/readyz", "ok")
	}
}

func (b *bed) group() (group adminapi.GroupStatus) {
	b.t.Helper()
	b.retryAdmin(func(ctx context.Context, a *adminapi.Client) (err error) {
		group, err = a.Group(ctx, 1)
		return err
	})
	return group
}

func (b *bed) primaryAndReplicas() []*node {
	primary := b.group().Primary
	at := slices.IndexFunc(b.data, func(n *node) bool { return n.id == primary })
	return slices.Concat(b.data[at:], b.data[:at])
}

// order is an order of the data nodes. A row's fault hits the first ones.
type order int

const (
	primaryFirst order = iota
	primaryLast
)

// settle waits until all nodes are in sync, puts the metadata leader where the layout says, and returns the data nodes.
func (b *bed) settle(o order) []*node {
	b.t.Helper()
	b.awaitInSync()
	nodes := b.primaryAndReplicas()
	primary := nodes[0].id
	switch b.layout {
	case servers:
		b.moveLeader(nodes[1])
	case leadingPrimary:
		b.moveLeader(nodes[0])
	}
	// The leases of an earlier primary or metadata leader would delay a failover.
	time.Sleep(workload.FailoverAfter + time.Second)
	b.awaitInSync()
	if now := b.group().Primary; now != primary {
		b.t.Fatalf("the primary has changed from %s to %s without a fault", primary, now)
	}
	b.logf("the primary is %s", primary)
	if o == primaryLast {
		slices.Reverse(nodes)
	}
	return nodes
}

func (b *bed) moveLeader(target *node) {
	b.retryAdmin(func(ctx context.Context, a *adminapi.Client) error {
		c, err := a.Cluster(ctx)
		if err != nil || c.LeaderID == target.id {
			return err
		}
		_, err = a.TransferLeadership(ctx, adminapi.Transfer{Target: target.id})
		return errors.Join(err, fmt.Errorf("the metadata leader is %s", c.LeaderID))
	})
}

func (b *bed) createNamespace(name string, durability workload.Durability) (token string) {
	return b.metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Durability: durability.String()})
}

// metaFor returns a metadata node that works as long as the given data node does.
func (b *bed) metaFor(n *node) *node {
	if b.layout == separateNodes {
		return b.metas[0]
	}
	return n
}

// findProblem runs `atoll status` against a metadata node, and returns the first problem that matches.
func (n *node) findProblem(matches func(adminapi.ClusterProblem) bool) (adminapi.ClusterProblem, error) {
	stdout, stderr, _ := n.CLI("status", "--output", "json", "--timeout", replyWait.String()) // It also prints problems when it fails.
	var status adminapi.Diagnosis
	if err := json.Unmarshal([]byte(stdout), &status); err != nil {
		return adminapi.ClusterProblem{}, fmt.Errorf("read the status: %w: %s", err, stderr)
	}
	at := slices.IndexFunc(status.Problems, matches)
	if at < 0 {
		return adminapi.ClusterProblem{}, fmt.Errorf("status lacks the expected problem: %+v %s", status, stderr)
	}
	return status.Problems[at], nil
}

// statusBound is the time within which `atoll status` must report a fault.
const statusBound = 15 * time.Second

func (b *bed) awaitProblem(via *node, matches func(adminapi.ClusterProblem) bool) (problem adminapi.ClusterProblem) {
	b.t.Helper()
	b.must(workload.Within(statusBound, func() (err error) {
		problem, err = b.metaFor(via).findProblem(matches)
		return err
	}))
	b.logf("status: %+v", problem)
	return problem
}

// logGroupChanges logs what the audit has about the group after a revision, and counts the changes of the primary.
func (b *bed) logGroupChanges(after uint64) (last uint64, primaries int) {
	last = after
	b.retryAdmin(func(ctx context.Context, a *adminapi.Client) error {
		records, err := a.Audit(ctx, adminapi.AuditFilter{After: last})
		for _, record := range records {
			last = record.Revision
			for _, change := range record.Changes {
				if change.Record != "group" || change.Field == "epochs" {
					continue
				}
				b.t.Logf("%s %s: %s: %q -> %q", record.At.Local().Format("15:04:05.000"), record.Action, change.Field, change.Before, change.After)
				if change.Field == "primary" {
					primaries++
				}
			}
		}
		return err
	})
	return last, primaries
}
