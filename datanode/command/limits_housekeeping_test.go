package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// withTxMemory returns a node whose commands may use the given number of bytes, and whose row cache holds little.
func withTxMemory(t *testing.T, bytes int) (*commandtest.Bench, *command.Session) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.RunsBytes = bytes
	o.RowCacheBytes = 0
	o.WriteBufferBytes = 16 << 20
	b := commandtest.NewOverWithBudget(t, storetest.OpenWith(t, o), bytes)
	return b, b.Session(t, commandtest.AWriteSecret)
}

func mustTransact(t *testing.T, b *commandtest.Bench, s *command.Session, lines ...string) {
	t.Helper()
	exectest.MustRun(t, b, s, "MULTI")
	exectest.MustRun(t, b, s, lines...)
	exectest.MustRun(t, b, s, "EXEC")
}

// All versions of the value together are several times as large as the memory. In a row, @ stands for a long string.
func TestRewritesOfOneValueNeedMemoryForOne(t *testing.T) {
	sizetest.MediumOrLong(t)
	const memory = 4 << 20
	for _, c := range []struct{ create, rewrite, check string }{
		{`JSON.SET k $ {"a":[],"b":"@"}`, "JSON.ARRAPPEND k .a 1", "JSON.GET k"},
		{`JSON.SET k $ {"a":0,"b":"@"}`, "JSON.NUMINCRBY k .a 1", "JSON.GET k"},
		{"SET k @", "SET k @", "GET k"},
		{"SET k @", "PEXPIREAT k 99999999999999", "GET k"},
		{"SET k @", "COPY k copy REPLACE", "GET copy"},
		{"HSET k f @", "HSET k f @", "HGETALL k"},
		{"HSET k f @", "HSTRLEN k f", "HGETALL k"},
		{"RPUSH k @", "LSET k 0 @", "LRANGE k 0 -1"},
		{"RPUSH k a @", "LMOVE k k LEFT RIGHT", "LRANGE k 0 -1"},
		{"XADD k 1-0 f @", "XADD k MAXLEN 1 1-* f @", "XRANGE k - +"},
	} {
		for _, size := range []int{30_000, 100_000} {
			t.Run(fmt.Sprint(strings.Fields(c.rewrite)[0], size), func(t *testing.T) {
				fill := strings.NewReplacer("@", strings.Repeat("v", size)).Replace
				rewrite, count := fill(c.rewrite), 2*memory/size
				b, s := withTxMemory(t, memory)
				result := func(run func()) string {
					exectest.MustRun(t, b, s, "DEL k copy", fill(c.create))
					run()
					return b.Do(t, s, strings.Fields(c.check)...)
				}
				want := result(func() { exectest.MustRun(t, b, s, exectest.Numbered(count, rewrite)...) })
				script := fmt.Sprintf("for i = 1, %d do %s end return 1", count, luaCallOf(rewrite))
				if result(func() { exectest.ExpectEval(t, b, s, script, ":1", "k", "copy") }) != want {
					t.Error("a script leaves another value than single commands")
				}
				if result(func() { mustTransact(t, b, s, exectest.Numbered(count, rewrite)...) }) != want {
					t.Error("a transaction leaves another value than single commands")
				}
			})
		}
	}
}

// One command deletes values that together are larger than the memory. It repeats its last argument for each of them.
func TestDeletionsNeedNoMemoryForValues(t *testing.T) {
	sizetest.MediumOrLong(t)
	const memory = 2 << 20
	for _, c := range []struct{ create, remove, argument string }{
		{"SET k# @", "DEL", "k#"},
		{`JSON.SET k# $ "@"`, "UNLINK", "k#"},
		{"SET k# @", "MSET", "k# v"},
		{"HSET k # @", "HDEL k", "#"},
		{"HSET k # @", "HSET k", "# v"},
		{"XADD k # f @", "XDEL k", "#"},
		{"XADD k # f @", "XTRIM k MAXLEN 0", ""},
		{"RPUSH k @", "LTRIM k 0 0", ""},
	} {
		for _, size := range []int{30_000, 100_000} {
			t.Run(fmt.Sprint(strings.Fields(c.remove)[0], size), func(t *testing.T) {
				b, s := withTxMemory(t, memory)
				count := 2 * memory / size
				exectest.MustRun(t, b, s, exectest.Numbered(count, strings.ReplaceAll(c.create, "@", strings.Repeat("v", size)))...)
				exectest.MustRun(t, b, s, "MSET "+strings.Join(exectest.Numbered(1000, "other# v"), " ")) // Displaces the cached sizes.
				exectest.MustRun(t, b, s, c.remove+" "+strings.Join(exectest.Numbered(count, c.argument), " "))
				if left := exectest.BytesOfA(b); left > 2*int64(size) {
					t.Errorf("%d bytes are left", left)
				}
			})
		}
	}
}

