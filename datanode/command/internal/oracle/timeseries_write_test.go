package oracle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// seriesWriteDice draws scenarios: lists of commands for an empty server. They avoid the cases in which Redis has wrong
// data, which TestSeriesRulesWhereRedisIsWrong lists.
type seriesWriteDice struct{ *rand.Rand }

func (d seriesWriteDice) one(choices string) string {
	list := strings.Split(choices, "|")
	return list[d.IntN(len(list))]
}

func (d seriesWriteDice) aggregator() string {
	return d.one("min|max|sum|AVG|count|first|last|range|std.p|std.s|var.p|var.s|twa|twa|countall")
}

// options has no small CHUNK_SIZE, because Redis can lose a sample after TS.ALTER has lowered it.
func (d seriesWriteDice) options() (text string) {
	for range d.IntN(4) {
		policy := d.one("block|LAST|last|first|min|max|sum")
		text += " " + d.one(fmt.Sprintf("RETENTION %d|DUPLICATE_POLICY %s|ON_DUPLICATE %[2]s|IGNORE 3 1.1|CHUNK_SIZE 4104|ENCODING compressed|"+
			"encoding UNCOMPRESSED|UNCOMPRESSED|COMPRESSED|LABELS|LABELS x 1|LABELS y 2 y 3", d.IntN(20), policy))
	}
	if d.IntN(8) == 0 {
		text += " " + d.one("RETENTION|DUPLICATE_POLICY|ON_DUPLICATE|IGNORE|IGNORE 1|CHUNK_SIZE|ENCODING|LABELS x|other") + " " + d.one("|-1|1.5|50|nan|inf|a,b")
	}
	return text
}

// sample keeps a series within one chunk, because both servers delete expired samples by the chunk.
func (d seriesWriteDice) sample() string {
	if d.IntN(10) == 0 {
		return d.one("5|5|5|-1|1.5|05|+|9223372036854775808") + " " + d.one("1|01|+1|1.|.5|1e2|1E+2|1e|1.e2|-|inf|1e999|1e-999|0x10|1_0|-NaN|+nan|nanx|-0.5")
	}
	return fmt.Sprint(d.IntN(30), " ", d.one("0|1|2|2.5|-7|21.25|nan"))
}

func (d seriesWriteDice) optionsAndErrors() (lines []string) {
	for range 50 {
		key := d.one("a|a|b|c")
		add := "TS.ADD " + key + " " + d.sample() + d.options()
		lines = append(lines, []string{
			add, add, add, d.one("TS.CREATE |TS.ALTER ") + key + d.options(),
			"TS.MADD " + key + " " + d.sample() + " a " + d.sample() + d.one("||| b| b 7 7"),
			fmt.Sprint(d.one("TS.INCRBY |TS.DECRBY "), key, " ", d.one("1|+2|.5|nan|x"), " TIMESTAMP ", d.one("x|0|20|25|29|30"), d.options()),
			fmt.Sprint("TS.DEL ", key, " ", d.one("-|+|-1|3|10|25"), " ", d.one("+|-|3|12|27")),
			d.one("DEL a|SET c v|RENAME a b|COPY a c REPLACE|TS.GET a LATEST|TS.GET b x|TS.GET a b c|TS.INFO a x|TS.INFO a b c|TYPE a"),
		}[d.IntN(8)], "TS.INFO "+key, "TS.GET "+key, "TS.RANGE "+key+" - +")
	}
	return lines
}

func (d seriesWriteDice) lateSamplesAndDeletions() []string {
	lines := []string{"TS.CREATE s DUPLICATE_POLICY " + d.one("block|last|min|sum")}
	for _, key := range []string{"a", "b"} {
		lines = append(lines, "TS.CREATE "+key, fmt.Sprint("TS.CREATERULE s ", key, " AGGREGATION ", d.aggregator(), " ", d.one("10|25|300"), d.one("| 0| 3| 5000")))
	}
	spanMax := 60
	if strings.Contains(fmt.Sprint(lines), "twa") { // A deletion from an earlier bucket into the open one ruins Redis' average.
		spanMax = 1
	}
	const first = 1000 // The first sample stays.
	lines = append(lines, fmt.Sprint("TS.ADD s ", first, " 1"))
	for now := first + 1; now < first+500; now += d.IntN(8) {
		value, past := float64(d.IntN(1<<24))/1024, max(first+1, now-d.IntN(1<<d.IntN(9)))
		write := fmt.Sprint("TS.ADD s ", now, " ", value)
		switch d.IntN(12) {
		case 0, 1:
			write = fmt.Sprint("TS.MADD s ", now, " 1 s ", past, " ", value)
		case 2:
			write = fmt.Sprint("TS.INCRBY s ", value, " TIMESTAMP ", now)
		case 3:
			lines = append(lines, write)
			write = fmt.Sprint("TS.DEL s ", past, " ", past+d.IntN(spanMax))
		}
		lines = append(lines, write, "TS.GET a LATEST", "TS.GET b LATEST", "TS.RANGE "+d.one("a|b")+" - +")
	}
	return append(lines, "TS.RANGE s - +", "TS.INFO s")
}

