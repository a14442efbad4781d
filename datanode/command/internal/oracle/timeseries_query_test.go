package oracle

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/integration/movetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// seriesQueryDice draws series, and queries of them. It avoids the differences from Redis, of which
// docs/reference/timeseries.md lists the main ones.
type seriesQueryDice struct {
	*rand.Rand
	nans    bool // Some values are NaN.
	reverse bool // The current query is descending.
	exact   bool // Values are multiples of 1/4, so that sums don't depend on their order.
	span    int  // Most samples are in this many milliseconds.
}

const (
	seriesQueryKeys  = 8
	seriesQueryEpoch = 20_000 // Later than the end of any bucket that would begin before 0.
)

func (d *seriesQueryDice) one(words ...string) string { return words[d.IntN(len(words))] }

func (d *seriesQueryDice) oneIn(n int, words ...any) string {
	if d.IntN(n) > 0 {
		return " "
	}
	return " " + fmt.Sprintln(words...)
}

func (d *seriesQueryDice) time() string {
	return fmt.Sprint(seriesQueryEpoch - 10 + d.IntN(d.span+20))
}

func (d *seriesQueryDice) value() string {
	switch {
	case d.nans && d.IntN(4) == 0:
		return "nan"
	case d.exact:
		return fmt.Sprint(float64(d.IntN(400)-100) / 4)
	}
	return fmt.Sprint(d.Float64()*100 - 25)
}

func (d *seriesQueryDice) labels() string {
	return " LABELS all 1" + d.oneIn(2, "a", d.one("x", "y", "z")) + d.oneIn(2, "b", d.one("x", "y")) + d.oneIn(3, "C", d.value())
}

// fill returns the commands that replace all series. Each series {i} has a rule for {i}sum.
func (d *seriesQueryDice) fill() [][]string {
	d.nans, d.exact, d.span = d.IntN(3) == 0, d.IntN(2) == 0, []int{30, 300, 1500}[d.IntN(3)]
	lines := []string{"FLUSHALL", "SET {0}text v"}
	for i := range seriesQueryKeys {
		key, add := fmt.Sprintf("{%d}", i), ""
		lines = append(lines, "TS.CREATE "+key+d.oneIn(4, "RETENTION", d.span/2)+d.labels(), "TS.CREATE "+key+"sum"+d.oneIn(2, d.labels()),
			"TS.CREATERULE "+key+" "+key+"sum AGGREGATION sum 7")
		for t, step := d.IntN(d.span), 1+d.IntN(1+d.IntN(40)); t < d.span && d.IntN(500) > 0; t += 1 + d.IntN(step) {
			add += fmt.Sprintln(key, seriesQueryEpoch+t, d.value())
		}
		lines = append(lines, "TS.MADD "+add+d.oneIn(4, "{0}text 1 1 missing 1 1"))
	}
	return exectest.Words(append(lines, "TS.ALTER {1}"+d.labels(), d.one("DEL {2}", "SET {2} v", "RENAME {2} {2}new", "PING"))...)
}

// rangeOptions draws a range for that many keys. Grouping allows one aggregator.
func (d *seriesQueryDice) rangeOptions(keys int, grouped bool) string {
	times := []string{d.time(), d.time()}
	slices.Sort(times) // They have equal lengths.
	var listed strings.Builder
	for range 1 + d.IntN(60) {
		listed.WriteString(" " + d.time())
	}
	options := []string{d.oneIn(3, "COUNT", 1+d.IntN(20)), d.oneIn(6, "FILTER_BY_TS", listed.String()), d.oneIn(5, "FILTER_BY_VALUE", d.IntN(40)-20, d.IntN(80))}
	if d.IntN(4) > 0 {
		empty, lists := d.oneIn(2, "EMPTY"), ""
		for range keys {
			lists += " " + d.aggregators(grouped, empty != " ")
		}
		align := d.oneIn(3, "ALIGN", d.one("-", "end", "3", d.time()))
		if empty != " " && strings.Contains(lists, "last") {
			align = " ALIGN start"
		}
		options = append(options, align,
			" AGGREGATION"+lists+" "+d.one("1", "2", "5", "10", "33", "100", "1000")+d.oneIn(3, "BUCKETTIMESTAMP", d.one("-", "+", "~", "start", "END", "mid"))+empty)
	}
	if all := strings.Join(options, ""); !d.reverse || !strings.Contains(all, "AGGREGATION") && !strings.Contains(all, "FILTER_BY_TS") {
		options = append(options, d.oneIn(3, "LATEST"))
	}
	d.Shuffle(len(options), func(i, j int) { options[i], options[j] = options[j], options[i] })
	return " " + d.one("-", times[0], times[0]) + " " + d.one("+", times[1], times[1]) + strings.Join(options, "")
}

