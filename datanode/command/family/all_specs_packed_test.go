package family_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
)

type wholeBench struct {
	*testing.T
	bench   *commandtest.Bench
	session *command.Session
}

func newWholeBench(t *testing.T, b *commandtest.Bench) wholeBench {
	return wholeBench{t, b, b.Session(t, commandtest.AWriteSecret)}
}

// do executes commands that must succeed, and returns the last reply.
func (b wholeBench) do(lines ...string) (reply string) {
	b.Helper()
	for _, line := range lines {
		if reply = b.bench.Do(b, b.session, strings.Fields(line)...); reply[0] == '-' {
			b.Fatalf("%.60s: %s", line, reply)
		}
	}
	return reply
}

// requireSpread checks how a key of a database is stored, and that the database's counters are exact.
func (b wholeBench) requireSpread(when string, db int, key string, want bool) {
	b.Helper()
	var tx store.Tx
	b.bench.Node.Data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Exclusive: true})
	row, exists := tx.Get(tx.DB(db), []byte(key))
	tx.End()
	if !exists || row.Spread != want {
		b.Errorf("%s: %s exists: %v, is spread: %v, want %v", when, key, exists, row.Spread, want)
	}
	if err := datatypetest.Check(b.bench.Node.Data, commandtest.AID, db); err != nil {
		b.Errorf("%s: %v", when, err)
	}
}

func (b wholeBench) hasRoomToSpread(bytes int64) bool {
	var tx store.Tx
	b.bench.Node.Data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Exclusive: true, Frees: true})
	defer tx.End()
	return store.HasRoomToSpread(&tx, bytes)
}

func (b wholeBench) usedBytes() int64 { return b.bench.Node.Data.Usage(commandtest.AID).Bytes }

func TestWholeWritesStayOneRow(t *testing.T) {
	exectest.ForEachWholeType(t, func(t *testing.T, w *exectest.WholeType) {
		b := newWholeBench(t, commandtest.New(t))
		b.do(w.FillLine("k", 0, 300), w.FillLine("k", 300, 600), "EXPIRE k 1000")
		b.requireSpread("two bulk adds and a first expiry", 0, "k", false)
		if got := b.do("OBJECT ENCODING k"); !strings.Contains(got, w.Encoding) {
			t.Errorf("the encoding is %q, want %s", got, w.Encoding)
		}
		b.do("EXPIRE k 2000")
		b.requireSpread("a second expiry", 0, "k", true)

		want := b.do(w.Read)
		for _, line := range append([]string{"COPY k result REPLACE"}, w.Stores...) {
			b.do(line)
			b.requireSpread(line, 0, "result", false)
		}
		_, payload, _ := strings.Cut(strings.TrimSuffix(b.do("DUMP k"), "\r\n"), "\r\n")
		b.bench.Do(t, b.session, "RESTORE", "restored", "0", payload)
		b.requireSpread("RESTORE", 0, "restored", false)
		b.do("RENAME k other", "RENAMENX other k")
		b.requireSpread("RENAME", 0, "k", false)
		b.do("PERSIST k", "MOVE k 1", "SELECT 1")
		b.requireSpread("MOVE", 1, "k", false)
		if got := b.do(w.Read); got != want {
			t.Errorf("%s: got %q, want %q", w.Read, got, want)
		}

		b.do(w.FillLine("large", 0, 7000), "COPY large copy")
		b.requireSpread("a bulk add beyond the limit", 1, "large", true)
		b.requireSpread("its copy", 1, "copy", true)
	})
}

func TestSmallEditsSpread(t *testing.T) {
	exectest.ForEachWholeType(t, func(t *testing.T, w *exectest.WholeType) {
		b := newWholeBench(t, commandtest.New(t))
		for _, line := range slices.Concat(w.Edits, w.Removals) {
			b.do("FLUSHALL", w.FillLine("k", 0, 300), line)
			b.requireSpread(line, 0, "k", true)
		}
	})
}

