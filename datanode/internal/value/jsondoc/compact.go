package jsondoc

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

const (
	// DepthMax is the number of arrays and objects that may be nested in each other. Redis has the same limit.
	DepthMax = 127
	// BytesMax is the maximum size of a document's stored form.
	BytesMax = 64 << 20
	// CompactMemory is about the most memory that Compact needs, its result included, as a multiple of its input's size.
	CompactMemory = 6
)

var (
	// ErrEncoding means that a text is not valid UTF-8.
	ErrEncoding = errors.New("text is not UTF-8")
	// ErrSize means that a document would be larger than BytesMax.
	ErrSize = errors.New("document is larger than 64 MiB")
	// ErrDepth means that an edit would nest more than DepthMax arrays and objects.
	ErrDepth = errors.New("document is nested deeper than 127 levels")
)

// SyntaxError describes invalid JSON in the words that Redis uses.
type SyntaxError struct {
	Problem      string
	Line, Column int
}

func (e *SyntaxError) Error() string {
	return fmt.Sprintf("%s at line %d column %d", e.Problem, e.Line, e.Column)
}

// TooDeep is the Problem of a text that nests more than DepthMax arrays and objects.
const TooDeep = "recursion limit exceeded"

// Compact validates the JSON text src, and appends its stored form to dst. The stored form is never longer than src. Of
// several members with one name, the first keeps its position and gets the value of the last. The error is a
// *SyntaxError, ErrEncoding, ErrSize or, for a large text with duplicates at many levels, ErrWork.
func Compact(dst, src []byte) ([]byte, error) { return CompactWithin(nil, dst, src) }

// CompactWithin is like Compact, and charges a request's budget of work.
func CompactWithin(budget *work.Budget, dst, src []byte) ([]byte, error) {
	var s Scanner
	s.Reset(uncharged{})
	s.Work = budget
	s.GrantStepsForBytes(len(src))
	err := Catch(func() (err error) {
		dst, err = s.compact(dst, src)
		return err
	})
	return dst, err
}

// uncharged is the Memory of Compact, whose caller accounts for it.
type uncharged struct{}

func (uncharged) ChargeWorking(int) {}

func (s *Scanner) compact(dst, src []byte) ([]byte, error) {
	if !utf8.Valid(src) {
		return dst, ErrEncoding
	}
	size := min(len(src), BytesMax)
	s.ChargeWorking(size)
	p := parser{src: src, out: slices.Grow(dst, size), base: len(dst), work: s}
	if p.parseValue(0) {
		if _, more := p.peek(); more {
			p.failNext("trailing characters")
		} else if len(p.out)-p.base > BytesMax {
			p.err = ErrSize
		}
	}
	if p.err != nil {
		return dst, p.err
	}
	return p.out, nil
}

// Check returns an error unless text is a document in its stored form.
func Check(text []byte) error {
	stored, err := Compact(nil, text)
	if err == nil && !bytes.Equal(stored, text) {
		return errors.New("document is not in its compact form")
	}
	return err
}

// parser is a recursive descent parser. Its methods return false after they have set err.
type parser struct {
	src       []byte
	at        int // The number of bytes of src that have been consumed.
	out       []byte
	base      int            // Where the document starts in out.
	members   []parsedMember // The members of all objects that are open.
	spare     []byte         // Room for rewriting an object.
	work      *Scanner
	announced int // The value of at when its work was last announced.
	err       error
}

// parsedMember locates `"name":value` in the output, relative to the start of the document.
type parsedMember struct{ name, value, end int32 }

// announceProgress lets a long parse be interrupted, or yield the processor.
func (p *parser) announceProgress() {
	const stepBytes = 64 << 10
	if parsed := p.at - p.announced; parsed >= stepBytes {
		p.announced = p.at
		p.work.Work.Spend(work.Compute(4 * parsed))
	}
}

// fail reports a problem with the last byte that was consumed.
func (p *parser) fail(problem string) bool {
	read := p.src[:p.at]
	p.err = &SyntaxError{problem, 1 + bytes.Count(read, []byte("\n")), len(read) - 1 - bytes.LastIndexByte(read, '\n')}
	return false
}

// failNext reports a problem with the next byte, or with the end of the text.
func (p *parser) failNext(problem string) bool {
	p.at = min(p.at+1, len(p.src))
	return p.fail(problem)
}

// failInValue is failNext within a number or a word, where the end of the text has its own message.
func (p *parser) failInValue(problem string) bool {
	if p.at == len(p.src) {
		problem = "EOF while parsing a value"
	}
	return p.failNext(problem)
}

// peek skips white space, and returns the next byte without consuming it.
func (p *parser) peek() (c byte, ok bool) {
	for ; p.at < len(p.src); p.at++ {
		if c = p.src[p.at]; c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c, true
		}
	}
	return 0, false
}

// copyByte moves the next byte to the output.
func (p *parser) copyByte() {
	p.out = append(p.out, p.src[p.at])
	p.at++
}

// parseValue parses a value that depth arrays and objects enclose.
func (p *parser) parseValue(depth int) bool {
	p.announceProgress()
	if len(p.out)-p.base > BytesMax {
		p.err = ErrSize
		return false
	}
	switch c, _ := p.peek(); {
	case c == '"':
		return p.parseString()
	case c == '-' || isDigit(c):
		return p.parseNumber()
	case c == 't':
		return p.parseLiteral("true")
	case c == 'f':
		return p.parseLiteral("false")
	case c == 'n':
		return p.parseLiteral("null")
	case c != '[' && c != '{':
		return p.failInValue("expected value")
	case depth == DepthMax:
		return p.failNext(TooDeep)
	case c == '[':
		return p.parseContainer(']', "EOF while parsing a list", depth+1)
	}
	first := len(p.members)
	if !p.parseContainer('}', "EOF while parsing an object", depth+1) {
		return false
	}
	p.dropDuplicates(p.members[first:])
	p.members = p.members[:first]
	return true
}

