package family_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// claimReply is the reply of XREADGROUP with CLAIM for the stream s. Each entry is its id, its idle time and its delivery count.
func claimReply(entries ...[3]int64) string {
	var reply strings.Builder
	fmt.Fprintf(&reply, "*1\r\n*2\r\n$1\r\ns\r\n*%d\r\n", len(entries))
	for _, e := range entries {
		fmt.Fprintf(&reply, "*4\r\n$3\r\n%d-0\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n:%d\r\n:%d\r\n", e[0], e[1], e[2])
	}
	return reply.String()
}

// CLAIM returns the longest idle entries first, then new ones, and skips deleted ones. XNACK sets the delivery count by its mode.
func TestStreamClaims(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	b := commandtest.NewClocked(t, func() time.Time { return now })
	s, epoch := b.Session(t, commandtest.AWriteSecret), now.UnixMilli()
	for i := range 6 {
		exectest.Expect(t, b, s, fmt.Sprintf("XADD s %d f v", i+1), "$3")
	}
	exectest.Expect(t, b, s, "XGROUP CREATE s g 4", "+OK", "XCLAIM s g a 0 1 IDLE 99 FORCE", "*1", "XCLAIM s g a 0 2 IDLE 100 FORCE", "*1",
		"XCLAIM s g a 0 3 IDLE 300 FORCE", "*1", "XCLAIM s g a 0 4 IDLE 200 FORCE RETRYCOUNT 7", "*1", "XDEL s 3", ":1")
	exectest.Play(t, b, s, []exectest.Exchange{
		{"XREADGROUP GROUP g b CLAIM 100 COUNT 3 STREAMS s >", claimReply([3]int64{4, 200, 7}, [3]int64{2, 100, 2}, [3]int64{5, 0, 0})},
		{"XNACK s g SILENT IDS 1 2", ":1\r\n"},
		{"XNACK s g FAIL IDS 1 4", ":1\r\n"},
		{"XNACK s g FATAL IDS 1 5", ":1\r\n"},
		{"XNACK s g FATAL IDS 1 6 FORCE RETRYCOUNT 4", ":1\r\n"},
		{"XREADGROUP GROUP g b CLAIM 100 COUNT 4 STREAMS s >", claimReply([3]int64{2, epoch, 2}, [3]int64{4, epoch, 8}, [3]int64{5, epoch, 1<<63 - 1}, [3]int64{6, epoch, 4})},
		{"XPENDING s g 5 5 1", "*1\r\n*4\r\n$3\r\n5-0\r\n$1\r\nb\r\n:0\r\n:9223372036854775807\r\n"},
	})
	exectest.Expect(t, b, s, "XADD s IDMP p i * f v", "-ERR IDMP and IDMPAUTO are not supported", "XADD s IDMPAUTO p * f v", "-ERR IDMP and IDMPAUTO are not supported", "XLEN s", ":5")
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}

// A blocked reader claims an entry as soon as it is idle long enough, also if the entry is delivered after the reader has blocked. The
// clock is fake, so the idle times in the replies are exact.
func TestBlockedStreamReadersClaim(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w, s := exectest.NewWaiters(t)
		exectest.Expect(t, w.Bench, s, "XGROUP CREATE s g 0 MKSTREAM", "+OK")
		w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g a BLOCK 0 CLAIM 5000 STREAMS s >")
		w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g b BLOCK 0 CLAIM 5000 STREAMS s >")
		w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g c BLOCK 9000 CLAIM 6000 STREAMS s >")
		time.Sleep(time.Second)
		exectest.Expect(t, w.Bench, s, "XADD s 1 f v", "$3")
		w.Answered(0, claimReply([3]int64{1, 0, 0}))
		w.Answered(1, claimReply([3]int64{1, 5000, 1}))
		w.Answered(2, "*-1\r\n") // Retries don't extend the timeout.

		w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g d BLOCK 0 CLAIM 9223372036854 STREAMS s >")
		w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g e BLOCK 0 CLAIM 3600000 STREAMS s >")
		exectest.Expect(t, w.Bench, s, "XNACK s g FAIL IDS 1 1", ":1")
		w.Answered(4, claimReply([3]int64{1, time.Now().UnixMilli(), 2}))
		exectest.Expect(t, w.Bench, s, "XGROUP DESTROY s g", ":1")
		w.Answered(3, "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n")
	})
}

