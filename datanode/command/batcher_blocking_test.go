package command_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// blockInLoop takes a client to the point at which an event loop releases it.
func blockInLoop(t *testing.T, j *command.Batcher, c *exectest.LoopClient) {
	t.Helper()
	exectest.Iterate(t, j, c)
	if exectest.Iterate(t, j, c); c.Verdict != command.Blocked || c.Out.Len() > 0 || !c.Waiting() {
		t.Fatalf("the verdict is %d, with the reply %q", c.Verdict, c.Take())
	}
}

func TestBlockedClientsAreServedInALoop(t *testing.T) {
	b := commandtest.New(t)
	j := b.Executor.NewBatcher()
	first, second := newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0", "LLEN l"), newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0")
	blockInLoop(t, j, first)
	producer, before := newLoopClient(t, b, commandtest.AWriteSecret, "RPUSH l a b c"), lastIndex(b)
	exectest.Iterate(t, j, second, producer) // The second client blocks, and is served, in one batch.
	<-first.Woken
	exectest.Iterate(t, j, first, second)
	exectest.Iterate(t, j, first)
	if got := producer.Take() + first.Take() + second.Take(); got != ":3\r\n"+keyed("l", "a")+":1\r\n"+keyed("l", "b") || lastIndex(b) != before+1 {
		t.Errorf("%d log entries, and the replies %q", lastIndex(b)-before, got)
	}
	if info := b.Do(t, producer.Session, "INFO", "clients", "commandstats"); !strings.Contains(info, "blocked_clients:0") || !strings.Contains(info, "cmdstat_blpop:calls=2,") {
		t.Errorf("INFO has %q", info)
	}
}

func TestBlockedClientTimesOutInALoop(t *testing.T) {
	b := commandtest.New(t)
	j, c := b.Executor.NewBatcher(), newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0.001")
	blockInLoop(t, j, c)
	<-c.Woken
	if exectest.Iterate(t, j, c); c.Verdict != command.Added || c.Take() != "*-1\r\n" {
		t.Errorf("the verdict is %d", c.Verdict)
	}
	exectest.Expect(t, b, c.Session, "RPUSH l a", ":1", "LLEN l", ":1")
}

// TestUnusualEndsOfAWaitInALoop: Execute answers these, and the client takes no element.
func TestUnusualEndsOfAWaitInALoop(t *testing.T) {
	for name, end := range map[string]struct {
		cause func(*commandtest.Bench, *command.Session)
		reply string
	}{
		"close": {func(_ *commandtest.Bench, s *command.Session) { s.Close() }, ""},
		"unblock": {func(b *commandtest.Bench, s *command.Session) {
			exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "CLIENT UNBLOCK "+strconv.FormatInt(s.ID, 10)+" ERROR", ":1")
		}, "-UNBLOCKED"},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.New(t)
			j, c := b.Executor.NewBatcher(), newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0")
			blockInLoop(t, j, c)
			end.cause(b, c.Session)
			<-c.Woken
			exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH l a", ":1", "LLEN l", ":1")
			if exectest.Iterate(t, j, c); c.Verdict != command.Refused {
				t.Errorf("the verdict is %d", c.Verdict)
			}
			if got := c.FinishAlone(t, b); !strings.HasPrefix(got, end.reply) || (got == "") != (end.reply == "") {
				t.Errorf("got %q", got)
			}
		})
	}
}

// TestBlockedInAFailedBatch: a command has blocked because an earlier one took the last element, and the batch is then discarded.
func TestBlockedInAFailedBatch(t *testing.T) {
	b := withCommand(t, "bad", func(*family.Ctx) { panic("broken") })
	thief := newLoopClient(t, b, commandtest.AWriteSecret, "MULTI", "LPOP l", "EXEC")
	blocked, bad := newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0"), newLoopClient(t, b, commandtest.AWriteSecret, "BAD k")
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "RPUSH l a", ":1")
	j := b.Executor.NewBatcher()
	exectest.Iterate(t, j, thief, blocked, bad)
	if exectest.Iterate(t, j, blocked); blocked.Verdict != command.Refused {
		t.Fatalf("the verdict is %d, although the list has an element", blocked.Verdict)
	}
	if got := blocked.FinishAlone(t, b); got != keyed("l", "a") {
		t.Errorf("got %q", got)
	}
	exectest.Expect(t, b, s, "RPUSH l b", ":1", "LLEN l", ":1")
}

