package failover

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
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var switchovers = flag.Int("switchovers", 0, "number of switchovers in TestSwitchovers; 0 chooses by the tier")

// switchoverPauseMax bounds how long a write waits for a switchover. The manual says that it is about 50 ms.
const switchoverPauseMax = 250 * time.Millisecond

// switchoverLoad is the traffic of TestSwitchovers.
type switchoverLoad struct {
	cluster.SteadyLoad
	transactions, pushes, pops atomic.Int64
	popped                     sync.Map // The set of popped elements.
}

// addClients starts one client of each kind on a node.
func (l *switchoverLoad) addClients(p *cluster.Process, token string) {
	ctx := l.T.Context()
	c, single := p.Redis(token), p.SingleConnection(token)
	l.Repeat("INCR", func(n int64) error {
		began := time.Now()
		got, err := c.Incr(ctx, "counter:"+p.RESPAddr).Result()
		if took := time.Since(began); err == nil && (got != n || took > switchoverPauseMax) {
			err = fmt.Errorf("the reply is %d after %v, want %d", got, took, n)
		}
		return err
	})
	l.Repeat("WATCH, GET, EXEC", func(int64) error { return c.Watch(ctx, l.transact, "sum") })
	l.Repeat("SET, WAIT", func(n int64) error {
		return errors.Join(single.Set(ctx, "confirmed:"+p.RESPAddr, n, 0).Err(), single.Wait(ctx, 1, 0).Err())
	})
	l.Repeat("RPUSH", func(int64) error { return c.RPush(ctx, "queue", l.pushes.Add(1)).Err() })
	l.Repeat("BLPOP", func(int64) error { return l.pop(c) })
}

// transact increments a key that all nodes' clients share, unless another client changes it meanwhile.
func (l *switchoverLoad) transact(tx *redis.Tx) error {
	ctx := l.T.Context()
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
	got, err := c.BLPop(l.T.Context(), time.Second, "queue").Result()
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
		load := &switchoverLoad{SteadyLoad: cluster.SteadyLoad{T: t}}
		defer load.Stop()
		var blocked []cluster.Session // The busy queue seldom has a client that is blocked throughout a switchover.
		for _, n := range g.Nodes {
			load.addClients(n, token)
			blocked = append(blocked, cluster.OpenSession(t, n, token))
		}
		for round := range cmp.Or(*switchovers, sizetest.Pick(t, 3, 6)) {
			for _, s := range blocked {
				s.SendInline("BLPOP rare 0\r\n")
			}
			load.AwaitProgress()
			g.Meta.SwitchOverTo(g.IDs[(round+1)%len(g.IDs)])
			load.AwaitProgress()
			for _, n := range g.Nodes {
				cluster.Must(t, n.Redis(token).RPush(t.Context(), "rare", "x").Err())
			}
			for _, s := range blocked {
				s.RequireNext("rare x")
			}
		}
		load.Stop()
		left := load.pushes.Load() - load.pops.Load()
		g.Primary().RequireReplies(token, "GET sum", fmt.Sprint(load.transactions.Load()), "LLEN queue", fmt.Sprint(left))
		c := g.Primary().Redis(token)
		for range left {
			cluster.Must(t, load.pop(c))
		}
	})
}
