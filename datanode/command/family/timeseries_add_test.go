package family_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// maddOf returns a TS.MADD with a sample for each time in [from, to).
func maddOf(key string, from, to, step int, value func(float64) float64) string {
	b := []byte("TS.MADD")
	for at := from; at < to; at += step {
		b = fmt.Append(b, " ", key, " ", at, " ", value(float64(at)))
	}
	return string(b)
}

func slowGauge(ms float64) float64 {
	return math.Round(2137+300*math.Sin(ms/1e6)+10*math.Sin(ms*ms)) / 100
}

func TestSeriesIsDurable(t *testing.T) {
	sizetest.MediumOrLong(t)
	var writes [][]string
	for _, text := range []string{
		"SET inline v", // A series is always spread.
		"TS.CREATE spread LABELS a 1",
		"EVAL redis.call('ts.create','d');redis.call('ts.createrule','spread','d','aggregation','count',100) 2 spread d",
		"TS.ADD spread 1 1",
		maddOf("spread", 2, 350, 2, math.Sin), // Fills chunks, and closes buckets.
		maddOf("spread", 3, 20, 2, math.Sin),  // Splits a chunk.
		"TS.INCRBY spread 1 TIMESTAMP 349",
		"TS.DEL spread 250 +",
		"RENAME d counts",
		"TS.ALTER spread RETENTION 150 LABELS b 2",
		"TS.ADD spread 397 1",
	} {
		writes = append(writes, exectest.Line(text))
	}
	expectSeries(t, checkDurable(t, writes), "counts", "0=59 100=50 200=25 300=1")
}

func TestSeriesOnAFullDisk(t *testing.T) {
	t.Parallel()
	disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
	o := storetest.Options(t, disk, "data")
	o.ReserveBytes = 1 << 20
	m := seriesServer(t, commandtest.NewOver(t, storetest.OpenWith(t, o)), sumRule+"; TS.CREATE e; TS.MADD s 2 1 s 11 2")
	disk.FreeBytes.Store(1 << 19)
	exectest.Eventually(t, "notice of the full disk", m.Store().DiskFull)
	for _, text := range []string{"TS.ADD s 21 1", "TS.MADD s 3 1", "TS.INCRBY s 1", "TS.CREATE n", "TS.ALTER s LABELS a b", "TS.CREATERULE s e AGGREGATION min 1"} {
		exectest.Expect(t, m.Bench, m.Session, text, "-MISCONF ")
	}
	m.MustRun("TS.DEL s 1 1")
	expectSeries(t, m, "d", "0=1 10=2")
	m.MustRun("TS.DELETERULE s d; DEL s")
}

func TestSeriesOwnLimits(t *testing.T) {
	const tooMany = "-ERR TSDB: too many or too long LABELS: a series may have 256 labels, with 65536 bytes"
	labels, long := " LABELS"+strings.Repeat(" a b", timeseries.LabelsMax), " LABELS a "+strings.Repeat("v", timeseries.LabelBytesMax-1)
	m := seriesServer(t, commandtest.New(t), "TS.CREATE s"+long+"; TS.ALTER s"+labels+"; TS.CREATE d")
	for i := range timeseries.RulesMax {
		m.MustRun(fmt.Sprintf("TS.CREATE d%d; TS.CREATERULE s d%[1]d AGGREGATION sum 10", i))
	}
	before := m.Store().Applied().Index
	exectest.Expect(t, m.Bench, m.Session, "TS.ADD n 1 1"+labels+" a b", tooMany, "TS.ALTER s RETENTION 1"+long+"v", tooMany,
		"TS.CREATERULE s d AGGREGATION sum 10", "-ERR TSDB: too many compaction rules: a series may have 128",
		"TS.INCRBY n 1 TIMESTAMP", "-ERR TSDB: invalid timestamp", "TS.INCRBY n 1 TIMESTAMP -1", "-ERR TSDB: invalid timestamp")
	if m.Store().Applied().Index != before {
		t.Error("a refused command has written")
	}
	m.MustRun("DEL d0; TS.CREATERULE s d AGGREGATION twa 9223372036854775807 5; TS.MADD s 0 2 s 9223372036854775807 2 s 7 2; TS.DEL s 8 +")
	expectSeries(t, m, "d", "0=2 5=2")
}

func TestSeriesMAddWorkIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	m := seriesServer(t, commandtest.New(t), "TS.CREATE s DUPLICATE_POLICY sum; TS.CREATE d; TS.CREATERULE s d AGGREGATION sum 1000000;"+
		maddOf("s", 0, 100_000, 1, func(float64) float64 { return 0 }))
	reply := m.Bench.Do(t, m.Session, exectest.Line("TS.MADD"+strings.Repeat(" s 1 1", 6000))...)
	added, refused := strings.Count(reply, ":1\r\n"), strings.Count(reply, "-LIMIT time series work")
	if added < 5000 || refused == 0 || added+refused != 6000 {
		t.Errorf("%d samples were added, and %d refused", added, refused)
	}
	expectSeries(t, m, "d", fmt.Sprint("0=", added))
	m.MustRun("TS.MADD s 1 1")
}

// Whatever a command stores, also in other keys, a limit just below that refuses it.
func TestSeriesGrowthIsEstimated(t *testing.T) {
	setup, long := "FLUSHALL; TS.CREATE s; TS.CREATE e", strings.Repeat("k", 500)
	for i := range 20 {
		setup += fmt.Sprintf("; TS.CREATE d%d; TS.CREATERULE s d%[1]d AGGREGATION twa 10", i)
	}
	setup += "; TS.ADD s 1800000000001 0.1; TS.CREATE " + long
	m := seriesServer(t, commandtest.New(t), "PING")
	for _, text := range []string{
		"TS.CREATE n", "TS.INCRBY n 1e300", "TS.ALTER e LABELS a 1 b 2 c 3", "TS.ADD e * 1e300", "TS.ADD s 1800000000020 1e300",
		"TS.MADD e 1 1 s 1800000000020 7 s 5 1", "TS.CREATERULE e " + long + " AGGREGATION min 1", "RENAME s x" + long, "RENAME d0 x" + long,
	} {
		m.MustRun(setup + ";" + text)
		grown := m.Store().Usage(commandtest.AID).Bytes
		m.MustRun(setup)
		exectest.SetLimits(t, m.Bench, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(grown - 1))})
		exectest.Expect(t, m.Bench, m.Session, text, "-LIMIT bytes")
		exectest.SetLimits(t, m.Bench, nil)
	}
}

func TestSeriesInAFullNamespace(t *testing.T) {
	m := seriesServer(t, commandtest.New(t), "TS.CREATE s;"+maddOf("s", 0, 2000, 1, math.Sin))
	exectest.SetLimits(t, m.Bench, &atollpb.Limits{Keys: exectest.HardLimit(1), Bytes: exectest.HardLimit(2000)})
	exectest.Expect(t, m.Bench, m.Session, "TS.ADD s 2000 1", "-LIMIT bytes", "TS.DEL s 0 9", ":10", "TS.ALTER s RETENTION 10", "+OK",
		"TS.ADD s 2000 1", ":2000", "TS.ADD n 1 1", "-LIMIT keys", "TS.MADD s 2001 1 n 1 1", "*2\r\n:2001\r\n-ERR TSDB")
}

// Each row of the index of labels repeats the key.
func TestSeriesLabelIndexCountsTowardsBytes(t *testing.T) {
	long, labels := strings.Repeat("k", 1000), " LABELS"
	for i := range 100 {
		labels += fmt.Sprint(" l", i, " v")
	}
	for _, text := range []string{"TS.CREATE @" + labels, "TS.ADD @ 1 1" + labels, "TS.INCRBY @ 1" + labels, "TS.ALTER @2" + labels, "COPY s @", "RENAME s @", "RESTORE @ 0"} {
		m := seriesServer(t, commandtest.New(t), "TS.CREATE s"+labels+";TS.CREATE "+long+"2")
		used := func() int64 { return m.Store().Namespace(commandtest.AID).Counters().Bytes }
		args := strings.Fields(strings.Replace(text, "@", long, 1))
		if args[0] == "RESTORE" {
			args = append(args, exectest.Answer(t, m, "DUMP", "s").Text)
		}
		for _, limit := range []uint64{90_000, 150_000} {
			exectest.SetLimits(t, m.Bench, &atollpb.Limits{Bytes: exectest.HardLimit(limit)})
			got, fits := m.Bench.Do(t, m.Session, args...), limit > 100_000
			if strings.HasPrefix(got, "-LIMIT bytes") == fits || (used() > 100_000) != fits {
				t.Errorf("%s with a limit of %d: %q, and %d bytes are used", args[0], limit, got, used())
			}
		}
		if args[0] != "TS.ALTER" { // An existing series ignores the labels of TS.ADD.
			exectest.Expect(t, m.Bench, m.Session, "TS.ADD "+long+" 2 1"+labels, ":2", "RENAME "+long+" s", "+OK")
		}
		exectest.Expect(t, m.Bench, m.Session, "TS.ALTER s LABELS", "+OK", "TS.ALTER "+long+"2 LABELS", "+OK")
		if used() < 1000 || used() > 1200 {
			t.Errorf("after %s, %d bytes are used without labels", args[0], used())
		}
	}
}

