package exchange

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
)

func define(tb testing.TB, args string) *Index {
	tb.Helper()
	x := &Index{Aliases: []string{"a", "b"}}
	if x.validate(strings.Fields(args)); x.Err != nil {
		tb.Fatal(x.Err)
	}
	return x
}

// show returns the arguments of FT.CREATE or the error, followed by the lost parts.
func show(x *Index) string {
	if x.Err != nil {
		return x.Err.Error()
	}
	return strings.Join(append(x.Args(), x.Lost...), " ")
}

// samples maps definitions to the encoding version that they need.
var samples = map[string]int{
	"i PREFIX 2 a: b: FILTER @n>1 LANGUAGE german LANGUAGE_FIELD l SCORE 0.5 SCORE_FIELD s PAYLOAD_FIELD p NOFREQS NOHL STOPWORDS 2 x y SCHEMA " +
		"t AS u TEXT WEIGHT 2 NOSTEM WITHSUFFIXTRIE SORTABLE UNF c TAG SEPARATOR ; CASESENSITIVE n NUMERIC SORTABLE NOINDEX g GEO": 21,
	"i ON JSON STOPWORDS 0 SCHEMA $.t AS t TAG $.v[*] AS v VECTOR FLAT 6 TYPE FLOAT64 DIM 3 DISTANCE_METRIC IP": 21,
	"i SCHEMA v VECTOR HNSW 12 TYPE FLOAT32 DIM 3 DISTANCE_METRIC L2 M 5 EF_CONSTRUCTION 6 EF_RUNTIME 7":        21,
	"i SCHEMA v VECTOR HNSW 12 TYPE FLOAT16 DIM 3 DISTANCE_METRIC COSINE M 5 EF_CONSTRUCTION 6 EF_RUNTIME 7":    23,
	"i SCHEMA t TAG INDEXEMPTY INDEXMISSING": 23,
	"i INDEXALL ENABLE SCHEMA v VECTOR FLAT 6 TYPE INT8 DIM 3 DISTANCE_METRIC L2 INDEXMISSING t TEXT INDEXMISSING": 24,
}

func TestRoundTrip(t *testing.T) {
	for args, want := range samples {
		x := define(t, args)
		version, items := EncodeModule([]*Index{x, x})
		if got, err := DecodeModule(version, items); version != want || !reflect.DeepEqual(got, []*Index{x, x}) {
			t.Errorf("%s: differs after encoding %d: %v", args, version, err)
		}
		for n := range items {
			if _, err := DecodeModule(version, items[:n]); err == nil {
				t.Errorf("%s: the first %d bytes are accepted", args, n)
			}
		}
		x.DB, x.Name = 3, "nul\x00"
		if got := DecodeAux(EncodeAux(x)); !reflect.DeepEqual(got, x) {
			t.Errorf("%s: the AUX field has %s", args, show(got))
		}
	}
}

func TestFitsModule(t *testing.T) {
	var wide strings.Builder
	for i := range textFieldsMax {
		fmt.Fprintf(&wide, " f%d TEXT", i)
	}
	for fields, want := range map[string]bool{wide.String(): true, wide.String() + " t TEXT": false, " a\x00b TAG": false} {
		if define(t, "i SCHEMA"+fields).FitsModule() != want {
			t.Errorf("%q: want %v", fields, want)
		}
	}
}

