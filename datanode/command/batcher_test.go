package command_test

import (
	"fmt"
	"math/rand/v2"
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
	"github.com/tidwall/redcon"
)

// pipelineOf splits each line into words and returns one command per line.
func pipelineOf(lines ...string) []redcon.Command {
	cmds := make([]redcon.Command, len(lines))
	for i, line := range lines {
		cmds[i].Raw = []byte(line)
		for w := range strings.FieldsFuncSeq(line, func(r rune) bool { return r == ' ' }) {
			cmds[i].Args = append(cmds[i].Args, []byte(w))
		}
	}
	return cmds
}

// executeShared executes one pipeline per session in a cross-connection batch, and returns each session's replies.
func executeShared(t *testing.T, j *command.Batcher, sessions []*command.Session, pipelines [][]redcon.Command) []string {
	t.Helper()
	if !j.Begin() {
		t.Fatal("no lease")
	}
	for i, s := range sessions {
		s.Out.Reset(1 << 20)
		if !added(j, s, pipelines[i]) {
			t.Fatalf("session %d's %q don't join", i, pipelines[i][0].Raw)
		}
	}
	var done []int
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { done = append(done, r.Numbers...) })
	j.End()
	if slices.Sort(done); len(done) != len(sessions) || done[len(done)-1] != len(done)-1 {
		t.Errorf("done are %v of %d", done, len(sessions))
	}
	replies := make([]string, len(sessions))
	for i, s := range sessions {
		replies[i] = string(s.Out.Bytes())
	}
	return replies
}

// TestShortBatchesFirst: a batch of few commands doesn't wait for a batch of many, even if the long batch arrived first.
func TestShortBatchesFirst(t *testing.T) {
	x := commandtest.New(t)
	j, scratch := x.Executor.NewBatcher(), new(command.BatchScratch)
	secrets := []string{commandtest.AWriteSecret, commandtest.BWriteSecret, commandtest.AReadSecret}
	lengths := []int{30, 2, 5}
	if !j.Begin() {
		t.Fatal("no lease")
	}
	for i, secret := range secrets {
		s := x.Session(t, secret)
		if !added(j, s, pipelineOf(slices.Repeat([]string{"GET k"}, lengths[i])...)) {
			t.Fatal("it doesn't join")
		}
	}
	j.SortBatches()
	var order []int
	j.Execute(scratch, nil, func(r command.BatchResult) { order = append(order, r.Numbers...) })
	j.End()
	if !slices.Equal(order, []int{1, 0, 2}) { // sessions 0 and 2 are in one namespace, so they share a batch
		t.Errorf("sessions are answered in the order %v", order)
	}
}

// TestSharedBatchMatchesSeparateBatches: connections whose keys don't overlap get the same replies in a shared batch as in separate
// batches.
func TestSharedBatchMatchesSeparateBatches(t *testing.T) {
	batched, alone := commandtest.NewFrozen(t), commandtest.NewFrozen(t) // frozen clocks, so that TTLs match
	secrets := []string{commandtest.AWriteSecret, commandtest.BWriteSecret, commandtest.AReadSecret, commandtest.AWriteSecret}
	var one, other []*command.Session
	for i := range 12 {
		one = append(one, batched.Session(t, secrets[i%len(secrets)]))
		other = append(other, alone.Session(t, secrets[i%len(secrets)]))
	}
	j := batched.Executor.NewBatcher()
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	forms := []string{ // # stands for the session's number, ~ for a small random number
		"SET k# v~", "GET k#", "INCR n#", "HSET h# f~ v", "HGET h# f~", "ZADD z# ~ m", "ZSCORE z# m", "DEL k#", "MSET k# a n# ~",
		"INCR k#", "PING", "NOSUCH ~", "GET", "EXPIRE k# 100", "TTL k#", "HSET k# f v",
	}
	for range 300 {
		var sessions, singles []*command.Session
		var pipelines [][]redcon.Command
		for i := range one {
			if rng.IntN(3) == 0 {
				continue
			}
			lines := make([]string, 1+rng.IntN(5))
			for k := range lines {
				r := strings.NewReplacer("#", strconv.Itoa(i), "~", strconv.Itoa(rng.IntN(4)))
				lines[k] = r.Replace(forms[rng.IntN(len(forms))])
			}
			sessions, singles = append(sessions, one[i]), append(singles, other[i])
			pipelines = append(pipelines, pipelineOf(lines...))
		}
		if len(sessions) == 0 {
			continue
		}
		got := executeShared(t, j, sessions, pipelines)
		for i, s := range singles {
			s.Out.Reset(1 << 20)
			if err := alone.Executor.Execute(t.Context(), s, pipelines[i], func() error { return nil }); err != nil {
				t.Fatal(err)
			}
			if want := string(s.Out.Bytes()); got[i] != want {
				t.Fatalf("seed %d: %q of session %d: together %q, alone %q", seed, pipelines[i], i, got[i], want)
			}
		}
	}
	if a, b := batched.Node.Data.Namespace(commandtest.AID).Counters(), alone.Node.Data.Namespace(commandtest.AID).Counters(); a != b {
		t.Errorf("counters together %+v, alone %+v", a, b)
	}
	if a, b := batched.Node.Data.Applied().Index, alone.Node.Data.Applied().Index; a >= b {
		t.Errorf("%d entries together, %d alone", a, b)
	}
}

