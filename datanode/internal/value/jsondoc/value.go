package jsondoc

import (
	"bytes"
	"errors"
	"iter"
)

// Value is text that starts with a value in its stored form. The text may continue after the value: a Value within a
// document extends to the document's end. So a path descends into a value without scanning for its end first, and the
// length of a Value gives its position in the document.
type Value []byte

// Kind is the type of a value. Kinds can be combined into a set.
type Kind uint8

// The kinds of values.
const (
	Null Kind = 1 << iota
	Bool
	Numeric
	String
	Array
	Object

	Container = Array | Object
	AnyKind   = Null | Bool | Numeric | String | Container
)

// errUnbalanced means that stored text is damaged in a way that the store's checksums have missed.
var errUnbalanced = errors.New("stored document ends within a value")

// Is reports whether the value has one of the kinds.
func (v Value) Is(kinds Kind) bool { return v.Kind()&kinds != 0 }

// Kind returns the type of the value.
func (v Value) Kind() Kind {
	switch v[0] {
	case '{':
		return Object
	case '[':
		return Array
	case '"':
		return String
	case 't', 'f':
		return Bool
	case 'n':
		return Null
	}
	return Numeric
}

// True reports whether the value is true.
func (v Value) True() bool { return v[0] == 't' }

// Empty reports whether the value is an array or an object without items.
func (v Value) Empty() bool { return v.Is(Container) && closes(v[1]) }

// In ASCII, the brackets and the braces differ in only one bit.
func opens(c byte) bool  { return c|0x20 == '{' }
func closes(c byte) bool { return c|0x20 == '}' }

// valueEnd returns the offset after the value that starts at text[at].
func valueEnd(text []byte, at int) int {
	switch c := text[at]; {
	case c == '"':
		return stringEnd(text, at)
	case !opens(c):
		for at++; at < len(text) && text[at] != ',' && !closes(text[at]); at++ {
		}
		return at
	}
	for depth := 0; at < len(text); at++ {
		switch c := text[at]; {
		case c == '"':
			at = stringEnd(text, at) - 1
		case opens(c):
			depth++
		case closes(c):
			if depth--; depth == 0 {
				return at + 1
			}
		}
	}
	panic(Abort{errUnbalanced})
}

// TrimTrailingText returns the value without the text that follows it.
func (s *Scanner) TrimTrailingText(v Value) Value {
	end := valueEnd(v, 0)
	s.SpendSteps(end + ValueSteps)
	return v[:end]
}

// Items yields the members of an object with their names, or the elements of an array with nil. It yields nothing for
// other values.
func (s *Scanner) Items(v Value) iter.Seq2[Value, Value] {
	return func(yield func(name, item Value) bool) {
		if !v.Is(Container) || v.Empty() {
			return
		}
		for rest := v; !closes(rest[0]); rest = rest[len(s.TrimTrailingText(rest)):] {
			var name Value
			if rest = rest[1:]; v[0] == '{' {
				name = s.TrimTrailingText(rest)
				rest = rest[len(name)+len(":"):]
			}
			if !yield(name, rest) {
				return
			}
		}
	}
}

// Len returns the number of items of an array or an object.
func (s *Scanner) Len(v Value) (n int) {
	for range s.Items(v) {
		n++
	}
	return n
}

// Element returns the element of the array v at index, or nil if there is none.
func (s *Scanner) Element(v Value, index int) Value {
	for _, element := range s.Items(v) {
		if index == 0 {
			return element
		}
		index--
	}
	return nil
}

// Member returns the value of a member, or nil if v is no object with that member. name is a string in its stored form.
func (s *Scanner) Member(v, name Value) Value {
	if v[0] != '{' || v[1] == '}' {
		return nil
	}
	at := 0
	for steps := 0; v[at] != '}'; steps += 2 * ValueSteps {
		start := at + 1
		at = stringEnd(v, start)
		if at-start == len(name) && string(v[start:at]) == string(name) {
			s.SpendSteps(at + steps)
			return v[at+len(":"):]
		}
		if at = valueEnd(v, at+len(":")); v[at] == '}' {
			s.SpendSteps(at + steps)
		}
	}
	return nil
}

// Depth returns the number of arrays and objects that are nested in each other within v, including v.
func (s *Scanner) Depth(v Value) (deepest int) {
	v = s.TrimTrailingText(v)
	for at, depth := 0, 0; at < len(v); at++ {
		switch c := v[at]; {
		case c == '"':
			at = stringEnd(v, at) - 1
		case opens(c):
			depth++
			deepest = max(deepest, depth)
		case closes(c):
			depth--
		}
	}
	return deepest
}

// Equal reports whether two values have the same content. The order of members and the spelling of numbers don't
// matter. As in Redis, an integer never equals a floating-point number.
func (s *Scanner) Equal(a, b Value) bool {
	s.SpendSteps(ValueSteps)
	switch kind := a.Kind(); {
	case kind != b.Kind():
		return false
	case kind == Numeric:
		return s.Number(a) == s.Number(b)
	case bytes.Equal(s.TrimTrailingText(a), s.TrimTrailingText(b)):
		return true
	case kind&Container == 0 || s.Len(a) != s.Len(b):
		return false
	}
	for name, item := range s.Items(a) {
		var other Value
		if name != nil {
			other = s.Member(b, name)
		} else { // b moves on to the bracket or the comma before its next element.
			other = b[1:]
			b = other[len(s.TrimTrailingText(other)):]
		}
		if other == nil || !s.Equal(item, other) {
			return false
		}
	}
	return true
}
