package nemesis

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestLosses runs scenarios in which a cluster without safe failover would lose acknowledged writes.
func TestLosses(t *testing.T) {
	sizetest.LongOnly(t)
	if !apart(t) {
		return
	}
	c := newCluster(t, 1)
	token := c.create("acme", workload.Async)
	c.updateGroup(adminapi.UpdateGroup{FailoverAfterMs: 10_000}) // so that a stall of the machine causes no failover
	for _, l := range []struct {
		name string
		run  func(c *cluster, t *testing.T, token string)
	}{
		{"a primary that is cut off stops acknowledging", (*cluster).cutOffPrimary},
		{"what only the old primary has is kept", (*cluster).onlyCopies},
		{"a node that is behind isn't made primary", (*cluster).behind},
	} {
		t.Run(l.name, func(t *testing.T) { l.run(c, t, token) })
		c.heal()
	}
}

// cutOffPrimary partitions the primary from the other machines, but not from clients. Once another node has accepted a write, the old
// primary must not acknowledge any.
func (c *cluster) cutOffPrimary(t *testing.T, token string) {
	old := c.settledPrimary()
	f := &trouble{cluster: c, ctx: t.Context(), victim: old.on.number}
	before, after := c.redis(f.victim, token), c.redis(f.victim%size+1, token)
	defer before.Close()
	defer after.Close()
	f.each(func(other int) { f.cut(f.victim, other); f.cut(other, f.victim) })
	taken := 0
	c.wait("write on another node", func(ctx context.Context) error {
		if before.Incr(ctx, "old").Err() == nil {
			taken++
		}
		return after.Set(ctx, "new", "1", 0).Err()
	})
	t.Logf("the old primary has taken %d writes before another one took its place", taken)
	for range 3 {
		if n, err := before.Incr(t.Context(), "old").Result(); err == nil {
			t.Fatalf("two primaries: the old one has counted to %d", n)
		}
		if got, err := before.Get(t.Context(), "new").Result(); err == nil && isPrimary(before) {
			t.Fatalf("the old primary answers %q, which isn't the newest", got)
		}
	}
	if err := before.Do(t.Context(), "WRITABLE").Err(); err == nil {
		t.Error("the old primary says that it takes writes")
	}
	f.back()
	c.settledPrimary()
}

func isPrimary(r *redis.Client) bool {
	fields, err := r.Do(context.Background(), "ROLE").Slice()
	return err == nil && len(fields) > 0 && fields[0] == "master"
}

// onlyCopies kills the primary after it has acknowledged writes that were not replicated. The other nodes must serve reads throughout, also
// while the old primary rejoins. Each of those writes must survive or appear in the old primary's lost-write lists.
func (c *cluster) onlyCopies(t *testing.T, token string) {
	c.wait("common write", func(ctx context.Context) error { return c.set(ctx, 1, token, "common") })
	if err := c.copied(token, "before"); err != nil {
		t.Fatal(err)
	}
	old := c.settledPrimary()
	f := &trouble{cluster: c, ctx: t.Context(), victim: old.on.number}
	f.each(func(other int) { c.data[other-1].signal(syscall.SIGSTOP) })
	c.wait("write without replicas", func(ctx context.Context) error { return c.set(ctx, f.victim, token, "alone:0") })
	alone := 1
	for ; alone < 254; alone++ {
		if err := c.set(t.Context(), f.victim, token, fmt.Sprint("alone:", alone)); err != nil {
			t.Logf("the primary has taken %d writes: %v", alone, err)
			break
		}
	}
	old.kill()
	f.each(func(other int) { c.data[other-1].signal(syscall.SIGCONT) })

	ctx, cancel := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	f.each(func(other int) { reading.Go(func() { c.alwaysServes(ctx, t, other, token) }) })
	c.wait("write without the old primary", func(ctx context.Context) error { return c.set(ctx, f.victim%size+1, token, "later") })
	old.start()
	if err := c.copied(token, "after"); err != nil { // until then the old primary may serve its diverged data
		t.Fatal(err)
	}
	c.settledPrimary()
	cancel()

	there := c.count(f.victim, token, "alone:", alone)
	c.wait("list of the lost writes", func(context.Context) error {
		kept, err := old.listed()
		if err == nil && there+kept < alone {
			err = fmt.Errorf("%d of %d acknowledged writes are nowhere", alone-there-kept, alone)
		}
		return err
	})
	t.Logf("of %d writes that one node had, %d are there, and the others in its lists", alone, there)
}

// listed returns how many keys a data node has in its lists of lost writes.
func (p *process) listed() (keys int, err error) {
	lists, err := filepath.Glob(filepath.Join(p.dir(), "data", "saves", "*", "list.json"))
	if err != nil {
		return 0, err
	}
	for _, name := range lists {
		l, err := lost.Open(vfs.Default, filepath.Dir(name))
		if err != nil {
			return 0, err
		}
		keys += l.Len()
		if err := l.Close(); err != nil {
			return 0, err
		}
	}
	return keys, nil
}

