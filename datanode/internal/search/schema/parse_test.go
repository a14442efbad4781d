package schema_test

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

func words(line string) [][]byte { return bytes.Split([]byte(line), []byte(" ")) }

// storedForms pins the stored format. An empty stored form is the same as what was sent.
var storedForms = []struct{ sent, stored string }{
	{"i schema t text g tag n numeric p geo", "i ON HASH SCHEMA t TEXT g TAG n NUMERIC p GEO"},
	{"i PREFIX 0 SCORE 1.0 LANGUAGE English SCHEMA t AS t TEXT WEIGHT 1 g TAG SEPARATOR ,", "i ON HASH SCHEMA t TEXT g TAG"},
	{"i SCHEMA n NUMERIC SORTABLE g TAG CASESENSITIVE SORTABLE", "i ON HASH SCHEMA n NUMERIC SORTABLE UNF g TAG CASESENSITIVE SORTABLE UNF"},
	{"i ON JSON SCHEMA $.a TAG $.a AS b TAG SEPARATOR , SORTABLE", "i ON JSON SCHEMA $.a TAG $.a AS b TAG SEPARATOR , SORTABLE UNF"},
	{"i SCHEMA t TEXT SORTABLE weight NUMERIC", "i ON HASH SCHEMA t TEXT SORTABLE weight AS weight NUMERIC"},
	{sent: "i ON HASH PREFIX 2 a: b: FILTER @n>1 LANGUAGE german LANGUAGE_FIELD l SCORE 0.5 SCORE_FIELD s PAYLOAD_FIELD p NOHL NOFREQS " +
		"STOPWORDS 2 der die SKIPINITIALSCAN INDEXALL ENABLE SCHEMA g TAG SEPARATOR \xff SORTABLE NOINDEX"},
	{sent: "i ON HASH STOPWORDS 0 SCHEMA t TEXT WEIGHT 0 NOSTEM PHONETIC dm:en WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING SORTABLE UNF"},
	{sent: "i ON HASH SCHEMA v VECTOR FLAT 10 TYPE INT8 DIM 3 DISTANCE_METRIC IP INITIAL_CAP 5 BLOCK_SIZE 7 INDEXMISSING"},
	{sent: "i ON HASH SCHEMA v VECTOR HNSW 14 TYPE FLOAT64 DIM 3 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 5 EF_RUNTIME 6 EPSILON 0.1"},
}

func TestStoredForm(t *testing.T) {
	for _, c := range storedForms {
		x, err := schema.Parse(words(c.sent))
		if err != nil {
			t.Fatalf("%s: %v", c.sent, err)
		}
		if c.stored == "" {
			c.stored = c.sent
		}
		if got := strings.Join(x.Args(), " "); got != c.stored {
			t.Errorf("got  %s\nwant %s", got, c.stored)
		}
	}
}

func tagFields(count, nameBytes int) string {
	fields := make([]string, count)
	for i := range fields {
		fields[i] = fmt.Sprintf("%0*d TAG", nameBytes, i)
	}
	return strings.Join(fields, " ")
}