// TestPanicInSharedBatch: a command that panics fails only its own session's pipeline. The other sessions in the batch succeed.
func TestPanicInSharedBatch(t *testing.T) {
	bad := family.Spec{Name: "bad", Arity: 1, Flags: family.FlagWrite, Scope: family.ScopeTenant}
	bad.Run = func(c *family.Ctx) {
		c.Tx.Put(c.DB, []byte("half"), store.Row{Type: store.TypeString, Data: []byte("done")})
		panic(store.Damage{Err: fmt.Errorf("%w: block checksum", store.ErrUnreadable)})
	}
	b := commandtest.NewWith(t, append(slices.Clone(command.All()), bad), command.Limits{})
	sessions := []*command.Session{b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)}
	got := executeShared(t, b.Executor.NewBatcher(), sessions, [][]redcon.Command{pipelineOf("INCR n"), pipelineOf("SET k v", "BAD"), pipelineOf("INCR n", "PING")})
	const failed = "-ERR the disk can't be read, nothing was written\r\n"
	if want := []string{":1\r\n", failed + failed, ":2\r\n+PONG\r\n"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := b.Do(t, sessions[0], "EXISTS", "k", "half", "n"); got != ":1\r\n" {
		t.Errorf("of k, half and n exist: %q", got)
	}
}

// TestSplitBatchIsChargedOnce: when a shared batch fails and each session is retried alone, the rate limiter doesn't charge the commands
// again.
func TestSplitBatchIsChargedOnce(t *testing.T) {
	bad := family.Spec{Name: "bad", Arity: 1, Flags: family.FlagReadOnly, Scope: family.ScopeTenant}
	bad.Run = func(*family.Ctx) { panic(store.Damage{Err: fmt.Errorf("%w: block checksum", store.ErrUnreadable)}) }
	b := commandtest.NewWith(t, append(command.All(), bad), command.Limits{})
	clock(b)
	good, hurt := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(5)})
	got := executeShared(t, b.Executor.NewBatcher(), []*command.Session{good, hurt}, [][]redcon.Command{pipelineOf("GET k", "GET k"), pipelineOf("BAD", "GET k")})
	if got[0] != "$-1\r\n$-1\r\n" || !strings.HasPrefix(got[1], "-") || strings.Contains(got[1], "LIMIT") {
		t.Errorf("got %q", got)
	}
	exectest.Expect(t, b, good, "GET k", "$-1", "GET k", "-LIMIT commands per second:")
}