// count returns how many of n numbered keys a node has. It uses the node's first successful reply.
func (c *cluster) count(machine int, token, prefix string, n int) int {
	c.t.Helper()
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprint(prefix, i)
	}
	var there int64
	c.wait("count of the keys", func(ctx context.Context) (err error) {
		r := c.redis(machine, token)
		defer r.Close()
		there, err = r.Exists(ctx, keys...).Result()
		return err
	})
	return int(there)
}

// behind makes one replica miss writes that the other replica has, and then takes the primary down. Even with AcceptLoss, the lagging
// replica must not become the primary.
func (c *cluster) behind(t *testing.T, token string) {
	old := c.settledPrimary()
	f := &trouble{cluster: c, ctx: t.Context(), victim: old.on.number}
	worse, better := c.data[f.victim%size], c.data[(f.victim+1)%size]
	c.updateGroup(adminapi.UpdateGroup{Failover: new(false)})
	f.cut(f.victim, worse.on.number)
	f.cut(worse.on.number, f.victim)
	for i := range 134 {
		c.wait("write without one replica", func(ctx context.Context) error { return c.set(ctx, f.victim, token, fmt.Sprint("behind:", i)) })
	}
	c.wait("copy of the writes", func(ctx context.Context) error {
		r := c.redis(better.on.number, token)
		defer r.Close()
		return r.Get(ctx, "behind:133").Err()
	})
	f.gone()
	c.heardAgain(better) // the leader refuses the forced failover only if the better node is live
	forceFailover := func(ctx context.Context, p adminapi.Promote, o ...adminapi.Option) error {
		return c.admins.Try(ctx, func(ctx context.Context, a *adminapi.Client) error {
			_, err := a.Promote(ctx, 1, p, o...)
			return err
		})
	}
	refusal := ""
	c.wait("refusal that names the better node", func(ctx context.Context) error {
		err := forceFailover(ctx, adminapi.Promote{Target: worse.id(), AcceptLoss: true})
		if err == nil {
			t.Fatalf("%s leads, which lacks what %s has", worse.id(), better.id())
		}
		if refusal = err.Error(); !strings.Contains(refusal, better.id()) {
			return err
		}
		return nil
	})
	t.Log(refusal)
	c.wait("forced failover to the best node", func(ctx context.Context) error { // a timed-out request may have taken effect
		return forceFailover(ctx, adminapi.Promote{AcceptLoss: true}, adminapi.WithIdempotencyKey("failover-to-the-best"))
	})
	c.wait("new primary", func(ctx context.Context) error { return c.set(ctx, better.on.number, token, "after") })
	if there := c.count(better.on.number, token, "behind:", 134); there != 134 {
		t.Fatalf("%d writes are lost", 134-there)
	}
	c.heal()
	c.updateGroup(adminapi.UpdateGroup{Failover: new(true)})
	c.settledPrimary()
}

// heardAgain waits until the metadata leader has received a new report from the data node. If the node was reporting through a machine that
// is now down, it needs some time to find another metadata node.
func (c *cluster) heardAgain(p *process) {
	c.t.Helper()
	since := time.Now()
	c.wait("new report of "+p.id(), func(ctx context.Context) error {
		return c.admins.Try(ctx, func(ctx context.Context, a *adminapi.Client) error {
			waited := time.Since(since)
			n, err := a.Node(ctx, p.id())
			if err == nil && (!n.Live || n.Report == nil || n.Report.State != "serving" || n.Report.AgeMs >= waited.Milliseconds()) {
				err = fmt.Errorf("the last report is %+v", n.Report)
			}
			return err
		})
	})
}

func (c *cluster) updateGroup(change adminapi.UpdateGroup) {
	c.t.Helper()
	c.wait("change of the group", func(ctx context.Context) error {
		return c.admins.Try(ctx, func(ctx context.Context, a *adminapi.Client) error {
			_, err := a.UpdateGroup(ctx, 1, change)
			return err
		})
	})
}

func (c *cluster) set(ctx context.Context, machine int, token, key string) error {
	r := c.redis(machine, token)
	defer r.Close()
	return r.Set(ctx, key, "x", 0).Err()
}

// alwaysServes keeps reading a key that every node has. It tolerates only TRYAGAIN and network errors, which a busy machine can cause.
func (c *cluster) alwaysServes(ctx context.Context, t *testing.T, machine int, token string) {
	r := c.redis(machine, token)
	defer r.Close()
	for ctx.Err() == nil {
		got, err := r.Get(context.Background(), "common").Result()
		if reply, refused := errors.AsType[redis.Error](err); refused && !strings.HasPrefix(reply.Error(), "TRYAGAIN") || err == nil && got != "x" {
			t.Errorf("machine %d answers a read with %q, %v", machine, got, err)
			return
		}
		retry.Sleep(ctx, 10*time.Millisecond)
	}
}
