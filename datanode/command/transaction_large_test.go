package command_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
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

// If a transaction writes a large value and then removes some of its rows, it must not spill rows that its own log entry would remove.
func TestRemovedAgainInOneTransaction(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	value := strings.Repeat("v", 2<<10)
	for i := range 300 {
		b.Do(t, s, "XADD", "s", fmt.Sprint("1-", i+1), "f", value)
	}
	b.Do(t, s, "MULTI")
	for _, line := range []string{"RENAME s t", "XTRIM t MAXLEN 0", "XSETID t 0-1", "XADD t 1-5 f v", "SET large " + strings.Repeat("w", 3<<20), "APPEND large x", "COPY large copy", "SETRANGE large 5 yy"} {
		b.Do(t, s, strings.Fields(line)...)
	}
	const want = "*8\r\n+OK\r\n:300\r\n+OK\r\n$3\r\n1-5\r\n+OK\r\n:3145729\r\n:1\r\n:3145729\r\n"
	if got := b.Do(t, s, "EXEC"); got != want {
		t.Fatalf("got %.200q, want %q", got, want)
	}
	exectest.Expect(t, b, s, "XLEN t", ":1", "XRANGE t - +", "*1\r\n", "GETRANGE large 3 8", "$6\r\nwwyyww", "GETRANGE copy -2 -1", "$2\r\nwx", "STRLEN large", ":3145729")
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}

// A large value that is written and renamed in one transaction is logged only once.
func TestMovedInOneTransaction(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const size = 3 << 20
	before := b.Node.Data.Log().State().EndOffset
	b.Do(t, s, "MULTI")
	b.Do(t, s, "SET", "tmp", strings.Repeat("w", size))
	b.Do(t, s, "RENAME", "tmp", "k")
	b.Do(t, s, "EXEC")
	exectest.Expect(t, b, s, "STRLEN k", fmt.Sprint(":", size), "EXISTS tmp", ":0")
	if n := b.Node.Data.Log().State().EndOffset - before; n > size+size/4 {
		t.Errorf("%d bytes went into the log", n)
	}
	if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}

// longTransactions mix writes with ordered reads. Commands are separated by commas. # stands for the number of the
// step, and ~ for a number that jumps around. fill runs once for each step, before the transaction.
var longTransactions = []struct{ name, fill, step string }{
	{"zrange", "", "HSET h f# v, ZADD z # m#, ZRANGE z 0 0"},
	{"zrank", "", "ZADD z ~ m#, ZRANK z m#, ZCOUNT z 10 ~, ZRANGE z # #"},
	{"zincrby", "ZADD z # m#", "ZINCRBY z ~ m#, ZREVRANK z m#"},
	{"zpopmin", "ZADD z # m#", "ZPOPMIN z"},
	{"zpopmax", "ZADD z # m#", "ZPOPMAX z"},
	{"priority-queue", "ZADD z # a# # b#", "ZADD z ~ c#, ZADD z -# d#, ZPOPMIN z 3"},
	{"sliding-window", "ZADD z -# a#", "ZADD z # m#, ZREMRANGEBYRANK z 0 0, ZCARD z"},
	{"list", "RPUSH l #", "LPOP l, RPUSH l #, LRANGE l 0 1, LTRIM l 0 -1"},
	{"spop", "SADD s a# b#", "SPOP s, SRANDMEMBER s 2, SADD t m#"},
	{"hscan", "HSET h a# v", "HSET h f# v, HDEL h a#, HSCAN h 0 COUNT 2, HRANDFIELD h"},
	{"hash-expiry", "", "HSET h f# v, HEXPIRE h 1000 FIELDS 1 f#, HLEN h"},
	{"stream", "XADD x * f v", "XADD x MAXLEN 300 * f v, XRANGE x - + COUNT 1, XREVRANGE x + - COUNT 1"},
	{"xdel", "XADD x #-1 f v", "XDEL x #-1, XRANGE x - + COUNT 1"},
	{"group", "XGROUP CREATE x g 0 MKSTREAM, XADD x #-1 f v", "XREADGROUP GROUP g c COUNT 1 STREAMS x >, XPENDING x g - + 1, XACK x g #-1"},
	{"pieces", "", "SETRANGE p #000 v, GETRANGE p 0 10"},
	{"scan", "SET a# v", "DEL a#, SET k# v, SCAN 0 COUNT 2, DBSIZE"},
	{"randomkey", "", "SET k# v, RANDOMKEY"},
	{"flushdb", "", "SET k# v, FLUSHDB"},
}

// BenchmarkLongTransaction reports the time of one step, which must not depend on the length of the transaction.
func BenchmarkLongTransaction(b *testing.B) {
	for _, c := range longTransactions {
		for _, steps := range []int{2000, 8000} {
			b.Run(fmt.Sprintf("%s/%d", c.name, steps), func(b *testing.B) {
				for b.Loop() {
					b.StopTimer()
					node := commandtest.New(b)
					s := node.Session(b, commandtest.AWriteSecret)
					node.Pipeline(b, s, expandSteps(c.fill, steps)...)
					node.Do(b, s, "MULTI")
					node.Pipeline(b, s, expandSteps(c.step, steps)...)
					b.StartTimer()
					if reply := node.Do(b, s, "EXEC"); reply[0] != '*' || strings.Contains(reply, "\n-ERR") {
						b.Fatalf("%.200q", reply)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*steps), "µs/step")
			})
		}
	}
}

func expandSteps(commands string, steps int) (lines [][]string) {
	for i := 1; i <= steps && commands != ""; i++ {
		numbers := strings.NewReplacer("#", strconv.Itoa(i), "~", strconv.Itoa(i*7919%steps))
		for command := range strings.SplitSeq(numbers.Replace(commands), ",") {
			lines = append(lines, strings.Fields(command))
		}
	}
	return lines
}
