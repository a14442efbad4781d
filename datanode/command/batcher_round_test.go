package command_test

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/host/race"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

func newLoopClient(t *testing.T, b *commandtest.Bench, secret string, lines ...string) *exectest.LoopClient {
	t.Helper()
	c := &exectest.LoopClient{Session: b.Session(t, secret), Pending: pipelineOf(lines...), Woken: make(chan struct{}, 16)}
	c.Out.Reset(0)
	c.Suspension.Wake = func() { c.Woken <- struct{}{} }
	t.Cleanup(func() { b.Executor.BeginClose(c.Session) })
	return c
}

func lastIndex(b *commandtest.Bench) uint64 { return b.Node.Data.Applied().Index }

// withCommand returns a bench that also has a short write command, which takes one key.
func withCommand(t *testing.T, name string, run func(*family.Ctx)) *commandtest.Bench {
	spec := family.Spec{Name: name, Arity: 2, Flags: family.FlagWrite, Keys: family.At("1 RW update"), Scope: family.ScopeTenant, Run: run}
	return commandtest.NewWith(t, append(slices.Clone(command.All()), spec), command.Limits{})
}

func TestNamespacesShareALogEntry(t *testing.T) {
	b := commandtest.New(t)
	one, other := newLoopClient(t, b, commandtest.AWriteSecret, "SET k a"), newLoopClient(t, b, commandtest.BWriteSecret, "SET k b", "INCR n")
	reader, before := newLoopClient(t, b, commandtest.AReadSecret, "PING"), lastIndex(b)
	if results := exectest.Iterate(t, b.Executor.NewBatcher(), one, other, reader); results != 1 || lastIndex(b) != before+1 {
		t.Errorf("%d results and %d log entries, want one of each", results, lastIndex(b)-before)
	}
	if got := one.Take() + other.Take() + reader.Take(); got != "+OK\r\n+OK\r\n:1\r\n+PONG\r\n" {
		t.Errorf("got %q", got)
	}
	exectest.Expect(t, b, one.Session, "GET k", "$1\r\na", "DBSIZE", ":1")
	exectest.Expect(t, b, other.Session, "GET k", "$1\r\nb", "DBSIZE", ":2")
}

// TestRoundKeepsDurabilitySeparate: only the namespace that asks for an fsync waits for it.
func TestRoundKeepsDurabilitySeparate(t *testing.T) {
	b := commandtest.New(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(tooFewLater{})
	strict, lax := newLoopClient(t, b, commandtest.AWriteSecret, "SET k a"), newLoopClient(t, b, commandtest.BWriteSecret, "SET k b")
	exectest.Iterate(t, b.Executor.NewBatcher(), strict, lax)
	if strict.Commit == nil || lax.Commit != nil {
		t.Fatalf("the strict namespace waits for %v, and the other for %v", strict.Commit, lax.Commit)
	}
	strict.Commit.Abandon()
}

// TestRoundKeepsErrorsSeparate: a namespace's write is committed although a command of the next one panics.
func TestRoundKeepsErrorsSeparate(t *testing.T) {
	b := withCommand(t, "bad", func(*family.Ctx) { panic("broken") })
	good, hurt := newLoopClient(t, b, commandtest.AWriteSecret, "INCR n"), newLoopClient(t, b, commandtest.BWriteSecret, "INCR n", "BAD k")
	exectest.Iterate(t, b.Executor.NewBatcher(), good, hurt)
	if got := good.Take(); got != ":1\r\n" {
		t.Errorf("got %q", got)
	}
	exectest.Expect(t, b, good.Session, "GET n", "$1\r\n1")
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "EXISTS n", ":0")
}

