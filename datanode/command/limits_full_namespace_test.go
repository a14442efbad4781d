package command_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// growthLines are calls that can grow a namespace, mostly through a long name (%s). Random arguments would seldom produce valid calls of
// these commands.
var growthLines = []string{
	"XREADGROUP GROUP g %s STREAMS k:stream >", "XREADGROUP GROUP g %s STREAMS k:stream 0", "XREADGROUP GROUP g %s NOACK STREAMS k:stream >", "XREADGROUP GROUP g %s BLOCK 1 STREAMS k:stream $",
	"XCLAIM k:stream g %s 0 1-1", "XCLAIM k:stream g %s 0 2-1 FORCE JUSTID", "XAUTOCLAIM k:stream g %s 0 0", "XGROUP CREATE k:stream %s 0", "XGROUP CREATECONSUMER k:stream g %s",
	"XREADGROUP GROUP g %s CLAIM 0 STREAMS k:stream >", "XNACK k:stream g FATAL IDS 2 1-1 2-1 FORCE",
	"XREADGROUP GROUP g c STREAMS k:stream >", "XCLAIM k:stream g c 0 2-1 FORCE", "XGROUP SETID k:stream g 18446744073709551615-1 ENTRIESREAD 9223372036854775807", "XADD k:stream * f %s", "XADD %s * f v", "RENAME k:string %s", "RENAMENX k:list %s", "COPY k:string %s", "SMOVE k:set %s a", "SMOVE k:set k:set2 %s", "LMOVE k:list %s LEFT LEFT",
	"RPOPLPUSH k:list %s", "BLMOVE k:list %s LEFT LEFT 0.001", "SORT k:list ALPHA STORE %s", "PFMERGE %s k:none", "BITOP NOT %s k:string", "ZRANGESTORE %s k:zset 0 -1", "SUNIONSTORE %s k:set", "ZUNIONSTORE %s 1 k:zset",
	"GEORADIUS k:zset 0 0 20000 km STORE %s", "GEOSEARCHSTORE %s k:zset FROMLONLAT 0 0 BYRADIUS 20000 km", "SETRANGE k:string 100000 %s",
}

// grows are the commands that may add a little to a full namespace, and why.
var grows = map[string]string{
	"xreadgroup":   "consuming is how a queue gets smaller, and groupFree bounds what that adds",
	"xclaim":       "as XREADGROUP",
	"xautoclaim":   "as XREADGROUP",
	"xnack":        "as XREADGROUP",
	"xgroup setid": "the numbers in the group's row may get longer, once",
	"expire":       "a key's time takes 8 bytes, and ends in the whole key's being deleted",
	"expireat":     "as EXPIRE",
	"pexpire":      "as EXPIRE",
	"pexpireat":    "as EXPIRE",
	"getex":        "as EXPIRE",
}

// TestNothingGrowsInAFullNamespace calls every write command in a namespace that is over its hard limits.
func TestNothingGrowsInAFullNamespace(t *testing.T) {
	sizetest.MediumOrLong(t)
	const largePacked = "bytes, with large packed values"
	for name, limits := range map[string]*atollpb.Limits{"bytes": {Bytes: exectest.HardLimit(1)}, largePacked: {Bytes: exectest.HardLimit(1)}, "value bytes": {ValueBytes: exectest.HardLimit(1000)}} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.NewFrozen(t)
			s := b.Session(t, commandtest.AWriteSecret)
			rng, long := rand.New(rand.NewPCG(2, 2)), strings.Repeat("n", 50_000)
			call := func(command string, line []string) {
				before := b.Node.Data.Usage(commandtest.AID).Bytes
				got := b.Do(t, s, line...)
				if more := b.Node.Data.Usage(commandtest.AID).Bytes - before; more > 1000 || limits.Bytes != nil && more > 0 && (more > 100 || grows[command] == "") {
					t.Errorf("%.100q answered %.100q, and added %d bytes", line, got, more)
				}
			}
			refill := func() {
				exectest.SetLimits(t, b, nil)
				fill(t, b, s, "v")
				exectest.Expect(t, b, s, "SADD k:set a b", ":2", "SADD k:set2 c", ":1", "XADD k:stream 1-1 f v", "$", "XADD k:stream 2-1 f v", "$", "XGROUP CREATE k:stream g 0", "+OK",
					"XREADGROUP GROUP g c COUNT 1 STREAMS k:stream >", "*1")
				if name == largePacked {
					for _, w := range exectest.WholeTypeTable {
						exectest.Expect(t, b, s, w.FillLine("k:"+w.Name, 0, 400), ":", "EXPIRE k:"+w.Name+" 5000", ":1")
					}
				}
				exectest.SetLimits(t, b, limits)
			}
			for _, line := range growthLines {
				refill()
				words := strings.Fields(strings.ReplaceAll(line, "%s", long))
				called := strings.ToLower(words[0])
				if called == "xgroup" {
					called += " " + strings.ToLower(words[1])
				}
				call(called, words)
			}
			for _, l := range exectest.Leaves() {
				if l.Spec.Flags&family.FlagWrite == 0 {
					continue
				}
				refill()
				for _, line := range l.Lines(t, rng) {
					if at := len(l.Words) + rng.IntN(len(line)); at < len(line) && l.Time(len(line)) != at {
						line[at] = long
					}
					call(l.String(), line)
				}
			}
		})
	}
}

