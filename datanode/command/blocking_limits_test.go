package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// If a waiter's command reads damaged data, the waiter fails on its own and doesn't block the transaction that tried to serve it.
func TestServingWithDamage(t *testing.T) {
	w, s := newWaiters(t)
	w.wait(commandtest.AWriteSecret, "BLMOVE src dst LEFT RIGHT 0")
	data := w.b.Node.Data
	in := data.Enter()
	var tx store.Tx
	data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte("dst"))}})
	tx.Put(tx.DB(0), []byte("dst"), store.Row{Type: store.TypeList, Count: 3, Data: []byte("\xff\xff\xff")})
	err := tx.Commit(store.Async)
	tx.End()
	if in.Leave(); err != nil {
		t.Fatal(err)
	}
	expect(t, w.b, s, "MULTI", "+OK", "RPUSH src x", "+QUEUED", "EXEC", "-", "LLEN src", ":", "EXISTS src", ":")
	unblocked := false
	eventually(t, "end of the wait", func() bool { // CLIENT UNBLOCK misses a waiter while it is retrying
		unblocked = w.b.Do(t, s, "CLIENT", "UNBLOCK", fmt.Sprint(w.session[0].ID)) == ":1\r\n"
		return unblocked || len(w.replies[0]) > 0
	})
	if unblocked {
		w.answered(0, "*-1\r\n")
	} else if got := <-w.replies[0]; !strings.HasPrefix(got, "-") { // the waiter has retried and failed
		t.Errorf("the waiter got %q", got)
	}
}

// A reply that another client's batch produces for a waiter counts against the reply rate limit like any other.
func TestServedRepliesAreCharged(t *testing.T) {
	w, s := newWaiters(t)
	clock(w.b)
	bound(t, w.b, &atollpb.Limits{OutBytesPerSecond: hard(1000)})
	w.wait(commandtest.AWriteSecret, "BLPOP k 0")
	expect(t, w.b, s, "RPUSH k "+strings.Repeat("v", 5000), ":1")
	if got := <-w.replies[0]; len(got) < 5000 {
		t.Fatalf("the waiter got %q", got)
	}
	expect(t, w.b, s, "GET k", "-LIMIT reply bytes per second")
}

// Waiters that write a destination key obey the namespace's key limit.
func TestWaitersKeepToTheLimits(t *testing.T) {
	w, s := newWaiters(t)
	bound(t, w.b, &atollpb.Limits{Keys: hard(3)})
	words := []string{"RPUSH", "s"}
	for i := range 8 {
		w.wait(commandtest.AWriteSecret, fmt.Sprintf("BLMOVE s d%d LEFT LEFT 0", i))
		words = append(words, fmt.Sprint(i))
	}
	if got := w.b.Do(t, s, words...); got != ":8\r\n" {
		t.Fatalf("RPUSH answered %q", got)
	}
	moved, refused := 0, 0
	for i := range w.replies {
		switch got := <-w.replies[i]; {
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
	expect(t, w.b, s, "DBSIZE", ":3")
}

// A waiter is charged when its command arrives, and not again when it retries.
func TestWaitersPayOnce(t *testing.T) {
	w, s := newWaiters(t)
	clock(w.b)
	other := w.b.Session(t, commandtest.AWriteSecret)
	expect(t, w.b, other, "SELECT 1", "+OK", "RPUSH s x", ":1")
	w.wait(commandtest.AWriteSecret, "BLMOVE s d LEFT LEFT 0")
	bound(t, w.b, &atollpb.Limits{CommandsPerSecond: hard(1)})
	expect(t, w.b, other, "MOVE s 0", ":1")
	w.answered(0, "$1\r\nx\r\n")
	expect(t, w.b, s, "GET k", "-LIMIT commands per second")
}

// A blocked XREADGROUP ends the same way whether its stream is deleted or expires.
func TestStreamExpiresUnderItsReader(t *testing.T) {
	w, s := newWaiters(t)
	expect(t, w.b, s, "XGROUP CREATE k g $ MKSTREAM", "+OK")
	w.wait(commandtest.AWriteSecret, "XREADGROUP GROUP g c BLOCK 0 STREAMS k >")
	expect(t, w.b, s, "DEL k", ":1")
	deleted := <-w.replies[0]
	w.n--
	expect(t, w.b, s, "XGROUP CREATE k g $ MKSTREAM", "+OK")
	w.wait(commandtest.AWriteSecret, "XREADGROUP GROUP g c BLOCK 0 STREAMS k >")
	expect(t, w.b, s, "PEXPIRE k 10", ":1")
	w.answered(1, deleted)
}

// A command in MULTI is charged when it is queued, whether or not it is ever executed.
func TestQueuedCommandsPay(t *testing.T) {
	b := commandtest.New(t)
	clock(b)
	s := b.Session(t, commandtest.AWriteSecret)
	bound(t, b, &atollpb.Limits{CommandsPerSecond: hard(5)})
	expect(t, b, s, "MULTI", "+OK", "SET k v", "+QUEUED", "GET k", "+QUEUED", "EXEC", "*2\r\n+OK\r\n$1\r\nv\r\n", "MULTI", "+OK", "GET k", "+QUEUED",
		"GET k", "-LIMIT commands per second", "DISCARD", "+OK", "GET k", "-LIMIT commands per second")
}
