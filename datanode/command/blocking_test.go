package command_test

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func keyed(key, value string) string {
	return fmt.Sprintf("*2\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(key), key, len(value), value)
}

// TestWaitersAreServedWithinTheBatch checks that no client sees an element that is served to a waiter, not even the pusher later in the
// same pipeline.
func TestWaitersAreServedWithinTheBatch(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	w.Wait(commandtest.AWriteSecret, "BLPOP k 0")
	w.Wait(commandtest.AWriteSecret, "BRPOP j k 0")
	before := w.Bench.Node.Data.Applied().Index
	got := w.Bench.Pipeline(t, s, []string{"RPUSH", "k", "a", "b", "c"}, []string{"LRANGE", "k", "0", "-1"}, []string{"RPUSH", "k", "d"})
	if want := ":3\r\n*1\r\n$1\r\nb\r\n:2\r\n"; got != want {
		t.Errorf("the pusher got %q, want %q", got, want)
	}
	w.Answered(0, keyed("k", "a"))
	w.Answered(1, keyed("k", "c"))
	if n := w.Bench.Node.Data.Applied().Index - before; n != 1 {
		t.Errorf("it took %d entries", n)
	}
}

func TestWaitersAreServedInOrder(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	for range 5 {
		w.Wait(commandtest.AWriteSecret, "BLPOP other k 0")
	}
	for i := range 5 {
		exectest.Expect(t, w.Bench, s, "RPUSH k "+strconv.Itoa(i), ":1")
		w.Answered(i, keyed("k", strconv.Itoa(i)))
	}
	exectest.Expect(t, w.Bench, s, "EXISTS k", ":0")
}

// TestWritesThatServe checks that every kind of write serves waiters, and that for a transaction only the final state counts.
func TestWritesThatServe(t *testing.T) {
	for name, tt := range map[string]struct {
		wait   string
		write  []string
		want   string
		served bool
	}{
		"LPUSH":              {"BLPOP k 0", []string{"LPUSH k v"}, keyed("k", "v"), true},
		"LINSERT can't":      {"BLPOP k 0", []string{"LINSERT k BEFORE a b"}, "", false},
		"RENAME":             {"BLPOP k 0", []string{"RPUSH l v", "RENAME l k"}, keyed("k", "v"), true},
		"COPY":               {"BLPOP k 0", []string{"RPUSH l v", "COPY l k"}, keyed("k", "v"), true},
		"COPY from a base":   {"BLPOP k 0", []string{"SELECT 1", "RPUSH l v", "COPY l k DB 0"}, keyed("k", "v"), true},
		"MOVE":               {"BLPOP k 0", []string{"SELECT 1", "RPUSH k v", "MOVE k 0"}, keyed("k", "v"), true},
		"SWAPDB":             {"BLPOP k 0", []string{"SELECT 1", "RPUSH k v", "SWAPDB 0 1"}, keyed("k", "v"), true},
		"LMOVE":              {"BLPOP k 0", []string{"RPUSH l v", "LMOVE l k LEFT LEFT"}, keyed("k", "v"), true},
		"another type":       {"BLPOP k 0", []string{"ZADD k 1 v", "DEL k", "SADD k v"}, "", false},
		"of two types":       {"BLPOP k l 0", []string{"SET k v", "RPUSH l w"}, keyed("l", "w"), true},
		"another database":   {"BLPOP k 0", []string{"SELECT 1", "RPUSH k v"}, "", false},
		"ZADD":               {"BZPOPMIN k 0", []string{"ZADD k 2 v 1 w"}, "*3\r\n$1\r\nk\r\n$1\r\nw\r\n$1\r\n1\r\n", true},
		"ZADD, highest":      {"BZPOPMAX k 0", []string{"ZADD k 2 v 1 w"}, "*3\r\n$1\r\nk\r\n$1\r\nv\r\n$1\r\n2\r\n", true},
		"ZUNIONSTORE":        {"BZMPOP 0 2 j k MIN COUNT 5", []string{"ZADD z 2 v", "ZUNIONSTORE k 1 z"}, "*2\r\n$1\r\nk\r\n*1\r\n*2\r\n$1\r\nv\r\n$1\r\n2\r\n", true},
		"BLMPOP":             {"BLMPOP 0 2 j k RIGHT COUNT 2", []string{"RPUSH k a b c"}, "*2\r\n$1\r\nk\r\n*2\r\n$1\r\nc\r\n$1\r\nb\r\n", true},
		"BLMOVE":             {"BLMOVE k l LEFT RIGHT 0", []string{"RPUSH k v"}, "$1\r\nv\r\n", true},
		"BLMOVE to itself":   {"BLMOVE k k LEFT RIGHT 0", []string{"RPUSH k v w"}, "$1\r\nv\r\n", true},
		"to a wrong type":    {"BRPOPLPUSH k s 0", []string{"SET s v", "RPUSH k v"}, "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n", true},
		"EXEC":               {"BLPOP k 0", []string{"MULTI", "RPUSH k a", "RPUSH k b", "LPOP k", "EXEC"}, keyed("k", "b"), true},
		"EXEC takes it back": {"BLPOP k 0", []string{"MULTI", "RPUSH k a", "DEL k", "EXEC"}, "", false},
		"EXEC elsewhere":     {"BLPOP k 0", []string{"MULTI", "SELECT 1", "RPUSH k a", "SELECT 0", "RPUSH k b", "EXEC"}, keyed("k", "b"), true},
		"EXEC with SWAPDB":   {"BLPOP k 0", []string{"MULTI", "SELECT 1", "RPUSH k a", "SWAPDB 0 1", "EXEC"}, keyed("k", "a"), true},
	} {
		t.Run(name, func(t *testing.T) {
			w, s := exectest.NewWaiters(t)
			w.Wait(commandtest.AWriteSecret, tt.wait)
			for _, line := range tt.write {
				w.Bench.Do(t, s, strings.Fields(line)...)
			}
			if tt.served {
				w.Answered(0, tt.want)
				return
			}
			w.Blocked(1)
			w.Sessions[0].Close()
			w.Answered(0, "")
		})
	}
}

// TestWaitersForAWaitersWrite checks that serving a waiter also serves the waiters on the key that it writes. The batch must have locked
// those keys in advance.
func TestWaitersForAWaitersWrite(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	w.Wait(commandtest.AWriteSecret, "BLMOVE a b LEFT LEFT 0")
	w.Wait(commandtest.AWriteSecret, "BLMOVE b c LEFT LEFT 0")
	w.Wait(commandtest.AWriteSecret, "BLPOP c 0")
	exectest.Expect(t, w.Bench, s, "RPUSH a v", ":1", "EXISTS a b c", ":0")
	w.Answered(0, "$1\r\nv\r\n")
	w.Answered(1, "$1\r\nv\r\n")
	w.Answered(2, keyed("c", "v"))
}

// TestP6WaitersOfAnotherNamespace checks guarantee P6 (tenant isolation) for blocked clients.
func TestP6WaitersOfAnotherNamespace(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	w.Wait(commandtest.BWriteSecret, "BLPOP k 0")
	exectest.Expect(t, w.Bench, s, "RPUSH k v", ":1", "LLEN k", ":1", "FLUSHALL", "+OK", "SWAPDB 0 1", "+OK")
	if got := w.Bench.Do(t, s, "INFO", "clients"); !strings.Contains(got, "blocked_clients:0") {
		t.Errorf("A sees B's waiter: %q", got)
	}
	id := strconv.FormatInt(w.Sessions[0].ID, 10)
	exectest.Expect(t, w.Bench, s, "CLIENT UNBLOCK "+id, ":0")
	w.Blocked(1)
	exectest.Expect(t, w.Bench, w.Bench.Session(t, commandtest.BWriteSecret), "RPUSH k w", ":1")
	w.Answered(0, keyed("k", "w"))
}

// TestWaitsEnd checks each way in which a wait can end without an element, and that the former waiter doesn't take the next element.
func TestWaitsEnd(t *testing.T) {
	for name, tt := range map[string]struct {
		wait string
		end  func(w *exectest.Waiters, s *command.Session)
		want string
	}{
		"timeout":         {"BLPOP k 0.05", func(*exectest.Waiters, *command.Session) {}, "*-1\r\n"},
		"timeout of move": {"BLMOVE k l LEFT LEFT 0.05", func(*exectest.Waiters, *command.Session) {}, "*-1\r\n"},
		"CLIENT UNBLOCK": {"BLPOP k 0", func(w *exectest.Waiters, s *command.Session) {
			exectest.Expect(w.T, w.Bench, s, "CLIENT UNBLOCK "+strconv.FormatInt(w.Sessions[0].ID, 10), ":1")
		}, "*-1\r\n"},
		"CLIENT UNBLOCK ERROR": {"BLPOP k 0", func(w *exectest.Waiters, s *command.Session) {
			exectest.Expect(w.T, w.Bench, s, "CLIENT UNBLOCK "+strconv.FormatInt(w.Sessions[0].ID, 10)+" ERROR", ":1")
		}, "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"},
		"CLIENT KILL": {"BLPOP k 0", func(w *exectest.Waiters, s *command.Session) {
			exectest.Expect(w.T, w.Bench, s, "CLIENT KILL ID "+strconv.FormatInt(w.Sessions[0].ID, 10), ":1")
		}, ""},
		"disconnect": {"BLPOP k 0", func(w *exectest.Waiters, _ *command.Session) { w.Sessions[0].Close() }, ""},
		"shutdown":   {"BLPOP k 0", func(w *exectest.Waiters, _ *command.Session) { w.Sessions[0].InterruptWaits() }, ""},
		"no primary": {"BLPOP k 0", func(w *exectest.Waiters, _ *command.Session) {
			w.Bench.Node.SetReplica(true)
			w.Bench.Executor.UnblockIfNotPrimary()
			w.Bench.Node.SetReplica(false)
		}, "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n"},
		"loading": {"BLPOP k 0", func(w *exectest.Waiters, _ *command.Session) {
			w.Bench.Node.SetLoading(true)
			w.Bench.Executor.UnblockIfNotPrimary()
			w.Bench.Node.SetLoading(false)
		}, "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) { // fake time: the timeout must not fire before the waiter is seen
				b := commandtest.NewWith(t, command.All(), command.Limits{}) // no forwarding, or the waiter would be forwarded too
				w, s := &exectest.Waiters{T: t, Bench: b}, b.Session(t, commandtest.AWriteSecret)
				w.Wait(commandtest.AWriteSecret, tt.wait)
				w.Bench.Executor.UnblockIfNotPrimary() // has no effect on a primary
				tt.end(w, s)
				w.Answered(0, tt.want)
				w.Blocked(0)
				exectest.Expect(t, w.Bench, s, "RPUSH k v", ":1", "LLEN k", ":1", "BLPOP k 0", keyed("k", "v"))
			})
		})
	}
}

