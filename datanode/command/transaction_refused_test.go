package command_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A client sends a whole transaction without waiting for the reply to MULTI. If MULTI were refused for a reason that ends a moment later, the commands
// after it would be executed one by one, and EXEC would then report an error.

func TestTransactionBegunWhileLoading(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Node.SetLoading(true)
	exectest.Expect(t, b, s, "MULTI", "+OK", "DECR from", "-LOADING ")
	b.Node.SetLoading(false)
	exectest.Expect(t, b, s, "INCR to", exectest.Queued, "EXEC", "-EXECABORT ", "EXISTS from to", ":0")

	b.Node.SetLoading(true)
	exectest.Expect(t, b, s, "MULTI", "+OK", "DECR from", "-LOADING ", "DISCARD", "+OK", "MULTI now", "-LOADING ")
	b.Node.SetLoading(false)
	exectest.Expect(t, b, s, "PING", "+PONG")
}

func TestTransactionBegunAtTheRateLimit(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(1)})
	for b.Do(t, s, "EXISTS", "k") == ":0\r\n" {
	}
	b.Do(t, s, "MULTI")
	exectest.SetLimits(t, b, nil)
	exectest.Expect(t, b, s, "INCR to", exectest.Queued, "EXEC", "*1\r\n:1")
}

// stalling is a group whose replica becomes reachable, or unreachable, after a number of checks.
type stalling struct {
	gathering
	reachableFirst bool
	checksLeft     atomic.Int64
}

func (g *stalling) Takes() (now, soon bool) {
	return g.reachableFirst == (g.checksLeft.Add(-1) >= 0), false
}

// Whatever refuses one queued command at EXEC refuses all of them: nothing is written, and nothing is published.
func TestTransactionIsRefusedAsAWhole(t *testing.T) {
	replicas := func(reachableFirst bool, checks int64) func(*testing.T, *commandtest.Bench) {
		return func(t *testing.T, b *commandtest.Bench) {
			exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
			group := &stalling{reachableFirst: reachableFirst}
			group.checksLeft.Store(checks)
			b.Node.Data.SetCommitWaiter(group)
		}
	}
	limits := func(l *atollpb.Limits) func(*testing.T, *commandtest.Bench) {
		return func(t *testing.T, b *commandtest.Bench) { exectest.SetLimits(t, b, l) }
	}
	view := func(change func(*atollpb.ViewFrame)) func(*testing.T, *commandtest.Bench) {
		return func(t *testing.T, b *commandtest.Bench) {
			f := commandtest.FullView(b.Node.Views.Current().Revision() + 1)
			change(f)
			b.InstallView(t, f)
		}
	}
	for name, c := range map[string]struct {
		last, refusal string
		begin         func(*testing.T, *commandtest.Bench)
	}{
		"no replica":            {"INCR n", "NOREPLICAS", replicas(false, 1000)},
		"the replica returns":   {"INCR n", "NOREPLICAS", replicas(false, 2)},
		"the replica leaves":    {"INCR n", "NOREPLICAS", replicas(true, 1)},
		"a script's admission":  {"EVAL return(1) 0", "NOREPLICAS", replicas(true, 1)},
		"a string grows":        {"APPEND order 12345678", "LIMIT value bytes", limits(&atollpb.Limits{ValueBytes: exectest.HardLimit(10)})},
		"a consumer's name":     {"XREADGROUP GROUP g 12345678901 STREAMS q >", "LIMIT value bytes", limits(&atollpb.Limits{ValueBytes: exectest.HardLimit(10)})},
		"a channel's name":      {"SUBSCRIBE " + strings.Repeat("c", 5000), "LIMIT channel", limits(nil)},
		"an old node's version": {"JSON.SET j $ 1", "values of the type", view(func(f *atollpb.ViewFrame) { f.Cluster.FormatVersion = 2 })},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.New(t)
			s, l := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret)
			b.Do(t, l, "SUBSCRIBE", "orders")
			exectest.Expect(t, b, s, "XADD q * f v", "$", "XGROUP CREATE q g 0", "+OK", "MULTI", "+OK", "SET order paid", exectest.Queued, "PUBLISH orders paid", exectest.Queued, c.last, exectest.Queued)
			c.begin(t, b)
			exectest.Expect(t, b, s, "EXEC", "-EXECABORT Transaction discarded because of: "+c.refusal, "DBSIZE", ":1", "EXEC", "-ERR EXEC without MULTI")
			if got := exectest.Pushed(l); got != "" {
				t.Errorf("a subscriber received %q", got)
			}
		})
	}
}

// A limit that a command meets while it runs aborts a script, like one that is checked beforehand. A script's own
// errors are no limits, whatever their text.
func TestScriptIsRefusedAsAWhole(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(10)})
	for _, call := range []string{"call", "pcall"} {
		exectest.Expect(t, b, s, "EVAL redis.call('set','k','12345678')redis."+call+"('append','k','12345678') 1 k", "-LIMIT value bytes", "EXISTS k", ":0")
	}
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET k v", exectest.Queued, "LPOP k", exectest.Queued, `EVAL return{err='LIMIT\032own'} 0`, exectest.Queued,
		"EXEC", "*3\r\n+OK\r\n-WRONGTYPE Operation against a key holding the wrong kind of value\r\n-LIMIT own\r\n", "EXISTS k", ":1")
}

// A subscriber may have heard the message, so the reply must not say that nothing happened.
func TestPublishWithoutTheLeaseIsUncertain(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Node.Data.SetCommitWaiter(unleased{})
	exectest.Expect(t, b, s, "MULTI", "+OK", "GET k", exectest.Queued, "PUBLISH orders paid", exectest.Queued, "EXEC", "-MAYBE ",
		"EVAL redis.call('publish','orders','paid') 0", "-MAYBE ", "GET k", "-TRYAGAIN ")
}

// The client of a replica has seen QUEUED for every command, so the primary must report at EXEC why it refused one. And if it
// refused MULTI, it would execute the commands one by one.
func TestForwardedTransactionIsRefusedAsAWhole(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 16 << 20})
	s, g := b.Session(t, commandtest.AWriteSecret), b.Executor.OpenForwardedSession()
	defer g.Close()
	call := func(want string, calls ...[][]byte) {
		t.Helper()
		from := command.ForwardOrigin{NamespaceID: commandtest.AID, TokenID: "t-a-rw"}
		if got := string(g.Execute(t.Context(), from, calls, command.PrimaryCallOptions{}).RESP); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	held := 0
	for step := 1 << 20; step > 0; step /= 2 {
		for s.MemoryAccount().Charge(step) == nil {
			held += step
		}
	}
	// Watched keys fill the memory that a session has for free, in steps that are smaller than what MULTI needs.
	for size := budget.Free - 1000; size < budget.Free; size += 10 {
		call("", callOf("WATCH", strings.Repeat("k", size)))
		call("+OK", callOf("MULTI"))
		call("", callOf("EXEC"))
	}
	s.MemoryAccount().Release(held)

	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	call("-EXECABORT Transaction discarded because of: NOREPLICAS", callOf("MULTI"), callOf("INCR", "n"), callOf("GET", "n"), callOf("EXEC"))
	exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
	call("*1\r\n:1\r\n", callOf("MULTI"), callOf("INCR", "n"), callOf("EXEC"))
}