// A released entry that was deleted doesn't make writes scan the pending list, and doesn't hide a later released entry.
func TestBlockedStreamReadersIgnoreDeletedReleases(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w, s := exectest.NewWaiters(t)
		exectest.Expect(t, w.Bench, s, "XADD s 1 f v", "$3", "XADD s 2 f v", "$3", "XADD s 3 f v", "$3", "XGROUP CREATE s g 0", "+OK",
			"XREADGROUP GROUP g a STREAMS s >", "*1", "XACK s g 1", ":1", "XNACK s g FAIL IDS 1 2", ":1", "XDEL s 2", ":1")
		w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g b BLOCK 0 CLAIM 5000 STREAMS s >")
		exectest.Expect(t, w.Bench, s, "XCLAIM s g a 0 3 IDLE 9000 JUSTID", "*1", "XDEL s 1", ":1")
		w.Answered(0, claimReply([3]int64{3, 14000, 1})) // The reader's timer finds the entry, not the write.

		exectest.Expect(t, w.Bench, s, "XADD s 4 f v", "$3", "XADD s 5 f v", "$3", "XREADGROUP GROUP g a STREAMS s >", "*1",
			"XNACK s g FAIL IDS 1 4", ":1", "XDEL s 4", ":1")
		w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g c BLOCK 0 CLAIM 5000 STREAMS s >")
		exectest.Expect(t, w.Bench, s, "XNACK s g FAIL IDS 1 5", ":1")
		w.Answered(1, claimReply([3]int64{5, time.Now().UnixMilli(), 1}))
	})
}

// A reader that waits with CLAIM notices that its stream has expired, although nobody writes.
func TestBlockedStreamReaderNoticesExpiry(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w, s := exectest.NewWaiters(t)
		exectest.Expect(t, w.Bench, s, "XGROUP CREATE s g 0 MKSTREAM", "+OK")
		w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g a BLOCK 60000 CLAIM 100 STREAMS s >")
		exectest.Expect(t, w.Bench, s, "EXPIRE s 5", ":1")
		w.Answered(0, "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n")
	})
}

func TestForwardedStreamReaderClaims(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		primary, replica := exectest.NewReplicaAndPrimary(t)
		exectest.Expect(t, primary, primary.Session(t, commandtest.AWriteSecret), "XADD s 1 f v", "$3", "XGROUP CREATE s g 0", "+OK", "XREADGROUP GROUP g a STREAMS s >", "*1")
		exectest.Play(t, replica, replica.Session(t, commandtest.AWriteSecret), []exectest.Exchange{
			{"XREADGROUP GROUP g b CLAIM 700 BLOCK 0 STREAMS s >", claimReply([3]int64{1, 700, 1})},
			{"XACKDEL s g IDS 1 1", "*1\r\n:1\r\n"},
		})
	})
}

func TestStreamEventsOfRedis8(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "XADD s 1 f v", "$3", "XADD s 2 f v", "$3", "XADD s 3 f v", "$3", "XGROUP CREATE s g 0", "+OK", "XGROUP CREATE s h 1", "+OK")
	exectest.EnableEvents(t, b, "EA")
	l := exectest.ListenToEvents(t, b, commandtest.AReadSecret)
	for _, step := range [][2]string{
		{"XREADGROUP GROUP g c CLAIM 0 STREAMS s >", "xgroup-createconsumer s"},
		{"XNACK s g FAIL IDS 1 1", ""},
		{"XTRIM s MAXLEN 0 ACKED", ""},
		{"XDELEX s ACKED IDS 1 1", ""},
		{"XACKDEL s g ACKED IDS 1 2", ""},
		{"XACKDEL s g ACKED IDS 1 1", "xdel s"},
		{"XDELEX s DELREF IDS 2 2 3", "xdel s"},
		{"XADD s DELREF MAXLEN 0 4 f v", "xadd s, xtrim s"},
	} {
		b.Do(t, s, strings.Fields(step[0])...)
		if got := strings.Join(exectest.EventsOf(l), ", "); got != step[1] {
			t.Errorf("%s: the events are %q, want %q", step[0], got, step[1])
		}
	}
}

