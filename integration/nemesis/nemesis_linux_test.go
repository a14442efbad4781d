package nemesis

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/rpc/adminapi"
	auditlog "github.com/atolldb/atoll/rpc/audit"
)

// To run the nemesis for a chosen time:
//
//	ATOLL_LONG=1 go test ./integration/nemesis -run TestNemesis -seed 0 -duration 3h -clocks -timeout 0 -v
var (
	duration = flag.Duration("duration", 0, "how long TestNemesis and TestMoves go on; 0 lets the tier decide")
	seed     = flag.Uint64("seed", 1, "of TestNemesis and TestMoves; 0: a random one")
	longest  = flag.Duration("longest", 0, "of a fault; 0: as long as -duration lets it be, up to 30s")
	recovery = flag.Duration("recovery", readyWait, "after all faults are over, writes have to go on in this time; 10s holds on an idle machine")
	only     = flag.String("only", "", "only faults whose name contains this")
)

// TestNemesis injects random faults into a cluster's machines, processes and links while clients work at each durability level. After each
// round it repairs everything, and checks the clients' replies against the final data. Replicas continuously compare their rows with the
// primary's, and any difference fails the test.
func TestNemesis(t *testing.T) {
	if !apart(t) {
		return
	}
	rng := seeded(t)
	c := newCluster(t, 1)
	c.rounds(func(number int, _ []*workload.Tenant) bool { return c.trouble(number, rng) })
}

// seeded returns the random source that -seed selects.
func seeded(t *testing.T) *rand.Rand {
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("-seed %d", *seed)
	return rand.New(rand.NewPCG(*seed, 1))
}

// disturbance injects the faults of a round, and reports whether a disk has lost data.
type disturbance func(round int, tenants []*workload.Tenant) (lostPages bool)

// rounds runs at least one round, and more until -duration is over.
func (c *cluster) rounds(disturb disturbance) {
	*duration = cmp.Or(*duration, 36*time.Second)
	*longest = cmp.Or(*longest, min(30*time.Second, *duration/4))
	began := time.Now()
	for number := 0; number == 0 || time.Since(began) < *duration; number++ {
		c.round(number, disturb)
		if c.t.Failed() {
			c.t.Fatalf("-seed %d, round %d", *seed, number)
		}
	}
}

// create creates a namespace in the first group, and returns its token.
func (c *cluster) create(name string, durability workload.Durability) (token string) {
	c.t.Helper()
	request := adminapi.CreateNamespace{Name: name, Durability: durability.String(), Group: 1, Token: &adminapi.CreateToken{}}
	c.change("create "+name, func(ctx context.Context, a *adminapi.Client, once adminapi.Option) error {
		out, err := a.CreateNamespace(ctx, request, once, adminapi.WaitApplied(4*time.Second))
		if err == nil {
			token = out.Token.Secret
		}
		return err
	})
	return token
}

// change retries a metadata change with an idempotency key until it succeeds.
func (c *cluster) change(what string, f func(context.Context, *adminapi.Client, adminapi.Option) error) {
	c.t.Helper()
	c.must(c.admins.Retry(readyWait, func(ctx context.Context, a *adminapi.Client) error {
		return f(ctx, a, adminapi.WithIdempotencyKey("idempotent: "+what))
	}))
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("-seed %d: %v", *seed, err)
	}
}

func (c *cluster) endpoints() (list []workload.Endpoint) {
	for _, p := range c.data {
		list = append(list, workload.Endpoint{Node: p.id(), Addr: addressOf(p.on.number) + ":6379"})
	}
	return list
}

// awaitInSync waits until every data node serves, and could take over in its group.
func (c *cluster) awaitInSync() {
	c.t.Helper()
	for id := range groupOf(len(c.machines)) {
		c.must(c.admins.Retry(readyWait, func(ctx context.Context, a *adminapi.Client) error { return workload.CheckInSync(ctx, a, id+1) }))
	}
}

// round runs clients and faults in new namespaces, repairs everything, and checks the results.
func (c *cluster) round(number int, disturb disturbance) {
	c.awaitInSync()
	var tenants []*workload.Tenant
	for durability := range workload.Durable + 1 {
		name := fmt.Sprint(durability, "-", number)
		tenant, err := workload.NewTenant(name, c.create(name, durability), durability, c.endpoints(), readyWait)
		c.must(err)
		tenants = append(tenants, tenant)
	}
	// The durable tenant was the last to write its fixed data, so every node has fsynced that of the others too.
	operator := &workload.Operator{
		Prefix: fmt.Sprint("made-", number, "-"), Admin: &c.admins, AdminToken: c.token, Endpoints: c.endpoints(),
		Pause: time.Second, Limit: *longest + readyWait,
	}
	exposures := c.underLoad(number, tenants, operator, disturb)
	found := operator.Check(readyWait)
	for _, tenant := range tenants {
		found = append(found, tenant.Check(c.endpoints(), exposures, readyWait)...)
		c.t.Log(tenant.Summary())
		c.change("delete "+tenant.Name, func(ctx context.Context, a *adminapi.Client, once adminapi.Option) error { // The disks are small.
			_, err := a.DeleteNamespace(ctx, tenant.Name, once)
			return err
		})
	}
	for _, v := range found[:min(len(found), 10)] {
		c.t.Errorf("round %d: %s", number, v.Text)
	}
	c.checkCopies()
}

// requestPause returns the mean pause between two requests. The load doesn't wait for replies, so it must stay below what the nodes can
// serve, which is far less with the race detector.
func requestPause() time.Duration {
	if programtest.Race() {
		return 10 * time.Millisecond
	}
	return time.Millisecond
}

