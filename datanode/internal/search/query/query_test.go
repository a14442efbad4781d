package query

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

var testIndex = &schema.Index{Language: "english", Fields: []schema.Field{
	{Name: "t", Type: schema.Text},
	{Name: "u", Type: schema.Text, NoStem: true, IndexEmpty: true},
	{Name: "tag", Type: schema.Tag, IndexMissing: true},
	{Name: "$.id", Type: schema.Tag, CaseSensitive: true, IndexEmpty: true},
	{Name: "n", Type: schema.Numeric},
	{Name: "g", Type: schema.Geo},
	{Name: "v", Type: schema.Vector},
}}

// explain returns the explanation of a query, or its error.
func explain(text, options string) (result string) {
	err := search.Catch(func() error {
		var o Options
		for a := (&search.Args{Rest: bytes.Fields([]byte(options))}); a.More(); {
			if !o.Accept(a) && !o.AcceptFilter(a) {
				return fmt.Errorf("unknown option %s", a.Rest[0])
			}
		}
		q, err := Parse(text, testIndex, o)
		if err == nil {
			result = Explain(q)
		}
		return err
	})
	if err != nil {
		return "error: " + err.Error()
	}
	return result
}

// TestParse runs testdata/parse. The first line of a case has the options, and each further line a query.
func TestParse(t *testing.T) {
	datadriven.RunTest(t, "testdata/parse", func(_ *testing.T, d *datadriven.TestData) string {
		var b strings.Builder
		options, queries, _ := strings.Cut(d.Input, "\n")
		if d.Cmd == "explain" {
			return explain(queries, options)
		}
		for text := range strings.SplitSeq(queries, "\n") {
			fmt.Fprintf(&b, "%-28s  %s\n", text, strings.Join(strings.Fields(explain(text, options)), " "))
		}
		return b.String()
	})
}

func TestBounds(t *testing.T) {
	var distances strings.Builder
	for i := range DistancesMax + 1 {
		fmt.Fprintf(&distances, "@v:[VECTOR_RANGE 1 $p]=>{$yield_distance_as: d%d} ", i)
	}
	for text, limit := range map[string]int{
		strings.Repeat("x", BytesMax+1):                  BytesMax,
		strings.Repeat("$p|", BytesMax/1000):             BytesMax,
		strings.Repeat("(", BytesMax):                    DepthMax,
		strings.Repeat("-~", DepthMax):                   DepthMax,
		strings.Repeat("x ", NodesMax):                   NodesMax,
		`"` + strings.Repeat("x ", NodesMax) + `"`:       NodesMax,
		"@tag:{" + strings.Repeat("x|", NodesMax) + "x}": NodesMax,
		distances.String():                               DistancesMax,
	} {
		got := explain(text, "DIALECT 2 PARAMS 2 p "+strings.Repeat("x", 1000))
		if !strings.Contains(got, fmt.Sprint("the limit is ", limit)) {
			t.Errorf("%.20s: got %.100s, want the limit %d", text, got, limit)
		}
	}
}

func TestInFieldsCountTowardsTheLength(t *testing.T) {
	if got := explain("x", "INFIELDS 1 "+strings.Repeat("t", BytesMax)); !strings.Contains(got, "Query is too long") {
		t.Errorf("got %q", got)
	}
}

func TestSkippedPunctuationIsMetered(t *testing.T) {
	m := &search.Meter{Check: func() error { return search.Error("out of time") }}
	if _, err := Parse(strings.Repeat(",", BytesMax), testIndex, Options{Meter: m}); err == nil {
		t.Error("the parser never checked its meter")
	}
}

func FuzzParse(f *testing.F) {
	cases, err := os.ReadFile("testdata/parse")
	if err != nil {
		f.Fatal(err)
	}
	for line := range strings.Lines(string(cases)) {
		if text, _, found := strings.Cut(line, "  "); found {
			f.Add(text, "PARAMS 4 p Abc k 3 FILTER n 1 (2 INFIELDS 1 t")
		}
	}
	f.Fuzz(func(t *testing.T, text, options string) {
		if explain(text, options) == "" || explain(text, "DIALECT 2 "+options) == "" {
			t.Error("neither an explanation nor an error")
		}
	})
}
