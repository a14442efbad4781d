package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

var switchovers = flag.Int("switchovers", 6, "planned promotions in TestSwitchovers")

// workload is the clients' traffic in one namespace during switchovers. No client retries after an error.
type workload struct {
	t       *testing.T
	ctx     context.Context
	slowest []atomic.Int64 // The slowest command of each counter since the last switchover, in nanoseconds.
	mu      sync.Mutex
	errors  []error
	popped  map[string]int
	pushed  atomic.Int64
	sums    []atomic.Int64 // The transactions that were acknowledged to each node's client.
	nils    atomic.Int64   // The transactions that WATCH aborted.
	stopped atomic.Bool    // Set once every push has been answered and no more will be sent.
}

func (w *workload) failed(what string, err error) bool {
	if err == nil {
		return false
	}
	if w.ctx.Err() == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.errors = append(w.errors, fmt.Errorf("%s: %w", what, err))
	}
	return true
}

// count increments its own key and checks each reply, which would reveal a lost or a repeated write.
func (w *workload) count(i int, c *redis.Client) {
	for n := int64(1); w.ctx.Err() == nil; n++ {
		began := time.Now()
		got, err := c.Incr(w.ctx, fmt.Sprint("counter:", i)).Result()
		if w.failed("INCR", err) {
			return
		}
		if took := int64(time.Since(began)); took > w.slowest[i].Load() {
			w.slowest[i].Store(took)
		}
		if got != n {
			w.failed("INCR", fmt.Errorf("the reply is %d, want %d", got, n))
			return
		}
	}
}

// transact increments a key that all nodes' clients share, by a read-modify-write under WATCH.
func (w *workload) transact(i int, c *redis.Client) {
	for w.ctx.Err() == nil {
		err := c.Watch(w.ctx, func(tx *redis.Tx) error {
			n, err := tx.Get(w.ctx, "sum").Int64()
			if err != nil && !errors.Is(err, redis.Nil) {
				return err
			}
			_, err = tx.TxPipelined(w.ctx, func(p redis.Pipeliner) error {
				p.Set(w.ctx, "sum", n+1, 0)
				return nil
			})
			return err
		}, "sum")
		switch {
		case errors.Is(err, redis.TxFailedErr):
			w.nils.Add(1)
		case w.failed("WATCH, GET, EXEC", err):
			return
		default:
			w.sums[i].Add(1)
		}
	}
}

// confirm runs WAIT after each write, which a switchover must not break. The client must have a single connection.
func (w *workload) confirm(i int, conn *redis.Client) {
	for w.ctx.Err() == nil {
		if w.failed("SET", conn.Set(w.ctx, fmt.Sprint("confirmed:", i), "x", 0).Err()) || w.failed("WAIT", conn.Wait(w.ctx, 1, 0).Err()) {
			return
		}
	}
}

func (w *workload) push(i int, c *redis.Client) {
	for n := 0; w.ctx.Err() == nil; n++ {
		if w.failed("RPUSH", c.RPush(w.ctx, "queue", fmt.Sprint(i, ":", n)).Err()) {
			return
		}
		w.pushed.Add(1)
	}
}

// pop pops elements until BLPOP times out after the pushing clients have stopped.
func (w *workload) pop(c *redis.Client) {
	for {
		last := w.stopped.Load()
		got, err := c.BLPop(context.Background(), time.Second, "queue").Result()
		switch {
		case errors.Is(err, redis.Nil):
			if last {
				return
			}
		case err != nil:
			w.mu.Lock()
			w.errors = append(w.errors, fmt.Errorf("BLPOP: %w", err))
			w.mu.Unlock()
			return
		default:
			w.mu.Lock()
			w.popped[got[1]]++
			w.mu.Unlock()
		}
	}
}

// awaitRare blocks one client of each node on its own empty list. The returned function pushes one element to each list, and waits until
// it is popped. This covers clients that are blocked during a promotion, which the busy queue seldom has.
func (w *workload) awaitRare(clients []*redis.Client) (serve func()) {
	var waiting sync.WaitGroup
	for i, c := range clients {
		waiting.Go(func() { w.failed("BLPOP of a rare element", c.BLPop(w.ctx, 0, fmt.Sprint("rare:", i)).Err()) })
	}
	return func() {
		for i, c := range clients {
			cluster.Must(w.t, c.RPush(w.ctx, fmt.Sprint("rare:", i), "x").Err())
		}
		late := time.AfterFunc(cluster.ReadyWait, func() {
			for _, c := range clients {
				_ = c.Close() // This makes the BLPOP fail.
			}
		})
		defer late.Stop()
		waiting.Wait()
	}
}

// TestSwitchovers rotates the primary around a group of three while clients of all nodes write, pop and run transactions. No client may
// see an error, and no command may be lost or executed twice. The test logs the slowest command during a promotion, as its cost to
// clients.
func TestSwitchovers(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	g := cluster.StartGroup(t, 3)
	meta, nodes, ids := g.Meta, g.Nodes, g.IDs
	token := meta.CreateNamespace("tenant")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w := &workload{t: t, ctx: ctx, popped: map[string]int{}, slowest: make([]atomic.Int64, len(nodes)), sums: make([]atomic.Int64, len(nodes))}
	var all, pops sync.WaitGroup
	var clients []*redis.Client
	for i, n := range nodes {
		c := n.Redis(token)
		clients = append(clients, c)
		all.Go(func() { w.count(i, c) })
		all.Go(func() { w.transact(i, c) })
		single := once(n, token)
		all.Go(func() { w.confirm(i, single) })
		all.Go(func() { w.push(i, c) })
		pops.Go(func() { w.pop(c) })
	}
	var costs []time.Duration
	for round := range *switchovers {
		serve := w.awaitRare(clients)
		time.Sleep(100 * time.Millisecond) // Let the clients run undisturbed briefly.
		for i := range w.slowest {
			w.slowest[i].Store(0)
		}
		meta.Promote(ids[(round+1)%len(ids)])
		before := w.pushed.Load()
		cluster.WaitFor(t, func() bool { return w.pushed.Load() > before+10 || w.told() })
		serve()
		for i := range w.slowest {
			costs = append(costs, time.Duration(w.slowest[i].Load()))
		}
	}
	cancel()
	all.Wait()
	w.stopped.Store(true)
	pops.Wait()
	for _, err := range w.errors {
		t.Error(err)
	}
	// A transaction that was in flight at the end may have been executed.
	sum, err := nodes[0].Redis(token).Get(t.Context(), "sum").Int64()
	cluster.Must(t, err)
	told := int64(0)
	for i := range w.sums {
		told += w.sums[i].Load()
	}
	if sum < told || sum > told+int64(len(nodes)) {
		t.Errorf("the sum is %d after %d transactions", sum, told)
	}
	for id, n := range w.popped {
		if n > 1 {
			t.Errorf("%s was popped %d times", id, n)
		}
	}
	if n := int64(len(w.popped)); n < w.pushed.Load() || n > w.pushed.Load()+int64(len(nodes)) {
		t.Errorf("%d elements were popped of %d", n, w.pushed.Load())
	}
	slices.Sort(costs)
	at := func(share float64) time.Duration {
		return costs[int(share*float64(len(costs)-1))].Round(100 * time.Microsecond)
	}
	t.Logf("%d promotions; a client's slowest command in each: p50 %v, p90 %v, p99 %v, worst %v; %d transactions, %d ended by a changed key; %d elements",
		*switchovers, at(0.5), at(0.9), at(0.99), at(1), told, w.nils.Load(), w.pushed.Load())
}

// told reports whether any client has seen an error.
func (w *workload) told() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.errors) > 0
}