const seriesReducers = "min max sum avg count range std.p std.s var.p var.s countnan countall"

func (d *seriesQueryDice) aggregators(grouped, empty bool) string {
	names, several := strings.Fields(seriesReducers+" first"), !grouped && d.IntN(3) == 0
	if !d.nans || !grouped {
		names = append(names, "twa", "TWA", "twa")
	}
	if !d.nans || !empty && !several {
		names = append(names, "last", "last")
	}
	if several {
		return d.one(names...) + "," + d.one(names...) + "," + d.one(names...)
	}
	return d.one(names...)
}

func (d *seriesQueryDice) filter() string {
	condition := func() string {
		return d.one("a", "b", "C", "none") + d.one("=", "!=") + d.one("", "x", "y", "(x,y)", "(z,x,z)", "()")
	}
	return " " + d.one("all=1", "all=1", "a=(x,y)", condition()) + d.oneIn(2, condition()) + d.oneIn(4, condition())
}

func (d *seriesQueryDice) query() []string {
	tag := fmt.Sprintf(" {%d}", d.IntN(seriesQueryKeys))
	key := func() string { return tag + d.one("", "", "", "", "", "sum", "sum", "sum", d.one("", "text")) }
	shown := d.one("", " WITHLABELS", " SELECTED_LABELS a c none", " SELECTED_LABELS __source__ __reducer__ b")
	rev, line := d.one("RANGE", "REVRANGE"), ""
	switch d.reverse = rev != "RANGE"; d.IntN(12) {
	case 0:
		line = "TS.MGET" + d.oneIn(2, "LATEST") + shown + " FILTER" + d.filter()
	case 1:
		line = d.one("TS.QUERYINDEX"+d.filter(), "TS.QUERYLABELS "+d.one("LABELS", "VALUES a", "VALUES C")+d.oneIn(2, "FILTER", d.filter()))
	case 2:
		line = "TS.READ" + key() + " " + d.one("-", "+", "$", d.time()) + d.oneIn(2, "MAX_COUNT", d.IntN(30))
	case 3:
		line = "TS.M" + rev + d.rangeOptions(1, false) + shown + d.oneIn(3, "EXCLUDEEMPTY") + " FILTER" + d.filter()
	case 4, 5:
		line = "TS.M" + rev + d.rangeOptions(1, true) + shown + " FILTER" + d.filter() + " GROUPBY " + d.one("a", "b", "all") + " REDUCE " + d.one(strings.Fields(seriesReducers)...)
	case 6:
		keys := []string{key(), key(), key()}[:1+d.IntN(3)]
		line = fmt.Sprint("TS.N", rev, " ", len(keys), strings.Join(keys, ""), d.rangeOptions(len(keys), false))
	default:
		line = "TS." + rev + key() + d.rangeOptions(1, false)
	}
	args := strings.Fields(line)
	switch at := 1 + d.IntN(len(args)-1); d.IntN(20) {
	case 0:
		return args[:at]
	case 1:
		args[at] = d.one("", "-1", "1.5", "bad", "a=(x", "min,")
	}
	return args
}

