package nemesis

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// To measure how long clients wait when the primary changes, run this on an idle machine:
//
//	ATOLL_LONG=1 go test ./integration/nemesis -run TestTimes -trials 200 -parallel 4 -timeout 0 -v
var trials = flag.Int("trials", 0, "of each kind in TestTimes")

// calm is the pause between two trials. A primary that takes over within failover_after (3 s) of the previous change must first wait for
// the earlier primary's leases to expire.
const calm = 4 * time.Second

// TestTimes logs how long failovers and switchovers take, and asserts only that writes resume. The times are meaningful only on an idle
// machine.
func TestTimes(t *testing.T) {
	sizetest.LongOnly(t)
	if *trials == 0 {
		t.Skip("-trials 200 measures")
	}
	for name, begin := range map[string]func(*trouble){
		"killed":  func(f *trouble) { f.nodeOn(f.data).kill() },
		"gone":    func(f *trouble) { f.gone() },
		"cut-off": func(f *trouble) { f.alone() },
	} {
		timeTrials(t, name, func(c *cluster, token string) (time.Duration, int) {
			defer c.heal()
			f := &trouble{cluster: c, ctx: t.Context(), victim: c.settledPrimary().on.number}
			retry.Sleep(f.ctx, calm)
			return f.outage(token, begin), 0
		})
	}
	timeTrials(t, "moved", (*cluster).handover)
}

// timeTrials runs one kind of trial on its own cluster, so that the kinds can run in parallel. A trial returns how long a client waited,
// and how many errors it got that should not have occurred.
func timeTrials(t *testing.T, name string, trial func(c *cluster, token string) (time.Duration, int)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		if !apart(t) {
			return
		}
		c := newCluster(t, 1)
		token := c.create("acme", workload.Async)
		var waits []time.Duration
		failures := 0
		for range *trials {
			wait, failed := trial(c, token)
			waits, failures = append(waits, wait), failures+failed
		}
		t.Logf("primary %s: %s; %d needless errors", name, percentiles(waits), failures)
	})
}

// settledPrimary waits until failover is armed and every node is in the in-sync set and serves, and returns the primary.
func (c *cluster) settledPrimary() (primary *process) {
	c.t.Helper()
	c.wait("group with all nodes in sync", func(ctx context.Context) error {
		g, err := c.group(ctx)
		if err != nil {
			return err
		}
		if primary = c.node(g.Primary); primary == nil || len(g.InSync) < size || g.Promotion != nil || g.Failover != adminapi.FailoverOn {
			return fmt.Errorf("the group is %+v", g)
		}
		for _, p := range c.data {
			if err := c.serving(ctx, p); err != nil {
				return err
			}
		}
		return nil
	})
	return primary
}

// outage breaks the primary, and returns how long a client of that node cannot write. The client tries the next node after an error or a
// timeout of half a second.
func (f *trouble) outage(token string, begin func(*trouble)) time.Duration {
	f.t.Helper()
	var nodes []*redis.Client
	for i := range size {
		r := f.redis((f.victim-1+i)%size+1, token)
		o := *r.Options()
		o.ReadTimeout, o.DialTimeout = 500*time.Millisecond, 500*time.Millisecond
		nodes = append(nodes, redis.NewClient(&o))
		_ = r.Close() // it has no connection
		defer nodes[i].Close()
		if err := nodes[i].Set(f.ctx, "k", "before", 0).Err(); err != nil {
			f.t.Errorf("a write before anything is broken: %v", err)
		}
	}
	at := time.Now()
	begin(f)
	for attempt := 0; ; attempt++ {
		err := nodes[attempt%size].Set(f.ctx, "k", attempt, 0).Err()
		wait := time.Since(at)
		if err == nil && attempt > 0 {
			return wait
		}
		if wait > readyWait {
			f.t.Errorf("no write for %v: %v", wait, err)
			return wait
		}
		retry.Sleep(f.ctx, 5*time.Millisecond)
	}
}

// handover runs a switchover while one client per node writes. It returns the highest write latency and the number of failed writes.
func (c *cluster) handover(token string) (longest time.Duration, failures int) {
	c.t.Helper()
	primary := c.settledPrimary()
	retry.Sleep(c.t.Context(), calm)
	target := c.data[primary.on.number%size].id()
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	var mu sync.Mutex
	var writing sync.WaitGroup
	for _, m := range c.machines {
		r := c.redis(m.number, token)
		defer r.Close()
		if err := r.Ping(ctx).Err(); err != nil {
			c.t.Error(err)
		}
		writing.Go(func() {
			for ctx.Err() == nil {
				at := time.Now()
				err := r.Set(context.Background(), "k", "v", 0).Err()
				mu.Lock()
				longest = max(longest, time.Since(at))
				if err != nil {
					failures++
					c.t.Logf("a write through machine %d: %v", m.number, err)
				}
				mu.Unlock()
			}
		})
	}
	if err := c.admins.Try(ctx, func(ctx context.Context, a *adminapi.Client) error {
		_, err := a.Promote(ctx, 1, adminapi.Promote{Target: target})
		return err
	}); err != nil {
		c.t.Error(err)
	}
	c.wait("new primary", func(ctx context.Context) error {
		g, err := c.group(ctx)
		if err == nil && (g.Primary != target || g.Promotion != nil) {
			err = fmt.Errorf("the group is %+v", g)
		}
		return err
	})
	cancel()
	writing.Wait()
	return longest, failures
}

func percentiles(list []time.Duration) string {
	slices.Sort(list)
	at := func(share float64) time.Duration {
		return list[min(len(list)-1, int(share*float64(len(list))))].Round(time.Millisecond)
	}
	return fmt.Sprintf("p50 %v, p99 %v, longest %v of %d", at(0.5), at(0.99), at(1), len(list))
}
