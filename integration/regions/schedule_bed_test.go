package regions

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	// scheduleBound is the time for each stage of a recovery.
	scheduleBound = time.Minute
	// lossMargin covers the standby's lag, and the second within which a log is fsynced.
	lossMargin = 1500 * time.Millisecond
)

// scheduleTenants are named after their durability.
var scheduleTenants = []string{"async", "replicated", "durable"}

// scheduleBed is the cluster of one seed, with its clients.
type scheduleBed struct {
	*cluster.Regions
	t               *testing.T
	random          *rand.Rand
	active, standby *cluster.Region // At the beginning of the episode.
	trigger         atomic.Pointer[stepTrigger]

	journals   []*journal // They write during episodes.
	probes     []*journal // They write to every shard after an operation.
	grants     []*scheduleGrant
	stopGrants func()
	lostFrom   time.Time
	exposures  []lossExposure
}

// lossExposure is a time in which acknowledged writes may get lost.
type lossExposure struct {
	from, to time.Time
	tenant   string          // If it is not empty, only this tenant's writes.
	through  *cluster.Region // If it is not nil, only the writes through this region.
}

func (x lossExposure) covers(j *journal, e journalEntry) bool {
	if x.tenant != "" && x.tenant != j.tenant {
		return false
	}
	if x.through != nil && x.through != j.through {
		return false
	}
	return !e.ended.Before(x.from) && !e.began.After(x.to)
}

// exposeAsync allows for the failover that a fault may cause.
func (b *scheduleBed) exposeAsync(duration time.Duration) {
	now := time.Now()
	b.exposures = append(b.exposures, lossExposure{from: now.Add(-lossMargin), to: now.Add(duration + lossMargin), tenant: "async"})
}

func startScheduleBed(t *testing.T, seed uint64, shape cluster.Shape) *scheduleBed {
	b := &scheduleBed{t: t, random: rand.New(rand.NewPCG(seed, 0))}
	shape.Args = []string{"--write-buffer", "1MiB", "--log-segment", "1MiB", "--row-cache", "1MiB", "--block-cache", "8MiB"}
	shape.Prepare = func(p *cluster.Process) {
		p.Computer.Name = cluster.FlagValue(p.Args, "--node-id")
		p.OnLog = func(string) { b.onLog(p) }
		if p.Kind != "data" {
			p.Args = append(p.Args, "--delete-grace", "1s") // Drops of moved copies then meet the faults.
		}
	}
	b.Regions = cluster.StartRegions(t, shape)
	b.active = b.East
	b.standby = b.West
	b.Delay(80 * time.Millisecond)
	for i, name := range scheduleTenants {
		token := b.Metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Durability: name, Group: uint32(1 + i%2)})
		b.journals = append(b.journals,
			&journal{tenant: name, token: token, tag: "e", through: b.East},
			&journal{tenant: name, token: token, tag: "f", through: b.West})
		for _, tag := range []string{"b", "c", "d", "a"} { // One in each quarter of the slots.
			b.probes = append(b.probes, &journal{tenant: name, token: token, tag: tag, through: &cluster.Region{Name: "the active region"}})
		}
	}
	b.await("writable", func() error { return b.writeProbes(b.active) })
	b.await("healthy", b.checkHealth)
	return b
}

func (b *scheduleBed) all() []*cluster.Process { return slices.Concat(b.East.All(), b.West.All()) }

func (b *scheduleBed) await(what string, check func() error) {
	b.t.Helper()
	if err := workload.Within(scheduleBound, check); err != nil {
		b.t.Fatalf("the cluster is not %s after %v: %v", what, scheduleBound, err)
	}
	cluster.Logf("the cluster is %s", what)
}

// changePlacement requests a move or a split of two tenants.
func (b *scheduleBed) changePlacement() {
	admin := b.active.Metas[0].Admin()
	ctx := b.t.Context()
	for _, i := range b.random.Perm(len(scheduleTenants))[:2] {
		n, err := admin.Namespace(ctx, scheduleTenants[i])
		cluster.Must(b.t, err)
		split := b.random.IntN(3) == 0
		switch {
		case len(n.Shards) <= 1 && !split:
			_, err = admin.MoveNamespace(ctx, n.Name, adminapi.MoveNamespace{To: 3 - n.Group, Force: true})
		case len(n.Shards) < 4:
			shards := uint32(2 * max(1, len(n.Shards)))
			_, err = admin.ReshardNamespace(ctx, n.Name, adminapi.ReshardNamespace{Shards: shards, Force: true, Confirm: true})
		}
		if err != nil {
			b.t.Fatalf("move or split %s: %v", n.Name, err)
		}
	}
}