// TestWaitersOfAFailedBatch checks that a waiter keeps waiting if the push of its element fails to commit, and that the next push serves
// it.
func TestWaitersOfAFailedBatch(t *testing.T) { bubbletest.Run(t, testWaitersOfAFailedBatch) }

func testWaitersOfAFailedBatch(t *testing.T) {
	// If the waiter tries again before Resume, it must be held. Only the hurried session is refused at once.
	w := &exectest.Waiters{T: t, Bench: commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: time.Hour})}
	s, hurried := w.Bench.Session(t, commandtest.AWriteSecret), w.Bench.Session(t, commandtest.AWriteSecret)
	hurried.InterruptWaits()
	w.Wait(commandtest.AWriteSecret, "BLPOP k 0")
	w.Bench.Node.Data.StopWrites(store.Quiesced)
	exectest.Expect(t, w.Bench, hurried, "RPUSH k lost", "-TRYAGAIN")
	w.Bench.Node.Data.ResumeAsPrimary()
	w.Blocked(1)
	exectest.Expect(t, w.Bench, s, "RPUSH k v", ":1")
	w.Answered(0, keyed("k", "v"))
}

// TestWaitersThatTryAgainCountOnce: a batch serves waiters until its replies grow large, and the remaining waiters retry on their own. Each
// command is still counted once.
func TestWaitersThatTryAgainCountOnce(t *testing.T) {
	w := &exectest.Waiters{T: t, Bench: commandtest.NewWith(t, command.All(), command.Limits{RunBytes: 1000})}
	s, value := w.Bench.Session(t, commandtest.AWriteSecret), strings.Repeat("v", 2000)
	for range 3 {
		w.Wait(commandtest.AWriteSecret, "BLPOP k 0")
	}
	exectest.Expect(t, w.Bench, s, "RPUSH k "+value+" "+value+" "+value, ":3")
	for i := range 3 {
		w.Answered(i, keyed("k", value))
	}
	if got := w.Bench.Do(t, s, "INFO", "commandstats"); !strings.Contains(got, "cmdstat_blpop:calls=3,") {
		t.Errorf("three commands are counted otherwise: %s", got)
	}
}