// TestFailedSharedBatchWritesNothing: if the commit fails, every session that wrote gets an error. Commands that don't write keep their
// replies.
func TestFailedSharedBatchWritesNothing(t *testing.T) {
	b := commandtest.New(t)
	sessions := []*command.Session{b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)}
	b.Node.Data.StopWrites(store.Quiesced)
	got := executeShared(t, b.Executor.NewBatcher(), sessions, [][]redcon.Command{pipelineOf("SET k v", "PING"), pipelineOf("NOSUCH", "INCR n"), pipelineOf("GET k")})
	if !strings.HasPrefix(got[0], "-") || !strings.HasSuffix(got[0], "+PONG\r\n") || strings.Count(got[1], "-") < 2 || !strings.HasPrefix(got[1], "-ERR unknown command") ||
		strings.Contains(got[1], ":1") || got[2] != "$-1\r\n" {
		t.Errorf("got %q", got)
	}
	b.Node.Data.ResumeAsPrimary()
	if got := b.Do(t, sessions[0], "EXISTS", "k", "n"); got != ":0\r\n" {
		t.Errorf("of k and n exist: %q", got)
	}
}

// TestLargeSharedBatch: a shared batch that writes large rows is split into several commits, and each session gets its replies in order.
func TestLargeSharedBatch(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{RunBytes: 64 << 10})
	var sessions []*command.Session
	var pipelines [][]redcon.Command
	for i := range 8 {
		sessions = append(sessions, b.Session(t, commandtest.AWriteSecret))
		pipelines = append(pipelines, pipelineOf(fmt.Sprintf("SET k%d %s", i, strings.Repeat("v", 30_000)), fmt.Sprintf("APPEND k%d w", i), fmt.Sprintf("STRLEN k%d", i)))
	}
	before := b.Node.Data.Applied().Index
	for i, got := range executeShared(t, b.Executor.NewBatcher(), sessions, pipelines) {
		if got != "+OK\r\n:30001\r\n:30001\r\n" {
			t.Errorf("session %d got %q", i, got)
		}
	}
	if n := b.Node.Data.Applied().Index - before; n < 4 {
		t.Errorf("%d entries", n)
	}
}

// TestRepliesWaitForCommit: with local durability, the reply to a write waits for the fsync, even if the write changed nothing. A read
// doesn't wait. A blocked client that the write serves also waits for the fsync.
func TestRepliesWaitForCommit(t *testing.T) {
	b := commandtest.New(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_LOCAL })
	j, log := b.Executor.NewBatcher(), b.Node.Data.Log()
	execute := func(line string) (unsettled *command.PendingCommit) {
		t.Helper()
		if !j.Begin() {
			t.Fatal("no lease")
		}
		if !added(j, b.Session(t, commandtest.AWriteSecret), pipelineOf(line)) {
			t.Errorf("%s doesn't join", line)
		}
		j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { unsettled = r.Unsettled })
		j.End()
		return unsettled
	}
	synced := func(what string) {
		t.Helper()
		if st := log.State(); st.SyncedIndex != st.Last {
			t.Errorf("%s: fsynced up to %d of %d", what, st.SyncedIndex, st.Last)
		}
	}
	for _, line := range []string{"RPUSH l a", "DEL nothing"} {
		if u := execute(line); u != nil { // nil if the entry is already fsynced
			if err := u.Wait(); err != nil {
				t.Error(err)
			}
		}
		synced(line)
	}
	if execute("LLEN l") != nil {
		t.Error("a read waits for the disk")
	}

	w := exectest.Waiters{T: t, Bench: b}
	w.Wait(commandtest.AWriteSecret, "BLPOP queue 0")
	u := execute("RPUSH queue a")
	w.Answered(0, keyed("queue", "a"))
	synced("BLPOP")
	if u != nil {
		if err := u.Wait(); err != nil {
			t.Error(err)
		}
	}
}

