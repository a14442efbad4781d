package nemesis

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
	auditlog "github.com/atolldb/atoll/rpc/audit"
)

// To run the nemesis for a chosen time:
//
//	ATOLL_LONG=1 go test ./integration/nemesis -run TestNemesis -seed 0 -duration 3h -clocks -timeout 0 -v
var (
	duration = flag.Duration("duration", 36*time.Second, "how long TestNemesis goes on")
	seed     = flag.Uint64("seed", 1, "of TestNemesis and TestMoves; 0: a random one")
	longest  = flag.Duration("longest", 0, "of a fault; 0: as long as -duration lets it be, up to 30s")
	recovery = flag.Duration("recovery", readyWait, "after all faults are over, writes have to go on in this time; 10s holds on an idle machine")
	only     = flag.String("only", "", "only faults whose name contains this; TestMoves names them STEP,VICTIM,FAULT")
)

// TestNemesis injects random faults into a cluster's machines, processes and links while clients work at each durability level. After each
// round it repairs everything, and checks the clients' replies against the final data. Replicas continuously compare their rows with the
// primary's, and any difference fails the test.
func TestNemesis(t *testing.T) {
	if !apart(t) {
		return
	}
	rng := seeded(t)
	c := newCluster(t, "--compare-rate", "8MiB") // eight ranges a second
	tenants := c.newTenants()
	if *longest == 0 {
		*longest = min(30*time.Second, *duration/4)
	}
	began := time.Now()
	for round := 0; round == 0 || time.Since(began) < *duration; round++ {
		c.round(round, rng, tenants)
		if t.Failed() {
			t.Fatalf("-seed %d, round %d", *seed, round)
		}
	}
}

// seeded returns the random source that -seed selects.
func seeded(t *testing.T) *rand.Rand {
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("-seed %d", *seed)
	return rand.New(rand.NewPCG(*seed, 1))
}

// durabilities lists all durability levels of a namespace.
var durabilities = []string{"async", "local", "replicated", "durable"}

// newTenants makes a namespace of each durability.
func (c *cluster) newTenants() (tenants []*tenant) {
	c.t.Helper()
	for _, d := range durabilities {
		tenants = append(tenants, c.newTenant(d, d))
	}
	return tenants
}

func (c *cluster) newTenant(name, durability string) *tenant {
	c.t.Helper()
	return c.newTenantIn(1, name, durability)
}

func (c *cluster) newTenantIn(group uint32, name, durability string) *tenant {
	c.t.Helper()
	t := &tenant{name: name, durability: durability}
	c.wait(name+" namespace", func(context.Context) (err error) { // a new cluster may refuse at first
		t.token, err = c.create(group, name, durability)
		return err
	})
	return t
}

// create creates a namespace, waits up to 4 s for the nodes to apply it, and returns its token.
func (c *cluster) create(group uint32, name, durability string) (token string, err error) {
	err = c.admin(c.t.Context(), func(ctx context.Context, a *adminapi.Client) error {
		out, err := a.CreateNamespace(ctx, adminapi.CreateNamespace{Name: name, Durability: durability, Group: group, Token: &adminapi.CreateToken{}},
			adminapi.WithIdempotencyKey("the-creation-of-"+name), adminapi.WaitApplied(4*time.Second))
		if err == nil {
			token = out.Token.Secret
		}
		return err
	})
	return token, err
}

// now returns the time since the cluster's start, which is the clock of all histories.
func (c *cluster) now() time.Duration { return time.Since(c.began) }

// round runs clients and faults, repairs everything, and checks the results.
func (c *cluster) round(number int, rng *rand.Rand, tenants []*tenant) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var working sync.WaitGroup
	defer working.Wait()
	defer cancel()
	changes := c.watchPrimary(ctx, &working)
	for _, t := range tenants {
		t.history, t.ledger = map[string][]step{}, nil
		for i := range clientsOfTenant {
			w := c.newWorker(t, i, number, rng)
			working.Go(func() { w.run(ctx, 10*time.Millisecond) })
		}
		for _, m := range c.machines {
			l := c.newLedgerClient(t, fmt.Sprint(m.number), m.number, number, rng)
			working.Go(func() { l.run(ctx, 20*time.Millisecond) })
		}
	}
	var secrets []*secret
	working.Go(func() { secrets = c.changeSecrets(ctx, number) })
	var exposed exposure
	at, err := c.copied(tenants[0], fmt.Sprint("before-", number))
	if err != nil {
		c.t.Errorf("round %d: the replicas don't follow: %v", number, err)
	}
	before := span{at, c.now()}
	lostPages := c.trouble(number, rng)
	c.heal()
	healed := c.now()
	for _, t := range tenants {
		if err := c.writable(t); err != nil {
			c.t.Fatalf("-seed %d, round %d: no %s write %v after everything was mended: %v", *seed, number, t.durability, *recovery, err)
		}
	}
	recovered := c.now() - healed
	if lostPages {
		exposed.powerCut = span{before.to, healed}
	}
	if at, err = c.copied(tenants[0], fmt.Sprint("after-", number)); err != nil {
		c.t.Fatalf("-seed %d, round %d: the replicas don't follow afterwards: %v", *seed, number, err)
	}
	exposed.copies = []span{before, {at, c.now()}}
	for _, t := range tenants {
		c.newLedgerClient(t, "last", 1+number%size, number, rng).runEach()
	}
	c.awaitComparisons()
	cancel()
	working.Wait()
	exposed.changes = changes()
	c.checkSecrets(number, secrets)
	c.t.Logf("round %d: writes go on after %v, %d changes of the primary", number, recovered.Round(time.Millisecond), len(exposed.changes))
	for _, t := range tenants {
		c.check(number, t, func(s step) bool { return exposed.mayLose(t.durability, span{s.call, s.end}) })
		c.checkLedger(number, t, func(o operation) bool { return !exposed.mayLose(t.durability, span{o.call, o.end}) })
	}
	c.checkCopies()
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
// those made while no poll succeeds. The returned function lists when they happened; call it after the polling is over.
func (c *cluster) watchPrimary(ctx context.Context, working *sync.WaitGroup) func() []span {
	var changes []span
	var revision uint64        // revision of the last audit record read
	var polledAt time.Duration // when the last successful poll began
	poll := func(ctx context.Context) error {
		return c.admin(ctx, func(ctx context.Context, a *adminapi.Client) error {
			began := c.now()
			records, err := a.Audit(ctx, adminapi.AuditFilter{After: revision})
			if err != nil {
				return err
			}
			for _, r := range records {
				if slices.ContainsFunc(r.Changes, func(f auditlog.FieldChange) bool { return f.Record == "group" && f.Field == "primary" }) {
					changes = append(changes, span{polledAt, c.now()})
				}
				revision = r.Revision
			}
			polledAt = began
			return nil
		})
	}
	c.wait("audit", poll)
	changes = nil // They belong to earlier rounds.
	working.Go(func() {
		for ctx.Err() == nil {
			_ = poll(ctx) // The next poll makes up for one that fails.
			retry.Sleep(ctx, 200*time.Millisecond)
		}
	})
	return func() []span {
		c.wait("audit", poll)
		return changes
	}
}

