package datatype

import "bytes"

// Glob reports whether s matches pattern by Redis' rules: '*', '?', '[a-z]', '[^x]', and '\' to escape a character. It
// only backtracks to the last '*', so the work is at most len(pattern)*len(s) for any pattern. As in Redis, the empty
// string only matches the empty pattern and a lone '*'. Glob decrements *steps for each pattern byte that it examines.
// If *steps reaches 0, Glob gives up and returns whole = false.
func Glob(pattern, s []byte, steps *int) (match, whole bool) {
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
			next, ok := globOne(pattern, p, s[i])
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

// globOne matches c against the pattern element at offset p, which must not be '*'. It returns the offset of the next
// element.
func globOne(pattern []byte, p int, c byte) (int, bool) {
	switch pattern[p] {
	case '?':
		return p + 1, true
	case '[':
		return globClass(pattern, p+1, c)
	case '\\':
		if p+1 < len(pattern) {
			p++
		}
	}
	return p + 1, pattern[p] == c
}

// globClass matches c against the character class that starts at offset p, just after the '['. As in Redis, an
// unterminated class extends to the end of the pattern, and "[]" is an empty class.
func globClass(pattern []byte, p int, c byte) (int, bool) {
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

// GlobPrefix returns the literal prefix of pattern, up to its first special character or backslash. Every match starts
// with this prefix, so a scan can be limited to a key range. only reports that the pattern is just the prefix followed
// by one '*'.
func GlobPrefix(pattern []byte) (prefix []byte, only bool) {
	for i, c := range pattern {
		switch c {
		case '*':
			return pattern[:i], i == len(pattern)-1
		case '?', '[', '\\':
			return pattern[:i], false
		}
	}
	return pattern, false
}

// The budget of pattern bytes that a command may examine while it matches names. An ordinary pattern needs a few steps
// per byte of a name. A malicious pattern can need its whole length per byte, and so could run for minutes and hurt
// other tenants.
const (
	patternStepsByte = 64 // Steps allowed per byte of a name. 16 is added to each name's length.
	// PatternSteps is the additional budget for all names together, about 50 ms.
	PatternSteps = 16 << 20
)

// Pattern is a glob pattern that is matched against many names, within a budget of steps.
type Pattern struct {
	pattern []byte
	// Prefix is what every match starts with.
	Prefix []byte
	whole  bool // everything with the prefix matches
	// Spare is what remains of PatternSteps.
	Spare int
	// Tired is set once the budget is exhausted. The results of Match are meaningless from then on.
	Tired bool
}

// NewPattern prepares a pattern for matching.
func NewPattern(pattern []byte) Pattern {
	prefix, only := GlobPrefix(pattern)
	return Pattern{pattern: pattern, Prefix: prefix, whole: only, Spare: PatternSteps}
}

// Match reports whether s matches, as Glob does.
func (p *Pattern) Match(s []byte) bool {
	if p.whole {
		return bytes.HasPrefix(s, p.Prefix)
	}
	if p.Tired {
		return false
	}
	steps := patternStepsByte*(len(s)+16) + p.Spare
	match, done := Glob(p.pattern, s, &steps)
	p.Spare, p.Tired = min(p.Spare, steps), !done
	return match
}