// TestCommandsExcludedFromSharedBatches: a command that can't be interrupted, or may wait, runs on the connection's own goroutine.
// So do the commands of an unauthenticated, muted, closed or revoked session. The revoked session gets its error there.
func TestCommandsExcludedFromSharedBatches(t *testing.T) {
	b := commandtest.New(t)
	j := b.Executor.NewBatcher()
	refuses := func(what string, s *command.Session, lines ...string) {
		t.Helper()
		if !j.Begin() {
			t.Fatal("no lease")
		}
		defer j.End()
		if added(j, s, pipelineOf(lines...)) {
			t.Errorf("%s joins", what)
		}
		j.Execute(new(command.BatchScratch), nil, func(command.BatchResult) { t.Errorf("%s is executed", what) })
	}
	for _, line := range []string{"FLUSHDB", "HELLO 3", "AUTH x", "CLIENT REPLY OFF", "FT.SEARCH i *", "FUNCTION LIST", "WAIT 1 1", "FCALL f 0"} {
		refuses(line, b.Session(t, commandtest.AWriteSecret), line)
	}
	refuses("a stranger", b.Session(t, ""), "GET k")
	muted := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, muted, "CLIENT", "REPLY", "OFF")
	refuses("a muted session", muted, "GET k")
	queueing := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, queueing, "MULTI")
	refuses("the end of a muted transaction, whose replies must leave in one write,", queueing, "CLIENT REPLY OFF", "EXEC", "CLIENT REPLY ON")
	closed := b.Session(t, commandtest.AWriteSecret)
	closed.Close()
	refuses("a closed session", closed, "GET k")
	revoked := b.Session(t, commandtest.AWriteSecret)
	b.InstallView(t, &atollpb.ViewFrame{FromRevision: 100, Revision: 101, Last: true, RemovedTokens: []string{"t-a-rw"}})
	refuses("a revoked session", revoked, "GET k")
	if got := b.Do(t, revoked, "GET", "k"); !strings.HasPrefix(got, "-NOAUTH") {
		t.Errorf("a revoked session got %q", got)
	}
	b.Node.SetLoading(true)
	if j.Begin() {
		t.Error("a loading node gives a lease")
	}
}

// TestLongPipelinesShareBatches: all commands from one socket read join the shared batch, however many there are. On its own goroutine, the
// connection would compete with all the others for a CPU instead of being scheduled fairly with them.
func TestLongPipelinesShareBatches(t *testing.T) {
	b := commandtest.New(t)
	lines := slices.Repeat([]string{"INCR n"}, 2000)
	got := executeShared(t, b.Executor.NewBatcher(), []*command.Session{b.Session(t, commandtest.AWriteSecret)}, [][]redcon.Command{pipelineOf(lines...)})
	if !strings.HasSuffix(got[0], ":1999\r\n:2000\r\n") || strings.Count(got[0], ":") != len(lines) {
		t.Errorf("got %d bytes, %d replies", len(got[0]), strings.Count(got[0], ":"))
	}
}

// TestSharedBatchRepliesAreBounded: when a session's replies grow large, its remaining commands are deferred so that the replies can be
// sent first. The other sessions' commands are still executed.
func TestSharedBatchRepliesAreBounded(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{RunBytes: 64 << 10})
	large, small := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, large, "SET", "k", strings.Repeat("v", 60_000))
	large.Out.Reset(0)
	small.Out.Reset(0)
	j := b.Executor.NewBatcher()
	lines := make([]string, 50)
	for i := range lines {
		lines[i] = "GET k"
	}
	cmds := pipelineOf(lines...)
	if !j.Begin() || !added(j, large, cmds) || !added(j, small, pipelineOf("STRLEN k", "PING")) {
		t.Fatal("they don't join")
	}
	left := -1
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) {
		for k, i := range r.Numbers {
			if i == 0 {
				left = len(r.Rests[k])
			} else if len(r.Rests[k]) > 0 {
				t.Errorf("%d commands of session %d are left", len(r.Rests[k]), i)
			}
		}
	})
	j.End()
	if n := large.Out.Len(); n > 3*60_000 || left <= 0 || n/60_000+left != len(cmds) {
		t.Errorf("%d bytes wait, and %d commands are left", n, left)
	}
	if got := string(small.Out.Bytes()); got != ":60000\r\n+PONG\r\n" {
		t.Errorf("the other got %q", got)
	}
}