// In a full namespace whose pending lists have used their allowance, CLAIM still returns idle entries, but no new ones.
func TestStreamClaimsInAFullNamespace(t *testing.T) {
	b := commandtest.NewFrozen(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for i := range 9 {
		exectest.Expect(t, b, s, fmt.Sprintf("XADD s %d f v", i+1), "$3")
	}
	exectest.Expect(t, b, s, "XGROUP CREATE s g 0", "+OK", "XREADGROUP GROUP g c COUNT 8 STREAMS s >", "*1", "XCLAIM s g c 0 2 IDLE 500 JUSTID", "*1")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1)})
	exectest.Expect(t, b, s, "XREADGROUP GROUP g c CLAIM 500 STREAMS s >", claimReply([3]int64{2, 500, 1}), "XREADGROUP GROUP g c CLAIM 500 STREAMS s >", "-LIMIT bytes",
		"XNACK s g FAIL IDS 1 9 FORCE", "-LIMIT bytes", "XACKDEL s g IDS 1 1", "*1\r\n:1", "XDELEX s DELREF IDS 1 2", "*1\r\n:1", "XTRIM s MAXLEN 0 DELREF", ":7")
}

// A command that would check too many references is refused, and changes nothing. An approximate trim stops instead.
func TestStreamReferenceChecksAreBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const n = 1100
	var fill [][]string
	var ids strings.Builder
	for i := range n {
		fill = append(fill, []string{"XADD", "s", fmt.Sprint(i + 1), "f", "v"})
		fmt.Fprint(&ids, " ", i+1)
	}
	for i := range n {
		g := fmt.Sprint(i)
		fill = append(fill, []string{"XGROUP", "CREATE", "s", g, "9999"}, []string{"XCLAIM", "s", g, "c", "0", "1", "FORCE"})
	}
	b.Pipeline(t, s, fill...)
	exectest.Expect(t, b, s, "COPY s copy", ":1")
	const refused = "DELREF and ACKED may check at most 1000000 consumer group references"
	for _, l := range []string{fmt.Sprint("XDELEX s DELREF IDS ", n, ids.String()), fmt.Sprint("XDELEX s ACKED IDS ", n, ids.String()), "XADD s ACKED MAXLEN 0 5000 f v"} {
		if got := b.Do(t, s, strings.Fields(l)...); !strings.HasPrefix(got, "-ERR") || !strings.Contains(got, refused) {
			t.Errorf("%.30s: %.200q", l, got)
		}
		exectest.Expect(t, b, s, "XLEN s", fmt.Sprint(":", n), "XPENDING s 0", "*4\r\n:1")
	}
	exectest.Expect(t, b, s, "XTRIM s MAXLEN ~ 0 ACKED", ":908", "XTRIM s MAXLEN 0 ACKED", ":191", "XTRIM s MAXLEN 0 DELREF", ":1", "XPENDING s 0", "*4\r\n:0")
	// The entries before the first pending one need no checks.
	for i := range n {
		exectest.Expect(t, b, s, fmt.Sprintf("XCLAIM copy %d c 0 1090 FORCE", i), "*1", fmt.Sprintf("XACK copy %d 1", i), ":1")
	}
	exectest.Expect(t, b, s, "XTRIM copy MAXLEN 0 ACKED", ":1099", "XRANGE copy - +", "*1\r\n*2\r\n$6\r\n1090-0")
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}

// CLAIM examines a bounded number of pending entries, which its keys share, and starts with the lowest ids.
func TestStreamClaimScanIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewFrozen(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "XADD s 1 f v", "$3", "XADD s 2 f v", "$3", "XADD s 3 f v", "$3", "XGROUP CREATE s g 0", "+OK", "XGROUP CREATE empty g 0 MKSTREAM", "+OK",
		"XREADGROUP GROUP g c STREAMS s >", "*1", "XCLAIM s g c 0 3 IDLE 500 JUSTID", "*1")
	const others = 40_000 // This leaves two pending entries for each key.
	read := "XREADGROUP GROUP g c CLAIM 500 BLOCK 1 STREAMS s" + strings.Repeat(" empty", others) + strings.Repeat(" >", others+1)
	exectest.Expect(t, b, s, read, "*-1", "XACK s g 1", ":1", read, claimReply([3]int64{3, 500, 1}))
}

// After a write, each reader that waits with CLAIM checks the pending list once. Such a check doesn't retry the other readers.
func TestBlockedStreamReadersPollAlone(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const readers = 10
		var calls atomic.Int64
		specs := command.All()
		spec := &specs[slices.IndexFunc(specs, func(s family.Spec) bool { return s.Name == "xreadgroup" })]
		run := spec.Run
		spec.Run = func(c *family.Ctx) {
			calls.Add(1)
			run(c)
		}
		w := &exectest.Waiters{T: t, Bench: commandtest.NewWith(t, specs, command.Limits{})}
		s := w.Bench.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, w.Bench, s, "XGROUP CREATE s g 0 MKSTREAM", "+OK")
		for i := range readers { // The readers' timers don't coincide.
			w.Wait(commandtest.AWriteSecret, fmt.Sprintf("XREADGROUP GROUP g c BLOCK 0 CLAIM %d STREAMS s >", 100+i))
		}
		exectest.Expect(t, w.Bench, s, "XGROUP CREATECONSUMER s g other", ":1")
		calls.Store(0)
		time.Sleep(time.Second)
		if n := calls.Load(); n != readers {
			t.Errorf("%d readers were retried %d times in a second", readers, n)
		}
	})
}

