package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

const (
	groupSize = 3 // In each region, except in the layout singleServer.
	// clientTimeout is so long that the monitor reports a request before its client gives up.
	clientTimeout = 3 * requestBound
)

// smallSizes make flushes, new log segments and reads from the disk happen with little data. No timeout is changed.
var smallSizes = []string{"--write-buffer", "1MiB", "--log-segment", "1MiB", "--row-cache", "1MiB", "--block-cache", "8MiB"}

// testbed is a simulated cluster with its clients.
type testbed struct {
	observer
	t         *testing.T
	random    *rand.Rand
	groups    uint32
	groupSize int
	regions   *cluster.Regions // It is nil if the cluster has only one.
	backups   bool             // They are scheduled.

	held            bool // The cluster has begun with a held upgrade.
	finishRequested bool // An episode has run `upgrade finish`, with or without success.

	admin     *workload.Admin
	load      *workload.Load
	mirrors   []*workload.Mirror // One for each tenant.
	operator  *workload.Operator
	exposures []workload.Exposure
	clone     *node // The last one that a fault has started, or nil. It may have taken its original's place in the in-sync set.
	broken    brokenParts
	periods   []period // When the clients of each episode ran.

	promotions int // The number of episodes that have promoted a region.
	copies     int // The number of namespaces that restores and imports have made.
	recoveries int // The number of times that an episode has run `meta recover`.
}

// startTestbed starts the cluster of a schedule, with a tenant of each durability.
func startTestbed(t *testing.T, s schedule) *testbed {
	b := &testbed{t: t, random: newRandom(s.seed), groups: uint32(s.groups), groupSize: s.groupSize(), backups: s.backups, held: s.held, admin: &workload.Admin{}}
	b.primaries = map[uint32]*node{}
	c := b.startCluster(s)
	for _, n := range b.metadataNodes() {
		b.admin.Clients = append(b.admin.Clients, n.Admin())
	}
	var tenants []*workload.Tenant
	for durability := range workload.Durable + 1 {
		name := durability.String()
		token := c.Metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Durability: name, Group: 1 + uint32(durability)%b.groups})
		tenant, err := workload.NewTenant(name, token, durability, directEndpoints(b.nodes), recoveryBound)
		cluster.Must(t, err)
		tenant.Replicas = b.groupSize - 1
		tenants = append(tenants, tenant)
		b.mirrors = append(b.mirrors, &workload.Mirror{Tenant: tenant})
	}
	b.load = workload.NewLoad(s.seed, tenants, allEndpoints(b.nodes), clientTimeout)
	b.operator = &workload.Operator{
		Prefix: "scratch-", Admin: b.admin, AdminToken: cluster.DeclaredAdminToken, Endpoints: directEndpoints(b.nodes),
		Pause: 1500 * time.Millisecond, Limit: lastingMax + operatorBound + recoveryBound,
	}
	cluster.Must(t, b.operator.Begin())
	if s.backups {
		cluster.Must(t, b.runCommand("backup", "schedule", "--to", t.TempDir(), "--every", "24h"))
		cluster.Must(t, b.runCommand("backup", "run"))
	}
	cluster.Must(t, b.awaitHealth())
	if primary, leader := b.primaryAndLeader(1); primary == nil || leader == nil {
		t.Fatalf("the logs lack %q or %q: has a message changed?", leading.messages, elected.messages)
	}
	b.beginEpisode()
	return b
}

func (b *testbed) startCluster(s schedule) *cluster.Cluster {
	shape := cluster.Shape{
		Groups: slices.Repeat([]int{b.groupSize}, s.groups), Metas: s.metadataNodes(), Servers: s.layout != separateNodes,
		Args: slices.Concat(smallSizes, s.args, []string{"--backup-log-every", archiveEvery.String()}), Prepare: b.addNode,
	}
	if !s.twoRegions {
		return cluster.Start(b.t, shape)
	}
	b.regions = cluster.StartEast(b.t, shape)
	b.regions.JoinEachOther()
	b.regions.Delay(s.roundTrip)
	b.regions.West.Start()
	b.regions.West.WaitReady()
	return b.regions.Cluster
}

func (b *testbed) metadataNodes() []*node {
	return slices.DeleteFunc(slices.Clone(b.nodes), func(n *node) bool { return n.Kind == "data" })
}

// runCommand runs an operator's command against the metadata leader.
func (b *testbed) runCommand(args ...string) error {
	_, leader := b.primaryAndLeader(1)
	_, err := leader.run(args...)
	return err
}