// TestBlockingOnReplicas checks that a replica refuses blocking writes. They neither block nor are forwarded.
func TestBlockingOnReplicas(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	w.Bench.Node.SetReplica(true)
	exectest.Expect(t, w.Bench, s, "BLPOP k 0", "-READONLY ", "BLMOVE k l LEFT LEFT 0", "-READONLY ", "BZMPOP 0 1 k MIN", "-READONLY ")
}

// TestWaitersLoseNothing moves elements through lists with the blocking list commands, while waits keep timing out. Each element must
// arrive exactly once.
func TestWaitersLoseNothing(t *testing.T) {
	b := commandtest.New(t)
	const pushers, each = 4, 400
	var got sync.Map
	var count atomic.Int64
	var wg sync.WaitGroup
	done := make(chan struct{})
	took := func(v string) {
		if _, twice := got.LoadOrStore(v, true); twice {
			t.Errorf("%s arrived twice", v)
		}
		if count.Add(1) == pushers*each {
			close(done)
		}
	}
	over := func() bool {
		select {
		case <-done:
			return true
		default:
			return false
		}
	}
	consume := func(lines ...string) {
		s := b.Session(t, commandtest.AWriteSecret)
		wg.Go(func() {
			for i := 0; !over(); i++ {
				line := lines[i%len(lines)]
				parts := strings.Split(strings.TrimSuffix(b.Do(t, s, strings.Fields(line)...), "\r\n"), "\r\n")
				for k := range parts { // only elements begin with "e"
					if strings.HasPrefix(parts[k], "e") && !strings.HasPrefix(line, "BLMOVE") {
						took(parts[k])
					}
				}
			}
		})
	}
	consume("BLPOP a b 0.01")
	consume("BLPOP b a 0.002")
	consume("BRPOP c a 0.01", "BLPOP c 0.001")
	consume("BLMPOP 0.01 2 c b LEFT COUNT 3")
	consume("BLMOVE a c LEFT RIGHT 0.003")
	consume("BLMOVE b a LEFT LEFT 0.003", "BRPOP b 0.001")
	consume("BLMOVE c b LEFT LEFT 0.001", "BRPOP c a b 0.001")
	for p := range pushers {
		s := b.Session(t, commandtest.AWriteSecret)
		wg.Go(func() {
			for i := range each {
				v := fmt.Sprintf("e%d-%d", p, i)
				key := string(rune('a' + (p+i)%3))
				switch i % 3 {
				case 0:
					b.Do(t, s, "RPUSH", key, v)
				case 1:
					b.Pipeline(t, s, []string{"MULTI"}, []string{"LPUSH", key, v}, []string{"EXEC"})
				case 2:
					b.Do(t, s, "RPUSH", key+v, v)
					b.Do(t, s, "LMOVE", key+v, key, "LEFT", "LEFT")
				}
			}
		})
	}
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Errorf("%d of %d elements arrived", count.Load(), pushers*each)
		close(done)
	}
	wg.Wait()
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "EXISTS a b c", ":0", "DBSIZE", ":0")
}