// TestRoundsDoNotDeadlock: two event loops lock the same keys of two namespaces in opposite orders.
func TestRoundsDoNotDeadlock(t *testing.T) {
	var both sync.WaitGroup
	both.Add(2)
	b := withCommand(t, "meet", func(c *family.Ctx) { // Each loop holds its first namespace's lock before it wants the second.
		both.Done()
		both.Wait()
		c.Out.OK()
	})
	var loops sync.WaitGroup
	for _, secrets := range [][2]string{{commandtest.AWriteSecret, commandtest.BWriteSecret}, {commandtest.BWriteSecret, commandtest.AWriteSecret}} {
		first, second := newLoopClient(t, b, secrets[0], "INCR n", "MEET n"), newLoopClient(t, b, secrets[1], "INCR n")
		loops.Go(func() {
			exectest.Iterate(t, b.Executor.NewBatcher(), first, second)
			if got := first.Take() + second.Take(); got != ":1\r\n+OK\r\n:2\r\n" {
				t.Errorf("got %q", got)
			}
		})
	}
	loops.Wait()
}

// TestLockWaitEndsTheRound: the earlier batches are answered before a batch begins to wait for a lock.
func TestLockWaitEndsTheRound(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	b := withCommand(t, "stall", func(c *family.Ctx) {
		close(entered)
		<-leave
		c.Out.OK()
	})
	holder := newLoopClient(t, b, commandtest.BWriteSecret, "STALL k")
	quick, waiting, j := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret), b.Executor.NewBatcher()
	var other sync.WaitGroup
	defer other.Wait()
	other.Go(func() { exectest.Iterate(t, b.Executor.NewBatcher(), holder) })
	<-entered
	release := sync.OnceFunc(func() { close(leave) })
	defer release()
	if !j.Begin() || !added(j, quick, pipelineOf("SET k v")) || !added(j, waiting, pipelineOf("SET k v")) {
		t.Fatal("the commands don't join")
	}
	defer j.End()
	var answered, beforeWait []int
	waits := sync.OnceFunc(func() {
		beforeWait = slices.Clone(answered)
		release()
	})
	j.Execute(new(command.BatchScratch), waits, func(r command.BatchResult) { answered = append(answered, r.Numbers...) })
	if !slices.Equal(beforeWait, []int{0}) {
		t.Errorf("before the wait, the sessions %v were answered", beforeWait)
	}
}

// TestStalledBatchDoesNotHoldItsRound: the worker that takes over commits and answers the batches that precede a stalled one.
func TestStalledBatchDoesNotHoldItsRound(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	b := withCommand(t, "stall", func(c *family.Ctx) {
		close(entered)
		<-leave
		c.Out.OK()
	})
	quick, slow, j := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret), b.Executor.NewBatcher()
	if !j.Begin() || !added(j, quick, pipelineOf("SET k v")) || !added(j, slow, pipelineOf("STALL k")) {
		t.Fatal("the commands don't join")
	}
	defer j.End()
	var stalled sync.WaitGroup
	defer stalled.Wait()
	defer close(leave)
	stalled.Go(func() { j.Execute(new(command.BatchScratch), nil, func(command.BatchResult) {}) })
	<-entered
	var answered []int
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { answered = append(answered, r.Numbers...) })
	if !slices.Equal(answered, []int{0}) {
		t.Fatalf("the second worker has answered the sessions %v", answered)
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET k", "$1\r\nv")
}

// TestLongBatchEndsTheRound: a tenant with one command is answered before another's long pipeline begins.
func TestLongBatchEndsTheRound(t *testing.T) {
	b := commandtest.New(t)
	var lines []string
	for i := range 50 {
		lines = append(lines, "SET k"+strconv.Itoa(i)+" v")
	}
	quiet, busy, j := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret), b.Executor.NewBatcher()
	busy.Out.Reset(0)
	if !j.Begin() || !added(j, quiet, pipelineOf("SET k v")) || !added(j, busy, pipelineOf(lines...)) {
		t.Fatal("the commands don't join")
	}
	defer j.End()
	var progress []int
	j.Execute(new(command.BatchScratch), nil, func(command.BatchResult) { progress = append(progress, strings.Count(string(busy.Out.Bytes()), "OK")) })
	if !slices.Equal(progress, []int{0, 50}) {
		t.Errorf("at each result, the long pipeline had %v replies", progress)
	}
}

