package aggregate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// table is a Source whose documents are computed. Document i has n = i, t = one of three tags, and odd = i if that is odd.
type table struct {
	plan    *Plan
	doc     uint64
	deleted uint64
	numbers []int // The field given.
}

var kilobyte = strings.Repeat("x", 1024)

func (t *table) Open(doc uint64) bool {
	t.doc = doc
	return doc != t.deleted
}

func (t *table) Scan(docs []uint64) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, doc := range docs {
			if t.Open(doc) && !yield(i) {
				return
			}
		}
	}
}

func (t *table) Value(load int) expr.Value {
	switch path := t.plan.Loads[load].Path; {
	case path == "n", path == "odd" && t.doc%2 == 1:
		return expr.Number(float64(t.doc))
	case path == "t":
		return expr.String([]string{"a,b", "a", "b"}[t.doc%3])
	case path == "large":
		return expr.String(kilobyte)
	case path == "given":
		return expr.Number(float64(t.numbers[t.doc-1]))
	}
	return expr.Value{}
}

func (t *table) run(m *search.Meter, steps string, docs int) (*Result, Position) {
	r := Request{Meter: m}
	for a := (search.Args{Rest: bytes.Fields([]byte(steps))}); a.More(); {
		if !r.Accept(&a) {
			abort("unknown step")
		}
	}
	t.plan = r.Plan(Input{Index: &schema.Index{Fields: []schema.Field{{Name: "n", Sortable: true}, {Name: "t"}, {Name: "odd"}, {Name: "given"}}}})
	matches := Matches{Docs: make([]uint64, docs)}
	for i := range docs {
		matches.Docs[i] = uint64(i + 1)
	}
	return t.plan.Run(m, t, matches)
}

// answer returns the total and the rows, which it reads in pages, or the error.
func (t *table) answer(m *search.Meter, steps string, docs, pageRows int) (text string) {
	err := search.Catch(func() error {
		var rows []string
		result, at := t.run(m, steps, docs)
		for !at.Done {
			at = result.Read(m, t, at, func(row Row) bool {
				var fields []string
				for _, c := range result.Columns {
					fields = append(fields, c.Name+"="+show(row.Values[c.Slot]))
				}
				rows = append(rows, strings.Join(fields, " "))
				return len(rows)%pageRows != 0
			})
		}
		text = fmt.Sprintf("%d: %s", at.Total, strings.Join(rows, "; "))
		return nil
	})
	if err != nil {
		return err.Error()
	}
	return text
}

func show(v expr.Value) string {
	switch v.Kind() {
	case expr.KindNull:
		return "null"
	case expr.KindList:
		var list []string
		for _, e := range v.Elements() {
			list = append(list, show(e))
		}
		return fmt.Sprint(list)
	}
	return fmt.Sprintf("%.20s", v.Text())
}

var pipelines = []struct{ steps, want string }{
	{"LOAD 4 @n AS m odd LIMIT 1 2", "6: m=2 odd=; m=3 odd=3"},
	{"FILTER @n>4 APPLY @n*2 APPLY @n+1 AS n", "2: n=6 @n*2=10; n=7 @n*2=12"},
	{"LIMIT 0 3 FILTER @n>2", "4: n=3"},
	{"FILTER @n>2 LIMIT 0 0", "4: "},
	{"SORTBY 3 @t DESC @n MAX 3", "6: t=b n=2; t=b n=5; t=a,b n=3"},
	{"SORTBY 1 @odd MAX 4 LOAD 1 n", "6: odd=1 n=1; odd=3 n=3; odd=5 n=5; odd= n=2"},
	{"LIMIT 2 2 SORTBY 2 @odd DESC LOAD 1 n", "6: odd=1 n=1; odd= n=6"},
	{"LIMIT 0 4 GROUPBY 1 @t REDUCE SUM 1 @n LIMIT 0 1", "3: t=a __generated_aliassumn=5"},
	{"GROUPBY 1 @odd REDUCE COUNT 0 AS c GROUPBY 1 @c REDUCE TOLIST 1 odd AS l", "2: c=1 l=[1 3 5]; c=3 l=[null]"},
	{"LOAD 1 t APPLY split(@t) AS t GROUPBY 1 @t REDUCE TOLIST 1 n AS l", "2: t=a l=[1 3 4 6]; t=b l=[2 3 5 6]"},
	{"APPLY (@n-3)*0 AS z GROUPBY 1 @z", "1: z=0"},
	{"GROUPBY 0 REDUCE AVG 1 odd AS a REDUCE MIN 1 odd AS l REDUCE MAX 1 odd AS h REDUCE STDDEV 1 odd AS s", "1: a=3 l=1 h=5 s=2"},
	{"GROUPBY 0 REDUCE SUM 1 t AS a REDUCE MIN 1 t AS l REDUCE STDDEV 1 t AS s REDUCE QUANTILE 2 t 1 AS q", "1: a=nan l=inf s=0 q=nan"},
	{"GROUPBY 0 REDUCE QUANTILE 2 n 0 AS l REDUCE QUANTILE 2 n 0.5 AS m REDUCE QUANTILE 3 n 1 9 AS h", "1: l=1 m=3 h=6"},
	{"GROUPBY 0 REDUCE COUNT_DISTINCT 1 t AS t REDUCE COUNT_DISTINCTISH 1 odd AS o REDUCE RANDOM_SAMPLE 2 odd 4 AS s", "1: t=3 o=3 s=[1 3 5]"},
	{"APPLY 7 AS c GROUPBY 0 REDUCE RANDOM_SAMPLE 2 c 2 AS s", "1: s=[7 7]"},
	{"FILTER @n>1 GROUPBY 0 REDUCE FIRST_VALUE 1 odd AS a REDUCE FIRST_VALUE 3 n BY odd AS b REDUCE FIRST_VALUE 4 n BY odd DESC AS c", "1: a=null b=3 c=5"},
	{"FILTER 0 GROUPBY 0 REDUCE COUNT 0 AS c SORTBY 1 @c", "0: "},
	{"APPLY @t AS x", "Property `t` not loaded nor in pipeline"},
	{"GROUPBY 1 @t SORTBY 1 @n", "Property `n` not loaded nor in schema"},
	{"GROUPBY 1 @t LOAD *", "LOAD cannot be applied after projectors or reducers"},
	{"GROUPBY 1 @t REDUCE COUNT 0 AS t", "Property `t` specified more than once"},
	{"GROUPBY 0 REDUCE MODE 0", "No such reducer: MODE"},
	{"LOAD 1 " + strings.Repeat(kilobyte, 65), "Bad arguments for LOAD: a name or expression is limited to 65536 bytes"},
	{"SORTBY 9" + strings.Repeat(" @n", 9), "Cannot sort by more than 8 fields"},
	{strings.Repeat("FILTER 1 ", StepsMax+1), "The aggregation has more than 1024 steps"},
	{"GROUPBY 0" + strings.Repeat(" REDUCE COUNT 0", FieldsMax+1), "The aggregation's rows have more than 4096 fields"},
}

