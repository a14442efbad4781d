// Package glob matches names against Redis' glob-style patterns, within a budget of steps.
package glob

// Match reports whether s matches pattern by Redis' rules: '*', '?', '[a-z]', '[^x]', and '\' to escape a character. It
// only backtracks to the last '*', so the work is at most len(pattern)*len(s) for any pattern. As in Redis, the empty
// string only matches the empty pattern and a lone '*'. Match decrements *steps for each pattern byte that it examines.
// If *steps reaches 0, Match gives up and returns whole = false.
func Match(pattern, s []byte, steps *int) (match, whole bool) {
	if len(s) == 0 {
		return len(pattern) == 0 || string(pattern) == "*", true
	}
	p, i := 0, 0
	star, mark := -1, 0
	for i < len(s) {
		if *steps <= 0 {
			return false, false
		}
		*steps--
		if p < len(pattern) && pattern[p] == '*' {
			star, mark = p, i
			p++
			continue
		}
		if p < len(pattern) {
			next, ok := matchOne(pattern, p, s[i])
			*steps -= next - p - 1
			if ok {
				p = next
				i++
				continue
			}
		}
		if star < 0 {
			return false, true
		}
		mark++
		p, i = star+1, mark
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
	}
	return p == len(pattern), true
}

// EndsWithStar reports whether the pattern ends with a '*' that is neither escaped nor part of a character class.
func EndsWithStar(pattern []byte) (star bool) {
	for p := 0; p < len(pattern); {
		if star = pattern[p] == '*'; star {
			p++
		} else {
			p, _ = matchOne(pattern, p, 0)
		}
	}
	return star
}

// matchOne matches c against the pattern element at offset p, which must not be '*'. It returns the offset of the next
// element.
func matchOne(pattern []byte, p int, c byte) (int, bool) {
	switch pattern[p] {
	case '?':
		return p + 1, true
	case '[':
		return matchClass(pattern, p+1, c)
	case '\\':
		if p+1 < len(pattern) {
			p++
		}
	}
	return p + 1, pattern[p] == c
}

// matchClass matches c against the character class that starts at offset p, just after the '['. As in Redis, an
// unterminated class extends to the end of the pattern, and "[]" is an empty class.
func matchClass(pattern []byte, p int, c byte) (int, bool) {
	not := p < len(pattern) && pattern[p] == '^'
	if not {
		p++
	}
	match := false
	for p < len(pattern) && pattern[p] != ']' {
		switch {
		case pattern[p] == '\\' && p+1 < len(pattern):
			p++
			match = match || pattern[p] == c
			p++
		case p+2 < len(pattern) && pattern[p+1] == '-':
			low, high := min(pattern[p], pattern[p+2]), max(pattern[p], pattern[p+2])
			match = match || c >= low && c <= high
			p += 3
		default:
			match = match || pattern[p] == c
			p++
		}
	}
	return min(p+1, len(pattern)), match != not
}
