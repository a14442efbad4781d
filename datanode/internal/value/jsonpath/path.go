package jsonpath

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

const (
	// BytesMax is the maximum length of a path.
	BytesMax = 16 << 10
	// NestingMax is the number of brackets, parentheses and negations that a path may nest.
	NestingMax = 128
)

// ErrLength means that a path is longer than BytesMax, or nests more than NestingMax levels.
var ErrLength = errors.New("path is too long")

// SyntaxError describes a malformed path. As in Redis, the position in a legacy path counts an implied "$" or "$.".
type SyntaxError struct {
	Position int
	Expected string
}

func (e *SyntaxError) Error() string {
	return fmt.Sprintf("Error occurred at position %d, expected %s", e.Position, e.Expected)
}

// Path is a parsed path. Parse reuses its memory, so a path of names and indexes takes no allocation.
type Path struct {
	// Legacy is true for the syntax of RedisJSON 1, to which commands reply with one result instead of a list.
	Legacy bool

	steps      []step
	projection *expression // Set if the path computes values instead of selecting them.
	text       []byte
	names      []byte // Holds the names of the steps.
}

type selector uint8

const (
	selectName selector = iota
	selectIndex
	selectUnion
	selectSlice
	selectAll
	selectFilter
	selectDescendants // Selects a node and all nodes within it.
)

// step is one segment of a path.
type step struct {
	selector          selector
	name              jsondoc.Value
	index, to, stride int // A slice starts at index.
	union             []step
	filter            *expression
}

// IsRoot reports whether the path is "$" or ".".
func (p *Path) IsRoot() bool { return len(p.steps) == 0 && p.projection == nil }

// IsProjection reports whether the path computes values, as $.a + 1 does.
func (p *Path) IsProjection() bool { return p.projection != nil }

// IsStatic reports whether the path consists of single names and indexes, so that it has at most one match.
func (p *Path) IsStatic() bool {
	for i := range p.steps {
		if p.steps[i].selector > selectIndex {
			return false
		}
	}
	return p.projection == nil
}

// SplitLastStep splits a static path other than the root. It returns the path without its last step, and the stored form of
// the name in that step, which is nil for an index.
func (p *Path) SplitLastStep() (parent Path, name jsondoc.Value) {
	last := len(p.steps) - 1
	return Path{steps: p.steps[:last]}, p.steps[last].name
}

// plainBytesMax is the length of the longest path for which IsPlain is true.
const plainBytesMax = 128

// IsPlain reports, without parsing, that a path is short and is either static or malformed.
func IsPlain(text []byte) bool {
	if len(text) > plainBytesMax || len(text) > 0 && (text[0] == '-' || text[0] == '+') {
		return false
	}
	var before byte
	for _, c := range text {
		inName := isNameByte(c) && c != ':' && before != ']' // After a bracket, + and the like are operators.
		if !inName && c != '[' && c != ']' && (c != '.' || before == '.') {
			return false
		}
		before = c
	}
	return true
}

// parsedBytes is about the most memory that parsing allocates for each byte of a path.
const parsedBytes = 192

// Parse replaces p by the path in text. The error is a *SyntaxError, ErrLength or jsondoc.ErrEncoding. p.Legacy is set
// even then.
func (p *Path) Parse(s *jsondoc.Scanner, text []byte) error {
	*p = Path{Legacy: IsLegacy(text), steps: p.steps[:0], text: p.text[:0], names: p.names[:0]}
	switch {
	case len(text) > BytesMax:
		return ErrLength
	case len(text) == 1 && (text[0] == '$' || text[0] == '.'):
		return nil
	case !utf8.Valid(text):
		return jsondoc.ErrEncoding
	case p.Legacy && bytes.HasPrefix(text, []byte(".")):
		p.text = append(append(p.text, '$'), text...)
		text = p.text
	case p.Legacy:
		p.text = append(append(p.text, "$."...), text...)
		text = p.text
	}
	// Most paths are only a list of steps, which needs no expression around it.
	if text[0] == '$' && p.parseSteps(s, text) {
		return nil
	}
	s.ChargeWorking(len(text) * parsedBytes)
	r := parser{scanner: s, text: text}
	e := r.parseSum()
	if r.skipSpaces(); r.at < len(text) {
		r.fail("the end of the path")
	}
	if r.err == nil && e.operator == "$" {
		p.steps = e.steps
	} else if r.err == nil {
		p.projection = e
	}
	return r.err
}

// parseSteps parses a path that is "$" followed by steps, and reports whether text is such a path.
func (p *Path) parseSteps(s *jsondoc.Scanner, text []byte) bool {
	if s.SpendSteps(len(text) * jsondoc.ValueSteps); len(text) > plainBytesMax {
		s.ChargeWorking(len(text) * parsedBytes)
	}
	r := parser{scanner: s, text: text, at: len("$"), names: p.names}
	steps := r.parseSteps(p.steps)
	if r.err != nil || r.at < len(text) {
		return false
	}
	p.steps, p.names = steps, r.names
	return true
}

// TrimBuffers frees the memory that a long path has taken.
func (p *Path) TrimBuffers() {
	if cap(p.steps) > plainBytesMax || cap(p.text)+cap(p.names) > 8*plainBytesMax || p.projection != nil {
		*p = Path{}
	}
}

// IsLegacy reports whether text is a legacy path. Such a path may start with a name like $a or -a.
func IsLegacy(text []byte) bool {
	if name := functionName(text); name != nil {
		return false
	}
	if len(text) > 0 && (text[0] == '-' || text[0] == '+') {
		text = bytes.TrimLeft(text[1:], " ")
	}
	if len(text) > 0 && text[0] == '$' {
		return len(text) > 1 && text[1] != '.' && text[1] != '[' && text[1] != '~'
	}
	return len(text) == 0 || text[0] != '('
}