// Spreading takes more space, so a removal leaves it out unless the quota and the disk have room for it.
func TestRemovalsFromLargePackedValuesFreeSpace(t *testing.T) {
	exectest.ForEachWholeType(t, func(t *testing.T, w *exectest.WholeType) {
		t.Parallel()
		const reserve = 1 << 30 // A full disk slows writers down in proportion to it.
		disk := storetest.NewSizedDisk(vfs.NewMem(), 8*reserve)
		o := storetest.Options(t, disk, "data")
		o.ReserveBytes = reserve
		data := storetest.OpenWith(t, o)
		b := newWholeBench(t, commandtest.NewOver(t, data))
		refill := func() { b.do("DEL k", w.FillLine("k", 0, 600), "EXPIRE k 1000") }

		refill()
		exectest.SetLimits(t, b.bench, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(b.usedBytes()) + 100)})
		for _, line := range slices.Concat(w.Removals, []string{"EXPIRE k 2000"}) {
			before := b.usedBytes()
			b.do(line, "MULTI", line, line, "EXEC")
			b.requireSpread("at the quota, "+line, 0, "k", false)
			if after := b.usedBytes(); after > before {
				t.Errorf("%s: the usage rose from %d to %d bytes", line, before, after)
			}
		}

		exectest.SetLimits(t, b.bench, &atollpb.Limits{Bytes: exectest.HardLimit(1 << 20)})
		refill()
		b.do(w.Removals[0])
		b.requireSpread("below the quota", 0, "k", true)

		refill()
		b.do("COPY k other", "SET lasting v")
		disk.FreeBytes.Store(reserve / 3)
		exectest.Eventually(t, "notice of the full disk", data.DiskFull)
		b.do(strings.Replace(w.Removals[0], " k", " other", 1))
		b.requireSpread("within the allowance of a full disk", 0, "other", true)
		exectest.Expect(t, b.bench, b.session, "MULTI", "+OK", w.Removals[0], "+QUEUED", "EXPIRE lasting 100", "+QUEUED", "EXEC", "-EXECABORT ")

		disk.FreeBytes.Store(reserve/4 + 60_000) // Deletions stop at a quarter.
		exectest.Eventually(t, "the end of the allowance", func() bool { return !b.hasRoomToSpread(20_000) })
		before := b.usedBytes()
		b.do(w.Removals[0])
		b.requireSpread("just before deletions stop", 0, "k", false)
		if after := b.usedBytes(); after >= before {
			t.Errorf("the usage went from %d to %d bytes", before, after)
		}
	})
}

// A scan of a large packed value obeys COUNT, and its cursor stays valid when the value is spread or packed again.
func TestScanOfLargePackedValue(t *testing.T) {
	for _, w := range exectest.WholeTypeTable[:3] {
		c := exectest.NewMemoryServer(t, datatype.DefaultLimits)
		b := wholeBench{t, c.Bench, c.Session}
		b.do(w.FillLine("k", 0, 600), "EXPIRE k 1000")
		changes := map[int][]string{10: {"EXPIRE k 2000"}, 20: {"RENAME k other", "RENAME other k"}}
		seen := map[string]int{}
		for page, cursor := 0, "0"; page == 0 || cursor != "0"; page++ {
			b.do(changes[page]...)
			replies, err := c.Do([]string{strings.ToUpper(w.Name[:1]) + "SCAN", "k", cursor, "COUNT", "20"})
			if err != nil || len(replies[0].List[1].List) > 40 {
				t.Fatalf("%s, page %d: %.100s, %v", w.Name, page, replies[0].String(), err)
			}
			cursor = replies[0].List[0].Text
			for _, v := range replies[0].List[1].List {
				seen[v.Text]++
			}
		}
		for i := range 600 {
			if n := seen[fmt.Sprint("m", i)]; n != 1 {
				t.Fatalf("%s: the scan returned m%d %d times", w.Name, i, n)
			}
		}
	}
}

