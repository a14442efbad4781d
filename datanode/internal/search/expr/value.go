package expr

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"unsafe"
)

// Kind is the type of a Value.
type Kind uint8

// The kinds of values.
const (
	KindMissing Kind = iota // The row has no such field. Only the function exists accepts it.
	KindNull
	KindNumber
	KindString
	KindList
)

// ValueBytes is the size of a Value, without the string or list that it refers to.
const ValueBytes = int(unsafe.Sizeof(Value{}))

// Value is an immutable value of a field or an expression. The zero Value is missing.
type Value struct {
	kind    Kind
	boolean bool // The value is from JSONBoolean.
	number  float64
	text    string
	list    *[]Value // A pointer keeps the other kinds small.
}

// Null returns the null value.
func Null() Value { return Value{kind: KindNull} }

// Number returns x as a value.
func Number(x float64) Value { return Value{kind: KindNumber, number: x} }

// String returns s as a value.
func String(s string) Value { return Value{kind: KindString, text: s} }

// List returns a list of the elements, without copying them.
func List(elements []Value) Value { return Value{kind: KindList, list: &elements} }

// Bool returns the number 1 or 0.
func Bool(b bool) Value {
	if b {
		return Number(1)
	}
	return Number(0)
}

// JSONBoolean returns the string "true" or "false", which also counts as the number 1 or 0.
func JSONBoolean(b bool) Value {
	return Value{kind: KindString, boolean: true, number: Bool(b).number, text: strconv.FormatBool(b)}
}

// Kind returns the value's type.
func (v Value) Kind() Kind { return v.kind }

// IsNull reports whether the value is null or missing.
func (v Value) IsNull() bool { return v.kind <= KindNull }

// IsTrue reports whether the value is a number other than 0, or a string or list that isn't empty.
func (v Value) IsTrue() bool {
	if v.boolean {
		return v.number != 0
	}
	return v.number != 0 || v.text != "" || len(v.Elements()) > 0
}

// Elements returns the elements of a list, and nil for other kinds.
func (v Value) Elements() []Value {
	if v.list == nil {
		return nil
	}
	return *v.list
}

// Float returns the value of a number, or of a string that spells one.
func (v Value) Float() (float64, bool) {
	const spellingBytesMax = 1024
	if v.boolean {
		return v.number, true
	}
	if v.kind != KindString {
		return v.number, v.kind == KindNumber
	}
	if len(v.text) > spellingBytesMax || strings.ContainsAny(v.text, "_xX") {
		return 0, false
	}
	x, err := strconv.ParseFloat(v.text, 64)
	return x, err == nil
}

// Text returns a string, or the digits of a number. As in Redis, a fraction has 12 significant digits, and other kinds are empty.
func (v Value) Text() string {
	switch x := v.number; {
	case v.kind != KindNumber:
		return v.text
	case math.IsNaN(x):
		return "nan"
	case math.IsInf(x, 1):
		return "inf"
	case math.IsInf(x, -1):
		return "-inf"
	case x == math.Trunc(x) && -1<<63 <= x && x < 1<<63:
		return strconv.FormatInt(int64(x), 10)
	default:
		return strconv.FormatFloat(x, 'g', 12, 64)
	}
}

// Size returns the bytes of memory that the values keep alive. A shared string or list is counted each time.
func Size(values ...Value) int {
	n := len(values) * ValueBytes
	for _, v := range values {
		n += len(v.text)
		if v.list != nil {
			n += Size(*v.list...)
		}
	}
	return n
}

// Compare orders two values. Null is the smallest, and lists are ordered by their first elements. A value that is compared with a
// number is converted to one. If that is impossible, ok is false, and the number comes first.
func Compare(a, b Value) (order int, ok bool) {
	switch {
	case a.IsNull() || b.IsNull():
		return cmp.Compare(a.kind, b.kind), true
	case a.kind == KindNumber || b.kind == KindNumber:
		x, okA := a.Float()
		y, okB := b.Float()
		if !okA || !okB {
			return cmp.Compare(a.kind, b.kind), false
		}
		return cmp.Compare(x, y), true
	case a.kind == KindList && b.kind == KindList:
		x, y := *a.list, *b.list
		if len(x) == 0 || len(y) == 0 {
			return cmp.Compare(len(x), len(y)), true
		}
		return Compare(x[0], y[0])
	}
	return strings.Compare(a.text, b.text), true
}
