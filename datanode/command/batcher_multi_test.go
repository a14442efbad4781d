package command_test

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

const twoQueued = "+OK\r\n+QUEUED\r\n+QUEUED\r\n"

// tooFewLater is a group that accepts `replicated` writes, and then never acknowledges them.
type tooFewLater struct{ complete }

func (tooFewLater) Kept(index uint64, d store.Durability) bool {
	return index == 0 || d&^store.Seen < store.Replicated
}
func (tooFewLater) Keep(uint64, store.Durability) error { return store.ErrMaybe }

func TestTransactionsShareABatch(t *testing.T) {
	b := commandtest.New(t)
	limiter := []string{"MULTI", "INCR n", "EXPIRE n 60", "EXEC"}
	one, other := newLoopClient(t, b, commandtest.AWriteSecret, limiter...), newLoopClient(t, b, commandtest.AWriteSecret, limiter...)
	plain, before := newLoopClient(t, b, commandtest.AWriteSecret, "INCR n"), lastIndex(b)
	exectest.Iterate(t, b.Executor.NewBatcher(), one, plain, other)
	want := twoQueued + "*2\r\n:1\r\n:1\r\n" + ":2\r\n" + twoQueued + "*2\r\n:3\r\n:1\r\n"
	if got := one.Take() + plain.Take() + other.Take(); got != want || lastIndex(b) != before+1 {
		t.Errorf("%d log entries, and the replies %q", lastIndex(b)-before, got)
	}
	exectest.Expect(t, b, one.Session, "EXEC", "-ERR EXEC without MULTI")
}

// TestSharedTransactionsMatchSeparateOnes: replies, data and statistics don't depend on whether transactions share batches, also under
// limits that refuse some of their commands.
func TestSharedTransactionsMatchSeparateOnes(t *testing.T) {
	forms := []string{ // # stands for the session's number, ~ for a small random number
		"MULTI", "MULTI", "MULTI", "EXEC", "EXEC", "EXEC", "SET k# v~", "GET k#", "INCR n#", "INCR n#", "INCR k#", "DEL k#", "EXPIRE n# 100", "HSET h# f~ v",
		"SET k# much-too-long-a-value", "RPOP l#", "LPUSH l# ~", "PING", "NOSUCH", "DISCARD", "WATCH n#", "SELECT ~", "ZRANGE z# 0 -1", "EXEC now",
	}
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	batched, alone := commandtest.NewFrozen(t), commandtest.NewFrozen(t)
	var one, other []*exectest.LoopClient
	for _, b := range []*commandtest.Bench{batched, alone} {
		exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: &atollpb.Limit{Hard: 10}})
	}
	for _, secret := range slices.Repeat([]string{commandtest.AWriteSecret, commandtest.BWriteSecret, commandtest.AReadSecret}, 3) {
		one, other = append(one, newLoopClient(t, batched, secret)), append(other, newLoopClient(t, alone, secret))
	}
	j := batched.Executor.NewBatcher()
	for range 400 {
		sent := make([][]string, len(one))
		for i := range one {
			for range 1 + rng.IntN(5) {
				r := strings.NewReplacer("#", strconv.Itoa(i), "~", strconv.Itoa(rng.IntN(2)))
				sent[i] = append(sent[i], r.Replace(forms[rng.IntN(len(forms))]))
			}
			one[i].Pending = pipelineOf(sent[i]...)
		}
		for range 3 {
			exectest.Iterate(t, j, one...)
		}
		for i := range one {
			var want strings.Builder
			for _, line := range sent[i] {
				want.WriteString(alone.Do(t, other[i].Session, strings.Fields(line)...))
			}
			if got := one[i].FinishAlone(t, batched); got != want.String() {
				t.Fatalf("seed %d: %q of session %d: together %q, alone %q", seed, sent[i], i, got, want.String())
			}
		}
	}
	calls := regexp.MustCompile(`cmdstat_\w+:calls=\d+|\w+_calls=\d+|errorstat_.*|db\d+:keys=\d+`)
	stats := func(b *commandtest.Bench) []string {
		return calls.FindAllString(b.Do(t, b.Session(t, commandtest.BWriteSecret), "INFO", "commandstats", "errorstats", "keyspace"), -1)
	}
	if got, want := stats(batched), stats(alone); len(want) < 10 || !slices.Equal(got, want) {
		t.Errorf("seed %d: statistics together %q, alone %q", seed, got, want)
	}
	if a, b := lastIndex(batched), lastIndex(alone); a >= b {
		t.Errorf("%d entries together, %d alone", a, b)
	}
}