func (b *scheduleBed) writeProbes(region *cluster.Region) error {
	nodes := region.Data()
	for i, j := range b.probes {
		if err := j.writeOnce(nodes[i%len(nodes)].BalancerAddr); err != nil {
			return fmt.Errorf("%v: %w", j, err)
		}
	}
	return nil
}

// checkJournals reads the journals from the primaries, and from one standby of each group.
func (b *scheduleBed) checkJournals() error {
	addrs := []string{b.active.Data()[0].BalancerAddr}
	for _, nodes := range b.standby.Groups {
		addrs = append(addrs, nodes[b.random.IntN(len(nodes))].RESPAddr)
	}
	journals := slices.Concat(b.journals, b.probes)
	failures := make([]error, len(journals))
	var readers sync.WaitGroup
	for i, j := range journals {
		readers.Go(func() { failures[i] = b.checkJournal(j, addrs) })
	}
	readers.Wait()
	return errors.Join(failures...)
}

func (b *scheduleBed) checkJournal(j *journal, addrs []string) error {
	mayBeLost := func(e journalEntry) bool {
		return slices.ContainsFunc(b.exposures, func(x lossExposure) bool { return x.covers(j, e) })
	}
	var first []string
	for i, addr := range addrs {
		list, last, err := j.read(addr)
		if err == nil {
			err = j.check(list, last, mayBeLost)
		}
		if err != nil {
			return fmt.Errorf("%v, at %s: %w", j, addr, err)
		}
		if i == 0 {
			first = list
		} else if !slices.Equal(list, first) {
			return fmt.Errorf("%v: the primary has %v, and the standby at %s has %v", j, first, addr, list)
		}
	}
	return nil
}

// ask sends a request to whichever of a region's metadata nodes answers.
func (b *scheduleBed) ask(region *cluster.Region, request func(context.Context, *adminapi.Client) error) error {
	var admin workload.Admin
	for _, p := range region.Metas {
		client := p.Admin()
		defer client.Close()
		admin.Clients = append(admin.Clients, client)
	}
	return admin.Try(context.Background(), request)
}

func (b *scheduleBed) checkActive(region *cluster.Region) error {
	return b.ask(region, func(ctx context.Context, admin *adminapi.Client) error {
		list, err := admin.Regions(ctx)
		if err == nil && (list.Active != region.Name || list.Switch != nil) {
			return fmt.Errorf("the regions are %+v", list)
		}
		return err
	})
}

// checkHealth requires that exactly the active region is in sync, that moves have ended, and that status names no present problem.
func (b *scheduleBed) checkHealth() error {
	for _, p := range b.all() {
		if !p.Running() {
			b.t.Fatalf("%s has exited: %s", p.Computer.Name, cluster.Tail(p.Log()))
		}
	}
	if err := b.checkActive(b.active); err != nil {
		return err
	}
	return b.ask(b.active, func(ctx context.Context, admin *adminapi.Client) error {
		for i, nodes := range b.active.Groups {
			g, err := admin.Group(ctx, uint32(i+1))
			if err != nil {
				return err
			}
			for _, m := range g.Members {
				isActive := slices.ContainsFunc(nodes, func(p *cluster.Process) bool { return p.Computer.Name == m.ID })
				if m.InSync != isActive || m.Restarted || m.State != "serving" {
					return fmt.Errorf("group %d has the member %+v", g.ID, m)
				}
			}
		}
		diagnosis, err := admin.Problems(ctx)
		if err != nil {
			return err
		}
		for _, problem := range diagnosis.Problems {
			if !slices.Contains(pastEventCodes, problem.Code) {
				return fmt.Errorf("status reports %+v", problem)
			}
		}
		return workload.CheckNoMoves(ctx, admin)
	})
}

// pastEventCodes are the problems that record an event until an operator has dealt with it.
var pastEventCodes = []string{"lost_writes", "lost_changes", "move_failed", "reshard_failed"}
