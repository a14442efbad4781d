package command_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// If a waiter's command reads damaged data, the waiter fails on its own and doesn't block the transaction that tried to serve it.
func TestServingWithDamage(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	w.Wait(commandtest.AWriteSecret, "BLMOVE src dst LEFT RIGHT 0")
	data := w.Bench.Node.Data
	in := data.Enter()
	var tx store.Tx
	data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte("dst"))}})
	tx.Put(tx.DB(0), []byte("dst"), store.Row{Type: store.TypeList, Count: 3, Data: []byte("\xff\xff\xff")})
	err := tx.Commit(store.Async)
	tx.End()
	if in.Leave(); err != nil {
		t.Fatal(err)
	}
	exectest.Expect(t, w.Bench, s, "MULTI", "+OK", "RPUSH src x", "+QUEUED", "EXEC", "-", "LLEN src", ":", "EXISTS src", ":")
	unblocked := false
	exectest.Eventually(t, "end of the wait", func() bool { // CLIENT UNBLOCK misses a waiter while it is retrying
		unblocked = w.Bench.Do(t, s, "CLIENT", "UNBLOCK", fmt.Sprint(w.Sessions[0].ID)) == ":1\r\n"
		return unblocked || len(w.Replies[0]) > 0
	})
	if unblocked {
		w.Answered(0, "*-1\r\n")
	} else if got := <-w.Replies[0]; !strings.HasPrefix(got, "-") { // the waiter has retried and failed
		t.Errorf("the waiter got %q", got)
	}
}

// A reply that another client's batch produces for a waiter counts against the reply rate limit like any other.
func TestServedRepliesAreCharged(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	clock(w.Bench)
	exectest.SetLimits(t, w.Bench, &atollpb.Limits{OutBytesPerSecond: exectest.HardLimit(1000)})
	w.Wait(commandtest.AWriteSecret, "BLPOP k 0")
	exectest.Expect(t, w.Bench, s, "RPUSH k "+strings.Repeat("v", 5000), ":1")
	if got := <-w.Replies[0]; len(got) < 5000 {
		t.Fatalf("the waiter got %q", got)
	}
	exectest.Expect(t, w.Bench, s, "GET k", "-LIMIT reply bytes per second")
}

// Waiters that write a destination key obey the namespace's key limit.
func TestWaitersKeepToTheLimits(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	exectest.SetLimits(t, w.Bench, &atollpb.Limits{Keys: exectest.HardLimit(3)})
	words := []string{"RPUSH", "s"}
	for i := range 8 {
		w.Wait(commandtest.AWriteSecret, fmt.Sprintf("BLMOVE s d%d LEFT LEFT 0", i))
		words = append(words, fmt.Sprint(i))
	}
	if got := w.Bench.Do(t, s, words...); got != ":8\r\n" {
		t.Fatalf("RPUSH answered %q", got)
	}
	moved, refused := 0, 0
	for i := range w.Replies {
		switch got := <-w.Replies[i]; {
		case strings.HasPrefix(got, "-LIMIT keys"):
			refused++
		case strings.HasPrefix(got, "$1\r\n"):
			moved++
		default:
			t.Errorf("waiter %d got %q", i, got)
		}
	}
	if moved != 2 || refused != 6 {
		t.Errorf("%d were served, %d refused", moved, refused)
	}
	exectest.Expect(t, w.Bench, s, "DBSIZE", ":3")
}

// A waiter is charged when its command arrives, and not again when it retries.
func TestWaitersPayOnce(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	clock(w.Bench)
	other := w.Bench.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, w.Bench, other, "SELECT 1", "+OK", "RPUSH s x", ":1")
	w.Wait(commandtest.AWriteSecret, "BLMOVE s d LEFT LEFT 0")
	exectest.SetLimits(t, w.Bench, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(1)})
	exectest.Expect(t, w.Bench, other, "MOVE s 0", ":1")
	w.Answered(0, "$1\r\nx\r\n")
	exectest.Expect(t, w.Bench, s, "GET k", "-LIMIT commands per second")
}

// A blocked XREADGROUP ends the same way whether its stream is deleted or expires.
func TestStreamExpiresUnderItsReader(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	exectest.Expect(t, w.Bench, s, "XGROUP CREATE k g $ MKSTREAM", "+OK")
	w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g c BLOCK 0 STREAMS k >")
	exectest.Expect(t, w.Bench, s, "DEL k", ":1")
	deleted := <-w.Replies[0]
	w.Count--
	exectest.Expect(t, w.Bench, s, "XGROUP CREATE k g $ MKSTREAM", "+OK")
	w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g c BLOCK 0 STREAMS k >")
	exectest.Expect(t, w.Bench, s, "PEXPIRE k 10", ":1")
	w.Answered(1, deleted)
}

// A command in MULTI is charged when it is queued, whether or not it is ever executed.
func TestQueuedCommandsPay(t *testing.T) {
	b := commandtest.New(t)
	clock(b)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(5)})
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET k v", "+QUEUED", "GET k", "+QUEUED", "EXEC", "*2\r\n+OK\r\n$1\r\nv\r\n", "MULTI", "+OK", "GET k", "+QUEUED",
		"GET k", "-LIMIT commands per second", "DISCARD", "+OK", "GET k", "-LIMIT commands per second")
}

// A primary that briefly answers LOADING keeps its blocked clients, unless it has lost its role.
func TestWaitersOfAPausedPrimary(t *testing.T) {
	const (
		holdTimeout = 10 * time.Second
		unblocked   = "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n"
	)
	for name, tt := range map[string]struct {
		pause   time.Duration
		epoch   uint64
		primary string
		want    string
	}{
		"a short pause":   {time.Second, 1, commandtest.NodeID, keyed("k", "v")},
		"a long pause":    {holdTimeout, 1, commandtest.NodeID, unblocked},
		"a demoted store": {time.Second, 0, commandtest.NodeID, unblocked},
		"another primary": {time.Second, 1, "other", unblocked},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b := commandtest.New(t)
				b.Executor = command.NewExecutor(command.Config{
					Node: b.Node, Sessions: b.Registry, Specs: command.All(), Env: b.Env, Log: slog.New(slog.DiscardHandler),
					Limits: command.Limits{HoldTimeout: holdTimeout}, View: b.Node.Views.Current, LeadingEpoch: func() uint64 { return tt.epoch },
				})
				time.Sleep(2 * holdTimeout) // The node's age must not count as a pause.
				b.Executor.UnblockIfNotPrimary()
				w := &exectest.Waiters{T: t, Bench: b}
				w.Wait(commandtest.AWriteSecret, "BLPOP k 0")

				b.Node.SetLoading(true)
				view := commandtest.FullView(101)
				view.Groups[0].Primary = tt.primary
				b.InstallView(t, view)
				time.Sleep(tt.pause)
				b.Executor.UnblockIfNotPrimary()
				bubbletest.Wait()

				b.InstallView(t, commandtest.FullView(102))
				b.Node.SetLoading(false)
				exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH k v", ":1")
				w.Answered(0, tt.want)
			})
		})
	}
}
