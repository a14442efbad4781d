package migration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var (
	liveCopyRounds  = flag.Int("livecopy.rounds", 1, "clusters of TestExportsAmidFaults and of TestImportsAmidFaults")
	liveCopyTenants = flag.Int("livecopy.namespaces", 1, "namespaces that are copied at once from each of those clusters")
)

// TestExportsAmidFaults exports namespaces under writes, each into a redis-server of its own, through
// all faults in a random order. After --finish, both sides must have the same data, as ordinary commands read it.
//
// A later rescan would repair what an earlier fault has broken. So the writers also create keys that are never
// written again, and those are compared between the faults.
func TestExportsAmidFaults(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "redis-server")
	t.Parallel()
	for round := range uint64(*liveCopyRounds) {
		t.Run(fmt.Sprint("round=", round), func(t *testing.T) {
			t.Parallel()
			cluster.TolerateStalls(t)
			startCopyRound(t, round, startRedisCopy).play()
		})
	}
}

// TestImportsAmidFaults does the same with imports into other Atoll clusters.
func TestImportsAmidFaults(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	for round := range uint64(*liveCopyRounds) {
		t.Run(fmt.Sprint("round=", round), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) { startCopyRound(t, round, startAtollCopy).play() })
		})
	}
}

// copyRound is a cluster whose namespaces are being copied.
type copyRound struct {
	*testing.T
	rng       *rand.Rand
	meta      *cluster.Process
	manual    *cluster.Group   // Group 1 has no automatic failover, so its primary goes on without the replica.
	automatic *cluster.Group   // Group 2.
	gateway   *cluster.Process // The test's clients use this node, which has no data and never fails.
	tenants   []*copiedTenant
}

func startCopyRound(t *testing.T, round uint64, startTarget func(*copiedTenant) copyTarget) *copyRound {
	groups := cluster.StartGroups(t, 2, 2, 1)
	r := &copyRound{
		T: t, rng: rand.New(rand.NewPCG(seedtest.Seed(t), round)),
		meta: groups[0].Meta, manual: groups[0], automatic: groups[1], gateway: groups[2].Nodes[0],
	}
	r.manual.Update(adminapi.UpdateGroup{Failover: new(false), MinInSync: 1})
	r.automatic.Update(adminapi.UpdateGroup{MinInSync: 1})
	for i := range *liveCopyTenants {
		tenant := startCopiedTenant(r, fmt.Sprint("tenant-", i), groups[i%2], startTarget)
		r.tenants = append(r.tenants, tenant)
	}
	return r
}

func (r *copyRound) play() {
	faults := []struct {
		name string
		run  func()
	}{
		{"forced failover", r.forceFailover},
		{"automatic failover", r.failOver},
		{"failover of the target", r.forSome((*copiedTenant).failTargetOver)},
		{"move", r.forSome((*copiedTenant).move)},
		{"split", r.forSome((*copiedTenant).split)},
		{"flush", r.forSome((*copiedTenant).flush)},
		{"swap", r.forSome((*copiedTenant).swap)},
		{"eviction", r.forSome((*copiedTenant).evict)},
	}
	r.resume()
	for _, i := range r.rng.Perm(len(faults)) {
		r.Log(faults[i].name)
		r.killSome() // These copies miss the fault.
		faults[i].run()
		r.killSome() // These are killed while they recover from it.
		r.resume()
		for _, tenant := range r.tenants {
			if r.rng.IntN(3) > 0 { // The others meet the next fault at once.
				tenant.awaitCanaries()
			}
		}
	}
	r.Log("finish")
	for _, tenant := range r.tenants {
		tenant.finishAndCompare()
	}
}

// forSome returns a function that applies a fault to the first tenant, and to about half of the others.
func (r *copyRound) forSome(fault func(*copiedTenant)) func() {
	return func() {
		for i, tenant := range r.tenants {
			if i == 0 || r.rng.IntN(2) == 0 {
				tenant.batchesLeft.Store(batchesPerFault)
				fault(tenant)
			}
		}
	}
}

