package faults

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

const (
	groupSize = 3
	// clientTimeout is so long that the monitor reports a request before its client gives up.
	clientTimeout = 3 * requestBound
)

// smallSizes make flushes, new log segments and reads from the disk happen with little data. No timeout is changed.
var smallSizes = []string{"--write-buffer", "1MiB", "--log-segment", "1MiB", "--row-cache", "1MiB", "--block-cache", "8MiB"}

// testbed is a simulated cluster with its clients.
type testbed struct {
	observer
	t         *testing.T
	groups    uint32
	admin     *workload.Admin
	load      *workload.Load
	mirrors   []*workload.Mirror // One for each tenant.
	operator  *workload.Operator
	exposures []workload.Exposure

	recoveries int // The number of times that an episode has run `meta recover`.
}

// startTestbed starts the cluster of a schedule, with a tenant of each durability.
func startTestbed(t *testing.T, s schedule) *testbed {
	b := &testbed{t: t, groups: uint32(s.groups), admin: &workload.Admin{}}
	b.primaries = map[uint32]*node{}
	c := cluster.Start(t, cluster.Shape{
		Groups: slices.Repeat([]int{groupSize}, s.groups), Metas: s.metadataNodes(), Servers: s.layout == servers,
		Args: slices.Concat(smallSizes, s.args), Prepare: b.addNode,
	})
	for _, p := range c.Metas {
		b.admin.Clients = append(b.admin.Clients, p.Admin())
	}
	var tenants []*workload.Tenant
	for durability := range workload.Durable + 1 {
		name := durability.String()
		token := c.Metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Durability: name, Group: 1 + uint32(durability)%b.groups})
		tenant, err := workload.NewTenant(name, token, durability, directEndpoints(b.nodes), recoveryBound)
		cluster.Must(t, err)
		tenants = append(tenants, tenant)
		b.mirrors = append(b.mirrors, &workload.Mirror{Tenant: tenant})
	}
	b.load = workload.NewLoad(s.seed, tenants, allEndpoints(b.nodes), clientTimeout)
	b.operator = &workload.Operator{
		Prefix: "scratch-", Admin: b.admin, AdminToken: cluster.DeclaredAdminToken, Endpoints: directEndpoints(b.nodes),
		Pause: 1500 * time.Millisecond, Limit: lastingMax + recoveryBound,
	}
	cluster.Must(t, b.awaitHealth())
	if primary, leader := b.primaryAndLeader(1); primary == nil || leader == nil {
		t.Fatalf("the logs lack %q or %q: has a message changed?", promoted.messages, elected.messages)
	}
	return b
}

func (b *testbed) addNode(p *cluster.Process) {
	n := &node{Process: p, id: cluster.FlagValue(p.Args, "--node-id")}
	if p.Kind != "meta" {
		group, err := strconv.Atoi(cmp.Or(cluster.FlagValue(p.Args, "--group"), "1"))
		cluster.Must(b.t, err)
		n.group = uint32(group)
		p.Args = append(p.Args, "--metrics-addr", porttest.Addr(b.t))
	}
	if p.Kind != "data" {
		p.Args = append(p.Args, "--delete-grace", "1s") // Purges, and drops of moved copies, then meet the faults.
		p.Args = append(p.Args, "--log-level", "debug") // Raft logs its elections at this level.
	}
	p.Computer.Name = n.id
	p.OnLog = func(line string) {
		b.trackContact(n, line)
		b.onLog(n, line)
	}
	b.nodes = append(b.nodes, n)
}

// awaitHealth waits until every node could take over and no move is under way.
func (b *testbed) awaitHealth() error { return b.admin.Retry(recoveryBound, b.checkHealth) }

func (b *testbed) checkHealth(ctx context.Context, client *adminapi.Client) error {
	for id := range b.groups {
		if err := workload.CheckInSync(ctx, client, id+1); err != nil {
			return err
		}
	}
	diagnosis, err := client.Problems(ctx)
	if problems := acuteProblems(diagnosis); err != nil || len(problems) > 0 {
		return cmp.Or(err, fmt.Errorf("status reports %v", problems))
	}
	return workload.CheckNoMoves(ctx, client)
}

// acuteProblems leaves out the problems that record a past event until an operator has dealt with it.
func acuteProblems(d adminapi.Diagnosis) []adminapi.ClusterProblem {
	return slices.DeleteFunc(d.Problems, func(p adminapi.ClusterProblem) bool {
		if p.Code == "shard_refusals" { // A mirror may learn of its tenant's first split from such a refusal.
			return strings.Contains(p.Summary, ": CHANGES ")
		}
		return slices.Contains([]string{"lost_writes", "move_failed", "reshard_failed"}, p.Code)
	})
}

// placeLeader moves the metadata leadership of servers to the primary, or away from it.
func (b *testbed) placeLeader(onPrimary bool) error {
	return b.admin.Retry(recoveryBound, func(ctx context.Context, client *adminapi.Client) error {
		primary, leader := b.primaryAndLeader(1)
		if (primary == leader) == onPrimary {
			return nil
		}
		var transfer adminapi.Transfer
		if onPrimary {
			transfer.Target = primary.id
		}
		_, err := client.TransferLeadership(ctx, transfer)
		return cmp.Or(err, fmt.Errorf("the metadata leader was still %s", leader.id))
	})
}

// checkLeftovers compares the keys that each node stores with those that it serves.
func (b *testbed) checkLeftovers(ctx context.Context, client *adminapi.Client) error {
	list, err := client.Nodes(ctx)
	for _, n := range list.Nodes {
		stored, err := b.node(n.ID).metric(ctx, "atoll_store_keys")
		if err != nil || n.Report == nil {
			return cmp.Or(err, fmt.Errorf("%s has not reported", n.ID))
		}
		if stored != int64(n.Report.Keys) {
			return fmt.Errorf("a copy is left over: %s stores %d keys, and serves %d", n.ID, stored, n.Report.Keys)
		}
	}
	return err
}

// checkStores checks that moves have left nothing behind, and that each store's counters agree with its rows. It kills the nodes.
func (b *testbed) checkStores() {
	if b.groups > 1 {
		if err := b.admin.Retry(recoveryBound, b.checkLeftovers); err != nil {
			b.findings.addf(agreement, "%v", err)
		}
	}
	for _, n := range b.nodes {
		n.Kill()
	}
	for _, n := range b.nodes {
		for _, damage := range n.VerifyDataDir().Findings {
			b.findings.addf(integrity, "debug verify on %s: %s", n.id, damage.What)
		}
	}
}