// refreshRoles asks a healthy cluster which nodes lead.
func (b *testbed) refreshRoles() error {
	return b.admin.Retry(recoveryBound, func(ctx context.Context, client *adminapi.Client) error {
		c, err := client.Cluster(ctx)
		if err != nil || c.LeaderID == "" {
			return cmp.Or(err, errors.New("the metadata service has no leader"))
		}
		list, err := client.Groups(ctx)
		if err == nil {
			b.resetRoles(c.LeaderID, list.Groups)
		}
		return err
	})
}

func (b *testbed) addNode(p *cluster.Process) {
	n := &node{Process: p, id: cluster.FlagValue(p.Args, "--node-id"), region: cluster.FlagValue(p.Args, "--region")}
	if p.Kind != "meta" {
		group, err := strconv.Atoi(cmp.Or(cluster.FlagValue(p.Args, "--group"), "1"))
		cluster.Must(b.t, err)
		n.group = uint32(group)
		p.Args = append(p.Args, "--metrics-addr", porttest.Addr(b.t))
		// An fsync that is shorter than a round trip would hide a reply that hasn't waited for it.
		p.Computer.Disk.SyncTime = between(b.random, time.Millisecond, 8*time.Millisecond)
		n.disk.watch(n)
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
	if b.held {
		b.holdUpgrade(n)
	}
}

// awaitHealth waits until every node could take over and no move is under way.
func (b *testbed) awaitHealth() error { return b.admin.Retry(recoveryBound, b.checkHealth) }

func (b *testbed) checkHealth(ctx context.Context, client *adminapi.Client) error {
	for id := range b.groups {
		if err := workload.CheckMembers(ctx, client, id+1, b.groupSize); err != nil {
			return err
		}
	}
	if b.regions != nil {
		list, err := client.Regions(ctx)
		if err != nil || list.Switch != nil {
			return cmp.Or(err, fmt.Errorf("a switch is under way: %+v", list.Switch))
		}
	}
	diagnosis, err := client.Problems(ctx)
	if problems := b.acuteProblems(diagnosis); err != nil || len(problems) > 0 {
		return cmp.Or(err, fmt.Errorf("status reports %v", problems))
	}
	return workload.CheckNoMoves(ctx, client)
}

// acuteProblems leaves out the problems that record a past event until an operator has dealt with it, and those that the schedule has
// chosen to have.
func (b *testbed) acuteProblems(d adminapi.Diagnosis) []adminapi.ClusterProblem {
	return slices.DeleteFunc(d.Problems, func(p adminapi.ClusterProblem) bool {
		switch p.Code {
		case "shard_refusals": // A mirror may learn of its tenant's first split from such a refusal.
			return strings.Contains(p.Summary, ": CHANGES ")
		case "upgrade_pending":
			return b.held
		case "min_insync_low":
			return b.groupSize == 1
		}
		return slices.Contains([]string{"lost_writes", "lost_changes", "move_failed", "reshard_failed"}, p.Code)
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
		if _, err := client.TransferLeadership(ctx, transfer); err != nil {
			return err
		}
		b.awaitOtherLeader(ctx, leader) // A transfer returns before the election ends, and a second one would undo it.
		return fmt.Errorf("the metadata leader was still %s", leader.id)
	})
}

func (b *testbed) awaitOtherLeader(ctx context.Context, former *node) {
	for {
		_, leader := b.primaryAndLeader(1)
		if leader != former || !retry.Sleep(ctx, time.Millisecond) {
			return
		}
	}
}

// endExtendedGrace purges the deleted namespaces that a promotion or a recovery keeps for another day. Their keys are stored, and not served.
func endExtendedGrace(ctx context.Context, client *adminapi.Client) error {
	deleted, err := client.DeletedNamespaces(ctx)
	for _, n := range deleted {
		if n.PurgeAt == nil || time.Until(*n.PurgeAt) < time.Hour {
			continue
		}
		if _, err := client.PurgeNamespace(ctx, n.ID); err != nil {
			return err
		}
	}
	return err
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

// checkStores checks the backups, that moves have left nothing behind, and that each store's counters agree with its rows. It kills the nodes.
func (b *testbed) checkStores() {
	if b.groups > 1 {
		cluster.Must(b.t, b.admin.Retry(recoveryBound, endExtendedGrace))
		if err := b.admin.Retry(recoveryBound, b.checkLeftovers); err != nil {
			b.findings.addf(agreement, "%v", err)
		}
	}
	if b.backups && b.groups == 1 {
		b.checkBackups()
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