// A script or a SORT that reads one element from each of many large packed values doesn't hold them all, whether or not they are cached.
func TestPointReadsOfManyLargePackedValues(t *testing.T) {
	const keys, txBytes = 300, 4 << 20
	for _, cacheBytes := range []int{0, 32 << 20} {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.RunsBytes, o.RowCacheBytes, o.WriteBufferBytes = txBytes, cacheBytes, 16<<20
		b := newWholeBench(t, commandtest.NewOverWithBudget(t, storetest.OpenWith(t, o), txBytes))
		b.do("HSET k0 n 1 " + strings.Join(exectest.Numbered(50, "f# "+strings.Repeat("v", 500)), " "))
		b.do(exectest.Numbered(keys, "COPY k0 k#")...)
		b.do("RPUSH ids " + strings.Join(exectest.Numbered(keys, "#"), " "))
		const script = "local sum = 0 for i = 1, ARGV[1] do sum = sum + redis.call('HGET', 'k' .. i, 'n') end return sum"
		for range 5 {
			if got := b.bench.Do(t, b.session, "EVAL", script, "0", fmt.Sprint(keys)); !strings.HasPrefix(got, fmt.Sprint(":", keys)) {
				t.Fatalf("with a cache of %d bytes: %q", cacheBytes, got)
			}
			exectest.Expect(t, b.bench, b.session, "SORT ids BY k*->n ALPHA LIMIT 0 1 GET k*->n", "*1\r\n$1\r\n1")
		}
	}
}

// Once a value has its index in the row cache, a point read copies nothing of it, and a write replaces both.
func TestPointReadsBorrowLargePackedValues(t *testing.T) {
	exectest.ForEachWholeType(t, func(t *testing.T, w *exectest.WholeType) {
		b := newWholeBench(t, commandtest.New(t))
		b.do(w.FillLine("k", 0, 1000))
		first := b.do(w.Read)
		if last := b.do(slices.Repeat([]string{w.Read}, 5)...); last != first {
			t.Errorf("%s: %q with an index, and %q without", w.Read, last, first)
		}
		var tx store.Tx
		b.bench.Node.Data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Exclusive: true})
		index, _ := store.PackedIndex(&tx, tx.DB(0), []byte("k"))
		size := tx.Size()
		tx.End()
		if index == nil || size > 100 {
			t.Errorf("the index has %d bytes, and the transaction has copied %d", len(index), size)
		}
		b.do("RENAME k old", w.FillLine("new", 500, 1500), "RENAME new k")
		if got := b.do(slices.Repeat([]string{w.Read}, 5)...); got == first {
			t.Errorf("%s still answers %q", w.Read, got)
		}
		if got := b.do(strings.Replace(w.Read, " k ", " old ", 1)); got != first {
			t.Errorf("the renamed value answers %q, want %q", got, first)
		}
	})
}

// A copy of a spread value is committed in steps. If the disk lacks the room, it is refused before the first.
func TestLargeCopyIsRefusedBeforeItWrites(t *testing.T) {
	const reserve = 8 << 20
	for name, free := range map[string]uint64{"full": reserve * 3 / 4, "nearly full": reserve + 1<<20} {
		t.Run(name, func(t *testing.T) {
			disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
			o := storetest.Options(t, disk, "data")
			o.ReserveBytes, o.WriteBufferBytes = reserve, 64<<20
			data := storetest.OpenWith(t, o)
			b := newWholeBench(t, commandtest.NewOver(t, data))
			b.do(exectest.Numbered(100, "RPUSH k "+strings.Repeat("v", 50_000))...)
			b.do(exectest.Numbered(2, "RPUSH smaller "+strings.Repeat("v", 20_000))...)
			disk.FreeBytes.Store(free)
			exectest.Eventually(t, "a measurement of the disk", func() bool { return data.DiskOutlook().NearlyFull })
			before := data.Applied().Index
			exectest.Expect(t, b.bench, b.session, "RENAME k other", "-MISCONF ", "RENAMENX k other", "-MISCONF ", "MOVE k 1", "-MISCONF ", "COPY k other", "-MISCONF ")
			exectest.Expect(t, b.bench, b.session, "MULTI", "+OK", "DEL smaller", "+QUEUED", "RENAME k other", "+QUEUED", "EXEC", "-EXECABORT ")
			if written := data.Applied().Index - before; written > 0 {
				t.Errorf("the refused commands have written %d log entries", written)
			}
			got := b.bench.Pipeline(t, b.session, strings.Fields("LLEN k"), strings.Fields("RENAME k other"), strings.Fields("RENAME smaller other"))
			if want := ":100\r\n-MISCONF the disk is too full for a copy of this value, nothing was written\r\n+OK\r\n"; got != want {
				t.Errorf("a pipeline: %q, want %q", got, want)
			}
		})
	}
}