// Readers that wait with CLAIM don't check an empty pending list. A write starts their timers.
func TestManyBlockedStreamReadersStayQuiet(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var calls atomic.Int64
		specs := command.All()
		spec := &specs[slices.IndexFunc(specs, func(s family.Spec) bool { return s.Name == "xreadgroup" })]
		run := spec.Run
		spec.Run = func(c *family.Ctx) {
			calls.Add(1)
			run(c)
		}
		b := commandtest.NewWith(t, specs, command.Limits{})
		w, s := &exectest.Waiters{T: t, Bench: b}, b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, "XGROUP CREATE idle g 0 MKSTREAM", "+OK", "XADD s 1 f v", "$3", "XGROUP CREATE s g $", "+OK")
		for range 200 {
			w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g c BLOCK 0 CLAIM 0 STREAMS idle >")
		}
		reply, reader := make(chan string, 1), b.Session(t, commandtest.AWriteSecret)
		go func() {
			reply <- b.Do(t, reader, exectest.Line("XREADGROUP GROUP g c BLOCK 0 CLAIM 100 STREAMS s >")...)
		}()
		time.Sleep(1200 * time.Millisecond)
		calls.Store(0)
		time.Sleep(2 * time.Second)
		if n := calls.Load(); n > 0 {
			t.Errorf("the readers were retried %d times in two seconds", n)
		}
		began := time.Now()
		exectest.Expect(t, b, s, "XCLAIM s g other 0 1 FORCE JUSTID", "*1")
		if got := <-reply; !strings.Contains(got, "1-0") || time.Since(began) > 100*time.Millisecond {
			t.Errorf("got %q after %v", got, time.Since(began))
		}
	})
}

// Beside many pending entries, few XADDs walk past them, and yet the acknowledged entries behind them are removed.
func TestStreamAddTrimsPastPendingEntriesRarely(t *testing.T) {
	sizetest.MediumOrLong(t)
	const pending, adds = 5000, 1000
	c := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	fill := [][]string{{"XGROUP", "CREATE", "s", "g", "0", "MKSTREAM"}, {"XGROUP", "CREATE", "s", "h", "9999"}}
	for i := range pending {
		fill = append(fill, []string{"XADD", "s", fmt.Sprint(i + 1), "f", "v"})
	}
	c.Bench.Pipeline(t, c.Session, fill...)
	exectest.Expect(t, c.Bench, c.Session, "XREADGROUP GROUP g c STREAMS s >", "*1", "XGROUP SETID s g 9999", "+OK",
		"XACK s g 1 2 300 301 4000", ":5", "XCLAIM s h c 0 301 4000 FORCE JUSTID", "*2")
	add := func(id int) int {
		exectest.Ask(t, c, "XADD", "s", "ACKED", "MAXLEN", "~", "10", fmt.Sprint(id), "f", "v")
		n, _ := strconv.Atoi(exectest.Ask(t, c, "XLEN", "s").Text)
		return n
	}
	length := add(pending + 1)
	if length > pending-1 {
		t.Errorf("the entries before the first pending one were not removed: %d remain", length)
	}
	walks := 0
	for i := range adds {
		before := length
		if length = add(pending + 2 + i); length <= before {
			walks++
		}
		if length > pending+pending/25 {
			t.Fatalf("the stream has grown to %d entries", length)
		}
	}
	if walks > adds/25 {
		t.Errorf("%d of %d commands walked past the pending entries", walks, adds)
	}
	exectest.Ask(t, c, "XTRIM", "s", "ACKED", "MAXLEN", "~", "10")
	exectest.Expect(t, c.Bench, c.Session, "XLEN s", fmt.Sprint(":", pending-3, "\r\n"), "XRANGE s 300 301", "*1\r\n*2\r\n$5\r\n301-0", "XRANGE s 4000 4000", "*1")
	if err := datatypetest.Check(c.Store(), commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}