// TestPanicEndsASession: after a command panics, none of the session's later commands is executed.
func TestPanicEndsASession(t *testing.T) {
	bad := family.Spec{Name: "bad", Arity: 1, Flags: family.FlagWrite, Scope: family.ScopeTenant}
	bad.Run = func(*family.Ctx) { panic("broken") }
	b := commandtest.NewWith(t, append(slices.Clone(command.All()), bad), command.Limits{})
	one, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	got := executeShared(t, b.Executor.NewBatcher(), []*command.Session{one, other}, [][]redcon.Command{pipelineOf("BAD", "SET k v"), pipelineOf("INCR n")})
	if strings.Count(got[0], "\r\n") != 1 || got[1] != ":1\r\n" {
		t.Errorf("got %q", got)
	}
	if got := b.Do(t, other, "EXISTS", "k"); got != ":0\r\n" {
		t.Errorf("EXISTS k: %q", got)
	}
}

// TestPanicOutsideOfACommand: if the batch itself panics (here, while finding a command's keys), its connections are closed without a
// reply. Other namespaces' batches continue, and no lock stays held.
func TestPanicOutsideOfACommand(t *testing.T) {
	bad := family.Spec{Name: "bad", Arity: 1, Flags: family.FlagWrite, Scope: family.ScopeTenant, Run: func(*family.Ctx) {}}
	bad.Keys.Find = func([][]byte, []int) []int { panic("broken") }
	b := commandtest.NewWith(t, append(slices.Clone(command.All()), bad), command.Limits{})
	one, same, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	got := executeShared(t, b.Executor.NewBatcher(), []*command.Session{one, same, other}, [][]redcon.Command{pipelineOf("BAD"), pipelineOf("INCR n"), pipelineOf("INCR n")})
	if got[2] != ":1\r\n" {
		t.Errorf("the other namespace got %q", got[2])
	}
	for i, s := range []*command.Session{one, same} {
		if _, drop := s.Closing(); !drop {
			t.Errorf("session %d goes on, with %q", i, got[i])
		}
	}
	if got := b.Do(t, b.Session(t, commandtest.AWriteSecret), "INCR", "n"); got != ":1\r\n" {
		t.Errorf("after that INCR n answers %q", got)
	}
}

// TestLargeRepliesAreSentAtOnce: a session whose reads have large replies is answered before the next session's replies are built. Another
// namespace's short batch still goes before all of them.
func TestLargeRepliesAreSentAtOnce(t *testing.T) {
	x := commandtest.New(t)
	j := x.Executor.NewBatcher()
	var sessions []*command.Session
	for range 4 {
		sessions = append(sessions, x.Session(t, commandtest.AWriteSecret))
	}
	sessions = append(sessions, x.Session(t, commandtest.BWriteSecret))
	x.Do(t, sessions[0], "SET", "large", strings.Repeat("v", 40<<10))
	pipelines := [][]redcon.Command{pipelineOf("GET large"), pipelineOf("GET small"), pipelineOf("GET large"), pipelineOf("GET small"), pipelineOf("GET a", "GET b")}
	first := executeShared(t, j, sessions, pipelines)
	if !j.Begin() {
		t.Fatal("no lease")
	}
	defer j.End()
	for i, s := range sessions {
		if s.Out.Reset(1 << 20); !added(j, s, pipelines[i]) {
			t.Fatal("it doesn't join")
		}
	}
	j.SortBatches()
	var runs []string
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { runs = append(runs, fmt.Sprint(r.Numbers)) })
	if want := []string{"[4]", "[0]", "[1 2]", "[3]"}; !slices.Equal(runs, want) {
		t.Errorf("runs %v, want %v", runs, want)
	}
	for i, s := range sessions {
		if string(s.Out.Bytes()) != first[i] {
			t.Errorf("session %d has another reply", i)
		}
	}
}

// added offers commands to a Batcher, and reports whether it has added them.
func added(b *command.Batcher, s *command.Session, cmds []redcon.Command) bool {
	return b.Offer(s, cmds) == command.Added
}
