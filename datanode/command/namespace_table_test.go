package command_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/prometheus/client_golang/prometheus"
)

// newCrowdedUses returns a bench on which busier namespaces have taken all per-command counters, so that namespace A can be packed.
func newCrowdedUses(t *testing.T) *uses {
	u := newUses(t)
	u.b.Executor.TakeAllCommandCounters()
	return u
}

// rest takes as many reports as a namespace needs to become idle, and checks the stage of namespace A.
func (u *uses) rest(want string) {
	u.t.Helper()
	for range 20 {
		u.collect()
	}
	if got := u.b.Executor.NamespaceStage(commandtest.AID); got != want {
		u.t.Fatalf("the namespace is %s, want %s", got, want)
	}
}

// visit runs commands in namespace A, as expect does, and disconnects.
func (u *uses) visit(steps ...string) {
	u.t.Helper()
	s := u.b.Session(u.t, commandtest.AWriteSecret)
	exectest.Expect(u.t, u.b, s, steps...)
	u.b.Registry.Remove(s)
}

func TestIdleNamespaceKeepsWhatClientsSee(t *testing.T) {
	cache := func(keys uint64) func(*atollpb.Namespace) {
		return func(a *atollpb.Namespace) {
			a.Eviction = atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LRU
			a.Limits = &atollpb.Limits{Keys: &atollpb.Limit{Hard: keys}}
		}
	}
	const scriptSHA = "bc70ae583496ef68242126e5f723b4224435af02"
	for _, c := range []struct {
		name, stage   string
		settings      func(*atollpb.Namespace)
		before, after []string
	}{
		{"keys", "packed", nil, []string{"SET k v", "+OK"}, []string{"GET k", "$1"}},
		{"script", "packed", nil, []string{"SCRIPT LOAD return(7)", "$40"}, []string{"EVALSHA " + scriptSHA + " 0", ":7"}},
		{"nearly empty cache", "packed", cache(100), []string{"SET k v", "+OK"}, []string{"SET l v", "+OK"}},
		{"nearly full cache", "inactive", cache(3), []string{"MSET a 1 b 2", "+OK"}, []string{"MSET c 1 d 2", "+OK"}},
		{"reset statistics", "inactive", nil, []string{"CONFIG RESETSTAT", "+OK"}, nil},
		{"cursor", "active", nil, []string{
			"FT.CREATE i SCHEMA t TEXT", "+OK", "HSET a t x", ":1", "HSET b t x", ":1", "FT.AGGREGATE i * LOAD 1 t WITHCURSOR COUNT 1", "*2",
		}, nil},
		{
			"debt", "active", func(a *atollpb.Namespace) { a.Limits = &atollpb.Limits{OutBytesPerSecond: &atollpb.Limit{Hard: 1000}} },
			[]string{"SETRANGE k 100000 v", ":100001", "GET k", "$100001"}, nil,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			u := newCrowdedUses(t)
			if c.settings != nil {
				exectest.ChangeNamespace(t, u.b, c.settings)
			}
			u.visit(c.before...)
			u.rest(c.stage)
			u.visit(c.after...)
			u.rest(c.stage)
		})
	}
}

func namespaceSeries(t *testing.T, r *prometheus.Registry) (text string) {
	t.Helper()
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if strings.HasPrefix(f.GetName(), "atoll_namespace_") {
			text += fmt.Sprintln(f)
		}
	}
	return text
}

func TestPackingChangesNoFigure(t *testing.T) {
	for _, labels := range []int{0, 1, 10} {
		u := newCrowdedUses(t)
		b := u.b
		exectest.SetLimits(t, b, &atollpb.Limits{Keys: &atollpb.Limit{Hard: 2}})
		u.visit("MSET a 1 b 2", "+OK", "SET c 3", "-LIMIT keys", "GET a", "$1", "SINTER a b", "-WRONGTYPE", "GET x", "$-1")
		registry := scraped(b, labels)
		before := namespaceSeries(t, registry)
		u.rest("packed")
		if after := namespaceSeries(t, registry); after != before {
			t.Errorf("with %d labels, the metrics have changed from\n%s\nto\n%s", labels, before, after)
		}

		clear(u.spaces) // As for a new metadata leader.
		clear(u.tokens)
		u.collect()
		a := u.spaces[commandtest.AID]
		if a.GetKeys() != 2 || a.GetLimited() != 1 || a.GetLimitedMs() == 0 || a.GetUnshardableRequests() != 1 || u.tokens["t-a-rw"].GetLastUsedMs() == 0 {
			t.Errorf("the report has %v and %v", a, u.tokens)
		}

		for _, secret := range []string{commandtest.AdminSecret, commandtest.AWriteSecret, commandtest.AdminSecret} {
			if info := b.Do(t, b.Session(t, secret), "INFO", "stats"); !strings.Contains(info, "keyspace_misses:1\r\n") {
				t.Errorf("INFO has %q, want one miss", info)
			}
		}
		u.collect()
		if a = u.spaces[commandtest.AID]; a.GetActivity().GetCommands() != 2 || a.GetActivity().GetMisses() != 0 || a.GetUnshardableRequests() != 1 {
			t.Errorf("after AUTH and INFO, the report has %v", a)
		}
	}
}

