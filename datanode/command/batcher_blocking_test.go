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
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// blockInLoop takes a client to the point at which an event loop releases it.
func blockInLoop(t *testing.T, j *command.Batcher, c *loopClient) {
	t.Helper()
	iterate(t, j, c)
	if iterate(t, j, c); c.verdict != command.Blocked || c.Out.Len() > 0 || !c.Waiting() {
		t.Fatalf("the verdict is %d, with the reply %q", c.verdict, c.take())
	}
}

func TestBlockedClientsAreServedInALoop(t *testing.T) {
	b := commandtest.New(t)
	j := b.Executor.NewBatcher()
	first, second := newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0", "LLEN l"), newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0")
	blockInLoop(t, j, first)
	producer, before := newLoopClient(t, b, commandtest.AWriteSecret, "RPUSH l a b c"), lastIndex(b)
	iterate(t, j, second, producer) // The second client blocks, and is served, in one batch.
	<-first.woken
	iterate(t, j, first, second)
	iterate(t, j, first)
	if got := producer.take() + first.take() + second.take(); got != ":3\r\n"+keyed("l", "a")+":1\r\n"+keyed("l", "b") || lastIndex(b) != before+1 {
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
	<-c.woken
	if iterate(t, j, c); c.verdict != command.Added || c.take() != "*-1\r\n" {
		t.Errorf("the verdict is %d", c.verdict)
	}
	expect(t, b, c.Session, "RPUSH l a", ":1", "LLEN l", ":1")
}

// TestUnusualEndsOfAWaitInALoop: Execute answers these, and the client takes no element.
func TestUnusualEndsOfAWaitInALoop(t *testing.T) {
	for name, end := range map[string]struct {
		cause func(*commandtest.Bench, *command.Session)
		reply string
	}{
		"close": {func(_ *commandtest.Bench, s *command.Session) { s.Close() }, ""},
		"unblock": {func(b *commandtest.Bench, s *command.Session) {
			expect(t, b, b.Session(t, commandtest.AWriteSecret), "CLIENT UNBLOCK "+strconv.FormatInt(s.ID, 10)+" ERROR", ":1")
		}, "-UNBLOCKED"},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.New(t)
			j, c := b.Executor.NewBatcher(), newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0")
			blockInLoop(t, j, c)
			end.cause(b, c.Session)
			<-c.woken
			expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH l a", ":1", "LLEN l", ":1")
			if iterate(t, j, c); c.verdict != command.Refused {
				t.Errorf("the verdict is %d", c.verdict)
			}
			if got := c.finishAlone(t, b); !strings.HasPrefix(got, end.reply) || (got == "") != (end.reply == "") {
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
	expect(t, b, s, "RPUSH l a", ":1")
	j := b.Executor.NewBatcher()
	iterate(t, j, thief, blocked, bad)
	if iterate(t, j, blocked); blocked.verdict != command.Refused {
		t.Fatalf("the verdict is %d, although the list has an element", blocked.verdict)
	}
	if got := blocked.finishAlone(t, b); got != keyed("l", "a") {
		t.Errorf("got %q", got)
	}
	expect(t, b, s, "RPUSH l b", ":1", "LLEN l", ":1")
}

// TestBlockedInABatchThatFailsTwice: a request is interrupted, and the rerun of the requests before it can't be committed.
func TestBlockedInABatchThatFailsTwice(t *testing.T) {
	b := withCommand(t, "long", func(c *family.Ctx) { store.WorkBudget(c.Tx).Require(time.Second) })
	blocked := newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0")
	writer := newLoopClient(t, b, commandtest.AWriteSecret, "SET k v")
	long := newLoopClient(t, b, commandtest.AWriteSecret, "LONG k")
	b.Node.Data.StopWrites(store.Quiesced)
	iterate(t, b.Executor.NewBatcher(), blocked, writer, long)
	for i, c := range []*loopClient{blocked, writer, long} {
		if _, drop := c.Closing(); drop {
			t.Errorf("client %d has lost its connection", i)
		}
	}
	b.Node.Data.ResumeAsPrimary()
	expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH l a", ":1")
	if got := blocked.finishAlone(t, b); got != keyed("l", "a") {
		t.Errorf("got %q", got)
	}
}

// TestServedReplyWaitsForTheCommit: if the push isn't confirmed, the connection closes, because a retry could take a second element.
func TestServedReplyWaitsForTheCommit(t *testing.T) {
	b := commandtest.New(t)
	settle(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(tooFewLater{})
	j, c := b.Executor.NewBatcher(), newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0")
	blockInLoop(t, j, c)
	producer := newLoopClient(t, b, commandtest.AWriteSecret, "RPUSH l a")
	iterate(t, j, producer)
	producer.commit.Abandon()
	if iterate(t, j, c); c.commit == nil {
		t.Fatalf("%q may be sent at once", c.take())
	}
	if c.FailUnconfirmedReplies(c.replies, c.commit.Wait()) {
		t.Errorf("the connection stays open, with %q", c.take())
	}
}

// TestExecuteSuspendsALongWait: the command keeps its place in the queue, and is counted once.
func TestExecuteSuspendsALongWait(t *testing.T) {
	b := commandtest.New(t)
	c := newLoopClient(t, b, commandtest.AWriteSecret, "SELECT 0", "BLPOP l 0")
	if got := c.finishAlone(t, b); got != "+OK\r\n" {
		t.Fatalf("got %q", got)
	}
	if c.pending = c.Suspension.Take(); len(c.pending) != 1 {
		t.Fatalf("%d commands are left", len(c.pending))
	}
	expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH l a", ":1", "LLEN l", ":0")
	if iterate(t, b.Executor.NewBatcher(), c); c.take() != keyed("l", "a") {
		t.Errorf("the verdict is %d", c.verdict)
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
	expect(t, b, producer, "XGROUP CREATE s a $ MKSTREAM", "+OK", "XGROUP CREATE s b $", "+OK")
	var consumers []*loopClient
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
		iterate(t, j, consumers...)
		var served []int
		for k, c := range consumers {
			if strings.Contains(c.take(), "job") {
				served = append(served, k)
			}
		}
		if !slices.Equal(served, want) {
			t.Errorf("entry %d has gone to the consumers %v, want %v", i, served, want)
		}
	}
	expect(t, b, producer, "XGROUP DESTROY s a", ":1")
	for _, k := range []int{2, 3, 4, 6} {
		if iterate(t, j, consumers[k]); !strings.HasPrefix(consumers[k].take(), "-NOGROUP") {
			t.Errorf("consumer %d has missed the end of its group", k)
		}
	}
}
