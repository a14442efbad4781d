package analysis

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

func bracketed(terms iter.Seq[[]byte]) string {
	var b strings.Builder
	for term := range terms {
		fmt.Fprintf(&b, "<%s>", term)
	}
	return b.String()
}

func tokensOf(text, language string, stop []string) string {
	return bracketed(func(yield func([]byte) bool) {
		a := New(&schema.Index{StopWords: stop, LowerCaseOnly: true})
		a.Tokens([]byte(text), language)(func(token []byte, _ Span) bool { return yield(token) })
	})
}

func TestChineseTokens(t *testing.T) {
	const want = "<北京><京><redis><是><a><the1><数据><据库><库><x><コー><ー>"
	if got := tokensOf("北京Redis是 a the ＴＨＥ１，数据\n库\xffx。コー", Chinese, nil); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTokens(t *testing.T) {
	for _, c := range []struct {
		text string
		stop []string
		want string
	}{
		{"", nil, ""},
		{"The QUICK,brown\tfox's den_1", nil, "<quick><brown><fox><s><den_1>"},
		{`a\.b c\ d e\\.f g\h i\`, nil, `<a.b><c d><e\><f><gh><i>`},
		{"line\nbreak nul\x00 \x7f", nil, "<linebreak><nul>"},
		{"ÄRGER Straße ΩΜΈΓΑ—x \xffA", nil, "<ärger><straße><ωμέγα—x><\xffa>"},
		{"the fox", []string{}, "<the><fox>"},
		{"the fox", []string{"FOX"}, "<the>"},
	} {
		if got := tokensOf(c.text, schema.DefaultLanguage, c.stop); got != c.want {
			t.Errorf("%q: got %q, want %q", c.text, got, c.want)
		}
	}
}

func TestTags(t *testing.T) {
	for _, c := range []struct {
		value string
		field schema.Field
		want  string
	}{
		{" New York ,,É,", schema.Field{Separator: ','}, "<new york><é>"},
		{"A,b| |", schema.Field{Separator: '|', CaseSensitive: true, IndexEmpty: true}, "<A,b><><>"},
		{" A,b", schema.Field{}, "< a,b>"},
		{"", schema.Field{}, ""},
		{"", schema.Field{IndexEmpty: true}, "<>"},
	} {
		if got := bracketed(Tags([]byte(c.value), &c.field)); got != c.want {
			t.Errorf("%q: got %q, want %q", c.value, got, c.want)
		}
	}
}

func TestStem(t *testing.T) {
	s := NewStemmer("English")
	for term, want := range map[string]string{
		"running": "run", "cities": "citi", "hello": "", "cry": "", "\xffrunning": "", strings.Repeat("running", 20): "",
	} {
		if got := s.Stem([]byte(term)); string(got) != want {
			t.Errorf("%q: got %q, want %q", term, got, want)
		}
	}
}

const sampleWords = `generously skies dying conditional university organization added hopefulness الكتاب يكتبون undervisningen
	lichamelijke taloissamme continuellement aufeinanderfolgenden häusern babaházakról bhfeidhmiúcháin abbandonarlo havnedistriktene
	químicas absenţele важнейшими chicharrones klokheten மரங்களில் kitaplarımızdan`

// TestStoredFormat fails if another version of Go's Unicode tables or of the stemmers changes a term. Stored indexes have the old
// terms, so keep the old behaviour for them instead of changing the checksums.
func TestStoredFormat(t *testing.T) {
	var characters, stems []byte
	for r := range unicode.MaxRune {
		characters = append(append(characters, string(r)...), "x "...)
	}
	for _, language := range slices.Sorted(maps.Keys(algorithms)) {
		for word := range strings.FieldsSeq(sampleWords) {
			stems = fmt.Appendf(stems, "%s,", NewStemmer(language).Stem([]byte(word)))
		}
	}
	tokens := tokensOf(string(characters), schema.DefaultLanguage, nil)
	const want = "tokens 6ae2dbf9144f6c90, stems 7af2f358fca1848f"
	if got := fmt.Sprintf("tokens %.8x, stems %.8x", sha256.Sum256([]byte(tokens)), sha256.Sum256(stems)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	const wantChinese = "079b455304b61a90"
	if got := fmt.Sprintf("%.8x", sha256.Sum256([]byte(tokensOf(string(characters), Chinese, nil)))); got != wantChinese {
		t.Errorf("Chinese: got %q, want %q", got, wantChinese)
	}
}

// FuzzStem checks that no text makes a stemmer panic, which would fail a client's write.
func FuzzStem(f *testing.F) {
	for word := range strings.FieldsSeq(sampleWords) {
		f.Add([]byte(word))
	}
	f.Fuzz(func(_ *testing.T, text []byte) {
		for term := range (Analyzer{}).Tokens(text, schema.DefaultLanguage) {
			for language := range algorithms {
				NewStemmer(language).QueryStem(string(term))
			}
		}
	})
}
