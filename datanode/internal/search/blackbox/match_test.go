package blackbox

import (
	"bufio"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// client sends commands to an executor with the index i.
type client func(args ...string) compare.Value

// newClient indexes four documents, whose lengths are 4, 5, 3 and 0.
func newClient(t *testing.T) client {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Indexer = index.Indexer{}
	bench := commandtest.NewOver(t, storetest.OpenWith(t, o))
	session := bench.Session(t, commandtest.AdminSecret)
	do := func(args ...string) compare.Value {
		v, err := compare.Read(bufio.NewReader(strings.NewReader(bench.Do(t, session, args...))))
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	do(strings.Fields(`FT.CREATE i SCORE_FIELD boost SCHEMA title TEXT WEIGHT 2 body TEXT INDEXEMPTY tag TAG SORTABLE n NUMERIC
		v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2`)...)
	do("HSET", "a", "title", "fox", "body", "runs far", "tag", "x", "n", "2", "v", "1")
	do("HSET", "b", "body", "run, red fox of the red hill", "tag", "Y", "n", "-1", "v", "5")
	do("HSET", "c", "body", "Running far far", "tag", "x", "v", "4")
	do("HSET", "d", "n", "2")
	return do
}

// search returns the total and the keys, with three digits of any scores.
func (do client) search(text, options string) string {
	reply := do(append([]string{"FT.SEARCH", "i", text}, strings.Fields("NOCONTENT DIALECT 2 TIMEOUT 0 "+options)...)...)
	if reply.Kind == '-' {
		return reply.Text
	}
	var parts []string
	for _, v := range reply.List {
		if x, err := strconv.ParseFloat(v.Text, 64); err == nil {
			v.Text = fmt.Sprintf("%.3g", x)
		}
		parts = append(parts, v.Text)
	}
	return strings.Join(parts, " ")
}

func (do client) expect(t *testing.T, cases [][3]string) {
	t.Helper()
	for _, c := range cases {
		if got := do.search(c[0], c[1]); got != c[2] {
			t.Errorf("%s %s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestWords(t *testing.T) {
	do := newClient(t)
	do("HSET", "e", "body", "")
	do.expect(t, [][3]string{
		{`runs`, "VERBATIM", "1 a"},
		{`fox`, "INFIELDS 1 body", "1 b"},
		{`@body:""`, "", "1 e"},
		{`f*`, "", "0"},
		{`w'h?l*'`, "", "1 b"},
		{`"fox runs"`, "", "1 a"},
		{`"far far"`, "", "1 c"},
		{`"fox of the red"`, "", "1 b"},
		{`hill fox`, "SLOP 0", "0"},
		{`hill fox`, "SLOP 1", "1 b"},
		{`hill fox`, "INORDER", "0"},
		{`running fo*`, "INORDER", "1 b"},
		{`(run|red) hill @tag:{y} -far`, "SLOP 0", "1 b"},
		{`(run|red far) hill`, "SLOP 0", "0"},
	})
}

func TestOrder(t *testing.T) {
	newClient(t).expect(t, [][3]string{
		{"*", "LIMIT 0 0", "4"},
		{"*", "LIMIT 0 2", "4 a b"},
		{"*", "LIMIT 3 2", "4 d"},
		{"*", "LIMIT 9 2", "4"},
		{"*", "SORTBY n", "4 b a d c"},
		{"*", "SORTBY n LIMIT 1 1", "4 a"},
		{"*", "SORTBY n DESC", "4 d a b c"},
		{"*", "SORTBY tag LIMIT 1 2", "4 c b"},
		{"*", "SORTBY body", "4 c b a d"},
		{"*", "SORTBY x", "Property `x` not loaded nor in schema"},
		{"~far", "", "4 c a b d"},
		{"*=>[KNN 2 @v $p]", "PARAMS 2 p 4", "2 c b"},
		{"~hill=>[KNN 3 @v $p]", "PARAMS 2 p 4", "3 b c a"},
		{"*=>[KNN 0 @v $p]", "PARAMS 2 p 3", "0"},
		{"absent=>[KNN 2 @v $p]", "PARAMS 2 p 3", "0"},
		{"*=>[KNN 1 @v $p]", "PARAMS 2 p 4 FILTER n 0 9", "1 a"},
		{"@v:[VECTOR_RANGE 1 $p]=>{$yield_distance_as: d} | fox", "PARAMS 2 p 4 SORTBY d DESC", "3 b c a"},
	})
}

// TestOrderOfManyDocuments has enough matches for a sample to narrow them down. The sample misses the first of them.
func TestOrderOfManyDocuments(t *testing.T) {
	do := newClient(t)
	for i := range 2096 {
		do("HSET", fmt.Sprint("k", i), "n", strconv.Itoa(i%1000))
	}
	do.expect(t, [][3]string{
		{"*", "SORTBY n DESC LIMIT 0 2", "2.1e+03 k1999 k999"},
		{"-absent", "SORTBY n LIMIT 0 2", "2.1e+03 b k0"},
	})
}

func TestScores(t *testing.T) {
	bm25 := func(docs, frequency, length float64) float64 {
		return math.Log(1+(4-docs+0.5)/(docs+0.5)) * frequency * 2.2 / (frequency + 1.2*(0.25+0.75*length/3))
	}
	foxA, foxB, hill := bm25(2, 2, 4), bm25(2, 1, 5), bm25(1, 1, 5)
	run := fmt.Sprintf("3 c %.3g a %.3g b %.3g", bm25(3, 1, 3), bm25(3, 1, 4), bm25(3, 1, 5))
	do := newClient(t)
	do.expect(t, [][3]string{
		{"fox", "WITHSCORES", fmt.Sprintf("2 a %.3g b %.3g", foxA, foxB)},
		{"fox ~hill=>{$weight: 3}", "WITHSCORES", fmt.Sprintf("2 b %.3g a %.3g", foxB+3*hill, foxA)},
		{"hill | fox absent | @title:red", "WITHSCORES", fmt.Sprintf("1 b %.3g", hill)},
		{"run", "WITHSCORES", run},
		{"running|absent", "WITHSCORES", run},
		{"fox", "WITHSCORES SCORER BM25STD.NORM LIMIT 1 1", fmt.Sprintf("2 b %.3g", foxB/foxA)},
		{"hill", "WITHSCORES SCORER BM25STD.TANH", fmt.Sprintf("1 b %.3g", math.Tanh(hill/4))},
		{"hill", "WITHSCORES SCORER BM25", "1 b 0.588"},
		{"hill", "WITHSCORES SCORER TFIDF", "1 b 1"},
		{"hill", "WITHSCORES SCORER TFIDF.DOCNORM", "1 b 0.4"},
		{"fox (red|hill)", "WITHSCORES SCORER DISMAX", "1 b 3"},
	})
	do("HSET", "a", "boost", "0.5")
	do.expect(t, [][3]string{
		{"@tag:{x}", "WITHSCORES SCORER DOCSCORE", "2 c 1 a 0.5"},
		{"fox", "WITHSCORES", fmt.Sprintf("2 b %.3g a %.3g", foxB, foxA/2)},
	})
}

func TestEdgesOfTheGeoGrid(t *testing.T) {
	do := newClient(t)
	do("FT.ALTER", "i", "SCHEMA", "ADD", "g", "GEO")
	for key, position := range map[string]string{"a": "179.99,0", "b": "180,0", "c": "-179.99,0", "d": "0,85.05112878"} {
		do("HSET", key, "g", position)
	}
	do.expect(t, [][3]string{
		{"@g:[179.99 0 10 km]", "", "3 a b c"},
		{"@g:[180 0 10 km]", "", "3 a b c"},
		{"@g:[-180 0 10 km]", "", "3 a b c"},
		{"@g:[0 85 10 km]", "", "1 d"},
		{"@g:[0 0 inf km]", "", "4 a b c d"},
	})
}

func TestWidePatterns(t *testing.T) {
	var words []byte
	for i := range 10_100 {
		words = fmt.Appendf(words, "zz%d,", i)
	}
	do := newClient(t)
	do("HSET", "e", "body", string(words), "tag", string(words))
	do("HSET", "f", "title", "zzz", "body", "zz7 far", "tag", "zz7", "n", "7")
	narrowed := [][3]string{
		{"@n:[7 7] @body:zz*", "", "1 f"}, {"@title:zz*", "", "1 f"}, {"@n:[7 7] @tag:{zz*|x}", "", "1 f"},
		{"*zz* far", "SLOP 0 INORDER", "1 f"}, {"far -zz*", "SORTBY n", "2 a c"},
		{"(@n:[7 7]|@n:[8 8]) zz*", "", "1 f"}, {"@body:(zz* zz7) @n:[7 7]", "", "1 f"}, {"zz* -@tag:{zz8}", "", "1 f"},
		{"@tag:{zz*} @body:(far zz*)", "", "1 f"}, {"@body:(far zz*) @tag:{zz*}", "", "1 f"},
	}
	do.expect(t, narrowed)
	do.expect(t, [][3]string{{"zz*", "", "2 e f"}, {"@tag:{zz*}", "", "2 e f"}, {"zz7 zz*", "SLOP 0 INORDER", "1 e"}})
	scored := do.search("@n:[7 7] zz7*", "WITHSCORES")

	do("FT.CONFIG", "SET", "MAXEXPANSIONS", "2")
	do.expect(t, narrowed)
	const tooMany = "The pattern 'zz' matches too many terms: the limit is 2"
	do.expect(t, [][3]string{{"zz*", "", tooMany}, {"@tag:{zz*}", "", tooMany}, {"@n:[7 7] zz7*", "WITHSCORES", scored}})
}
