package integration

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// increments counts a client's INCR commands: those that were acknowledged (done), and those that failed with MAYBE.
type increments struct {
	done, maybe int64
	err         error // The first error other than MAYBE.
}

// add increments the counter until n increments have been acknowledged.
func (i *increments) add(ctx context.Context, c *redis.Client, key string, n int64) {
	incr := func() error { return c.Incr(ctx, key).Err() }
	for ; i.done < n; i.done++ {
		err := incr()
		for ; err != nil && strings.HasPrefix(err.Error(), "MAYBE"); err = incr() {
			i.maybe++
		}
		if err != nil {
			i.err = err
			return
		}
	}
}

// TestSilentPrimary pauses the primary's process while clients write through the replicas. Writes in flight fail with
// MAYBE once another node is the primary. Writes that arrive while the primary is known to be silent wait for the new
// primary, and succeed. Nothing is executed twice.
func TestSilentPrimary(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	g := cluster.StartGroup(t, 3)
	meta, nodes := g.Meta, g.Nodes
	const token = "secret-of-the-replicated-namespace"
	meta.RetryUntil("taking replicated writes", func(context.Context) error {
		_, _, err := meta.CLI("ns", "create", "tenant", "--durability", "replicated", "--secret", token)
		return err
	})
	at := g.AwaitInSync()
	old, replicas := nodes[at], slices.Concat(nodes[:at], nodes[at+1:])
	_, oldPort, err := net.SplitHostPort(old.RESPAddr)
	cluster.Must(t, err)

	early, late := make([]increments, len(replicas)), make([]increments, len(replicas))
	var writing sync.WaitGroup
	stop := make(chan struct{})
	for i, n := range replicas {
		c := n.Redis(token)
		writing.Go(func() {
			for more := true; more && early[i].err == nil; {
				early[i].add(t.Context(), c, fmt.Sprint("early:", i), early[i].done+1)
				select {
				case <-stop:
					more = false
				default:
				}
			}
		})
	}
	cluster.WaitFor(t, func() bool { return old.Redis(token).Exists(t.Context(), "early:0", "early:1").Val() == 2 })
	old.Signal(syscall.SIGSTOP)
	var silent sync.WaitGroup
	for i, n := range replicas {
		silent.Go(func() {
			c := n.Redis(token)
			cluster.WaitFor(t, func() bool { // Wait until the replica considers the primary silent, or has a new primary.
				info := c.Info(t.Context(), "replication").Val()
				_, since, _ := strings.Cut(info, "master_last_io_seconds_ago:")
				var seconds int // A replica considers its primary silent after TimeoutScale seconds.
				_, err := fmt.Sscanf(since, "%d", &seconds)
				return !strings.Contains(info, "master_port:"+oldPort+"\r\n") || err != nil || seconds < 0 || seconds > cluster.TimeoutScale
			})
			late[i].add(t.Context(), c, fmt.Sprint("late:", i), 10)
		})
	}
	silent.Wait()
	close(stop)
	writing.Wait()
	old.Signal(syscall.SIGCONT)

	for what, all := range map[string][]increments{"early": early, "late": late} {
		for i, known := range all {
			n, err := replicas[i].Redis(token).IncrBy(t.Context(), fmt.Sprint(what, ":", i), 0).Result() // A write, so the primary answers.
			cluster.Must(t, err)
			if known.err != nil || known.maybe > 1 || what == "late" && known.maybe > 0 || n < known.done || n > known.done+known.maybe {
				t.Errorf("%s:%d is %d after %d certain and %d uncertain increments: %v", what, i, n, known.done, known.maybe, known.err)
			}
		}
	}
}