func TestPackedNamespaceFollowsItsRecord(t *testing.T) {
	u := newCrowdedUses(t)
	u.visit("MSET a 1 b 2", "+OK", "SCRIPT LOAD return(7)", "$40")
	u.rest("packed")
	exectest.SetLimits(t, u.b, &atollpb.Limits{Keys: &atollpb.Limit{Soft: 1}})
	u.rest("inactive")
	if a := u.spaces[commandtest.AID]; len(a.GetOverSoft()) != 1 {
		t.Errorf("over a soft limit, the report has %v", a)
	}
	u.visit("DEL a", ":1")
	u.rest("packed")
	exectest.ChangeNamespace(t, u.b, func(a *atollpb.Namespace) { a.State = atollpb.NamespaceState_NAMESPACE_STATE_DELETED })
	u.rest("absent")
}

func TestSessionsReleaseTheirNamespace(t *testing.T) {
	u := newCrowdedUses(t)
	s := u.b.Session(t, commandtest.AWriteSecret)
	u.rest("active")
	exectest.Expect(t, u.b, s, "AUTH "+commandtest.BWriteSecret, "+OK")
	u.rest("packed")
	exectest.Expect(t, u.b, s, "AUTH "+commandtest.AWriteSecret, "+OK", "RESET", "+RESET")
	u.rest("packed")

	from := command.ForwardOrigin{NamespaceID: commandtest.AID, TokenID: "t-a-rw"}
	write := [][]byte{[]byte("INCR"), []byte("n")}
	command.NewForwarder(u.b.Executor).Execute(from, write)
	u.rest("packed")
	u.visit("INCR n", ":2")
}

// Sessions that arrive while their namespace is being packed share one state, and no count is lost.
func TestSessionsRaceWithPacking(t *testing.T) {
	const rounds = 500
	u := newCrowdedUses(t)
	b := u.b
	for i := range rounds {
		var reports sync.WaitGroup
		for range 10 + i%8 { // The deactivation falls into the concurrent reports in some rounds.
			u.collect()
		}
		reports.Go(func() {
			for range 4 {
				u.collect()
			}
		})
		subscriber := b.Session(t, commandtest.AWriteSecret)
		b.Do(t, subscriber, "SUBSCRIBE", "c")
		reports.Wait()
		u.visit("PUBSUB NUMSUB c", "*2\r\n$1\r\nc\r\n:1", "GET x", "$-1")
		b.Registry.Remove(subscriber)
	}
	u.rest("packed")
	if info := b.Do(t, b.Session(t, commandtest.AWriteSecret), "INFO", "stats"); !strings.Contains(info, fmt.Sprintf("keyspace_misses:%d\r\n", rounds)) {
		t.Errorf("INFO has %q, want %d misses", info, rounds)
	}
}

// heapBytes returns the size of the live heap, and the sum of all allocations so far.
func heapBytes() (live, allocated int) {
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc), int(m.TotalAlloc)
}

// writeOnceInEach writes a key in the namespaces first to last-1 of addEmptyNamespaces, and leaves them without sessions.
func (u *uses) writeOnceInEach(first, last int) {
	s := u.b.Session(u.t, commandtest.BWriteSecret)
	for i := first; i < last; i++ {
		exectest.Expect(u.t, u.b, s, fmt.Sprint("AUTH secret", i), "+OK", "SET k v", "+OK")
	}
	exectest.Expect(u.t, u.b, s, "AUTH "+commandtest.BWriteSecret, "+OK")
}

// nextReport takes a report one second after the previous one.
func (u *uses) nextReport() ([]*atollpb.TokenUse, []*atollpb.NamespaceUse) {
	u.now = u.now.Add(time.Second)
	return u.u.Collect(u.b.Node.Views.Current(), u.b.Node.Data, u.now)
}

// The bytes are those of the executor and the store together. They decide the peak when many namespaces are used at once.
func TestBytesPerNamespace(t *testing.T) { bubbletest.Run(t, testBytesPerNamespace) }