// stallingGroup makes the commit of a `durable` write wait.
type stallingGroup struct {
	complete
	entered, leave chan struct{}
}

func (g stallingGroup) Appending(uint64) {
	close(g.entered)
	<-g.leave
}

// TestStalledCommitDoesNotHoldReads: the worker that takes over answers the reads of a round whose commit has stalled.
func TestStalledCommitDoesNotHoldReads(t *testing.T) {
	b, group := commandtest.New(t), stallingGroup{entered: make(chan struct{}), leave: make(chan struct{})}
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_DURABLE })
	b.Node.Data.SetCommitWaiter(group)
	writer, reader, j := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret), b.Executor.NewBatcher()
	if !j.Begin() || !added(j, writer, pipelineOf("SET k v")) || !added(j, reader, pipelineOf("GET k")) {
		t.Fatal("the commands don't join")
	}
	defer j.End()
	var stalled sync.WaitGroup
	defer stalled.Wait()
	defer close(group.leave)
	stalled.Go(func() {
		j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) {
			if r.Unsettled != nil {
				r.Unsettled.Abandon()
			}
		})
	})
	<-group.entered
	var answered []int
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { answered = append(answered, r.Numbers...) })
	if !slices.Equal(answered, []int{1}) {
		t.Errorf("the second worker has answered the sessions %v", answered)
	}
}

// TestIterationsReuseTheirMemory: the allocations of an iteration don't grow with its sessions or its transactions.
func TestIterationsReuseTheirMemory(t *testing.T) {
	if race.Enabled {
		t.Skip("the race detector makes sync.Pool drop items")
	}
	b := commandtest.New(t)
	j, scratch := b.Executor.NewBatcher(), new(command.BatchScratch)
	pipelines := [][]redcon.Command{pipelineOf("GET k"), pipelineOf(slices.Repeat([]string{"GET k"}, 16)...), pipelineOf("MULTI", "GET k", "TTL k", "EXEC")}
	var sessions []*command.Session
	for _, secret := range slices.Repeat([]string{commandtest.AWriteSecret, commandtest.BWriteSecret}, 30) {
		sessions = append(sessions, b.Session(t, secret))
	}
	allocations := testing.AllocsPerRun(50, func() {
		j.Begin()
		for i, s := range sessions {
			if s.Out.Reset(1 << 20); !added(j, s, pipelines[i%len(pipelines)]) {
				t.Fatal("the commands don't join")
			}
		}
		j.Execute(scratch, nil, func(command.BatchResult) {})
		j.End()
	})
	if allocations > 10 {
		t.Errorf("an iteration with %d sessions has %.0f allocations", len(sessions), allocations)
	}
}

// A pipeline that is too long for a part to retain its plan doesn't grow a new plan in each iteration.
func TestLongPipelinesReuseTheirPlans(t *testing.T) {
	if race.Enabled {
		t.Skip("the race detector makes sync.Pool drop items")
	}
	b := commandtest.New(t)
	j, scratch := b.Executor.NewBatcher(), new(command.BatchScratch)
	s := b.Session(t, commandtest.AWriteSecret)
	allocations := func(commands int) float64 {
		pipeline := pipelineOf(slices.Repeat([]string{"GET k"}, commands)...)
		return testing.AllocsPerRun(50, func() {
			j.Begin()
			s.Out.Reset(1 << 20)
			if !added(j, s, pipeline) {
				t.Fatal("the commands don't join")
			}
			j.Execute(scratch, nil, func(command.BatchResult) {})
			j.End()
		})
	}
	short := allocations(16)
	for _, commands := range []int{20, 40, 100} {
		if n := allocations(commands); n > short+2 {
			t.Errorf("a pipeline of %d commands has %.0f allocations, and one of 16 has %.0f", commands, n, short)
		}
	}
}