func TestSeriesEvents(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "Ednm")
	l, s := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	check := func(text, want string) {
		t.Helper()
		b.Do(t, s, exectest.Line(text)...)
		if got := strings.Join(exectest.EventsOf(l), ", "); got != want {
			t.Errorf("%s: the events are %q, want %q", text, got, want)
		}
	}
	check("TS.GET d", "keymiss d")
	check("TS.CREATE d", "new d, ts.create d")
	check("TS.ADD s 1 1", "new s, ts.add s")
	check("TS.ADD s 1 1", "")
	check("TS.ALTER s", "ts.alter s")
	check("TS.CREATERULE s d AGGREGATION sum 10", "ts.createrule:src s, ts.createrule:dest d")
	check("TS.MADD s 2 1 n 1 1 s 11 1", "ts.add:dest d, ts.add s, ts.add s")
	check("TS.ADD s 3 1", "ts.add s")
	check("TS.INCRBY s 1", "ts.add:dest d")
	check("TS.DEL s 1 2", "ts.del s")
	check("TS.DELETERULE s d", "ts.deleterule:src s, ts.deleterule:dest d")
	exectest.EnableEvents(t, b, "Eg")
	check("TS.INCRBY n 1 TIMESTAMP 1", "ts.incrby n")
	check("TS.DECRBY n 1 TIMESTAMP 1", "ts.decrby n")
}

// Neither the chunk size, the labels, the length of the series nor the name of a destination adds to what an append logs.
func TestSeriesAppendWritesFewBytes(t *testing.T) {
	long := strings.Repeat("x", 5000)
	m := seriesServer(t, commandtest.New(t), "TS.CREATE s CHUNK_SIZE 1048576 RETENTION 10000 LABELS a "+long+"; TS.CREATE "+long+
		"; TS.CREATERULE s "+long+" AGGREGATION avg 1000000;"+maddOf("s", 0, 10_000, 1, math.Sin))
	for at := 10_000; at < 10_200; at++ {
		exectest.Expect(t, m.Bench, m.Session, fmt.Sprint("TS.ADD s ", at, " ", math.Sin(float64(at))), ":")
		log, err := m.Store().Log().NewReader(m.Store().Applied().Index)
		if err != nil {
			t.Fatal(err)
		}
		if entry, err := log.Next(); err != nil || len(entry) > 512 {
			t.Fatalf("the append at %d has logged %d bytes (%v)", at, len(entry), err)
		}
	}
}

func TestSeriesGaugeIsSmallOnDisk(t *testing.T) {
	const series, samples, start, step = 100, 1000, 1_800_000_000_000, 10_000
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for i := range series {
		key, from := fmt.Sprint("sensor:temperature:", i), start+i*77_777
		exectest.Expect(t, b, s, fmt.Sprint("TS.CREATE ", key, " LABELS unit celsius id ", i), "+OK", maddOf(key, from, from+samples*step, step, slowGauge), "*1000\r\n:")
	}
	if _, err := b.Node.Data.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	size := float64(b.Node.Data.Metrics().Total().TablesSize) / (series * samples)
	if t.Logf("a sample takes %.2f bytes in sstables", size); size < 0.5 || size > 2 {
		t.Fail()
	}
}
