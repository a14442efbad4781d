package datatype

import "bytes"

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
