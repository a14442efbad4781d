package datatype

import (
	"bytes"
	"errors"
	"math"
	"strconv"
	"unsafe"
)

// ParseInt reads a decimal integer of 64 bits exactly as Redis does: no sign but '-', no leading zeros, no
// spaces, and not "-0". It reports whether b is one. It does not allocate.
func ParseInt(b []byte) (int64, bool) {
	if len(b) == 0 || len(b) > 20 {
		return 0, false
	}
	negative := b[0] == '-'
	digits := b
	if negative {
		digits = b[1:]
	}
	if len(digits) == 1 && digits[0] == '0' {
		return 0, !negative
	}
	if len(digits) == 0 || digits[0] < '1' || digits[0] > '9' {
		return 0, false
	}
	var v uint64
	for _, c := range digits {
		if c < '0' || c > '9' || v > math.MaxUint64/10 {
			return 0, false
		}
		next := v*10 + uint64(c-'0')
		if next < v*10 {
			return 0, false
		}
		v = next
	}
	if negative {
		if v > 1<<63 {
			return 0, false
		}
		return -int64(v), true // -(1<<63) wraps onto itself
	}
	return int64(v), v <= math.MaxInt64
}

// ParseFloat parses a number as Redis does with strtod. It accepts decimal and hexadecimal numbers, and "inf" or
// "infinity" with any sign and case. It rejects NaN, leading space, overflow, and underflow to zero. It only allocates
// for hexadecimal or invalid input.
func ParseFloat(b []byte) (float64, bool) {
	f, fits, ok := parseFloat(b)
	return f, fits && ok
}

// parseFloat is ParseFloat where an overflow is infinity and an underflow zero; fits is false for those.
func parseFloat(b []byte) (f float64, fits, ok bool) {
	if n, ok := ParseInt(b); ok && n > -1<<53 && n < 1<<53 {
		return float64(n), true, true
	}
	s, ok := floatText(b)
	if !ok {
		return 0, false, false
	}
	f, err := strconv.ParseFloat(s, 64)
	overflow := errors.Is(err, strconv.ErrRange)
	if (err != nil && !overflow) || f != f {
		return 0, false, false
	}
	return f, !overflow && (f != 0 || !hasNonZeroDigit(b)), true
}

// parseBound parses a range bound as leniently as Redis, which passes a C string to strtod. It ignores leading white
// space and anything after a zero byte, accepts overflow and underflow, and reads an empty string as 0.
func parseBound(b []byte) (f float64, fits, ok bool) {
	if b = cString(b); len(b) == 0 {
		return 0, true, true
	}
	return parseFloat(bytes.TrimLeft(b, " \t\n\v\f\r"))
}

// ParseLoose parses a number as SORT parses its weights. It is like parseBound, but rejects overflow and underflow.
func ParseLoose(b []byte) (float64, bool) {
	f, fits, ok := parseBound(b)
	return f, fits && ok
}

// floatText converts a number from strtod's syntax to strconv's. It adds the exponent that Go requires in a hexadecimal
// number, and rejects underscores, which only Go accepts.
func floatText(b []byte) (string, bool) {
	if len(b) == 0 {
		return "", false
	}
	hex, exponent := false, false
	for i, c := range b {
		switch {
		case c == '_':
			return "", false
		case c == 'x' || c == 'X':
			hex = true
			if i+1 == len(b) { // "0x": strtod reads the 0 and stops
				return "", false
			}
		case c == 'p' || c == 'P':
			exponent = true
		}
	}
	s := unsafe.String(unsafe.SliceData(b), len(b))
	if hex && !exponent {
		s += "p0"
	}
	return s, true
}

// hasNonZeroDigit reports whether the mantissa of a number has a digit other than 0.
func hasNonZeroDigit(b []byte) bool {
	hex := false
	for _, c := range b {
		switch {
		case c == 'x' || c == 'X':
			hex = true
		case c == 'p' || c == 'P', !hex && (c == 'e' || c == 'E'):
			return false
		case c >= '1' && c <= '9', hex && (c >= 'a' && c <= 'f' || c >= 'A' && c <= 'F'):
			return true
		}
	}
	return false
}