// TestSharedTransactionIsAtomic: a transaction that the server refuses half-way leaves nothing, and its neighbour's write happens once.
func TestSharedTransactionIsAtomic(t *testing.T) {
	for name, c := range map[string]struct {
		limits      *atollpb.Limits
		last, error string
	}{
		"keys":  {&atollpb.Limits{Keys: &atollpb.Limit{Hard: 2}}, "SET b v", "-EXECABORT Transaction discarded because of: LIMIT keys"},
		"value": {&atollpb.Limits{ValueBytes: &atollpb.Limit{Hard: 2}}, "SET b long", "-EXECABORT Transaction discarded because of: LIMIT"},
		"panic": {nil, "BAD b", "-EXECABORT"},
	} {
		t.Run(name, func(t *testing.T) {
			b := withCommand(t, "bad", func(*family.Ctx) { panic("broken") })
			exectest.SetLimits(t, b, c.limits)
			plain, multi := newLoopClient(t, b, commandtest.AWriteSecret, "INCR n"), newLoopClient(t, b, commandtest.AWriteSecret, "MULTI", "SET a v", c.last, "EXEC")
			j := b.Executor.NewBatcher()
			exectest.Iterate(t, j, plain, multi)
			if exectest.Iterate(t, j, multi); multi.Verdict != command.Refused {
				t.Errorf("the second offer of EXEC has the verdict %d", multi.Verdict)
			}
			if got := plain.Take() + multi.FinishAlone(t, b); !strings.HasPrefix(got, ":1\r\n"+twoQueued+c.error) {
				t.Errorf("got %q", got)
			}
			exectest.Expect(t, b, plain.Session, "EXISTS a b", ":0", "GET n", "$1\r\n1")
		})
	}
}

// TestOversizedReplyOfASharedTransaction: the client gets an error before its connection closes, and nothing is written.
func TestOversizedReplyOfASharedTransaction(t *testing.T) {
	b := commandtest.New(t)
	other := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, other, "SET k "+strings.Repeat("v", 100<<10), "+OK")
	c := newLoopClient(t, b, commandtest.AWriteSecret, "MULTI", "SET written 1", "GET k", "EXEC")
	c.Out = family.NewReply(64 << 10)
	exectest.Iterate(t, b.Executor.NewBatcher(), newLoopClient(t, b, commandtest.AWriteSecret, "INCR n"), c)
	if got := c.Take(); !strings.HasPrefix(got, twoQueued+"-EXECABORT") { // The connection may be evicted, so there is no second attempt.
		t.Errorf("got %.200q", got)
	}
	exectest.Expect(t, b, other, "EXISTS written", ":0", "GET n", "$1\r\n1")
}

// TestWatchedTransactionSeesItsNeighbours: a write earlier in the same iteration aborts a transaction that watches the key.
func TestWatchedTransactionSeesItsNeighbours(t *testing.T) {
	b := commandtest.New(t)
	writer, watcher := newLoopClient(t, b, commandtest.AWriteSecret, "SET k theirs"), newLoopClient(t, b, commandtest.AWriteSecret, "MULTI", "SET k mine", "EXEC")
	exectest.Expect(t, b, watcher.Session, "WATCH k", "+OK")
	watcher.Take()
	exectest.Iterate(t, b.Executor.NewBatcher(), writer, watcher)
	if got := watcher.FinishAlone(t, b); got != "+OK\r\n+QUEUED\r\n*-1\r\n" {
		t.Errorf("got %q", got)
	}
}

// TestUnconfirmedSharedTransaction: only the reply to EXEC depends on the commit.
func TestUnconfirmedSharedTransaction(t *testing.T) {
	b := commandtest.New(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(tooFewLater{})
	c := newLoopClient(t, b, commandtest.AWriteSecret, "MULTI", "INCR n", "GET n", "EXEC")
	exectest.Iterate(t, b.Executor.NewBatcher(), c)
	if !c.FailUnconfirmedReplies(c.Replies, c.Commit.Wait()) {
		t.Fatal("the connection is closed")
	}
	if got := c.Take(); !strings.HasPrefix(got, twoQueued+"-MAYBE") || strings.Count(got, "\r\n") != 4 {
		t.Errorf("got %q", got)
	}
}

// TestCommandsBehindARefusedExec: a refused EXEC ends the transaction, so the rest of its pipeline isn't queued.
func TestCommandsBehindARefusedExec(t *testing.T) {
	b := commandtest.New(t)
	c := newLoopClient(t, b, commandtest.AWriteSecret, "MULTI", "EXEC now", "INCR n", "MULTI", "GET n", "EXEC")
	if got := c.FinishAlone(t, b); !strings.HasSuffix(got, "command\r\n:1\r\n+OK\r\n+QUEUED\r\n*1\r\n$1\r\n1\r\n") {
		t.Errorf("got %q", got)
	}
}
