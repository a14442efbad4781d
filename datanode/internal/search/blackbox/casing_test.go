package blackbox

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/language"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// spellings returns a word as libraries change its case: Go and C# map single characters, and Python, JavaScript and Java use
// Unicode's full mappings. It leaves out those that exchange ı and I, which only Turkish rules pair.
func spellings(word string) map[string]bool {
	all := map[string]bool{word: true, strings.ToLower(word): true, strings.ToUpper(word): true, cases.Fold().String(word): true}
	for _, locale := range []language.Tag{language.Und, language.Turkish} {
		all[cases.Lower(locale).String(word)] = true
		all[cases.Upper(locale).String(word)] = true
	}
	maps.DeleteFunc(all, func(other string, _ bool) bool { return strings.Count(other, "ı") != strings.Count(word, "ı") })
	return all
}

// irregularWords returns words for each character whose spellings differ after strings.ToLower.
func irregularWords() (words []string) {
	for r := range unicode.MaxRune {
		if !unicode.In(r, unicode.Lower, unicode.Upper, unicode.Title, unicode.Other_Lowercase, unicode.Other_Uppercase) {
			continue
		}
		word := fmt.Sprintf("%cx%dx%c", r, r, r)
		for other := range spellings(word) {
			if strings.ToLower(other) != strings.ToLower(word) { //nolint:staticcheck // The test is about where lower-casing and folding differ.
				words = append(words, word)
				break
			}
		}
	}
	return words
}

func (n *node) expectFoundAs(index, key, spelling string) {
	n.t.Helper()
	for _, form := range []string{"?", `"? end"`, "?*", "*?", "*?*", "w'?*'", "@tag:{?}", "@tag:{?*}", "@tag:{$p}", "@text:$p"} {
		query := strings.ReplaceAll(form, "?", spelling)
		if got := n.keysOf(index, query, "PARAMS", "2", "p", spelling, "DIALECT", "2"); got != key {
			n.t.Fatalf("%+q in %s: got %+q, want %+q", query, index, got, key)
		}
	}
}

func TestEverySpellingFindsAWord(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE i SCHEMA text TEXT tag TAG", "OK")
	words := append(irregularWords(), "İzmir", "Straße", "ΟΔΟΣ", "Diyarbakır")
	if len(words) < 100 {
		t.Fatalf("only %d words", len(words))
	}
	for _, word := range words {
		n.Must("HSET", word, "text", word+" end", "tag", word)
		for spelling := range spellings(word) {
			n.expectFoundAs("i", word, spelling)
		}
	}
	n.verify()
}

func TestDotlessIIsAnotherLetter(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE english SCHEMA text TEXT tag TAG", "OK")
	n.expect("FT.CREATE turkish LANGUAGE turkish SCHEMA text TEXT tag TAG", "OK")
	words := []string{"sık", "sik", "kır", "kir", "ıs"} // The last one is no stop word.
	for _, word := range words {
		n.Must("HSET", word, "text", word+" end", "tag", word)
	}
	for _, word := range words {
		n.expectFoundAs("english", word, word)
		n.expectFoundAs("turkish", word, word)
	}
}

func TestFoldingLeavesRepliesReadable(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE i STOPWORDS 1 daß SCHEMA text TEXT tag TAG SORTABLE tag AS exact TAG CASESENSITIVE", "OK")
	for _, tag := range []string{"STRASSE", "Straße", "Strasse", "STRAẞE"} {
		n.Must("HSET", "k", "text", "Große Straße", "tag", tag)
		n.expect("FT.TAGVALS i tag", strings.ToLower(tag))
		n.expect("FT.TAGVALS i exact", tag)
		n.expect("FT.AGGREGATE i * GROUPBY 1 @tag", "1 tag "+strings.ToLower(tag))
		n.verify()
	}
	n.expect("FT.SEARCH i @exact:{STRASSE}", "0")
	n.expect("FT.SEARCH i %GROSZE% RETURN 1 text HIGHLIGHT", "1 k text <b>Große</b> Straße")
	if got := n.keysOf("i", "DASS STRASSE"); got != "k" {
		t.Errorf("with a stop word: got %q", got)
	}
}

// An index that older nodes may maintain keeps their terms, and its queries still accept what Python's lower() returns.
func TestCaseInEarlierFormats(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	for format := uint64(4); format <= 6; format++ {
		view := commandtest.FullView(100 + format)
		view.Cluster.FormatVersion = format
		n.bench.InstallView(t, view)
		n.Must("FT.CREATE", fmt.Sprint(format), "SCHEMA", "text", "TEXT")
	}
	for format, found := range map[string]string{"4": "0", "5": "0", "6": "1"} {
		n.expect("FT.ALTER "+format+" SCHEMA ADD tag TAG tag AS exact TAG CASESENSITIVE", "OK")
		n.awaitBackfills()
		for _, word := range append(irregularWords(), "İzmir", "ΟΔΟΣ", "i\u0307zmit", "Straße") {
			n.Must("HSET", "k", "text", word+" end", "tag", word)
			n.expectFoundAs(format, "k", cases.Lower(language.Und).String(word))
		}
		n.expect("FT.SEARCH "+format+" @tag:{STRASSE} LIMIT 0 0", found)
		n.expect("HSET k tag izmir", "0")
		n.expect("FT.SEARCH "+format+" @exact:{i\u0307zmir}", "0")
		if got := n.Info(format, "index_format"); got != format {
			t.Errorf("index_format is %s, want %s", got, format)
		}
	}
	n.verify()
}