func testBytesPerNamespace(t *testing.T) {
	const warmUp, n = 500, 4000
	const activeBytesMax, idleBytesMax, garbageBytesMax = 6500, 2200, 6000
	u := newCrowdedUses(t)
	u.addEmptyNamespaces(warmUp + n)
	rest := func() {
		for range 20 {
			time.Sleep(time.Second)
			u.nextReport()
		}
		u.visit("KEYS *", "*0") // The fair shares forget the idle namespaces when the next long command begins.
	}
	u.writeOnceInEach(0, warmUp)
	rest()
	before, _ := heapBytes()
	u.writeOnceInEach(warmUp, warmUp+n)
	u.nextReport()
	active, allocatedBefore := heapBytes()
	rest()
	idle, allocatedAfter := heapBytes()
	for _, figure := range []struct {
		name         string
		total, limit int
	}{
		{"an active namespace takes", active - before, activeBytesMax},
		{"an idle namespace takes", idle - before, idleBytesMax},
		{"becoming idle allocates", allocatedAfter - allocatedBefore, garbageBytesMax},
	} {
		t.Logf("%s %d bytes", figure.name, figure.total/n)
		if figure.total/n > figure.limit {
			t.Errorf("%s %d bytes, want at most %d", figure.name, figure.total/n, figure.limit)
		}
	}
	runtime.KeepAlive(u)
}

// Namespaces that become idle together are packed within a few reports, although the reports can't list them that fast. Each
// command is still reported exactly once, also for a namespace that is used again while its final report is pending.
func TestNamespacesArePackedBeforeTheirFinalReport(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, testNamespacesArePackedBeforeTheirFinalReport) // By a real clock, a stall would make a namespace heavy.
}

func testNamespacesArePackedBeforeTheirFinalReport(t *testing.T) {
	const n, usedAgain = 16_000, 100
	u := newCrowdedUses(t)
	u.addEmptyNamespaces(n)
	commands, latencies := map[uint64]uint64{}, map[uint64]uint64{}
	report := func() {
		tokens, namespaces := u.nextReport()
		if len(tokens) > 5000 || len(namespaces) > 5000 {
			t.Fatalf("a report of %d tokens and %d namespaces", len(tokens), len(namespaces))
		}
		for _, token := range tokens {
			u.tokens[token.TokenId] = token
		}
		seen := map[uint64]bool{}
		for _, use := range namespaces {
			id := use.NamespaceId
			if seen[id] {
				t.Fatalf("namespace %d is there twice", id)
			}
			seen[id] = true
			u.spaces[id] = use
			commands[id] += use.Activity.GetCommands()
			for _, count := range use.Activity.GetLatencies() {
				latencies[id] += count
			}
		}
	}
	// Namespace A is packed too, although its last report has a warning.
	exectest.SetLimits(t, u.b, &atollpb.Limits{CommandsPerSecond: &atollpb.Limit{Soft: 1}})
	report()
	u.visit("SET k v", "+OK", "SET k v", "+OK")
	report()
	if a := u.spaces[commandtest.AID]; len(a.GetOverSoft()) == 0 {
		t.Fatalf("over a soft limit, the report has %v", a)
	}
	u.writeOnceInEach(0, n)
	u.visit("SET k v", "+OK", "SET k v", "+OK")
	for range 3 {
		report()
	}
	if states := u.b.Executor.NamespaceStates(); states > 1 { // The session is in namespace B.
		t.Errorf("%d of %d namespaces still have their states", states, n)
	}
	if len(u.spaces) >= n-usedAgain {
		t.Fatal("no final report is pending, so the test shows nothing")
	}
	u.writeOnceInEach(n-usedAgain, n)
	for range 20 {
		report()
	}
	if a := u.spaces[commandtest.AID]; len(a.GetOverSoft()) > 0 {
		t.Errorf("the warning remains in %v", a)
	}
	for i := range n {
		id, visits := uint64(1000+i), uint64(1)
		if i >= n-usedAgain {
			visits = 2
		}
		use, token := u.spaces[id], u.tokens[fmt.Sprint("t", i)]
		if commands[id] != visits*commands[1000] || latencies[id] != visits*latencies[1000] || latencies[id] == 0 {
			t.Fatalf("namespace %d has %d commands and %d latencies after %d visits", id, commands[id], latencies[id], visits)
		}
		if use.GetKeys() != 1 || use.GetCommandsPerSecond()+use.GetExecutionNsPerSecond() > 0 || token.GetLastUsedMs() == 0 {
			t.Fatalf("the last reports of namespace %d are %v and %v", id, use, token)
		}
	}
}
