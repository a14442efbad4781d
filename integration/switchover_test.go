package integration

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/sizetest"
)

var switchovers = flag.Int("switchovers", 0, "planned promotions in TestSwitchovers; 0 chooses by the tier")

// switchoverPauseMax bounds how long a write waits for a switchover. The manual says that it is about 50 ms.
const switchoverPauseMax = 250 * time.Millisecond

// steadyLoad is a set of background clients, none of which may see an error.
type steadyLoad struct {
	t       *testing.T
	running sync.WaitGroup
	stopped atomic.Bool
	rounds  []*atomic.Int64 // The completed steps of each client.
}

// repeat starts a client that calls step with 1, 2, 3 and so on.
func (l *steadyLoad) repeat(what string, step func(n int64) error) {
	rounds := new(atomic.Int64)
	l.rounds = append(l.rounds, rounds)
	l.running.Go(func() {
		for !l.stopped.Load() {
			if err := step(rounds.Load() + 1); err != nil {
				l.t.Errorf("%s: %v", what, err)
				return
			}
			rounds.Add(1)
			cluster.Pace()
		}
	})
}

// awaitProgress waits until every client has completed ten more steps, or the test has failed.
func (l *steadyLoad) awaitProgress() {
	l.t.Helper()
	var before []int64
	for _, rounds := range l.rounds {
		before = append(before, rounds.Load())
	}
	for i, rounds := range l.rounds {
		cluster.WaitFor(l.t, func() bool { return rounds.Load() >= before[i]+10 || l.t.Failed() })
	}
}

// stop waits until each client has finished its current step.
func (l *steadyLoad) stop() {
	l.stopped.Store(true)
	l.running.Wait()
}

// switchoverLoad is the traffic of TestSwitchovers.
type switchoverLoad struct {
	steadyLoad
	transactions, pushes, pops atomic.Int64
	popped                     sync.Map // The set of popped elements.
}

// addClients starts one client of each kind on a node.
func (l *switchoverLoad) addClients(p *cluster.Process, token string) {
	ctx := l.t.Context()
	c, single := p.Redis(token), once(p, token)
	l.repeat("INCR", func(n int64) error {
		began := time.Now()
		got, err := c.Incr(ctx, "counter:"+p.RESPAddr).Result()
		if took := time.Since(began); err == nil && (got != n || took > switchoverPauseMax) {
			err = fmt.Errorf("the reply is %d after %v, want %d", got, took, n)
		}
		return err
	})
	l.repeat("WATCH, GET, EXEC", func(int64) error { return c.Watch(ctx, l.transact, "sum") })
	l.repeat("SET, WAIT", func(n int64) error {
		return errors.Join(single.Set(ctx, "confirmed:"+p.RESPAddr, n, 0).Err(), single.Wait(ctx, 1, 0).Err())
	})
	l.repeat("RPUSH", func(int64) error { return c.RPush(ctx, "queue", l.pushes.Add(1)).Err() })
	l.repeat("BLPOP", func(int64) error { return l.pop(c) })
}

// transact increments a key that all nodes' clients share, unless another client changes it meanwhile.
func (l *switchoverLoad) transact(tx *redis.Tx) error {
	ctx := l.t.Context()
	n, err := tx.Get(ctx, "sum").Int64()
	if err != nil && !errors.Is(err, redis.Nil) {
		return err
	}
	_, err = tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, "sum", n+1, 0).Err() })
	if errors.Is(err, redis.TxFailedErr) {
		return nil
	}
	l.transactions.Add(1)
	return err
}

func (l *switchoverLoad) pop(c *redis.Client) error {
	got, err := c.BLPop(l.t.Context(), time.Second, "queue").Result()
	if errors.Is(err, redis.Nil) {
		return nil
	}
	if err != nil {
		return err
	}
	if _, again := l.popped.Swap(got[1], true); again {
		return fmt.Errorf("%s was popped twice", got[1])
	}
	l.pops.Add(1)
	return nil
}

// TestSwitchovers rotates the primary around a group of three while clients of all nodes write, pop and run transactions. No client may
// see an error, and no command may be lost or executed twice.
func TestSwitchovers(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 3)
		token := g.CreateNamespace("tenant")
		g.AwaitInSync()
		load := &switchoverLoad{steadyLoad: steadyLoad{t: t}}
		defer load.stop()
		var blocked []rawSession // The busy queue seldom has a client that is blocked throughout a switchover.
		for _, n := range g.Nodes {
			load.addClients(n, token)
			blocked = append(blocked, openSession(t, n, token))
		}
		for round := range cmp.Or(*switchovers, sizetest.Pick(t, 3, 6)) {
			for _, s := range blocked {
				s.send("BLPOP rare 0\r\n")
			}
			load.awaitProgress()
			g.Meta.Promote(g.IDs[(round+1)%len(g.IDs)])
			load.awaitProgress()
			for _, n := range g.Nodes {
				cluster.Must(t, n.Redis(token).RPush(t.Context(), "rare", "x").Err())
			}
			for _, s := range blocked {
				s.requireNext("rare x")
			}
		}
		load.stop()
		left := load.pushes.Load() - load.pops.Load()
		requireReplies(g.Primary(), token, "GET sum", fmt.Sprint(load.transactions.Load()), "LLEN queue", fmt.Sprint(left))
		c := g.Primary().Redis(token)
		for range left {
			cluster.Must(t, load.pop(c))
		}
	})
}