// TestWaitersPassedOver checks that a waiter doesn't miss a push to one of its keys while another batch is trying, without success, to
// serve it from its other key.
func TestWaitersPassedOver(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	const many = 200
	for i := range many {
		w.Wait(commandtest.AWriteSecret, "BLPOP a k"+strconv.Itoa(i)+" 0")
	}
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				w.Bench.Pipeline(t, s, []string{"MULTI"}, []string{"RPUSH", "a", "x"}, []string{"DEL", "a"}, []string{"RPUSH", "a", "x"}, []string{"RENAME", "a", "b"}, []string{"EXEC"})
			}
		}
	})
	pusher := w.Bench.Session(t, commandtest.AWriteSecret)
	for i := range many {
		exectest.Expect(t, w.Bench, pusher, "RPUSH k"+strconv.Itoa(i)+" v", ":1")
	}
	for i := range many {
		w.Answered(i, keyed("k"+strconv.Itoa(i), "v"))
	}
	close(stop)
	wg.Wait()
}

// TestWaiterThatLeaves checks that if a waiter is told to retry and disconnects before it can, the waiters behind it are still served.
func TestWaiterThatLeaves(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	w.Wait(commandtest.AWriteSecret, "BLPOP k 0")
	w.Wait(commandtest.AWriteSecret, "BZPOPMIN k 0")
	w.Wait(commandtest.AWriteSecret, "BLPOP k 0")
	exectest.Expect(t, w.Bench, s, "CLIENT PAUSE 1000000 WRITE", "+OK")
	w.Sessions[0].Retry()
	for !w.Sessions[0].Trying() { // the pause holds up the retry
		time.Sleep(100 * time.Microsecond)
	}
	w.Sessions[0].Close()
	w.Answered(0, "")
	exectest.Expect(t, w.Bench, s, "CLIENT UNPAUSE", "+OK", "RPUSH k v", ":1")
	w.Answered(2, keyed("k", "v"))
	exectest.Expect(t, w.Bench, s, "ZADD k 1 m", ":1")
	w.Answered(1, "*3\r\n$1\r\nk\r\n$1\r\nm\r\n$1\r\n1\r\n")
}