func (d seriesWriteDice) rulesAndKeys() (lines []string) {
	for now := range 150 {
		key, other := d.one("a|b|c|d"), d.one("a|b|c|d")
		add := fmt.Sprint("TS.ADD ", key, " ", now, " ", d.one(fmt.Sprintf("%v|%[1]v|nan", d.NormFloat64())))
		rule := fmt.Sprint("TS.CREATERULE ", key, " ", other, " AGGREGATION ", d.one(d.aggregator()+"|sum|countnan"), " 20 ", d.one("|7"))
		lines = append(lines, []string{
			add, add, add, add, add, add, rule, rule,
			d.one("TS.DELETERULE |RENAMENX |RENAMENX ") + key + " " + other, "DEL " + key,
			d.one("COPY " + key + " " + other + " REPLACE|TS.CREATERULE a b " +
				d.one("x sum 1|AGGREGATION x 1|AGGREGATION min,max 1|AGGREGATION sum 0|AGGREGATION x y|AGGREGATION sum 1 -1|AGGREGATION sum 1 2 3")),
		}[d.IntN(11)], "TS.INFO a", "TS.INFO b", "TS.INFO c", "TS.INFO d", "TS.RANGE "+other+" - +")
	}
	return lines
}

func TestSeriesWriteOracle(t *testing.T) {
	for name, scenario := range map[string]func(seriesWriteDice) []string{
		"options": seriesWriteDice.optionsAndErrors, "late": seriesWriteDice.lateSamplesAndDeletions, "keys": seriesWriteDice.rulesAndKeys,
	} {
		t.Run(name, func(t *testing.T) {
			redis, atoll := exectest.SeriesWriteReference(t), exectest.NewMemoryServer(t, datatype.DefaultLimits)
			d := seriesWriteDice{rand.New(rand.NewPCG(seedtest.Seed(t), 0))}
			for round := range sizetest.Pick(t, 20, 300) {
				lines := append([]string{fmt.Sprint("HELLO ", 2+round%2), "DEL a b c d s"}, scenario(d)...)
				want, got := repliesToLines(t, redis, lines), repliesToLines(t, compare.WithoutSeriesSizes{Conn: atoll}, lines)
				for i := 1; i < len(lines); i++ {
					if !sameUpToDigits(got[i], want[i]) {
						writes := slices.DeleteFunc(lines[:i], func(l string) bool {
							return slices.Contains(exectest.Line("TS.INFO TS.GET TS.RANGE"), exectest.Line(l)[0])
						})
						t.Fatalf("after %q\n%s: got\n%s\nand Redis\n%s", writes[max(0, len(writes)-50):], lines[i], exectest.Line(got[i].String()), exectest.Line(want[i].String()))
					}
				}
				if err := datatypetest.Check(atoll.Store(), commandtest.AID, 0); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// sameUpToDigits compares RESP3 doubles by their exact value, because several texts of 16 or 17 digits stand for one double.
func sameUpToDigits(a, b compare.Value) bool {
	if a.Kind == ',' && b.Kind == ',' && len(b.Text) > 16 {
		x, _ := strconv.ParseFloat(a.Text, 64)
		y, err := strconv.ParseFloat(b.Text, 64)
		return x == y && err == nil
	}
	if len(a.List) == 0 {
		return a.String() == b.String()
	}
	return a.Kind == b.Kind && slices.EqualFunc(a.List, b.List, sameUpToDigits)
}

func repliesToLines(t *testing.T, c compare.Conn, lines []string) []compare.Value {
	t.Helper()
	var commands [][]string
	for _, text := range lines {
		commands = append(commands, exectest.Line(text))
	}
	replies, err := c.Do(commands...)
	if err != nil {
		t.Fatal(err)
	}
	return replies
}
