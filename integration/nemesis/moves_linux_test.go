package nemesis

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var moves = flag.Int("moves", 6, "how many moves TestMoves completes, each with a fault")

const (
	movesOfRound = 100
	// staleGrace is how long a source keeps its copy. Some namespaces return to a group that still has it, and some after the drop.
	staleGrace = time.Second
	// dropWait is how long a strike waits for its step after the move has ended. Another fault may have killed the node that would log it.
	dropWait = staleGrace + 4*time.Second
)

// TestMoves moves namespaces back and forth between two groups, while clients of all six data nodes work in them. Each move gets a random
// fault at a random step. The namespaces move independently, so faults overlap, and hit the other moves too.
//
// After each round the clients' replies are checked as in TestNemesis, and all nodes must have the same digest of the data that no client
// changes. At the end only the owner of a namespace has rows of it, and the counters of every store agree with its rows.
//
// The seed fixes each namespace's sequence of faults, but not how the sequences interleave.
func TestMoves(t *testing.T) {
	if !apart(t) {
		return
	}
	r := newMoveRun(t, seeded(t))
	defer r.report()
	r.replaceMovers(0)
	for round := 0; r.struck < *moves; round++ {
		r.round(round, min(r.struck+movesOfRound, *moves))
		if t.Failed() {
			t.Fatalf("-seed %d, round %d", *seed, round)
		}
	}
	r.awaitComparisons()
	r.checkOwners(r.movers)
}

// moveRun is the state of TestMoves or TestSplits.
type moveRun struct {
	*cluster
	rng       *rand.Rand // Only the test's goroutine uses it.
	movers    []*mover
	observer  observer
	splitting bool // begun and struck count splits instead of moves.

	mu       sync.Mutex
	lostDisk map[uint32]bool   // the groups in which a disk has lost data in this round
	begun    int               // moves that are running, or were completed with their fault
	struck   int               // moves that were completed with their fault
	beside   int               // moves that were completed with their fault between splits
	missed   int               // moves that were completed without, because their step was not seen
	aborted  int               // attempts
	ended    map[string]int    // requests, by their final state
	counts   map[[2]string]int // faults, by their name or victim, and their step
}

// mover is a tenant that keeps moving.
type mover struct {
	*tenant
	id       uint64
	shards   []shard
	current  int    // the index of the shard that moves or splits
	digest   string // of its fixed data
	rng      *rand.Rand
	strikes  []strike
	requests int
}

func (m *mover) owner() uint32 { return m.shards[m.current].group }

func newMoveRun(t *testing.T, rng *rand.Rand) *moveRun {
	r := &moveRun{
		cluster: newClusterOf(t, 2, []string{"--delete-grace", staleGrace.String()}, []string{"--flush-grace", "5s"}), rng: rng,
		observer: observer{breakpoints: map[uint64]*breakpoint{}, primary: map[uint32]*process{}}, ended: map[string]int{}, counts: map[[2]string]int{},
	}
	for _, p := range r.data {
		p.disk.onLog.Store(new(func(line string) { r.observer.onLog(p, line) }))
	}
	r.awaitInSync()
	return r
}

// replaceMovers creates the namespaces that take part from a round on.
func (r *moveRun) replaceMovers(round int) {
	r.movers = nil
	// The last two levels may lose no write at all, so they get more of the moves.
	for i, durability := range slices.Concat(durabilities, durabilities[2:]) {
		m := &mover{rng: rand.New(rand.NewPCG(r.rng.Uint64(), 5))}
		m.tenant = r.newTenantIn(uint32(1+i%2), fmt.Sprint(durability, "-", round, "-", i), durability)
		if m.strikes = strikes(m.name); !slices.ContainsFunc(m.strikes, func(s strike) bool { return !s.disk }) {
			r.t.Fatalf("-only %q must match a fault that loses no data on a disk, because those are limited in each round", *only)
		}
		n := r.namespace(m.name)
		m.id, m.shards = n.ID, shardsOf(n)
		r.writeFixedData(m)
		r.movers = append(r.movers, m)
	}
}

func (c *cluster) namespace(name string) (n adminapi.Namespace) {
	c.t.Helper()
	c.wait("record of "+name, func(ctx context.Context) error {
		return c.admin(ctx, func(ctx context.Context, a *adminapi.Client) (err error) {
			n, err = a.Namespace(ctx, name)
			return err
		})
	})
	return n
}

// awaitInSync waits until every data node serves, and could take over in its group.
func (c *cluster) awaitInSync() {
	c.t.Helper()
	for id := range groupOf(len(c.machines)) {
		c.wait("group with all nodes in sync", func(ctx context.Context) error {
			return c.admin(ctx, func(ctx context.Context, a *adminapi.Client) error {
				g, err := a.Group(ctx, id+1)
				behind := func(m adminapi.GroupMember) bool { return !m.InSync || m.Restarted || m.State != "serving" }
				if err == nil && (len(g.Members) < size || g.Failover != adminapi.FailoverOn || slices.ContainsFunc(g.Members, behind)) {
					err = fmt.Errorf("the group is %+v", g)
				}
				return err
			})
		})
	}
}

