package command_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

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