// sameSeriesReply compares replies. Numbers must be equal to the last bit, unless the order of adding them is undefined. A double of
// RESP3 may have other digits, because Redis doesn't always find the shortest.
func sameSeriesReply(got, want compare.Value, anyOrder bool) bool {
	x, errGot := strconv.ParseFloat(got.Text, 64)
	y, errWant := strconv.ParseFloat(want.Text, 64)
	switch {
	case got.Kind != want.Kind:
		return false
	case got.Text == want.Text:
		return slices.EqualFunc(got.List, want.List, func(a, b compare.Value) bool { return sameSeriesReply(a, b, anyOrder) })
	case errGot != nil || errWant != nil || got.Kind != '+' && got.Kind != ',':
		return false
	}
	return got.Kind == ',' && x == y && len(want.Text) > 15 || anyOrder && math.Abs(x-y) <= 1e-5+1e-9*math.Abs(y)
}

// compareSeriesQueries sends both servers the same series and 100 queries, in each of some rounds.
func compareSeriesQueries(t *testing.T, reference, atoll compare.Conn, rounds int, afterFill func(round int)) {
	d := &seriesQueryDice{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 1))}
	differences := 0
	for round := range rounds {
		exectest.Answer(t, reference, "HELLO", fmt.Sprint(2+round%2))
		exectest.Answer(t, atoll, "HELLO", fmt.Sprint(2+round%2))
		expectSameReplies(t, reference, atoll, d.fill())
		afterFill(round)
		for range 100 {
			args := d.query()
			got, want := exectest.Answer(t, atoll, args...), exectest.Answer(t, reference, args...)
			if strings.HasPrefix(args[0], "TS.N") && want.Kind == '-' && strings.HasPrefix(got.Text, "CROSSSLOT") { // A key was replaced.
				continue
			}
			if !sameSeriesReply(got, want, slices.Contains(args, "GROUPBY")) {
				t.Errorf("round %d, %s:\n%s", round, args, firstSeriesDifference(got, want, slices.Contains(args, "GROUPBY")))
				if differences++; differences == 20 {
					t.FailNow()
				}
			}
		}
	}
}

func firstSeriesDifference(got, want compare.Value, anyOrder bool) string {
	for i := range min(len(got.List), len(want.List)) {
		if !sameSeriesReply(got.List[i], want.List[i], anyOrder) {
			return fmt.Sprintf("element %d of %d (want %d): %s", i, len(got.List), len(want.List), firstSeriesDifference(got.List[i], want.List[i], anyOrder))
		}
	}
	return fmt.Sprintf("got %.100q, want %.100q", got, want)
}

func TestSeriesQueryOracle(t *testing.T) {
	compareSeriesQueries(t, exectest.RedisWithSeriesQueries(t), exectest.NewMemoryServer(t, datatype.DefaultLimits), sizetest.Pick(t, 20, 500), func(int) {})
}

// TestSeriesQueriesWithShards compares a namespace that is split again and again, in three groups, with one that has a single shard.
func TestSeriesQueriesWithShards(t *testing.T) {
	sizetest.LongOnly(t)
	conn, reshard := movetest.Start(t).DialResharding(t)
	compareSeriesQueries(t, exectest.NewMemoryServer(t, datatype.DefaultLimits), conn, 30, func(round int) {
		if round%10 == 0 {
			if err := reshard(4 + round/5); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestSeriesQueryNotationOracle(t *testing.T) {
	redis, atoll := exectest.RedisWithSeriesQueries(t), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 2))
	var adds []string
	for i := range 3000 {
		adds = append(adds, fmt.Sprintf("TS.ADD k %d %.*fe%d", i, random.IntN(17), random.Float64()*20-10, random.IntN(36)-12))
	}
	expectSameReplies(t, redis, atoll, exectest.Words(adds...))
	for _, proto := range []string{"2", "3"} {
		exectest.Answer(t, redis, "HELLO", proto)
		exectest.Answer(t, atoll, "HELLO", proto)
		if got, want := exectest.Answer(t, atoll, "TS.RANGE", "k", "-", "+"), exectest.Answer(t, redis, "TS.RANGE", "k", "-", "+"); !sameSeriesReply(got, want, false) {
			t.Errorf("RESP%s: %s", proto, firstSeriesDifference(got, want, false))
		}
	}
}
