package exectest

import (
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/tidwall/redcon"
)

// LoopClient is a session that a test serves in the way of an event loop.
type LoopClient struct {
	*command.Session
	Pending []redcon.Command
	Woken   chan struct{}
	Verdict command.Verdict        // The answer to the last offer.
	Commit  *command.PendingCommit // What the replies of the last iteration wait for.
	Replies int
}

// Take returns the client's replies so far.
func (c *LoopClient) Take() string {
	defer c.Out.Reset(0)
	return string(c.Out.Bytes())
}

// FinishAlone executes the client's pending commands outside of any shared batch, and returns all its replies.
func (c *LoopClient) FinishAlone(t *testing.T, b *commandtest.Bench) string {
	t.Helper()
	if err := b.Executor.Execute(t.Context(), c.Session, c.Pending, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	c.Pending = nil
	return c.Take()
}

// Iterate offers the clients' pending commands in one iteration, and returns the number of results.
func Iterate(t *testing.T, j *command.Batcher, clients ...*LoopClient) (results int) {
	t.Helper()
	if !j.Begin() {
		t.Error("no store handle")
		return 0
	}
	defer j.End()
	var offered []*LoopClient
	for _, c := range clients {
		if len(c.Pending) == 0 {
			continue
		}
		if c.Verdict = j.Offer(c.Session, c.Pending); c.Verdict == command.Added {
			offered = append(offered, c)
		}
	}
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) {
		results++
		for k, i := range r.Numbers {
			offered[i].Pending, offered[i].Commit, offered[i].Replies = r.Rests[k], r.Unsettled, r.Replies[k]
		}
	})
	return results
}

// IterateWhileAdded runs iterations until the clients' remaining commands, if any, need a goroutine.
func IterateWhileAdded(t *testing.T, batcher *command.Batcher, clients ...*LoopClient) {
	t.Helper()
	for Iterate(t, batcher, clients...) > 0 {
		continue
	}
}

// SetRequestBudget replaces Limits.LoopBudget with a function that is called for each request. It sets a private field of the
// executor, because a setter would become part of the released API of package command.
func SetRequestBudget(b *commandtest.Bench, budget func() time.Duration) {
	field := reflect.ValueOf(b.Executor).Elem().FieldByName("requestBudget")
	reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(budget))
}

// DrawSmallBudgets gives each request a random budget between 0.3 and 30 µs, so that commands are interrupted at every point.
func DrawSmallBudgets(t *testing.T, b *commandtest.Bench) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 2))
	var mu sync.Mutex
	SetRequestBudget(b, func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		return time.Duration(300 * math.Pow(100, rng.Float64()))
	})
}

// InterruptAtRandom makes the server's commands begin on an event loop, with small budgets.
func (m *MemoryServer) InterruptAtRandom(t *testing.T) *MemoryServer {
	DrawSmallBudgets(t, m.Bench)
	batcher := m.Bench.Executor.NewBatcher()
	m.onLoop = func(commands [][]string) string {
		c := &LoopClient{Session: m.Session}
		for _, words := range commands {
			cmd := redcon.Command{Raw: []byte(strings.Join(words, ""))}
			for _, word := range words {
				cmd.Args = append(cmd.Args, []byte(word))
			}
			c.Pending = append(c.Pending, cmd)
		}
		c.Take()
		IterateWhileAdded(t, batcher, c)
		return c.FinishAlone(t, m.Bench)
	}
	return m
}
