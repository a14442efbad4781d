package command_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

const errBucketExpired = "-ERR TSDB: the sample was not added, because a compaction rule"

// addEachMinute returns a command that adds 1 to the series s in each of the minutes [from, to).
func addEachMinute(from, to int) string {
	var b strings.Builder
	for minute := from; minute < to; minute++ {
		fmt.Fprintf(&b, " s %d 1", minute*60_000)
	}
	return "TS.MADD" + b.String()
}

func TestDailySumOfAnHourlySeries(t *testing.T) {
	const rule, late, nextDay = "TS.CREATERULE s d AGGREGATION sum 86400000;", ";TS.ADD s 86339000 1", ";TS.ADD s 86400000 1"
	day := rule + addEachMinute(0, 1440)
	for name, tt := range map[string]struct {
		commands, want string
		since          uint64 // The first format version in which the case works.
	}{
		"open":             {day + late, "0=1441", 4},
		"closed":           {day + nextDay + late, "0=1441 86400000=1", 4},
		"upsert":           {day + ";TS.ADD s 86280000 5 ON_DUPLICATE last", "0=1444", 4},
		"increment":        {day + ";TS.INCRBY s 2 TIMESTAMP 86340000", "0=1442", 4},
		"renamed":          {day + ";RENAME s x;RENAME x s" + late, "0=1441", 4},
		"created midway":   {addEachMinute(0, 1000) + ";" + rule + addEachMinute(1000, 1440) + late, "0=441", 4},
		"lowered":          {"TS.ALTER s RETENTION 0;" + day + ";TS.ALTER s RETENTION 5000" + late, "0=1441", 4},
		"removed":          {day + ";TS.ALTER s RETENTION 0" + late, "0=1441", 4},
		"raised, closed":   {day + nextDay + ";TS.ALTER s RETENTION 999999999" + late, "0=1441 86400000=1", 4},
		"removed, closed":  {day + nextDay + ";TS.ALTER s RETENTION 0" + late, "0=1441 86400000=1", 5},
		"deletion":         {day + ";TS.ALTER s RETENTION 0;TS.DEL s 86280000 86280000", "0=1439", 5},
		"opened again":     {day + nextDay + ";TS.DEL s 86400000 +" + late, "0=1441", 5},
		"wholly deleted":   {day + ";TS.ALTER s RETENTION 0;TS.DEL s - +;TS.MADD s 5 1 s 4 1", "0=2", 4},
		"older than all":   {rule + addEachMinute(1440, 2880) + ";TS.ALTER s RETENTION 0;TS.MADD s 5 1 s 4 1", "0=2 86400000=1440", 5},
		"rule without key": {day + ";TS.ALTER s RETENTION 0;DEL d;TS.CREATE d;TS.ADD s 5 1", "", 4},
	} {
		for format := tt.since; format <= 5; format++ {
			t.Run(fmt.Sprint(name, " ", format), func(t *testing.T) {
				b := commandtest.New(t)
				setFormat(t, b, format)
				expectSeries(t, seriesServer(t, b, "TS.CREATE s RETENTION 3600000;TS.CREATE d;"+tt.commands), "d", tt.want)
			})
		}
	}
	m := seriesServer(t, commandtest.New(t), "TS.CREATE s RETENTION 3600000;TS.CREATE d;"+day+";TS.ALTER s RETENTION 0")
	expect(t, m.bench, m.session, "TS.ADD s 60000 1", errBucketExpired, "TS.DEL s 60000 60000", "-ERR TSDB: When a series has compactions")
	expectSeries(t, m, "d", "0=1440")
}

// TestRetentionDoesNotChangeBuckets repeats each accepted write on a twin without retention. Their destinations must stay equal.
// A rule that has been upgraded is in the same state as one that has been imported.
func TestRetentionDoesNotChangeBuckets(t *testing.T) {
	sizetest.MediumOrLong(t)
	steps := sizetest.Pick(t, 500, 4000)
	for i, aggregator := range line("sum avg min max range count countnan countall first last std.p std.s var.p var.s twa") {
		for name, upgradeAt := range map[string]int{"new": 0, "upgraded": 100, "old": steps} {
			t.Run(aggregator+" "+name, func(t *testing.T) {
				b := commandtest.New(t)
				setFormat(t, b, 4)
				m := seriesServer(t, b, strings.ReplaceAll("TS.CREATE s RETENTION 40; TS.CREATE twin; TS.CREATE d; TS.CREATE want;"+
					"TS.CREATERULE s d AGGREGATION $ 150 7; TS.CREATERULE twin want AGGREGATION $ 150 7", "$", aggregator))
				rng := rand.New(rand.NewPCG(seedtest.Seed(t), uint64(i)))
				now := 1000
				for step := range steps {
					if step == upgradeAt {
						b.InstallView(t, commandtest.FullView(1000))
					}
					now += rng.IntN(3)
					if step >= upgradeAt && rng.IntN(40) == 0 {
						m.mustRun(fmt.Sprint("TS.ALTER s RETENTION ", []int{0, 40, 40, 160}[rng.IntN(4)]))
					}
					write := randomSeriesWrite(rng, now, aggregator != "twa")
					reply := b.Do(t, m.session, line(strings.Replace(write, "$", "s", 1))...)
					if reply[0] != '-' {
						b.Do(t, m.session, line(strings.Replace(write, "$", "twin", 1))...)
					}
					if strings.HasPrefix(reply, errBucketExpired) && (name == "new" || aggregator == "sum") {
						t.Fatalf("step %d, %s: %s", step, write, reply)
					}
					requireSameBuckets(t, m, write)
				}
			})
		}
	}
}

// randomSeriesWrite returns a write to the series $ that is at most 40 ms late. Without anyBucket, it changes no earlier sample near the
// edge of a bucket, because a rule doesn't update the neighboring time-weighted average.
func randomSeriesWrite(rng *rand.Rand, now int, anyBucket bool) string {
	at, kind := now, rng.IntN(12)
	if kind < 4 {
		at -= rng.IntN(41)
	}
	value := fmt.Sprint(rng.NormFloat64())
	if offset := (at - 7) % 150; !anyBucket && (offset < 25 || offset > 125) {
		return fmt.Sprint("TS.ADD $ ", now, " ", value)
	}
	switch {
	case kind == 0:
		return fmt.Sprint("TS.DEL $ ", at, " ", at+rng.IntN(4))
	case kind == 4:
		return fmt.Sprint("TS.INCRBY $ ", value, " TIMESTAMP ", at)
	case anyBucket && rng.IntN(10) == 0:
		value = "nan"
	}
	return fmt.Sprint("TS.ADD $ ", at, " ", value, " ON_DUPLICATE ", line("block last first min max sum")[rng.IntN(6)])
}

func requireSameBuckets(t *testing.T, m *memoryServer, after string) {
	t.Helper()
	got, want := answer(t, m, "TS.RANGE", "d", "-", "+", "LATEST"), answer(t, m, "TS.RANGE", "want", "-", "+", "LATEST")
	equal := len(got.List) == len(want.List)
	for i := 0; equal && i < len(got.List); i++ {
		a, b := got.List[i].List, want.List[i].List
		x, _ := strconv.ParseFloat(a[1].Text, 64)
		y, _ := strconv.ParseFloat(b[1].Text, 64)
		equal = a[0].Text == b[0].Text && (a[1].Text == b[1].Text || math.Abs(x-y) < 1e-9)
	}
	if !equal {
		t.Fatalf("after %s: got %v, want %v", after, line(got.String()), line(want.String()))
	}
}