// round runs clients and moves until goal moves have been completed since the test began. It then repairs everything, and checks the results.
func (r *moveRun) round(number, goal int) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var working, moving sync.WaitGroup
	defer working.Wait()
	defer cancel()
	changes, began := r.watchPrimary(ctx, &working), r.now()
	r.wait("roles of the nodes", func(ctx context.Context) error { return r.observer.poll(ctx, r.cluster) })
	working.Go(func() {
		for retry.Sleep(ctx, 200*time.Millisecond); ctx.Err() == nil; retry.Sleep(ctx, 200*time.Millisecond) {
			_ = r.observer.poll(ctx, r.cluster) // The next poll makes up for one that fails.
		}
	})
	r.lostDisk = map[uint32]bool{}
	for _, m := range r.movers {
		r.startClients(ctx, &working, m.tenant, number)
		moving.Go(func() {
			for !r.t.Failed() && r.reserveMove(goal) {
				r.moveWithFault(m)
			}
		})
	}
	moving.Wait()
	r.heal()
	var exposed exposure
	if len(r.lostDisk) > 0 {
		exposed.powerCut = span{began, r.now()}
	}
	for _, m := range r.movers {
		if err := r.writable(m.tenant); err != nil {
			r.t.Fatalf("-seed %d, round %d: no write in %s %v after everything was repaired: %v\n%s", *seed, number, m.name, *recovery, err, r.diagnosis())
		}
	}
	r.awaitInSync()
	for _, m := range r.movers {
		r.newLedgerClient(m.tenant, "last", 1+number%len(r.machines), number, r.rng).runEach()
	}
	cancel()
	working.Wait()
	exposed.changes = changes()
	r.t.Logf("round %d: %d completed after %v, %d changes of a primary in this round", number, r.struck, r.now().Round(time.Second), len(exposed.changes))
	for _, m := range r.movers {
		r.check(number, m.tenant, func(s step) bool { return exposed.mayLose(m.durability, span{s.call, s.end}) })
		r.checkLedger(number, m.tenant, func(o operation) bool { return !exposed.mayLose(m.durability, span{o.call, o.end}) })
		r.checkFixedData(m)
		r.flushWorkloads(m.tenant)
	}
	r.checkCopies()
}

// startClients starts a tenant's clients. The ledger's clients stay with three random nodes, of which at least one is in each group.
func (r *moveRun) startClients(ctx context.Context, working *sync.WaitGroup, t *tenant, round int) {
	t.history, t.ledger = map[string][]step{}, nil
	for i := range clientsOfTenant {
		w := r.newWorker(t, i, round, r.rng)
		working.Go(func() { w.run(ctx, 80*time.Millisecond) })
	}
	for i, machine := range []int{r.rng.IntN(size), size + r.rng.IntN(size), r.rng.IntN(2 * size)} {
		l := r.newLedgerClient(t, fmt.Sprint(i), machine+1, round, r.rng)
		working.Go(func() { l.run(ctx, 80*time.Millisecond) })
	}
}

// reserveMove reports whether the round needs another move, and counts it if so.
func (r *moveRun) reserveMove(goal int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.begun == goal {
		return false
	}
	r.begun++
	return true
}

// moveWithFault moves a shard to the other group or splits it, and injects one fault on the way.
func (r *moveRun) moveWithFault(m *mover) {
	split, change := r.chooseShard(m), r.move
	if split {
		change = r.split
	}
	s, source := r.chooseStrike(m), m.owner()
	b := r.observer.setBreakpoint(m.id, s.step)
	resume := sync.OnceFunc(func() { close(b.resume) })
	moved, stopWaiting := context.WithCancel(r.t.Context())
	defer stopWaiting()
	var moving sync.WaitGroup
	moving.Go(func() {
		if err := change(m); err != nil {
			r.t.Errorf("%s, with the fault %v: %v", m.name, s, err)
		}
		time.AfterFunc(dropWait, stopWaiting)
	})
	hit := false
	select {
	case <-moved.Done():
	case <-b.reached:
		hit = true
		r.inject(m, s, source, resume)
	}
	resume()
	moving.Wait()

	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.t.Failed():
	case hit && r.splitting && !split:
		r.begun--
		r.beside++
	case hit:
		r.struck++
		r.counts[[2]string{s.name, s.step}]++
		r.counts[[2]string{"on the " + string(s.victim), s.step}]++
	default:
		r.begun--
		if r.missed++; r.missed > 10+r.struck/4 {
			r.t.Errorf("%d moves have missed their step, the last one %q: has a log message changed?", r.missed, s.step)
		}
	}
}