func (p *parser) parseLiteral(word string) bool {
	for i := range len(word) {
		if p.at == len(p.src) || p.src[p.at] != word[i] {
			return p.failInValue("expected ident")
		}
		p.copyByte()
	}
	return true
}

// parseContainer parses an array or an object. unfinished is the problem to report if the text ends within it.
func (p *parser) parseContainer(closer byte, unfinished string, depth int) bool {
	p.copyByte()
	for first := true; ; first = false {
		switch c, ok := p.peek(); {
		case !ok:
			return p.fail(unfinished)
		case c == closer:
			p.copyByte()
			return true
		case first:
		case c != ',':
			return p.failNext("expected `,` or `" + string(closer) + "`")
		default:
			p.copyByte()
			if c, _ = p.peek(); c == closer {
				return p.failNext("trailing comma")
			}
		}
		if closer == ']' && !p.parseValue(depth) || closer == '}' && !p.parseMember(depth) {
			return false
		}
	}
}

func (p *parser) parseMember(depth int) bool {
	if c, _ := p.peek(); c != '"' {
		return p.failInValue("key must be a string")
	}
	name := len(p.out) - p.base
	if !p.parseString() {
		return false
	}
	switch c, ok := p.peek(); {
	case !ok:
		return p.fail("EOF while parsing an object")
	case c != ':':
		return p.failNext("expected `:`")
	}
	p.copyByte()
	value := len(p.out) - p.base
	if !p.parseValue(depth) {
		return false
	}
	if n := len(p.members); n == cap(p.members) {
		more := max(n, 16)
		p.work.ChargeWorking((n + more) * int(unsafe.Sizeof(parsedMember{})))
		p.members = slices.Grow(p.members, more)
	}
	p.members = append(p.members, parsedMember{int32(name), int32(value), int32(len(p.out) - p.base)})
	return true
}

// dropDuplicates rewrites the object at the end of the output if two of its members have the same name. It reorders
// members. Sorting keeps the cost of a large object from being quadratic.
func (p *parser) dropDuplicates(members []parsedMember) {
	if len(members) < 2 {
		return
	}
	doc, start := p.out[p.base:], int(members[0].name)
	name := func(m parsedMember) []byte { return doc[m.name:m.value] }
	slices.SortFunc(members, func(a, b parsedMember) int {
		return cmp.Or(bytes.Compare(name(a), name(b)), cmp.Compare(a.name, b.name))
	})
	// The first member of each name is kept, and is made to point to the value of the last.
	kept := members[:0]
	for i := 0; i < len(members); {
		first := members[i]
		for i++; i < len(members) && bytes.Equal(name(first), name(members[i])); i++ {
		}
		kept = append(kept, parsedMember{first.name, members[i-1].value, members[i-1].end})
	}
	if len(kept) == len(members) {
		return
	}
	slices.SortFunc(kept, func(a, b parsedMember) int { return cmp.Compare(a.name, b.name) })
	if size := len(doc) - start; size > cap(p.spare) {
		size = max(size, min(2*cap(p.spare), len(p.src)))
		p.work.ChargeWorking(size)
		p.spare = make([]byte, 0, size)
	}
	p.work.SpendSteps(2 * (len(doc) - start)) // The object is copied twice, and so is each enclosing one with duplicates.
	object := p.spare
	for _, m := range kept {
		object = append(object, doc[m.name:stringEnd(doc, int(m.name))+len(":")]...)
		object = append(append(object, doc[m.value:m.end]...), ',')
	}
	object[len(object)-1] = '}'
	p.out = append(p.out[:p.base+start], object...)
}

// plainDigitsMax is a length up to which a number without an exponent certainly fits a float64.
const plainDigitsMax = 300

func (p *parser) parseNumber() bool {
	start := p.at
	p.skipEitherByte("-")
	if p.skipEitherByte("0") {
		if p.at < len(p.src) && isDigit(p.src[p.at]) {
			return p.failNext("invalid number")
		}
	} else if !p.parseDigits() {
		return false
	}
	if p.skipEitherByte(".") && !p.parseDigits() {
		return false
	}
	exponent := p.skipEitherByte("eE")
	if exponent {
		if p.skipEitherByte("+-"); !p.parseDigits() {
			return false
		}
	}
	text := p.src[start:p.at]
	if exponent || len(text) > plainDigitsMax {
		if _, err := p.work.parseFloat(text); err != nil {
			return p.fail("number out of range")
		}
	}
	p.out = append(p.out, text...)
	return true
}

// skipEitherByte consumes the next byte if it is the first or the last byte of set.
func (p *parser) skipEitherByte(set string) bool {
	if p.at == len(p.src) || p.src[p.at] != set[0] && p.src[p.at] != set[len(set)-1] {
		return false
	}
	p.at++
	return true
}

// parseDigits consumes at least one digit.
func (p *parser) parseDigits() bool {
	start := p.at
	for p.at < len(p.src) && isDigit(p.src[p.at]) {
		p.at++
	}
	return p.at > start || p.failInValue("invalid number")
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