// underLoad runs the clients until the cluster has recovered from the faults, and returns the losses that guarantee P4 permits.
func (c *cluster) underLoad(number int, tenants []*workload.Tenant, operator *workload.Operator, disturb disturbance) []workload.Exposure {
	load := workload.NewLoad(*seed+uint64(number), tenants, c.endpoints(), 3*time.Second)
	ctx, cancel := context.WithCancel(c.t.Context())
	var working sync.WaitGroup
	stop := func() {
		cancel()
		working.Wait()
		load.Close()
	}
	defer stop()
	lastChange := c.watchPrimary(ctx, &working)
	working.Go(func() { load.Run(ctx, requestPause()) })
	working.Go(func() {
		if err := operator.Run(ctx); err != nil {
			c.t.Error(err)
		}
	})
	c.must(load.DoEach(readyWait))
	unsafeFrom := time.Now()
	c.must(c.copied(tenants[workload.Durable].Token, "before the faults")) // Every node now has fsynced the earlier writes.
	lostPages := disturb(number, tenants)
	c.heal()
	var exposures []workload.Exposure
	if lostPages {
		exposures = append(exposures, workload.Exposure{From: unsafeFrom, To: time.Now(), Survives: workload.Local})
	}
	c.must(load.DoEach(*recovery))
	c.awaitInSync()
	c.awaitComparisons()
	stop()
	return append(exposures, workload.Exposure{From: unsafeFrom, To: lastChange().Add(workload.FailoverAfter), Survives: workload.Replicated})
}

// trouble runs one to three concurrent faults, and reports whether any of them loses data on a disk.
func (c *cluster) trouble(number int, rng *rand.Rand) (lostDisk bool) {
	ctx, cancel := context.WithTimeout(c.t.Context(), *longest+5*time.Second)
	defer cancel()
	var under sync.WaitGroup
	defer under.Wait()
	choice := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !strings.Contains(f.name, *only) || f.name == skew && !*clocks })
	count := 1 + rng.IntN(3)
	// Every eighth round, including the first, runs only lostTail. So even a short test covers a former primary that rolls back its last
	// writes without a restart. A concurrent fault could kill that primary first.
	if at := slices.IndexFunc(choice, func(f fault) bool { return f.name == lostTail }); number%8 == 0 && at >= 0 {
		choice, count = choice[at:at+1], 1
	}
	for range count {
		f := choice[rng.IntN(len(choice))]
		if f.disk && lostDisk {
			continue
		}
		lostDisk = lostDisk || f.disk
		at := &trouble{cluster: c, ctx: ctx, rng: rand.New(rand.NewPCG(rng.Uint64(), 2)), victim: 1 + rng.IntN(size)}
		at.long = 100*time.Millisecond + time.Duration(rng.Int64N(int64(*longest)))
		delay := time.Duration(rng.IntN(3000)) * time.Millisecond
		if g, err := c.group(ctx); (rng.IntN(3) > 0 || f.name == lostTail) && err == nil && c.node(g.Primary) != nil {
			at.victim = c.node(g.Primary).on.number
		}
		c.t.Logf("round %d: %s, on machine %d, for %v, in %v", number, f.name, at.victim, at.long.Round(time.Millisecond), delay)
		under.Go(func() {
			retry.Sleep(ctx, delay)
			f.begin(at)
		})
	}
	return lostDisk
}

// watchPrimary polls the audit for changes of the primary until the context ends. The audit has every change, also
// those made while no poll succeeds. The returned function says when the last one was seen; call it after the polling is over.
func (c *cluster) watchPrimary(ctx context.Context, working *sync.WaitGroup) func() time.Time {
	var lastChange time.Time
	var revision uint64 // revision of the last audit record read
	poll := func(ctx context.Context) error {
		return c.admins.Try(ctx, func(ctx context.Context, a *adminapi.Client) error {
			records, err := a.Audit(ctx, adminapi.AuditFilter{After: revision})
			if err != nil {
				return err
			}
			for _, r := range records {
				if slices.ContainsFunc(r.Changes, func(f auditlog.FieldChange) bool { return f.Record == "group" && f.Field == "primary" }) {
					lastChange = time.Now()
				}
				revision = r.Revision
			}
			return nil
		})
	}
	c.wait("audit", poll)
	lastChange = time.Time{} // It belongs to an earlier round.
	working.Go(func() {
		for ctx.Err() == nil {
			_ = poll(ctx) // The next poll makes up for one that fails.
			retry.Sleep(ctx, 200*time.Millisecond)
		}
	})
	return func() time.Time {
		c.wait("audit", poll)
		return lastChange
	}
}

// copied writes a marker and waits until every node has it. All writes acknowledged before the call are then on every node, unless
// they were lost earlier.
func (c *cluster) copied(token, mark string) error {
	err := c.within(readyWait, func(ctx context.Context) error {
		r := c.redis(c.machines[0].number, token)
		defer r.Close()
		return r.Set(ctx, "mark", mark, 0).Err()
	})
	for _, m := range c.machines {
		if err != nil {
			return err
		}
		err = c.within(2*readyWait, func(ctx context.Context) error {
			r := c.redis(m.number, token)
			defer r.Close()
			got, err := r.Get(ctx, "mark").Result()
			if err == nil && got != mark {
				err = fmt.Errorf("machine %d has %q", m.number, got)
			}
			return err
		})
	}
	return err
}