// TestWaitersOfARevokedToken checks that waiters are no longer served once their token is revoked, even before their connection is closed.
func TestWaitersOfARevokedToken(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	w.Wait(commandtest.AReadSecret, "XREAD BLOCK 0 STREAMS k $")
	v := w.Bench.Node.Views.Current()
	w.Bench.InstallView(t, &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true, RemovedTokens: []string{"t-a-ro"}})
	exectest.Expect(t, w.Bench, s, "XADD k 1-1 f v", "$3\r\n1-1")
	w.Blocked(1)
	w.Sessions[0].Close()
	w.Answered(0, "")
}

func TestPauseHoldsExec(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET k v", exectest.Queued)
	exectest.Expect(t, b, other, "CLIENT PAUSE 1000000 WRITE", "+OK")
	reply := begun(t, b, s, "EXEC")
	exectest.Expect(t, b, other, "MULTI", "+OK", "GET k", exectest.Queued, "EXEC", "*1\r\n$-1", "CLIENT UNPAUSE", "+OK")
	if got := <-reply; got != "*1\r\n+OK\r\n" {
		t.Errorf("EXEC answered %q", got)
	}
}

func TestBlockedCommandsCountAsFailed(t *testing.T) {
	const readGroup = "XREADGROUP GROUP g c BLOCK 0 STREAMS x >"
	for _, test := range []struct{ blocked, end, failed string }{
		{readGroup, "XGROUP DESTROY x g", "1"},
		{readGroup, "DEL x", "1"},
		{readGroup, "SET x v", "1"},
		{readGroup, "FLUSHALL", "1"},
		{readGroup, "SWAPDB 0 1", "1"},
		{readGroup, "XADD x * f v", "0"},
		{"BLMOVE l x LEFT LEFT 0", "RPUSH l a", "1"},
		{"BRPOPLPUSH l x 0", "RPUSH l a", "1"},
		{"BLPOP l 0", "CLIENT UNBLOCK <id> ERROR", "1"},
		{"BLPOP l 0", "CLIENT UNBLOCK <id> TIMEOUT", "0"},
		{"WAIT 9 0", "CLIENT UNBLOCK <id> ERROR", "1"},
	} {
		name := strings.ToLower(strings.Fields(test.blocked)[0])
		t.Run(name+"/"+test.end, func(t *testing.T) {
			w, s := exectest.NewWaiters(t)
			exectest.Expect(t, w.Bench, s, "XGROUP CREATE x g $ MKSTREAM", "+OK")
			w.Wait(commandtest.AWriteSecret, test.blocked)
			exectest.Expect(t, w.Bench, s, strings.ReplaceAll(test.end, "<id>", strconv.FormatInt(w.Sessions[0].ID, 10)), "")
			reply := <-w.Replies[0]
			want := regexp.MustCompile("cmdstat_" + name + ":calls=1,.*rejected_calls=0,failed_calls=" + test.failed)
			for _, secret := range []string{commandtest.AWriteSecret, commandtest.AdminSecret} {
				if got := w.Bench.Do(t, w.Bench.Session(t, secret), "INFO", "commandstats"); !want.MatchString(got) {
					t.Errorf("after the reply %q, the statistics are %q", reply, got)
				}
			}
		})
	}
}