// In a full namespace, commands that free space still work, and so do the consumers of a stream.
func TestConsumersGoOnInAFullNamespace(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for i := range 1000 {
		b.Do(t, s, "XADD", "q", fmt.Sprint(i+1, "-0"), "f", strings.Repeat("v", 100))
	}
	exectest.Expect(t, b, s, "XGROUP CREATE q g 0", "+OK", "XGROUP CREATECONSUMER q g c", ":1", "XGROUP CREATECONSUMER q g d", ":1", "SET longer v", "+OK", "SET other v", "+OK")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1000)})
	exectest.Expect(t, b, s, "XADD q * f v", "-LIMIT bytes:", "XREADGROUP GROUP g "+strings.Repeat("n", 1<<20)+" STREAMS q >", "-LIMIT bytes:", "XAUTOCLAIM q g new 0 0", "*3",
		"RENAME other longest", "-LIMIT bytes:", "RENAME other longer", "+OK", "RENAME longer short", "+OK", "EXPIRE short 100", ":1")
	for i := range 100 {
		exectest.Expect(t, b, s, "XREADGROUP GROUP g c COUNT 10 STREAMS q >", "*1", fmt.Sprintf("XCLAIM q g d 0 %d-0", i*10+1), "*1", "XAUTOCLAIM q g c 0 0", "*3")
		if i%2 == 1 {
			ack := []string{"XACK", "q", "g"}
			for k := range 20 {
				ack = append(ack, fmt.Sprint(i*10-9+k, "-0"))
			}
			if got := b.Do(t, s, ack...); got != ":20\r\n" {
				t.Fatalf("XACK answered %q", got)
			}
		}
	}
	exectest.Expect(t, b, s, "XREADGROUP GROUP g c STREAMS q >", "*-1", "XTRIM q MAXLEN 0", ":1000", "DEL q", ":1")
}

// In a full namespace, many groups can't each make all of a stream's entries pending.
func TestPendingEntriesAreBounded(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const groups = 100
	for range 500 {
		b.Do(t, s, "XADD", "q", "*", "f", "v")
	}
	for i := range groups {
		exectest.Expect(t, b, s, fmt.Sprint("XGROUP CREATE q ", i, " 0"), "+OK", fmt.Sprint("XGROUP CREATECONSUMER q ", i, " c"), ":1")
	}
	before := b.Node.Data.Usage(commandtest.AID).Bytes
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(before))})
	for i := range 10 * groups {
		b.Do(t, s, "XREADGROUP", "GROUP", fmt.Sprint(i%groups), "c", "COUNT", fmt.Sprint(1+i/groups), "STREAMS", "q", ">")
	}
	if after := b.Node.Data.Usage(commandtest.AID).Bytes; after == before || after > 3*before {
		t.Errorf("%d bytes became %d", before, after)
	}
}

// A worker makes progress in a full namespace however many groups there are, even if its consumer is new or it reads without COUNT.
func TestWorkersGoOnInAFullNamespace(t *testing.T) {
	for _, groups := range []int{1, sizetest.Pick(t, 10, 200)} {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		for i := range 2000 {
			b.Do(t, s, "XADD", "q", fmt.Sprint(i+1, "-0"), "f", "v")
		}
		for i := range groups {
			exectest.Expect(t, b, s, fmt.Sprint("XGROUP CREATE q ", i, " 0"), "+OK")
		}
		exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1000)})
		for _, count := range []string{"", "COUNT 1000 "} {
			for i := range groups {
				exectest.Expect(t, b, s, fmt.Sprintf("XREADGROUP GROUP %d %s %sSTREAMS q >", i, "pod"+count[:min(1, len(count))], count), "*1")
				got := b.Do(t, s, "XPENDING", "q", fmt.Sprint(i), "-", "+", "5000")
				ack := []string{"XACK", "q", fmt.Sprint(i)}
				for word := range strings.FieldsSeq(got) {
					if strings.HasSuffix(word, "-0") {
						ack = append(ack, word)
					}
				}
				if got := b.Do(t, s, ack...); got == ":0\r\n" {
					t.Fatalf("group %d of %d, %q: nothing was read", i, groups, count)
				}
			}
		}
	}
}