func (r *copyRound) killSome() {
	for _, tenant := range r.tenants {
		if r.rng.IntN(8) == 0 {
			tenant.kill()
		}
	}
}

// resume starts the copies that aren't running, each through a random node, and waits until they work.
func (r *copyRound) resume() {
	nodes := slices.Concat(r.manual.Nodes, r.automatic.Nodes, []*cluster.Process{r.gateway})
	var started []*copiedTenant
	for _, tenant := range r.tenants {
		if tenant.command == nil {
			tenant.addCanaries()
			tenant.batchesLeft.Store(batchesPerFault)
			tenant.entry = nodes[r.rng.IntN(len(nodes))]
			tenant.command = tenant.target.startCopy()
			started = append(started, tenant)
		}
	}
	for _, tenant := range started {
		tenant.awaitCanaries()
	}
}

// forceFailover loses committed writes that the targets have already.
func (r *copyRound) forceFailover() {
	r.tenants[0].moveTo(r.manual.ID)
	failOverToOutdatedReplica(r.manual, func() {
		for _, tenant := range r.tenants {
			tenant.addCanaries()
		}
		for _, tenant := range r.tenants {
			if tenant.command != nil && tenant.entry.Running() {
				tenant.awaitCanaries()
			}
		}
		r.wakeWriters()
	})
}

func (r *copyRound) wakeWriters() {
	for _, tenant := range r.tenants {
		tenant.batchesLeft.Store(batchesPerFault)
	}
}

// failOver kills a primary. A simulated one is first cut off until it is replaced, so it shows writes that are never committed.
func (r *copyRound) failOver() {
	group := r.automatic
	r.tenants[0].moveTo(group.ID)
	at := group.AwaitInSync()
	primary := group.Nodes[at]
	setLinks := func(manner machinetest.Manner) {
		for _, peer := range []*cluster.Process{r.meta, group.Nodes[1-at]} {
			primary.LinkTo(peer).Set(manner)
			peer.LinkTo(primary).Set(manner)
		}
	}
	r.wakeWriters()
	r.tenants[0].addCanaries()
	if cluster.Simulated() {
		setLinks(machinetest.Hangs)
		group.Await("seeing another primary", func(s adminapi.GroupStatus) bool { return s.Primary != group.IDs[at] })
		primary.Kill()
		setLinks(machinetest.Works)
	} else {
		group.KillPrimary(at)
	}
	primary.Restart()
	group.AwaitInSync()
}

// failOverToOutdatedReplica fails a group of two nodes over, and loses what is written during the call of write.
func failOverToOutdatedReplica(group *cluster.Group, write func()) {
	at := slices.Index(group.Nodes, group.Primary())
	primary, replica := group.Nodes[at], group.Nodes[1-at]
	// The replica must have finished all moves into the group, or the forced failover would lose whole namespaces.
	token := group.CreateNamespace("marker")
	primary.AwaitReply(token, "SET marker 1", "OK")
	replica.AwaitReply(token, "GET marker", "1")
	replica.Stop()
	write()
	primary.Kill()
	replica.Start()
	admin := group.Meta.Admin()
	successor := group.IDs[1-at]
	group.Meta.RetryUntil("led by the replica", func(ctx context.Context) error {
		status, err := admin.Group(ctx, group.ID)
		if err != nil || status.Primary == successor {
			return err
		}
		_, err = admin.Promote(ctx, group.ID, adminapi.Promote{Target: successor, AcceptLoss: true})
		return errors.Join(err, errors.New("the forced failover has only been requested"))
	})
	replica.AwaitReply(token, "SET marker 2", "OK")
	primary.Restart()
	primary.AwaitReply(token, "GET marker", "2")
}

// operate repeats an operator's command until it succeeds, since a group may still be recovering from the last fault.
func (r *copyRound) operate(args ...string) {
	r.Helper()
	r.meta.RetryUntil("accepting "+strings.Join(args, " "), func(context.Context) error {
		if _, stderr, err := r.meta.CLI(args...); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
}