func TestPipelines(t *testing.T) {
	for _, p := range pipelines {
		for _, pageRows := range []int{1, 2, math.MaxInt} {
			if got := new(table).answer(new(search.Meter), p.steps, 6, pageRows); got != p.want {
				t.Errorf("%.100s in pages of %d:\n got %s\nwant %s", p.steps, pageRows, got, p.want)
			}
		}
	}
}

func TestDeletedDocumentIsSkipped(t *testing.T) {
	if got := (&table{deleted: 2}).answer(new(search.Meter), "LOAD 1 n", 3, 1); got != "3: n=1; n=3" {
		t.Error(got)
	}
}

func TestHeapAgreesWithFullSort(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		source := table{numbers: rapid.SliceOfN(rapid.IntRange(0, 20), 30, 100).Draw(t, "numbers")}
		offset, count := rapid.IntRange(0, 10).Draw(t, "offset"), rapid.IntRange(1, 20).Draw(t, "count")
		var got, want []uint64
		for i := range source.numbers {
			want = append(want, uint64(i+1))
		}
		slices.SortStableFunc(want, func(a, b uint64) int { return cmp.Compare(source.numbers[a-1], source.numbers[b-1]) })
		m := new(search.Meter)
		result, at := source.run(m, fmt.Sprint("SORTBY 1 @given LIMIT ", offset, count), len(want))
		result.Read(m, &source, at, func(row Row) bool { got = append(got, row.Doc); return true })
		if want = want[offset:][:count]; !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

// allowance is a number of bytes that may still be charged.
type allowance int

func (a *allowance) ChargeWorking(n int) {
	if *a -= allowance(n); *a < 0 {
		abort("out of memory")
	}
}

func limitedMeter(memory allowance, checks int) *search.Meter {
	return &search.Meter{Memory: &memory, Check: func() error {
		if checks--; checks < 0 {
			return errors.New("out of time")
		}
		return nil
	}}
}

func TestOnlyKeptRowsAreCharged(t *testing.T) {
	for steps, fits := range map[string]bool{
		"APPLY upper(@large) AS u FILTER @n>0":              true,
		"SORTBY 2 @n DESC":                                  true,
		"GROUPBY 1 @t REDUCE FIRST_VALUE 4 large BY n DESC": true,
		"GROUPBY 0 REDUCE RANDOM_SAMPLE 2 large 20":         true,
		"SORTBY 1 @n MAX 100":                               false,
		"GROUPBY 1 @n":                                      false,
		"GROUPBY 0 REDUCE RANDOM_SAMPLE 2 large 100":        false,
		"GROUPBY 0 REDUCE TOLIST 1 n":                       false,
		"GROUPBY 0 REDUCE COUNT_DISTINCT 1 n":               false,
		"GROUPBY 0 REDUCE QUANTILE 2 n 0.5":                 false,
	} {
		got := new(table).answer(limitedMeter(64<<10, math.MaxInt), "LOAD 1 large "+steps, 10_000, math.MaxInt)
		if (got != "out of memory") != fits {
			t.Errorf("%s: %.50s", steps, got)
		}
	}
	if result, _ := new(table).run(new(search.Meter), "LOAD 1 large FILTER @n>0", 10_000); result.Size() > 9*10_000 {
		t.Errorf("a result without a sort or groups takes %d bytes", result.Size())
	}
}

func TestCombinationsOfListsAreMetered(t *testing.T) {
	steps, keys := "", ""
	for i := range 60 {
		steps += fmt.Sprint(" APPLY split('a,a') AS k", i)
		keys += fmt.Sprint(" @k", i)
	}
	if got := new(table).answer(limitedMeter(1<<20, 1000), steps+" GROUPBY 60"+keys, 1, 1); got != "out of time" {
		t.Error(got)
	}
}

func FuzzPipeline(f *testing.F) {
	for _, p := range pipelines {
		f.Add(p.steps[:min(len(p.steps), 200)])
	}
	f.Fuzz(func(_ *testing.T, steps string) {
		(&table{numbers: make([]int, 6)}).answer(limitedMeter(1<<20, 100), steps, 6, 2)
	})
}
