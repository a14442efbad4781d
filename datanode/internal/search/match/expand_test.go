package match

import (
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/atolldb/atoll/datanode/internal/search"
)

func TestWildcardAgreesWithRegexp(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pattern := rapid.StringMatching(`([aä*?]|\\\*){0,5}`).Draw(t, "pattern")
		want := regexp.MustCompile("^" + strings.NewReplacer(`\*`, `\*`, "*", ".*", "?", ".").Replace(pattern) + "$")
		for _, text := range rapid.SliceOfN(rapid.StringMatching(`[aäö*]{0,6}`), 30, 30).Draw(t, "texts") {
			if got := matchesWildcard(new(search.Meter), pattern, text); got != want.MatchString(text) {
				t.Fatalf("%q: got %t", text, got)
			}
		}
	})
}

func TestWithinEdits(t *testing.T) {
	for pair, distance := range map[[2]string]int{
		{"same", "same"}: 0, {"bär", "bör"}: 1, {"bär", "br"}: 1, {"ab", "ba"}: 2, {"", "ab"}: 2, {"kitten", "sitting"}: 3, {"abcd", "wxyz"}: 4,
	} {
		for edits := range 4 {
			if got := withinEdits(new(search.Meter), pair[0], pair[1], edits); got != (distance <= edits) {
				t.Errorf("%q within %d edits: got %t", pair, edits, got)
			}
		}
	}
}