// fillSeries creates the series k with about that many chunks.
func fillSeries(t *testing.T, b *commandtest.Bench, s *command.Session, chunks int) {
	exectest.MustRun(t, b, s, "TS.CREATE k RETENTION 100000", "TS.MADD "+strings.Join(exectest.Numbered(14*chunks, "k # #.123456789012345e-30"), " "))
}

func fillStream(t *testing.T, b *commandtest.Bench, s *command.Session, entries int) {
	exectest.MustRun(t, b, s, exectest.Numbered(entries, "XADD k # f v")...)
}

// After an outage, each write of a transaction trims its whole key.
func TestTrimsDoNotFailATransaction(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, c := range []struct {
		fill         func(*testing.T, *commandtest.Bench, *command.Session, int)
		keys, rows   int
		write, check string
	}{
		{fillSeries, 1100, 300, "TS.ADD k# 9000000 1", "TS.RANGE k# - +"},
		{fillSeries, 400, 200, "TS.INCRBY k# 1 TIMESTAMP 9000000", "TS.RANGE k# - +"},
		{fillStream, 1100, 300, "XADD k# MINID 9000 9000 f v", "XRANGE k# - +"},
		{fillStream, 400, 200, "XADD k# MAXLEN 1 9000 f v", "XRANGE k# - +"},
		{fillStream, 400, 200, "XADD k# MINID ~ 9000 9000 f v", "XRANGE k# - +"},
	} {
		t.Run(c.write, func(t *testing.T) {
			b, s := withTxMemory(t, 16<<20)
			c.fill(t, b, s, c.rows)
			exectest.MustRun(t, b, s, exectest.Numbered(c.keys, "COPY k k#")...)
			mustTransact(t, b, s, exectest.Numbered(c.keys, c.write)...)
			for _, check := range exectest.Numbered(c.keys, c.check) {
				exectest.Expect(t, b, s, check, "*1\r\n")
			}
		})
	}
}

func TestPostponedRetentionIsInvisible(t *testing.T) {
	sizetest.MediumOrLong(t)
	const keys = 4000
	b, s := withTxMemory(t, 16<<20)
	fillSeries(t, b, s, 20)
	exectest.MustRun(t, b, s, exectest.Numbered(keys, "COPY k k#")...)
	mustTransact(t, b, s, exectest.Numbered(keys, "TS.ADD k# 9000000 1")...)
	postponed := exectest.BytesOfA(b)
	for i, lines := range [][]string{{"TS.RANGE # - +"}, {"TS.DEL # 0 1000"}, {"TS.ALTER # RETENTION 0", "TS.RANGE # - +"}} {
		for _, line := range lines {
			trimmed := strings.ReplaceAll(line, "#", fmt.Sprint("k", 1+i))
			exectest.Expect(t, b, s, strings.ReplaceAll(line, "#", fmt.Sprint("k", keys-i)), b.Do(t, s, strings.Fields(trimmed)...))
		}
	}
	mustTransact(t, b, s, exectest.Numbered(keys, "TS.ADD k# 9000001 1")...)
	if left := exectest.BytesOfA(b); left > postponed/2 {
		t.Errorf("the next writes have left %d of %d bytes", left, postponed)
	}
}

// The copy is larger than the memory, so it must be committed in steps. The trim must stay in force across these steps.
func TestLargeValueAfterATrim(t *testing.T) {
	sizetest.MediumOrLong(t)
	b, s := withTxMemory(t, 16<<20)
	fillSeries(t, b, s, 600)
	exectest.MustRun(t, b, s, exectest.Numbered(200, "RPUSH list "+strings.Repeat("v", 100_000))...)
	exectest.MustRun(t, b, s, "MULTI", "TS.DEL k 1000 8000", "COPY list copy", "TS.RANGE k 1000 8000")
	exectest.Expect(t, b, s, "EXEC", "*3\r\n:7001\r\n:1\r\n*0\r\n", "LLEN copy", ":200")
}

// A deletion in the source removes the destination's last sample, which moves the destination's retention back.
func TestPostponedRetentionOfADestination(t *testing.T) {
	sizetest.MediumOrLong(t)
	const keys = 3000 // Their trims spend the transaction's budget.
	b, s := withTxMemory(t, 16<<20)
	fillSeries(t, b, s, 20)
	exectest.MustRun(t, b, s, exectest.Numbered(keys, "COPY k k#")...)
	exectest.MustRun(t, b, s, exectest.Numbered(2, "TS.CREATE source#", "COPY k sums#", "TS.CREATERULE source# sums# AGGREGATION sum 1", "TS.ADD source# 9000000 1")...)
	exectest.MustRun(t, b, s, "TS.ADD source1 9000001 1")
	mustTransact(t, b, s, append(exectest.Numbered(keys, "TS.ADD k# 9000000 1"), "TS.ADD source2 9000001 1")...)
	exectest.MustRun(t, b, s, exectest.Numbered(2, "TS.DEL source# 9000001 9000001")...)
	exectest.Expect(t, b, s, "TS.RANGE sums2 - + COUNT 1", b.Do(t, s, "TS.RANGE", "sums1", "-", "+", "COUNT", "1"))
}
