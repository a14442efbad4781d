package family_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestTDigestIsDurable(t *testing.T) {
	sizetest.MediumOrLong(t)
	m := checkDurable(t, [][]string{
		exectest.Line("TDIGEST.CREATE inline"), exectest.Line("TDIGEST.ADD inline 1 2"), exectest.Line("TDIGEST.CREATE spread"),
		exectest.Line(exectest.TDigestAdd("spread", 100)), // Fills the first piece.
		exectest.Line("TDIGEST.RESET spread"),
		exectest.Line(exectest.TDigestAdd("spread", 609)),
		exectest.Line("TDIGEST.ADD spread 0"), // Compresses, which removes pieces.
		exectest.Line("TDIGEST.MERGE spread 2 spread inline COMPRESSION 1000"),
		exectest.Line("COPY spread copy"),
	})
	exectest.Expect(t, m.Bench, m.Session, "TDIGEST.RANK copy inf", "*1\r\n:1222\r\n")
}

const tdigestCompressionRefusal = "-ERR the write is too large, nothing was written: the compression of a t-digest may be at most 100000"

func TestTDigestOwnLimits(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	b, s := m.Bench, m.Session
	exectest.Expect(t, b, s, "TDIGEST.CREATE d COMPRESSION 100001", tdigestCompressionRefusal, "TDIGEST.CREATE d COMPRESSION 100000", "+OK",
		exectest.TDigestAdd("d", 10_000), "+OK", "TDIGEST.MERGE m 1 d COMPRESSION 9223372036854775807", tdigestCompressionRefusal,
		"TDIGEST.MERGE m 839"+strings.Repeat(" d", 839), "-ERR the write is too large, nothing was written: the sources of a merge may have at most 8388608 nodes",
		"EXISTS m", ":0", "TDIGEST.CREATE full", "+OK")
	for i := range 62 {
		exectest.Expect(t, b, s, fmt.Sprint("TDIGEST.ADD full ", i), "+OK", "TDIGEST.MERGE full 1 full", "+OK")
	}
	const overflow = "-ERR T-Digest: overflow detected"
	exectest.Expect(t, b, s, "TDIGEST.MERGE full 1 full", overflow, "TDIGEST.ADD full 1 2", overflow, "TDIGEST.ADD full 1", "+OK", "TDIGEST.ADD full 1", overflow,
		"TDIGEST.RANK full inf", "*1\r\n:9223372036854775807", "EVAL return(redis.call('restore','copy',0,redis.call('dump','full'))) 0", "+OK")
}

// Each source makes a merge sort the whole result, even a source with one observation.
func TestTDigestMergeOfManySmallSourcesIsBounded(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	merge := "TDIGEST.MERGE d 2000" + strings.Repeat(" one", 2000)
	exectest.Expect(t, m.Bench, m.Session, "TDIGEST.CREATE d COMPRESSION 100000", "+OK", exectest.TDigestAdd("d", 30_000), "+OK",
		"TDIGEST.CREATE one", "+OK", "TDIGEST.ADD one 1", "+OK",
		merge, "-ERR the write is too large, nothing was written: a merge with this compression may have at most 262 sources",
		merge+" COMPRESSION 100", "+OK", "TDIGEST.RANK d inf", "*1\r\n:32000\r\n")
}

func TestTDigestNamespaceLimits(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	b, s := m.Bench, m.Session
	setUp := func() {
		exectest.SetLimits(t, b, nil)
		exectest.Expect(t, b, s, "FLUSHALL", "+OK", "TDIGEST.CREATE a COMPRESSION 1000", "+OK", exectest.TDigestAdd("a", 56), "+OK",
			"TDIGEST.CREATE b COMPRESSION 1000", "+OK", exectest.TDigestAdd("b", 3000), "+OK")
	}
	for _, write := range []string{"TDIGEST.CREATE c", "TDIGEST.ADD a 1", exectest.TDigestAdd("a", 500), "TDIGEST.MERGE a 1 b", "TDIGEST.MERGE c 2 a b"} {
		setUp()
		exectest.Expect(t, b, s, write, "+OK")
		grown := m.Store().Usage(commandtest.AID).Bytes
		setUp()
		exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(grown - 1))})
		exectest.Expect(t, b, s, write, "-LIMIT bytes")
	}
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(2), Bytes: exectest.HardLimit(200_000)}) // The result of a merge counts, and not its sources.
	exectest.Expect(t, b, s, "TDIGEST.MERGE c 1 a", "-LIMIT keys", "TDIGEST.MERGE a 50"+strings.Repeat(" b", 50), "+OK")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1000)})
	exectest.Expect(t, b, s, "TDIGEST.ADD a 1", "-LIMIT bytes", "TDIGEST.RESET a", "+OK", "TDIGEST.RESET b", "+OK", "TDIGEST.ADD a 1", "+OK")
	exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(9840)})
	exectest.Expect(t, b, s, "TDIGEST.CREATE c COMPRESSION 101", "-LIMIT value bytes", "TDIGEST.MERGE c 1 a", "-LIMIT value bytes", "TDIGEST.CREATE c", "+OK")
}

