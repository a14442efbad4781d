package resp

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// TestTracking has many clients cache what they read, while all of them write, delete, flush databases and set
// expiries. No client sees a newer value of a key while it caches an older one, and once the writes stop, every cached
// value is current.
func TestTracking(t *testing.T) {
	r := start(t, true, Limits{Threads: 2})
	modes := [][]string{nil, {"NOLOOP"}, {"BCAST"}, {"BCAST", "PREFIX", "k1", "PREFIX", "k2"}}
	cachers := make([]*compare.Cacher, 3*len(modes))
	for i := range cachers {
		mode := modes[i%len(modes)]
		c, err := compare.NewCacher(r.dial(t).Conn, mode...)
		if err != nil {
			t.Fatal(err)
		}
		c.Forgets = len(mode) == 1 && mode[0] == "NOLOOP"
		if len(mode) > 1 {
			c.Keeps = func(key string) bool { return strings.HasPrefix(key, "k1") || strings.HasPrefix(key, "k2") }
		}
		cachers[i] = c
	}
	seed, steps := seedtest.Seed(t), sizetest.Pick(t, 250, 1000)
	var last atomic.Int64
	var all sync.WaitGroup
	for i, c := range cachers {
		all.Go(func() {
			rng, most := rand.New(rand.NewPCG(seed, uint64(i))), 100
			if i >= len(cachers)/2 {
				most = 89 // Only commands that a loop executes, so these clients stay parked.
			}
			for range steps {
				if _, err := c.Do(cacherSteps(rng, &last, most)...); err != nil {
					t.Errorf("client %d: %v", i, err)
					return
				}
			}
		})
	}
	all.Wait()
	heard, kept := 0, 0
	for i, c := range cachers {
		kept += len(c.Copies)
		if err := c.AwaitConsistent(compare.NewConn(r.dial(t).Conn), time.Minute); err != nil && !t.Failed() {
			t.Errorf("client %d: %v", i, err)
		}
		heard += c.Invalidated
	}
	if t.Logf("%d copies were invalidated, %d were left", heard, kept); heard < 1000 || kept < 20 {
		t.Error("too few to say anything")
	}
}

// cacherSteps returns a random pipeline. It draws from the first most percent of the command mix, so 100 allows every command.
// Each written value is unique.
func cacherSteps(rng *rand.Rand, last *atomic.Int64, most int) (steps [][]string) {
	key := func() string { return "k" + strconv.Itoa(rng.IntN(30)) }
	value := func() string { return strconv.FormatInt(last.Add(1), 10) }
	for range 1 + rng.IntN(3) {
		switch n := rng.IntN(most); {
		case n < 70:
			steps = append(steps, []string{"GET", key()})
		case n < 80:
			steps = append(steps, []string{"SET", key(), value()})
		case n < 86:
			steps = append(steps, []string{"SET", key(), value(), "PX", strconv.Itoa(1 + rng.IntN(20))})
		case n < 89:
			steps = append(steps, []string{"DEL", key()})
		case n < 92:
			k := key()
			steps = append(steps, []string{"SET", k, value()}, []string{"GET", k})
		case n < 95:
			k := key()
			steps = append(steps, []string{"MULTI"}, []string{"SET", k, value()}, []string{"APPEND", k, "x"}, []string{"EXEC"}, []string{"GET", k})
		case n < 98:
			steps = append(steps, []string{"RENAME", key(), key()})
		case n < 99:
			steps = append(steps, []string{"FLUSHDB"})
		default:
			steps = append(steps, []string{"SWAPDB", "0", "1"})
		}
	}
	return steps
}

// Reads share their locks, so several can find the same key expired at once. Each client must get the invalidation
// before its own nil reply, even if another client's read is the one that sends it.
func TestConcurrentReadsOfExpiredKey(t *testing.T) {
	r := start(t, true, Limits{})
	writer := r.dial(t)
	cachers := make([]*compare.Cacher, 32)
	for i := range cachers {
		var err error
		if cachers[i], err = compare.NewCacher(r.dial(t).Conn); err != nil {
			t.Fatal(err)
		}
	}
	for round := 0; round < sizetest.Pick(t, 30, 1000) && !t.Failed(); round++ {
		writer.say("SET k v PX 3\r\n", 1)
		var all sync.WaitGroup
		for _, c := range cachers {
			all.Go(func() {
				for expired := false; !expired; {
					// SELECT keeps the connection on its own goroutine. A loop would put all the reads into one batch.
					replies, err := c.Do([]string{"SELECT", "0"}, []string{"GET", "k"})
					if err != nil {
						t.Errorf("round %d: %v", round, err)
						return
					}
					expired = replies[1].Kind == '_'
				}
			})
		}
		all.Wait()
	}
}