// The layouts that Atoll doesn't write. Each record has one index, and is given from its flags on.
func TestDecodeLayouts(t *testing.T) {
	const rule, hnsw = " HASH 1 p 0 0 0 0 1.0 0 ", "HNSW 14 TYPE FLOAT64 DIM 3 DISTANCE_METRIC COSINE M 5 EF_CONSTRUCTION 6 EF_RUNTIME 7 EPSILON 0.5"
	for _, c := range []struct {
		version     int
		items, want string
	}{
		{17, "83 1 n 2 0 -1" + rule + "0 0", "n NUMERIC"},
		{21, "1363 1 t 0 1 8 -1 0 1.0" + rule + "1 term 1 group 0 0", LostSynonyms + " " + LostPhonetics},
		{21, "595 1 n 0 2 0 -1" + rule + "1000 0", "TEMPORARY"},
		{23, "83 1 s 0 32 0 -1 1" + rule + "0 0", "GEOSHAPE"},
		{23, "83 1 n 0 2 1024 -1" + rule + "0 0", "option 0x400 is unknown"},
		{25, "83 1 v 0 16 0 -1 6 0 2 3 1 0" + rule + "0 0 0", "FLAT 6 TYPE BFLOAT16 DIM 3 DISTANCE_METRIC IP"},
		{25, "83 1 v 0 16 0 -1 6 0 9 3 1 0" + rule + "0 0 0", "vector type with the number 9"},
		{25, "83 1 v 0 16 0 -1 24 2 1 0 1 3 2 0 5 6 7 0.5" + rule + "0 0 0", hnsw},
		{27, "83 1 v 0 16 0 -1 24 2 1 0 1 3 2 0 5 6 7 0.5 1" + rule + "0 0 0", hnsw},
		{27, "83 1 v 0 16 0 -1 12 2 3 0 0 3 2 0 0 32 200 0 10 0.5" + rule + "0 0 0", "SVS-VAMANA"},
	} {
		var e encoder
		for word := range strings.FieldsSeq("1 i " + c.items) {
			if n, err := strconv.ParseInt(word, 10, 64); err == nil {
				e.numbers(uint64(n))
			} else if f, err := strconv.ParseFloat(word, 64); err == nil {
				e.b = rdb.AppendModuleDouble(e.b, f)
			} else {
				e.text(word)
			}
		}
		if got, err := DecodeModule(c.version, rdb.AppendModuleEnd(e.b)); err != nil {
			t.Errorf("%s: %v", c.items, err)
		} else if !strings.Contains(show(got[0]), c.want) {
			t.Errorf("%s: got %s, want %s", c.items, show(got[0]), c.want)
		}
	}
}

// TestRealFiles decodes the files that the pattern in ATOLL_REDISEARCH_FILES matches.
func TestRealFiles(t *testing.T) {
	files, _ := filepath.Glob(os.Getenv("ATOLL_REDISEARCH_FILES"))
	if len(files) == 0 {
		t.Skip("ATOLL_REDISEARCH_FILES matches no RDB files")
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		for in := rdb.NewReader(bytes.NewReader(content), 1<<30); err == nil; {
			var rec rdb.Record
			var indexes []*Index
			if rec, err = in.Next(); rec.HasIndexes() {
				indexes, err = DecodeModule(rec.Module.Version(), rec.Value)
			}
			for _, x := range indexes {
				t.Log(filepath.Base(file), rec.Module.Version(), show(x), x.Aliases)
			}
		}
		if !errors.Is(err, io.EOF) {
			t.Errorf("%s: %v", file, err)
		}
	}
}

func TestParseInfo(t *testing.T) {
	for field, want := range map[string]string{
		"TAG SEPARATOR | CASESENSITIVE INDEXEMPTY": "i ON HASH SCORE 0 SCHEMA p AS SORTABLE TAG SEPARATOR | CASESENSITIVE INDEXEMPTY",
		"VECTOR":                     "doesn't show the attributes of vectors",
		"GEOSHAPE coord_system FLAT": "of a GEOSHAPE field is not supported",
		"TEXT WEIGHT 1 NEWFLAG":      `"NEWFLAG"`,
		`TAG SEPARATOR \n`:           `"SEPARATOR"`,
	} {
		var words []any
		for word := range strings.FieldsSeq("identifier p attribute SORTABLE type " + field) {
			words = append(words, word)
		}
		if got := show(ParseInfo("i", []any{"index_definition", []any{"key_type", "HASH"}, "attributes", []any{words}})); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", field, got, want)
		}
	}
	if x := ParseInfo("i", []any{"on_data_type", "hash", "fields", []any{[]any{"n", "tag"}}}); x.Err != errHidden {
		t.Errorf("an early Kvrocks: %s", show(x))
	}
}

func FuzzDecode(f *testing.F) {
	for args := range samples {
		version, items := EncodeModule([]*Index{define(f, args)})
		f.Add(version, items)
		f.Add(versionNewest, EncodeAux(define(f, args)))
	}
	f.Fuzz(func(t *testing.T, version int, b []byte) {
		indexes, _ := DecodeModule(version, b)
		for _, x := range append(indexes, DecodeAux(b)) {
			if x.Err == nil && !DecodeAux(EncodeAux(x)).Equivalent(x) {
				t.Errorf("%s changes in a round trip", show(x))
			}
		}
	})
}
