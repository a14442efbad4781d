package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// smallEdits change or read a small part of a large row, in the notation of longTransactions. LONG stands for
// 3,000 bytes, and SHORT for a member that just fits into a packed collection.
var smallEdits = []struct{ name, fill, step string }{
	{"bits in one row", "SET k LONG, EXPIRE k 1000", "SETBIT k ~0 1, GETBIT k #0, SETBIT k #1 0"},
	{"bits in pieces", "SETRANGE k 20000 LONG", "SETBIT k ~00 1, GETBIT k #00"},
	{"bits that are only read", "SETRANGE k 0 LONG, SETRANGE k 20000 v", "GETBIT k ~"},
	{"bit fields", "SET k LONG", "BITFIELD k INCRBY u4 ~ 3 GET u8 #"},
	{"ranges", "SET k LONG", "SETRANGE k ~ #, GETRANGE k # #"},
	{"append", "SET k LONG", "APPEND k 0123456789#"},
	{"hyperloglog", "PFADD k a, PFDEBUG TODENSE k", "PFADD k a# b#"},
	{"hash", "HSET k long SHORT", "HINCRBY k n #, HSET k f #, HGET k n"},
	{"list", "RPUSH k SHORT a", "RPUSH k #, LMOVE k k LEFT RIGHT, LMOVE k k RIGHT LEFT, RPOP k"},
	{"replies from the old value", "SET k LONG", "SETRANGE k 0 #, RENAME k j, SETRANGE j 9 ~, RENAME j k, GETRANGE k 0 20"},
	{"two values", "HSET k long SHORT, SADD j SHORT", "HINCRBY k n #, SADD j #, SREM j #"},
	{"json", `JSON.SET k $ {"n":0}, JSON.SET k $.s "LONG"`, "JSON.NUMINCRBY k $.n #"},
}

// A transaction of many small changes has the same effect as its commands one by one, and doesn't hold a copy of the row for each change.
func TestSmallEditsReuseMemory(t *testing.T) {
	sizetest.MediumOrLong(t)
	const steps = 1500
	texts := strings.NewReplacer("LONG", strings.Repeat("v", 3000), "SHORT", strings.Repeat("v", 1900))
	for _, c := range smallEdits {
		t.Run(c.name, func(t *testing.T) {
			size := 0
			txSize := family.Spec{Name: "txsize", Arity: 1, Flags: family.FlagReadOnly, Scope: family.ScopeTenant, Run: func(c *family.Ctx) {
				size = c.Tx.Size()
				c.Out.OK()
			}}
			node := commandtest.NewWith(t, append(command.All(), txSize), command.Limits{})
			single, batched := node.Session(t, commandtest.AWriteSecret), node.Session(t, commandtest.BWriteSecret)
			fill, commands := expandSteps(texts.Replace(c.fill), 1), expandSteps(c.step, steps)
			if reply := node.Pipeline(t, single, fill...) + node.Pipeline(t, batched, fill...); strings.Contains(reply, "-") {
				t.Fatal(reply)
			}
			var want strings.Builder
			fmt.Fprintf(&want, "*%d\r\n", len(commands)+1)
			for _, words := range commands {
				want.WriteString(node.Do(t, single, words...))
			}
			node.Do(t, batched, "MULTI")
			node.Pipeline(t, batched, commands...)
			node.Do(t, batched, "TXSIZE")
			want.WriteString("+OK\r\n")
			if got := node.Do(t, batched, "EXEC"); got != want.String() {
				t.Errorf("the replies differ: %.200q, want %.200q", got, want.String())
			}
			if node.Do(t, batched, "DUMP", "k") != node.Do(t, single, "DUMP", "k") {
				t.Error("the values differ")
			}
			if each := size / len(commands); each > 200 && !strings.Contains(c.step, "RENAME") { // RENAME writes a new row.
				t.Errorf("the transaction holds %d bytes for each command", each)
			}
		})
	}
}

// A change of a long string invalidates WATCH even if it leaves the key row as it is, or writes no row at all.
func TestEditOfPieceInvalidatesWatch(t *testing.T) {
	node := commandtest.New(t)
	watcher, writer := node.Session(t, commandtest.AWriteSecret), node.Session(t, commandtest.AWriteSecret)
	node.Do(t, writer, "SETRANGE", "k", "100000", "value")
	for _, edit := range [][]string{{"SETBIT", "k", "800000", "1"}, {"SETRANGE", "k", "100001", "x"}, {"SETRANGE", "k", "0", "\x00"}} {
		node.Do(t, watcher, "WATCH", "k")
		node.Do(t, writer, edit...)
		node.Do(t, watcher, "MULTI")
		if reply := node.Do(t, watcher, "EXEC"); reply != "*-1\r\n" {
			t.Errorf("after %q, EXEC replied %q", edit, reply)
		}
	}
}