// A union of large packed values may be spread, so the quota must have room for that form.
func TestStoredUnionOfLargePackedValuesStaysWithinQuota(t *testing.T) {
	b := newWholeBench(t, commandtest.New(t))
	zset := &exectest.WholeTypeTable[2]
	b.do(zset.FillLine("a", 0, 2000), zset.FillLine("b", 2000, 4000))
	b.requireSpread("a bulk add", 0, "b", false)
	exectest.SetLimits(t, b.bench, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(b.usedBytes()) * 5 / 2)})
	exectest.Expect(t, b.bench, b.session, "ZUNIONSTORE c 2 a b", "-LIMIT bytes", "COPY a c", ":1")
}

// An add may take a large packed value beyond the size of one row, so it needs the quota for the spread form.
func TestAddsToLargePackedValuesStayWithinQuota(t *testing.T) {
	exectest.ForEachWholeType(t, func(t *testing.T, w *exectest.WholeType) {
		b := newWholeBench(t, commandtest.New(t))
		b.do(w.FillLine("k", 0, 1500))
		b.requireSpread("a bulk add", 0, "k", false)
		limit := b.usedBytes() + 2000
		exectest.SetLimits(t, b.bench, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(limit))})
		for _, line := range w.Edits {
			exectest.Expect(t, b.bench, b.session, line, "-LIMIT bytes")
		}
		if w.Move != "" {
			b.do(w.Move)
			b.requireSpread(w.Move, 0, "k", false)
		}
		exectest.SetLimits(t, b.bench, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(8 * limit))})
		b.do(w.Edits[0])
		b.requireSpread("an add with room", 0, "k", true)
	})
}

// A transaction or script that fits the quota only without optional spreading runs without it.
func TestSpreadingGivesWayToWrites(t *testing.T) {
	const keys = 50
	value := strings.Repeat("v", 3_900_000)
	for name, request := range map[string]func(b wholeBench){
		"MULTI": func(b wholeBench) {
			b.do(slices.Concat([]string{"MULTI"}, exectest.Numbered(keys, "LPOP k#"), []string{"SET x " + value, "EXEC"})...)
		},
		"script": func(b wholeBench) {
			const script = "for i = 1, ARGV[1] do redis.call('LPOP', 'k' .. i) end return redis.call('SET', 'x', ARGV[2])"
			b.bench.Do(b, b.session, "EVAL", script, "0", fmt.Sprint(keys), value)
		},
	} {
		b := newWholeBench(t, commandtest.New(t))
		b.do(exectest.Numbered(keys, "RPUSH k#"+strings.Repeat(" 7", 3000))...) // Spreading these takes more than the margin.
		limit := b.usedBytes() + 4_000_000
		exectest.SetLimits(t, b.bench, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(limit))})
		request(b)
		exectest.Expect(t, b.bench, b.session, "LLEN k1", ":2999", "STRLEN x", ":3900000")
		if used := b.usedBytes(); used > limit {
			t.Errorf("%s: %d of %d bytes are used", name, used, limit)
		}
		b.do("DEL x", "LPOP k1")
		b.requireSpread("the next request after "+name, 0, "k1", true)
	}
}

// HKEYS and HVALS agree although a change of the expiry has spread the hash in between.
func TestLargePackedHashKeepsItsOrder(t *testing.T) {
	b := newWholeBench(t, commandtest.New(t))
	before := b.do(exectest.WholeTypeTable[0].FillLine("k", 0, 200), "EXPIRE k 1000", "HKEYS k")
	if after := b.do("EXPIRE k 2000", "HKEYS k"); after != before {
		t.Errorf("the fields were %.60q, and are %.60q", before, after)
	}
	b.requireSpread("a second expiry", 0, "k", true)
}
