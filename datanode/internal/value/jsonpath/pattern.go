package jsonpath

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// PatternBytesMax is the maximum length of a regular expression.
const PatternBytesMax = 1 << 10

// ErrPattern means that a regular expression is longer than PatternBytesMax.
var ErrPattern = errors.New("regular expression is too long")

// Compiling a pattern can't be interrupted, so its worst case is charged in advance.
const (
	// parseSteps is the cost of parsing one byte of a pattern. It is classSteps in a pattern that may have Unicode
	// classes or case-insensitive ranges, because these are expanded character by character.
	parseSteps, classSteps = 256, 32 << 10
	// instructionBytes is the memory for one instruction of a compiled pattern, including that of a running match.
	instructionBytes = 256
	// runeBytes is the memory for each bound of a character class, of which every instruction may get its own copy.
	runeBytes = 6
	// foldSteps is the cost of parsing a case-insensitive range that may end beyond ASCII.
	foldSteps = 8 << 20
)

// foldFlag matches a flag group that turns on case-insensitive matching, such as (?i) or (?si:x).
var foldFlag = regexp.MustCompile(`\(\?[msU]*i`)

type patternKey struct {
	text  string // The stored form of the expression.
	whole bool
}

// matchesRegexp reports whether a regular expression matches a part of the subject, or the whole subject. As in Redis, an
// invalid expression matches nothing.
func (e *Evaluator) matchesRegexp(subject, expression jsondoc.Value, whole bool) bool {
	expression = e.TrimTrailingText(expression)
	p, known := e.patterns[patternKey{string(expression), whole}]
	if !known {
		source := e.Unquote(expression)
		if len(source) > PatternBytesMax {
			panic(jsondoc.Abort{Err: ErrPattern})
		}
		if e.patterns == nil {
			e.patterns = make(map[patternKey]*pattern)
		}
		p = e.compile(string(source), whole)
		e.patterns[patternKey{string(expression), whole}] = p
	}
	return p != nil && p.match(&e.Scanner, e.Unquote(subject))
}

func (e *Evaluator) chargePattern(bytes int) {
	e.ChargeWorking(bytes)
	e.patternBytes += bytes
}

// compile returns nil if the expression is invalid.
func (e *Evaluator) compile(source string, whole bool) *pattern {
	cost, folds := parseSteps, foldFlag.MatchString(source)
	if strings.Contains(source, `\p`) || strings.Contains(source, `\P`) || folds && strings.Contains(source, "[") {
		cost = classSteps
	}
	e.chargePattern((len(source) + 1) * cost)
	for i := 1; folds && i < len(source); i++ {
		if source[i-1] == '-' && (source[i] >= utf8.RuneSelf || strings.HasPrefix(source[i:], `\x`)) {
			e.SpendSteps(foldSteps)
		}
	}
	if whole {
		source = "^(?:" + source + ")$"
	}
	tree, err := syntax.Parse(source, syntax.Perl)
	if err != nil {
		return nil
	}
	size, runes := programSize(tree)
	e.chargePattern(size*instructionBytes + runes*runeBytes)
	program, err := syntax.Compile(tree.Simplify())
	if err != nil {
		return nil
	}
	return newPattern(program)
}

// programSize estimates the instructions of the program for a parsed expression, in which repetitions are unrolled, and
// the bounds of their character classes. The parser refuses expressions whose size would overflow.
func programSize(tree *syntax.Regexp) (instructions, runes int) {
	instructions, runes = 1, len(tree.Rune)
	if tree.Op == syntax.OpLiteral {
		instructions, runes = max(1, len(tree.Rune)), 0
	}
	for _, sub := range tree.Sub {
		i, r := programSize(sub)
		instructions, runes = instructions+i, runes+r
	}
	times := 1
	if tree.Op == syntax.OpRepeat {
		times = max(1, tree.Min, tree.Max)
	}
	return instructions * times, runes * times
}