func TestParseErrors(t *testing.T) {
	long := strings.Repeat("x", schema.NameBytesMax+1)
	for _, c := range []struct{ sent, want string }{
		{"i ON HASH", "No schema found"},
		{"i ON SET SCHEMA t TEXT", "Invalid rule type: SET"},
		{"i t TEXT", "Unknown argument `t`"},
		{"i SCORE nan SCHEMA t TEXT", "Invalid score"},
		{"i PREFIX 9 a SCHEMA t TEXT", "Bad arguments for PREFIX"},
		{"i SCHEMA", "Fields arguments are missing"},
		{"i SCHEMA t", "Field `t` does not have a type"},
		{"i SCHEMA t AS", "AS requires an argument"},
		{"i SCHEMA t BLOB", "Invalid field type for field `t`"},
		{"i SCHEMA t TEXT u AS t TAG", "Duplicate field in schema - t"},
		{"i SCHEMA t TEXT WEIGHT inf", "Bad arguments for weight"},
		{"i SCHEMA t TEXT PHONETIC dm:xx", "Matcher Format"},
		{"i SCHEMA t TAG SEPARATOR ab", "single character"},
		{"i SCHEMA t TAG INDEXMISSING NOINDEX", "both `NOINDEX` and `INDEXMISSING`"},
		{"i SCHEMA v VECTOR FLAT 4 TYPE FLOAT32 DIM 2", "without specifying DISTANCE_METRIC"},
		{"i SCHEMA v VECTOR FLAT 1 TYPE", "expected even number"},
		{"i SCHEMA v VECTOR FLAT 2 TYPE BIT", "FLAT index `TYPE`: Unknown argument"},
		{"i SCHEMA v VECTOR FLAT 2 M 16", "Bad arguments for algorithm FLAT: M"},

		{"i TEMPORARY 5 SCHEMA t TEXT", "TEMPORARY indexes are not supported"},
		{"i SCHEMA s GEOSHAPE", "GEOSHAPE fields are not supported"},
		{"i SCHEMA v VECTOR SVS-VAMANA 0", "SVS-VAMANA is not supported"},

		{long + " SCHEMA t TEXT", "index name is limited to 1024 bytes"},
		{"i PREFIX 1 " + long, "prefix is limited to 1024 bytes"},
		{"i STOPWORDS 1 " + long, "stop word is limited to 1024 bytes"},
		{"i SCHEMA " + long, "field path is limited to 1024 bytes"},
		{"i SCHEMA t AS " + long, "field name is limited to 1024 bytes"},
		{"i PREFIX 1025", "from 0 to 1024"},
		{"i STOPWORDS 1025", "from 0 to 1024"},
		{"i SCHEMA v VECTOR HNSW 2 DIM 32769", "from 1 to 32768"},
		{"i SCHEMA " + tagFields(1025, 4), "limited to 1024 fields"},
		{"i SCHEMA " + tagFields(200, 1000), "limited to 131072 bytes"},
	} {
		if _, err := schema.Parse(words(c.sent)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.80s: got %v, want %q", c.sent, err, c.want)
		}
	}
}

func TestWithFields(t *testing.T) {
	x, err := schema.Parse(words("i SCHEMA " + tagFields(100, 1000) + " t TEXT"))
	if err != nil {
		t.Fatal(err)
	}
	altered, err := x.WithFields(words("weight NUMERIC"))
	if err != nil || altered.FieldNumber("weight") != 101 || len(x.Fields) != 101 {
		t.Fatalf("the field must be appended to a copy: %v", err)
	}
	checkRoundTrip(t, altered)
	for fields, want := range map[string]string{"t TAG": "Duplicate field", tagFields(100, 999): "limited to 131072 bytes"} {
		if _, err := x.WithFields(words(fields)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %q", fields, err, want)
		}
	}
}

func checkRoundTrip(t *testing.T, x *schema.Index) {
	t.Helper()
	stored := strings.Join(x.Args(), " ")
	if again, err := schema.Parse(words(stored)); err != nil || !reflect.DeepEqual(again, x) {
		t.Fatalf("%q: %v\ngot  %+v\nwant %+v", stored, err, again, x)
	}
}

// Every definition that is accepted can be read back from its stored form.
func FuzzRoundTrip(f *testing.F) {
	for _, c := range storedForms {
		f.Add(c.sent, "unf TEXT")
		f.Add(c.sent, "as TAG text TEXT")
	}
	f.Fuzz(func(t *testing.T, create, alter string) {
		x, err := schema.Parse(words(create))
		if err != nil {
			return
		}
		checkRoundTrip(t, x)
		if x, err = x.WithFields(words(alter)); err == nil {
			checkRoundTrip(t, x)
		}
	})
}
