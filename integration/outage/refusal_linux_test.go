package outage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
)

// failoverBound is the time within which writes must succeed again after the primary was killed or cut off.
const failoverBound = 15 * time.Second

// rejectedPrimary makes a firewall reject the primary's cluster traffic, so that its port looks closed while clients still reach it.
// Once the successor has acknowledged a key, the former primary must not answer as if that key didn't exist.
func rejectedPrimary(verdict string) func(*bed) {
	return func(b *bed) {
		ctx := b.t.Context()
		locks := b.createNamespace("locks", workload.Async)
		values := b.createNamespace("values", workload.Replicated)
		nodes := b.settle(primaryFirst)
		oldLocks := nodes[0].client(locks)
		oldValues := nodes[0].client(values)
		b.must(oldLocks.SetNX(ctx, "before", "old", time.Hour).Err())
		b.must(oldValues.Set(ctx, "before", "old", 0).Err())

		// Existing connections are reset, so that the peers dial again at once. The verdict is the answer to those dials.
		rules := fmt.Sprintf(`tcp dport %[1]s tcp flags syn %[2]s
			tcp dport %[1]s reject with tcp reset
			tcp sport %[1]s reject with tcp reset`, clusterPort, verdict)
		repair := nodes[0].host.firewall(rules, "accept")
		b.logf("the firewall rejects")
		checkLocks := b.watchOverlap("locks granted twice", nodes[1].client(locks), func(ctx context.Context, key string) bool {
			return oldLocks.SetNX(ctx, key, "old", time.Hour).Val()
		})
		checkValues := b.watchOverlap("stale replicated reads", nodes[1].client(values), func(ctx context.Context, key string) bool {
			return errors.Is(oldValues.Get(ctx, key).Err(), redis.Nil)
		})
		time.Sleep(failoverBound)
		checkLocks()
		checkValues()
		repair()
		b.awaitInSync()
	}
}

// watchOverlap sets new keys through a healthy node. After each acknowledgement, it asks whether the former primary ignores the key.
func (b *bed) watchOverlap(what string, healthy *redis.Client, ignores func(ctx context.Context, key string) bool) (check func()) {
	began := time.Now()
	var acknowledged, ignored atomic.Int64
	stop := b.every(20*time.Millisecond, func(number int) {
		key := strconv.Itoa(number)
		if !healthy.SetNX(b.t.Context(), key, "new", time.Hour).Val() {
			return
		}
		if acknowledged.Add(1) == 1 {
			b.checkBound("the successor writes", time.Since(began), failoverBound)
		}
		ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
		defer cancel()
		if ignores(ctx, key) {
			ignored.Add(1)
		}
	})
	return func() {
		stop()
		b.logf("%s: %d of %d", what, ignored.Load(), acknowledged.Load())
		if acknowledged.Load() == 0 {
			b.t.Error("no other node has taken over")
		}
		if ignored.Load() > 0 {
			b.t.Error("there were two primaries")
		}
	}
}

// writePause measures the time from the kill of the primary to the first replicated write through another node.
// That time must be within failoverBound, and no acknowledged write may be lost.
func writePause(kill func(*node)) func(*bed) {
	return func(b *bed) {
		token := b.createNamespace("timed", workload.Replicated)
		var pauses []time.Duration
		for range max(*trials, 1) {
			nodes := b.settle(primaryFirst)
			w := b.startWriter(token, nodes[1:], 20*time.Millisecond)
			began := time.Now()
			kill(nodes[0])
			killed := time.Now()
			var resumed time.Time
			cluster.WaitFor(b.t, func() (found bool) {
				resumed, found = w.firstSuccess(killed)
				return found
			})
			w.stop()
			b.checkBound("writes succeed again", resumed.Sub(began), failoverBound)
			b.must(w.checkNoLoss(b.t.Context()))
			pauses = append(pauses, resumed.Sub(began).Round(time.Millisecond))
			if !nodes[0].Running() {
				nodes[0].Start()
			}
		}
		b.awaitInSync()
		slices.Sort(pauses)
		b.logf("the median pause is %v, of %v", pauses[len(pauses)/2], pauses)
	}
}
