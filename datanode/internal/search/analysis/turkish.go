package analysis

import (
	"slices"
	"strings"
)

// restoreDotlessI turns each i of a folded Turkish word into ı where vowel harmony calls for it, because the stemmer removes only
// suffixes that obey that rule. The next other vowel decides, or else the previous one. A wrong guess within the stem is harmless,
// since the stem is folded again.
func restoreDotlessI(term string) string {
	const backVowels, vowels = "aou", "aoueöü"
	last := strings.LastIndexAny(term, vowels)
	isBack := last >= 0 && strings.IndexByte(backVowels, term[last]) >= 0
	letters := []rune(term)
	for i, r := range slices.Backward(letters) {
		switch {
		case strings.ContainsRune(vowels, r):
			isBack = strings.ContainsRune(backVowels, r)
		case r == 'i' && isBack && !endsWithKi(string(letters[max(0, i-3):i+1])):
			letters[i] = 'ı'
		}
	}
	return string(letters)
}

// endsWithKi reports whether text ends with the suffix -ki, which ignores vowel harmony, after a locative or a genitive.
func endsWithKi(text string) bool {
	return strings.HasSuffix(text, "daki") || strings.HasSuffix(text, "taki") || strings.HasSuffix(text, "nki")
}