// As in Redis, the commands have no events of their own, and a merge makes a new key.
func TestTDigestEventsAndTracking(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "EAn")
	l, s, cache := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret)
	exectest.Expect(t, b, cache, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK")
	for _, step := range [][2]string{{"TDIGEST.CREATE d", "new d"}, {"TDIGEST.ADD d 1", ""}, {"TDIGEST.MERGE d 1 d", "new d"}, {"TDIGEST.RESET d", ""}} {
		b.Do(t, cache, "TDIGEST.QUANTILE", "d", "0.5")
		exectest.Expect(t, b, s, step[0], "+OK")
		if got := strings.Join(exectest.EventsOf(l), ", "); got != step[1] {
			t.Errorf("%s: the events are %q, want %q", step[0], got, step[1])
		}
		if got := exectest.Pushed(cache); !strings.HasSuffix(got, exectest.Frame("*", "d")) {
			t.Errorf("%s: the caching client got %q", step[0], got)
		}
	}
}

// A compression writes a digest with many rows and a long key under a new version.
func TestTDigestWithLongKey(t *testing.T) {
	sizetest.MediumOrLong(t)
	m, key := exectest.NewMemoryServer(t, datatype.DefaultLimits), strings.Repeat("k", 20_000)
	exectest.Expect(t, m.Bench, m.Session, "TDIGEST.CREATE "+key+" COMPRESSION 1000", "+OK", exectest.TDigestAdd(key, 6000), "+OK", exectest.TDigestAdd(key, 6000), "+OK",
		"TDIGEST.RANK "+key+" inf", "*1\r\n:12000\r\n", exectest.TDigestAdd(key, 4000), "+OK", "TDIGEST.RESET "+key, "+OK", "TDIGEST.RANK "+key+" 1", "*1\r\n:-2")
	if err := datatypetest.Check(m.Store(), commandtest.AID, 0); err != nil {
		t.Error(err)
	}
}

func TestTDigestAddLogsFewBytes(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, compression := range []string{"100", "1000"} {
		const adds = 6500
		var total atomic.Uint64
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.DiskUsed = func(_, _, logged uint64) { total.Add(logged) }
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, "TDIGEST.CREATE d COMPRESSION "+compression, "+OK")
		for i := range adds {
			exectest.Expect(t, b, s, fmt.Sprint("TDIGEST.ADD d ", i), "+OK")
		}
		perAdd := total.Load() / adds
		if t.Logf("compression %s: %d bytes for each add", compression, perAdd); perAdd < 9 || perAdd > 500 {
			t.Fail()
		}
	}
}

// These values are from Redis 8. It has lost the observation 5 from the last two, but still counts it.
const (
	redisDigest         = "07814c3212f9360f100004000000000000594004000000000000f03f04000000000000244002426202030200020104000000000000084004000000000000000004000000000000f03f04000000000000004004000000000000244004000000000000f03f04000000000000f03f04000000000000f03f00" // 1, 2 and 10.
	redisDigestOfOne    = "07814c3212f9360f100004000000000000594004000000000000144004000000000000144002426202000201020004000000000000000004000000000000f03f00"                                                                                                             // Only 5.
	redisDigestReloaded = "07814c3212f9360f100004000000000000594004000000000000004004000000000000144002426202030200020104000000000000084004000000000000000004000000000000000004000000000000004004000000000000084004000000000000000004000000000000f03f04000000000000f03f00" // The same after RESTORE, with 2 and 3 added.
)

