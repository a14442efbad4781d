package oracle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// seriesLine draws a command that Kvrocks has. It leaves out ALIGN, with which Kvrocks can allocate without a bound, and
// TS.GET of a destination, which both other servers can get wrong after late samples.
func (d *kvrocksDice) seriesLine() string {
	sample := func() string { return fmt.Sprint(d.one(" a ", " b "), 1+d.IntN(100), d.IntN(40)-10) }
	span := d.one(" - +", fmt.Sprint(" ", d.IntN(50), 50+d.IntN(60)))
	options := d.one("", "", " FILTER_BY_VALUE 0 20", " COUNT 3") + d.one("", d.aggregation())
	switch d.IntN(10) {
	case 0, 1, 2:
		return "TS.ADD" + sample() + d.one("", " ON_DUPLICATE MAX")
	case 3:
		return "TS.MADD" + sample() + sample()
	case 4:
		return d.one("TS.DEL b"+span, fmt.Sprint(d.one("TS.INCRBY", "TS.DECRBY"), " b 2 TIMESTAMP ", 80+d.IntN(30)))
	case 5:
		return d.one("TS.GET a", "TS.GET b", "TS.MGET FILTER kind=raw")
	case 6:
		return "TS.MRANGE" + span + options + " FILTER kind=raw" + d.one("", " name!=a", " GROUPBY kind REDUCE sum")
	}
	return d.one("TS.RANGE ", "TS.REVRANGE ") + d.one("a", "b", "rule") + span + options
}

func (d *kvrocksDice) aggregation() string {
	return fmt.Sprint(" AGGREGATION ", d.one("sum", "avg", "min", "max", "range", "count", "first", "last"), " ", 1+d.IntN(30))
}

// replyContent returns a reply without its nesting, the notation of its numbers, and the texts of its errors.
func replyContent(v compare.Value) (words []string) {
	if v.Kind == '-' {
		return []string{"error"}
	}
	for _, item := range v.List {
		words = append(words, replyContent(item)...)
	}
	if f, err := strconv.ParseFloat(v.Text, 64); err == nil {
		return append(words, strconv.FormatFloat(f, 'g', 12, 64))
	}
	return append(words, strings.Fields(v.Text)...)
}

// Each reply must have the content of Kvrocks', or else of Redis'. The other oracles compare with Redis alone.
func TestSeriesAsKvrocks(t *testing.T) {
	kvrocks, redis, atoll := exectest.StartKvrocksWithRESP3(t), exectest.RedisWithSeriesQueries(t), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	d := kvrocksDice{bloomDice: bloomDice{rand.New(rand.NewPCG(seedtest.Seed(t), 0))}}
	total, same, asRedis := 0, 0, map[string]int{}
	for range sizetest.Pick(t, 50, 1000) {
		policy := " DUPLICATE_POLICY " + d.one("BLOCK", "FIRST", "LAST", "MIN", "MAX", "SUM")
		lines := []string{"FLUSHDB", "TS.CREATE a" + policy + " LABELS kind raw name a", "TS.CREATE b" + policy + " LABELS kind raw", "TS.CREATE rule",
			"TS.CREATERULE a rule" + d.aggregation()}
		for len(lines) < 40 {
			lines = append(lines, d.seriesLine())
		}
		for i, args := range exectest.Words(lines...) {
			got, first, second := replyContent(exectest.Answer(t, atoll, args...)), replyContent(exectest.Answer(t, kvrocks, args...)), replyContent(exectest.Answer(t, redis, args...))
			switch total++; {
			case slices.Equal(got, first):
				same++
			case !slices.Equal(got, second):
				t.Fatalf("after %q:\nAtoll %q\nKvrocks %q\nRedis %q", lines[:i+1], got, first, second)
			default:
				if asRedis[args[0]]++; asRedis[args[0]] <= 2 {
					t.Logf("%s: Atoll and Redis %q, Kvrocks %q", lines[i], got, first)
				}
			}
		}
	}
	if t.Logf("%d of %d replies are those of Kvrocks; the others: %v", same, total, asRedis); same < total*2/3 {
		t.Error("too few replies are those of Kvrocks")
	}
}
