package jsondoc

import (
	"bytes"
	"cmp"
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// Number is the value of a JSON number. As in Redis, it is an integer if it has neither a fraction nor an exponent, fits
// 64 bits with a sign, and is not -0.
type Number struct {
	Float float64 // Also set for an integer.
	Int   int64
	IsInt bool
}

const (
	// NumberBytesMax exceeds the length of every computed number.
	NumberBytesMax = 32
	// numberSteps is the cost of parsing or printing a number.
	numberSteps = 24
)

// Int returns the integer n.
func Int(n int64) Number { return Number{float64(n), n, true} }

// Number returns the value of v, which must be a number.
func (s *Scanner) Number(v Value) Number {
	v = s.TrimTrailingText(v)
	s.SpendSteps(numberSteps)
	if whole(v) {
		if n, err := strconv.ParseInt(string(v), 10, 64); err == nil {
			return Int(n)
		}
	}
	if len(v) > NumberBytesMax || bytes.ContainsAny(v, "eE") {
		s.SpendSteps(8 * numberSteps) // Such a number may need arithmetic of arbitrary precision.
	}
	f, _ := s.parseFloat(v) // Compact has checked it.
	return Number{Float: f}
}

func (s *Scanner) parseFloat(text []byte) (float64, error) {
	f, err := strconv.ParseFloat(string(text), 64)
	if math.Abs(f) < work.NormalMin && bytes.ContainsAny(text, "123456789") {
		s.Work.Spend(work.Subnormal)
	}
	return f, err
}

func whole(number Value) bool { return !bytes.ContainsAny(number, ".eE") && string(number) != "-0" }

// TypeName returns the reply of JSON.TYPE. Unlike arithmetic, it counts numbers up to 2^64-1 as integers.
func (s *Scanner) TypeName(v Value) string {
	switch v.Kind() {
	case Null:
		return "null"
	case Bool:
		return "boolean"
	case String:
		return "string"
	case Array:
		return "array"
	case Object:
		return "object"
	}
	if _, err := strconv.ParseUint(string(s.TrimTrailingText(v)), 10, 64); err == nil || s.Number(v).IsInt {
		return "integer"
	}
	return "number"
}

// Finite reports whether JSON can represent the number.
func (n Number) Finite() bool { return !math.IsInf(n.Float, 0) && !math.IsNaN(n.Float) }

// Compare returns -1, 0 or 1. An integer and a floating-point number are compared as floating-point numbers.
func (n Number) Compare(other Number) int {
	if n.IsInt && other.IsInt {
		return cmp.Compare(n.Int, other.Int)
	}
	return cmp.Compare(n.Float, other.Float)
}

// Calculate applies one of the operators + - * / % and ^ (power). The result is an integer if both operands are, except
// for a division and for a result that no int64 can hold.
func Calculate(a Number, operator byte, b Number) Number {
	var f float64
	n, exact := int64(0), false
	switch x, y := a.Int, b.Int; operator {
	case '+':
		f, n, exact = a.Float+b.Float, x+y, (x+y > x) == (y > 0)
	case '-':
		f, n, exact = a.Float-b.Float, x-y, (x-y < x) == (y > 0)
	case '*':
		f = a.Float * b.Float
		n, exact = multiply(x, y)
	case '/':
		f = a.Float / b.Float
	case '%':
		if f, exact = math.Mod(a.Float, b.Float), y != 0; exact {
			n = x % y
		}
	case '^':
		f = math.Pow(a.Float, b.Float)
		n, exact = power(x, y)
	}
	if exact && a.IsInt && b.IsInt {
		return Int(n)
	}
	return Number{Float: f}
}

func multiply(x, y int64) (n int64, exact bool) {
	n = x * y
	return n, x == 0 || n/x == y && (x != -1 || y != math.MinInt64)
}

func power(x, y int64) (n int64, exact bool) {
	if y < 0 || y > math.MaxUint32 {
		return 0, false
	}
	if y > 64 { // Only the powers of -1, 0 and 1 are small enough, and they alternate.
		y = 64 + y%2
	}
	for n, exact = 1, true; y > 0 && exact; y-- {
		n, exact = multiply(n, x)
	}
	return n, exact
}

// AppendNumber appends a finite number.
func (s *Scanner) AppendNumber(dst []byte, n Number) []byte {
	s.SpendSteps(numberSteps)
	if dst = Grow(s, dst, NumberBytesMax); n.IsInt {
		return strconv.AppendInt(dst, n.Int, 10)
	}
	return AppendFloat(dst, n.Float, 64)
}

// AppendFloat appends a finite number as Redis prints it: with the fewest digits that identify it among the floats of
// bitSize bits (32 or 64), and always with a decimal point or an exponent, as in 3.0, 0.00001, 1e-6 and 1.5e16.
func AppendFloat(dst []byte, f float64, bitSize int) []byte {
	least, limit := 1e-5, 1e16
	if bitSize == 32 {
		least, limit = float64(float32(1e-6)), float64(float32(1e13))
	}
	start := len(dst)
	if abs := math.Abs(f); abs == 0 || least <= abs && abs < limit {
		dst = strconv.AppendFloat(dst, f, 'f', -1, bitSize)
		if bytes.IndexByte(dst[start:], '.') < 0 {
			dst = append(dst, ".0"...)
		}
		return dst
	}
	dst = strconv.AppendFloat(dst, f, 'e', -1, bitSize)
	digits := bytes.LastIndexByte(dst, 'e') + 1
	exponent, _ := strconv.Atoi(string(dst[digits:])) // Go prints a plus sign and leading zeros, and Redis doesn't.
	return strconv.AppendInt(dst[:digits], int64(exponent), 10)
}
