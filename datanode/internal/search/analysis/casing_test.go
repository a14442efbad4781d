package analysis

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/language"
)

func fold(s string) string { return string(Analyzer{}.Fold(nil, []byte(s))) }

func TestAllCasesOfACharacterHaveOneTerm(t *testing.T) {
	mappings := []func(string) string{strings.ToLower, strings.ToUpper, strings.ToTitle, cases.Fold().String, fold}
	for _, locale := range []language.Tag{language.Und, language.Turkish} {
		mappings = append(mappings, cases.Lower(locale).String, cases.Upper(locale).String, cases.Title(locale).String)
	}
	for r := range unicode.MaxRune {
		if !unicode.In(r, unicode.Lower, unicode.Upper, unicode.Title, unicode.Other_Lowercase, unicode.Other_Uppercase) {
			continue
		}
		for _, word := range []string{string(r), "a" + string(r), string(r) + "\u0307a"} {
			for i, change := range mappings {
				other := change(word)
				if strings.Contains(other, "ı") != strings.Contains(word, "ı") { // Only Turkish rules pair ı with I.
					continue
				}
				if fold(other) != fold(word) {
					t.Errorf("mapping %d: %+q has the term %+q, but %+q has %+q", i, word, fold(word), other, fold(other))
				}
			}
		}
	}
}

func TestFoldKeepsOtherDifferences(t *testing.T) {
	for _, word := range []string{"é", "ï", "z\u0307", "\u0307", "ş", "ά", "ａ", "²", "\xff\xcc"} {
		if got := fold(word); got != word {
			t.Errorf("%+q becomes %+q", word, got)
		}
	}
}

// Only İ gets a term that Unicode's case folding tells apart from it.
func TestFoldJoinsNoOtherLetters(t *testing.T) {
	standard := cases.Fold()
	for r := range unicode.MaxRune {
		word := string(r)
		if r == 'İ' || lowerRecent(r) != r || strings.EqualFold(fold(word), word) {
			continue
		}
		if got, want := fold(word), standard.String(word); got != want {
			t.Errorf("%+q has the term %+q, want %+q", word, got, want)
		}
	}
}

// Like TestStoredFormat, this guards the terms of stored indexes.
func TestStoredFolding(t *testing.T) {
	var terms []byte
	for r := range unicode.MaxRune {
		terms = Analyzer{}.Fold(terms, []byte("i"+string(r)))
	}
	const want = "295562f827e330d3"
	if got := fmt.Sprintf("%.8x", sha256.Sum256(terms)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFoldingKeepsStems(t *testing.T) {
	for name, words := range map[string]string{
		"german": "straße straßen größere füße",
		"turkish": `kitaplarımızdan kitabı kızları kızın atı kapısında kapının tarihler tarihi masadaki arabanınki ışıklar ışığı evlerimiz
			okulları çocukların yılında sınıfta öğrencisi insanları istanbulda dünyanın kadınlar şarkıları hastaydı almıştır ilişkileri`,
	} {
		stemmer := NewStemmer(name)
		for word := range strings.FieldsSeq(words) {
			if got, want := string(stemmer.Stem([]byte(fold(word)))), fold(string(stemmer.Stem([]byte(word)))); got != want {
				t.Errorf("%s: got %q, want %q", word, got, want)
			}
		}
	}
}