// chooseStrike draws the fault of a namespace's next move. In a round, at most one disk of each group loses data.
func (r *moveRun) chooseStrike(m *mover) strike {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		s := m.strikes[m.rng.IntN(len(m.strikes))]
		group := m.owner()
		if s.victim == targetPrimary || s.victim == targetReplica {
			group = otherGroup(group)
		}
		if !s.disk || !r.lostDisk[group] {
			if s.disk {
				r.lostDisk[group] = true
			}
			return s
		}
	}
}

// inject runs a fault while the move waits at its breakpoint. One fault in four begins a few milliseconds after the move has resumed, so that
// faults also strike between the steps.
func (r *moveRun) inject(m *mover, s strike, source uint32, resume func()) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*failoverTime)
	defer cancel()
	f := &trouble{cluster: r.cluster, ctx: ctx, rng: rand.New(rand.NewPCG(m.rng.Uint64(), 2)), begun: resume}
	f.long, f.victim = faultDuration(f.rng), r.observer.machineOf(s.victim, source, f.rng)
	if f.rng.IntN(4) == 0 {
		resume()
		retry.Sleep(ctx, time.Duration(f.rng.IntN(10_000))*time.Microsecond)
	}
	r.t.Logf("%v: namespace %d from group %d: %v, on machine %d, for %v", r.now().Round(time.Millisecond), m.id, source, s, f.victim, f.long.Round(time.Millisecond))
	s.begin(f)
}

// move requests a move to the other group until one is done. Faults may make a request fail, and one of them cancels it.
func (r *moveRun) move(m *mover) error {
	target, id := otherGroup(m.owner()), m.shards[m.current].id
	for m.owner() != target && !r.t.Failed() {
		m.requests++
		key := adminapi.WithIdempotencyKey(fmt.Sprintf("request-%d-to-move-%s", m.requests, m.name))
		var move adminapi.Move
		if err := r.pollAdmin(func(ctx context.Context, a *adminapi.Client) error {
			out, err := a.MoveNamespace(ctx, m.name, adminapi.MoveNamespace{To: target}, key, adminapi.WithShard(id))
			move = out.Move
			return err
		}); err != nil {
			return fmt.Errorf("request the move: %w", err)
		}
		r.observer.reach(m.id, queued)
		for request, deadline := move.Revision, time.Now().Add(2*readyWait); move.Revision != request || !move.Ended(); {
			retry.Sleep(r.t.Context(), 3*pollEvery)
			if err := r.pollAdmin(func(ctx context.Context, a *adminapi.Client) (err error) {
				move, err = a.ShardMoveStatus(ctx, m.name, id)
				return err
			}); err != nil || time.Now().After(deadline) {
				return fmt.Errorf("the move doesn't end: %+v, %w", move, err)
			}
		}
		if r.countRequest(m, move.State, move.Attempts, move.Error); move.State == adminapi.MoveDone {
			m.shards[m.current].group = target
		}
	}
	return nil
}

// countRequest records how a move or reshard has ended.
func (r *moveRun) countRequest(m *mover, state string, attempts uint32, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended[state]++
	r.aborted += int(attempts)
	switch state {
	case adminapi.MoveDone:
		r.aborted--
	case adminapi.MoveFailed:
		r.t.Logf("a request of %s has failed after %d attempts: %s", m.name, attempts, why)
		if strings.Contains(why, "doesn't belong to its shard") { // No fault explains that, and no further request would succeed.
			r.t.Fail()
		}
	}
}

// pollAdmin retries an admin API request for as long as -recovery allows.
func (c *cluster) pollAdmin(f func(context.Context, *adminapi.Client) error) error {
	return c.within(*recovery, func(ctx context.Context) error {
		err := c.admin(ctx, f)
		if err != nil {
			retry.Sleep(ctx, 5*pollEvery) // Each try has asked every metadata node.
		}
		return err
	})
}

// report logs the totals, and the faults by kind, victim and step.
func (r *moveRun) report() {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	for _, step := range moveSteps {
		fmt.Fprint(w, "\t", step.name)
	}
	fmt.Fprintln(w, "\tall")
	rows := map[string]int{}
	for key, n := range r.counts {
		rows[key[0]] += n
	}
	for _, row := range slices.Sorted(maps.Keys(rows)) {
		fmt.Fprint(w, row)
		for _, step := range moveSteps {
			fmt.Fprint(w, "\t", r.counts[[2]string{row, step.name}])
		}
		fmt.Fprint(w, "\t", rows[row], "\n")
	}
	_ = w.Flush() // A strings.Builder doesn't fail.
	done := fmt.Sprint(r.struck, " moves")
	if r.splitting {
		done = fmt.Sprintf("%d splits and %d moves", r.struck, r.beside)
	}
	r.t.Logf("after %v: %s completed with a fault, %d without; %d attempts aborted; requests %v; %d changes of the metadata leader\n%s",
		r.now().Round(time.Second), done, r.missed, r.aborted, r.ended, r.observer.elections, table.String())
}
