package lua

import (
	"math"
	"unsafe"
)

// This file has all of the package's unsafe code. A Value must be small and hold a number without allocating. An
// interface would allocate for each number (with gopher-lua, a loop of a million additions took 24 times as long as in
// C Lua), and a struct with a field per type takes at least 24 bytes. Here a Value is 16 bytes, and a string is one
// allocation: a header followed by the bytes.
//
// Invariants: ref is nil for nil, booleans and numbers, and otherwise points to the type that the tag names. Only this
// file creates Values with a ref, or converts a ref to a typed pointer.

// Value is any Lua value. The zero Value is nil. Values are passed by value, and compared with RawEqual, never with ==.
//
// A Value with parts of its own (a table, function, thread, or a string that isn't from a compiled function) belongs to the State
// that it was made with.
type Value struct {
	bits uint64 // a tag, or the inverted bits of a number
	ref  unsafe.Pointer
}

// The tags are the inverted bits of NaNs that arithmetic never produces, so a single comparison (bits > tagLast)
// identifies a number.
const (
	tagNil uint64 = iota
	tagFalse
	tagTrue
	tagString
	tagTable
	tagClosure
	tagGo
	tagUserdata
	tagThread
	tagLast = 15
)

// Kind is the type of a Value as Lua's type() knows it.
type Kind uint8

// The kinds of values.
const (
	KindNil Kind = iota
	KindBoolean
	KindNumber
	KindString
	KindTable
	KindFunction
	KindUserdata
	KindThread
)

var kindNames = [...]string{"nil", "boolean", "number", "string", "table", "function", "userdata", "thread"}

func (k Kind) String() string { return kindNames[k] }

var kindOfTag = [tagLast + 1]Kind{
	KindNil, KindBoolean, KindBoolean, KindString, KindTable, KindFunction, KindFunction, KindUserdata, KindThread,
}

// The values nil, true and false.
var (
	Nil   = Value{}
	True  = Value{bits: tagTrue}
	False = Value{bits: tagFalse}
)

// Number returns a number.
func Number(f float64) Value {
	if f != f { // Normalize a NaN so that it can't be mistaken for a tag. Keep the sign, which Lua prints.
		f = math.Float64frombits(math.Float64bits(f)&(1<<63) | 0x7ff8<<48)
	}
	return Value{bits: ^math.Float64bits(f)}
}

// Bool returns true or false.
func Bool(b bool) Value {
	if b {
		return True
	}
	return False
}

// Kind returns what type() says.
func (v Value) Kind() Kind {
	if v.bits > tagLast {
		return KindNumber
	}
	return kindOfTag[v.bits]
}

// IsNil reports whether v is nil.
func (v Value) IsNil() bool { return v.bits == tagNil }

// IsTruthy reports whether v counts as true in a condition, as everything but nil and false does.
func (v Value) IsTruthy() bool { return v.bits > tagFalse }

// AsNumber returns v's value if v is a number. It doesn't convert strings; see ToNumber.
func (v Value) AsNumber() (f float64, ok bool) { return v.float(), v.isNumber() }

// AsString returns v's text, without copying, if v is a string. It doesn't convert numbers; see ToString.
func (v Value) AsString() (text string, ok bool) {
	if v.bits != tagString {
		return "", false
	}
	return v.text(), true
}

// AsTable returns the table that v is, or nil.
func (v Value) AsTable() *Table {
	if v.bits != tagTable {
		return nil
	}
	return (*Table)(v.ref)
}

// AsUserdata returns the userdata that v is, or nil.
func (v Value) AsUserdata() *Userdata {
	if v.bits != tagUserdata {
		return nil
	}
	return (*Userdata)(v.ref)
}

func (v Value) isNumber() bool { return v.bits > tagLast }
func (v Value) float() float64 { return math.Float64frombits(^v.bits) }

// number is like Number, but skips the NaN check. It is for results of arithmetic, which never collide with a tag.
func number(f float64) Value { return Value{bits: ^math.Float64bits(f)} }

// setNumber stores a number in v. It writes ref only if necessary, which avoids a GC write barrier when v already held
// a number.
func (v *Value) setNumber(f float64) {
	v.bits = ^math.Float64bits(f)
	if v.ref != nil {
		v.ref = nil
	}
}

func (v Value) table() *Table       { return (*Table)(v.ref) }
func (v Value) closure() *closure   { return (*closure)(v.ref) }
func (v Value) function() *function { return (*function)(v.ref) }
func (v Value) thread() *thread     { return (*thread)(v.ref) }
func (v Value) str() *str           { return (*str)(v.ref) }
func (v Value) userdata() *Userdata { return (*Userdata)(v.ref) }

// Value returns t as a value.
func (t *Table) Value() Value { return Value{tagTable, unsafe.Pointer(t)} }

// Value returns u as a value.
func (u *Userdata) Value() Value { return Value{tagUserdata, unsafe.Pointer(u)} }

func (c *closure) value() Value  { return Value{tagClosure, unsafe.Pointer(c)} }
func (f *function) value() Value { return Value{tagGo, unsafe.Pointer(f)} }
func (s *str) value() Value      { return Value{tagString, unsafe.Pointer(s)} }
func (t *thread) value() Value   { return Value{tagThread, unsafe.Pointer(t)} }

// str is the header of a string. The bytes follow in the same allocation, which has no pointers for the garbage
// collector to scan.
type str struct {
	len    uint32
	hash   uint32 // 0: not computed yet
	mark   uint32 // number of the last heap walk that visited the string
	shared uint32 // 1 for a constant that states share: its hash is precomputed, and it is never written
}

const strHead = int(unsafe.Sizeof(str{}))

// StringMax is the most bytes that a string can have.
const StringMax = math.MaxInt32

// allocString allocates a string of n zero bytes, and returns the bytes for the caller to fill before it uses the
// value. At least one spare byte follows, so that even an empty string's data pointer is within the allocation.
func allocString(n int) (Value, []byte) {
	words := make([]uint64, (strHead+n+8)/8)
	p := unsafe.Pointer(unsafe.SliceData(words))
	(*str)(p).len = uint32(n)
	return Value{tagString, p}, unsafe.Slice((*byte)(unsafe.Add(p, strHead)), n)[:n:n]
}

func (s *str) text() string {
	return unsafe.String((*byte)(unsafe.Add(unsafe.Pointer(s), strHead)), int(s.len))
}

func (v Value) text() string { return v.str().text() }

// viewBytes returns b as a string without copying. The string is valid only while b is not modified.
func viewBytes(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