// writable waits until a write to the tenant's namespace succeeds.
func (c *cluster) writable(t *tenant) error {
	return c.within(*recovery, func(ctx context.Context) error {
		r := c.redis(c.machines[0].number, t.token)
		defer r.Close()
		return r.Set(ctx, "probe", "x", 0).Err()
	})
}

// copied writes a marker and waits until every node has it. All writes acknowledged before the returned time are then on every node, unless
// they were lost earlier.
func (c *cluster) copied(t *tenant, mark string) (at time.Duration, err error) {
	err = c.within(readyWait, func(ctx context.Context) error {
		at = c.now()
		r := c.redis(c.machines[0].number, t.token)
		defer r.Close()
		return r.Set(ctx, "mark", mark, 0).Err()
	})
	for _, m := range c.machines {
		if err != nil {
			return at, err
		}
		err = c.within(2*readyWait, func(ctx context.Context) error {
			r := c.redis(m.number, t.token)
			defer r.Close()
			got, err := r.Get(ctx, "mark").Result()
			if err == nil && got != mark {
				err = fmt.Errorf("machine %d has %q", m.number, got)
			}
			return err
		})
	}
	return at, err
}

// check compares a tenant's histories with what the nodes have. Only steps for which mayLose is true may be undone, and
// all other steps must be linearizable.
func (c *cluster) check(round int, t *tenant, mayLose func(step) bool) {
	texts := c.agreed(t)
	writes, gone, unchecked := 0, 0, 0
	for key, history := range t.history {
		final := texts[key]
		for _, s := range history {
			if s.acknowledged() {
				writes++
			}
		}
		absent := missing(history, final)
		gone += len(absent)
		for _, s := range absent {
			if !mayLose(s) {
				c.t.Errorf("round %d, %s: lost: %v; the text is %q", round, t.name, s, final)
			}
		}
		if s, bad := undone(history, final); bad && t.guaranteed() {
			c.t.Errorf("round %d, %s: shown and then undone: %v; the text is %q", round, t.name, s, final)
		}
		at := c.now()
		switch linearizable(append(survivors(history, final, mayLose), step{kind: reads, key: key, text: final, call: at, end: at + 1}), 10*time.Second) {
		case porcupine.Illegal:
			c.t.Errorf("round %d, %s: the history of %s is in no order:\n%s", round, t.name, key, describe(history, final))
		case porcupine.Unknown:
			unchecked++
		}
	}
	c.t.Logf("round %d, %s: %d acknowledged writes to %d keys, %d lost, %d histories too long to check", round, t.name, writes, len(t.history), gone, unchecked)
}

func describe(history []step, final string) string {
	slices.SortFunc(history, func(a, b step) int { return int(a.call - b.call) })
	var out strings.Builder
	for _, s := range history {
		fmt.Fprintln(&out, s)
	}
	return out.String() + "in the end " + final
}

// agreed waits until all nodes have the same keys and values, and returns them. It fails the test if they don't converge.
func (c *cluster) agreed(t *tenant) map[string]string {
	var all []map[string]string
	err := c.within(readyWait, func(ctx context.Context) error {
		all = nil
		for _, m := range c.machines {
			r := c.redis(m.number, t.token)
			defer r.Close()
			texts := map[string]string{}
			keys, err := r.Keys(ctx, "*").Result()
			if err != nil {
				return err
			}
			for _, key := range keys {
				if texts[key], err = r.Get(ctx, key).Result(); err != nil {
					return err
				}
			}
			all = append(all, texts)
			for key, text := range texts {
				if all[0][key] != text || len(all[0]) != len(texts) {
					return fmt.Errorf("machines 1 and %d differ in %s, with %d and %d keys: %q and %q", m.number, key, len(all[0]), len(texts), all[0][key], text)
				}
			}
		}
		return nil
	})
	if err != nil {
		c.t.Errorf("%s: %v", t.name, err)
	}
	if len(all) == 0 {
		return nil
	}
	return all[0]
}