// TestBlockedInABatchThatFailsTwice: a request is interrupted, and the rerun of the requests before it can't be committed.
func TestBlockedInABatchThatFailsTwice(t *testing.T) {
	b := withCommand(t, "long", func(c *family.Ctx) { store.WorkBudget(c.Tx).Require(time.Second) })
	blocked := newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0")
	writer := newLoopClient(t, b, commandtest.AWriteSecret, "SET k v")
	long := newLoopClient(t, b, commandtest.AWriteSecret, "LONG k")
	b.Node.Data.StopWrites(store.Quiesced)
	exectest.Iterate(t, b.Executor.NewBatcher(), blocked, writer, long)
	for i, c := range []*exectest.LoopClient{blocked, writer, long} {
		if _, drop := c.Closing(); drop {
			t.Errorf("client %d has lost its connection", i)
		}
	}
	b.Node.Data.ResumeAsPrimary()
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH l a", ":1")
	if got := blocked.FinishAlone(t, b); got != keyed("l", "a") {
		t.Errorf("got %q", got)
	}
}

// TestServedReplyWaitsForTheCommit: if the push isn't confirmed, the connection closes, because a retry could take a second element.
func TestServedReplyWaitsForTheCommit(t *testing.T) {
	b := commandtest.New(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(tooFewLater{})
	j, c := b.Executor.NewBatcher(), newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0")
	blockInLoop(t, j, c)
	producer := newLoopClient(t, b, commandtest.AWriteSecret, "RPUSH l a")
	exectest.Iterate(t, j, producer)
	producer.Commit.Abandon()
	if exectest.Iterate(t, j, c); c.Commit == nil {
		t.Fatalf("%q may be sent at once", c.Take())
	}
	if c.FailUnconfirmedReplies(c.Replies, c.Commit.Wait()) {
		t.Errorf("the connection stays open, with %q", c.Take())
	}
}

// TestExecuteSuspendsALongWait: the command keeps its place in the queue, and is counted once.
func TestExecuteSuspendsALongWait(t *testing.T) {
	b := commandtest.New(t)
	c := newLoopClient(t, b, commandtest.AWriteSecret, "SELECT 0", "BLPOP l 0")
	if got := c.FinishAlone(t, b); got != "+OK\r\n" {
		t.Fatalf("got %q", got)
	}
	if c.Pending = c.Suspension.Take(); len(c.Pending) != 1 {
		t.Fatalf("%d commands are left", len(c.Pending))
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH l a", ":1", "LLEN l", ":0")
	if exectest.Iterate(t, b.Executor.NewBatcher(), c); c.Take() != keyed("l", "a") {
		t.Errorf("the verdict is %d", c.Verdict)
	}
}

// An entry is delivered to the first blocked consumer of each group, and the work doesn't grow with the other consumers.
func TestNewEntryTriesFewConsumersOfEachGroup(t *testing.T) {
	specs, calls := slices.Clone(command.All()), 0
	spec := &specs[slices.IndexFunc(specs, func(s family.Spec) bool { return s.Name == "xreadgroup" })]
	run := spec.Run
	spec.Run = func(c *family.Ctx) {
		calls++
		run(c)
	}
	b := commandtest.NewWith(t, specs, command.Limits{})
	j, producer := b.Executor.NewBatcher(), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, producer, "XGROUP CREATE s a $ MKSTREAM", "+OK", "XGROUP CREATE s b $", "+OK")
	var consumers []*exectest.LoopClient
	for group := range strings.FieldsSeq("a a a a a b a b b b") {
		c := newLoopClient(t, b, commandtest.AWriteSecret, "XREADGROUP GROUP "+group+" c COUNT 1 BLOCK 0 STREAMS s >")
		blockInLoop(t, j, c)
		consumers = append(consumers, c)
	}
	for i, want := range [][]int{{0, 5}, {1, 7}} {
		calls = 0
		b.Do(t, producer, "XADD", "s", "*", "job", "1")
		if calls != 4 {
			t.Errorf("entry %d has caused %d calls of XREADGROUP, want two for each group", i, calls)
		}
		exectest.Iterate(t, j, consumers...)
		var served []int
		for k, c := range consumers {
			if strings.Contains(c.Take(), "job") {
				served = append(served, k)
			}
		}
		if !slices.Equal(served, want) {
			t.Errorf("entry %d has gone to the consumers %v, want %v", i, served, want)
		}
	}
	exectest.Expect(t, b, producer, "XGROUP DESTROY s a", ":1")
	for _, k := range []int{2, 3, 4, 6} {
		if exectest.Iterate(t, j, consumers[k]); !strings.HasPrefix(consumers[k].Take(), "-NOGROUP") {
			t.Errorf("consumer %d has missed the end of its group", k)
		}
	}
}