func TestTDigestDumpsOfRedis(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	b, s := m.Bench, m.Session
	exectest.Expect(t, b, s, "TDIGEST.CREATE d", "+OK", "TDIGEST.ADD d 10", "+OK", "TDIGEST.QUANTILE d 0.5", exectest.Frame("*", "10"),
		"TDIGEST.CDF d 9 10 11", exectest.Frame("*", "0", "0.5", "1"), "TDIGEST.RANK d 10", "*1\r\n:0", "TDIGEST.ADD d 1 2", "+OK")
	if got := exectest.BulkOf(b.Do(t, s, "DUMP", "d")); got != exectest.Sealed(rdb.Version, unhex(redisDigest)) {
		t.Errorf("the dump is %x", got)
	}
	for value, want := range map[string][]any{redisDigest: {"1", "2", "10", "inf"}, redisDigestOfOne: {"5", "inf", "inf", "inf"}, redisDigestReloaded: {"2", "3", "5", "inf"}} {
		b.Do(t, s, "RESTORE", "d", "4102444800000", exectest.Sealed(12, unhex(value)), "REPLACE", "ABSTTL")
		exectest.Expect(t, b, s, "TDIGEST.BYRANK d 0 1 2 3", exectest.Frame("*", want...), "PEXPIRETIME d", ":4102444800000")
	}
}

func TestTDigestDamagedDumps(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	fields := []float64{100, 1, 10, 610, 3, 0, 1, 3, 0, 1, 2, 10, 1, 1, 1} // Those of redisDigest.
	restore := func(fields []float64) string {
		var b []byte
		for i, f := range fields {
			if i >= 3 && i <= 6 {
				b = rdb.AppendModuleUint(b, uint64(f))
			} else {
				b = rdb.AppendModuleDouble(b, f)
			}
		}
		return m.Bench.Do(t, m.Session, "RESTORE", "d", "0", exectest.Sealed(12, moduleValue("TDIS-TYPE", 0, string(b))), "REPLACE")
	}
	restore(fields)
	damaged := [][]float64{fields[:14], append(slices.Clone(fields), 1)}
	for at, values := range map[int][]float64{
		0: {0, -1, 100.5, math.NaN()}, 1: {2, math.Inf(-1)}, 2: {9, math.NaN()}, 3: {611}, 4: {2, 4, 1 << 60}, 5: {2},
		7: {0, 2, 5, 1 << 63}, 9: {3, math.NaN()}, 13: {-1, 1.5, 2, math.Inf(1)},
	} {
		for _, v := range values {
			damaged = append(damaged, slices.Replace(slices.Clone(fields), at, at+1, v))
		}
	}
	for _, fields := range damaged {
		if got := restore(fields); !strings.HasPrefix(got, "-ERR Bad data format") {
			t.Errorf("%v: got %q", fields, got)
		}
	}
	fields[0], fields[3] = 1e6, 6e6+10
	if got := restore(fields); !strings.HasPrefix(got, tdigestCompressionRefusal) {
		t.Errorf("got %q", got)
	}
	exectest.Expect(t, m.Bench, m.Session, "TDIGEST.BYRANK d 0 1 2", exectest.Frame("*", "1", "2", "10"))
}

// Whatever RESTORE accepts can be queried, merged, and dumped and restored again.
func FuzzTDigestDump(f *testing.F) {
	const idBytes = 10 // The type byte and the module's id.
	for _, value := range []string{redisDigest, redisDigestOfOne, redisDigestReloaded} {
		f.Add(unhex(value)[idBytes:])
	}
	b := commandtest.New(f)
	s := b.Session(f, commandtest.AWriteSecret)
	f.Fuzz(func(t *testing.T, fields string) {
		got := b.Do(t, s, "RESTORE", "d", "0", exectest.Sealed(12, unhex(redisDigest)[:idBytes]+fields), "REPLACE")
		if strings.HasPrefix(got, "-ERR Bad data format") || strings.HasPrefix(got, tdigestCompressionRefusal) {
			return
		}
		if got != "+OK\r\n" {
			t.Fatalf("got %q", got)
		}
		exectest.Expect(t, b, s, "TDIGEST.QUANTILE d 0 0.3 1", "*3", "TDIGEST.RANK d 2", "*1", "TDIGEST.MERGE m 1 d OVERRIDE", "+OK",
			"EVAL return(redis.call('restore','m',0,redis.call('dump','m'),'replace')) 0", "+OK")
	})
}

func BenchmarkTDigest(b *testing.B) {
	run := runner(b)
	run("TDIGEST.CREATE d; TDIGEST.CREATE half; TDIGEST.CREATE full")()
	for i := range 609 {
		run(fmt.Sprint("TDIGEST.ADD full ", i*i%1009))()
		if i%2 == 0 {
			run(fmt.Sprint("TDIGEST.ADD half ", i*i%1009))()
		}
	}
	for _, command := range []string{"SET k v", "TDIGEST.ADD d 1.5", "TDIGEST.QUANTILE half 0.99", "TDIGEST.QUANTILE full 0.99"} {
		b.Run(command, func(b *testing.B) {
			for call := run(command); b.Loop(); {
				call()
			}
		})
	}
}
