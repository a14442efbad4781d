package datatype

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/internal/redis/glob"
)

// Glob reports whether s matches pattern by Redis' rules: '*', '?', '[a-z]', '[^x]', and '\' to escape a character. It
// decrements *steps for each pattern byte that it examines. If *steps reaches 0, it gives up and returns whole = false.
func Glob(pattern, s []byte, steps *int) (match, whole bool) { return glob.Match(pattern, s, steps) }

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
	// Work may be nil. Otherwise a name whose worst case exceeds this budget interrupts the request.
	Work *work.Budget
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
	p.Work.Require(work.Compute(len(p.pattern) * len(s)))
	steps := patternStepsByte*(len(s)+16) + p.Spare
	allowed := steps
	match, done := Glob(p.pattern, s, &steps)
	p.Work.Spend(work.Compute(allowed - steps))
	p.Spare, p.Tired = min(p.Spare, steps), !done
	return match
}
