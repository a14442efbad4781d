package lua

import (
	"math"
	"strconv"
	"strings"
)

const numberTextMax = 32 // bytes

// appendNumber writes a number as C's "%.14g" does, which is how Lua 5.1 makes text of numbers.
func appendNumber(to []byte, f float64) []byte {
	if i := int64(f); float64(i) == f && i > -1e14 && i < 1e14 && (i != 0 || !math.Signbit(f)) {
		return strconv.AppendInt(to, i, 10)
	}
	switch {
	case f != f:
		if math.Signbit(f) {
			return append(to, "-nan"...)
		}
		return append(to, "nan"...)
	case math.IsInf(f, 1):
		return append(to, "inf"...)
	case math.IsInf(f, -1):
		return append(to, "-inf"...)
	}
	return strconv.AppendFloat(to, f, 'g', 14, 64)
}

// ToNumber converts a number or a numeric string to a float64.
func ToNumber(v Value) (float64, bool) {
	if v.isNumber() {
		return v.float(), true
	}
	if v.bits != tagString {
		return 0, false
	}
	return parseNumber(v.text())
}

// ToString returns the text of a string or a number.
func ToString(v Value) (string, bool) {
	if v.bits == tagString {
		return v.text(), true
	}
	if !v.isNumber() {
		return "", false
	}
	return string(appendNumber(make([]byte, 0, numberTextMax), v.float())), true
}

const spaces = " \t\n\v\f\r"

// parseNumber parses a number as C's strtod does: decimal, hexadecimal, "inf" or "nan", with optional white space
// around it. As in C Lua, everything after a zero byte is ignored.
func parseNumber(text string) (float64, bool) {
	text = strings.Trim(beforeZero(text), spaces)
	if text == "" || len(text) > 1 && text[len(text)-1] == '_' {
		return 0, false
	}
	if n := len(text); n < 16 { // a short whole number, by far the most frequent
		i := 0
		for _, c := range []byte(text) {
			if c < '0' || c > '9' {
				i = -1
				break
			}
			i = i*10 + int(c-'0')
		}
		if i >= 0 {
			return float64(i), true
		}
	}
	if strings.IndexByte(text, '_') >= 0 { // strconv accepts digit separators, but C doesn't.
		return 0, false
	}
	unsigned := strings.TrimLeft(text, "+-")
	if len(text)-len(unsigned) > 1 {
		return 0, false
	}
	if len(unsigned) > 1 && unsigned[0] == '0' && unsigned[1]|0x20 == 'x' {
		return parseHex(text, unsigned[2:])
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil && !math.IsInf(f, 0) {
		if len(unsigned) == 3 && strings.EqualFold(unsigned, "nan") {
			return math.Copysign(math.NaN(), float64(1-2*strings.Count(text, "-"))), true
		}
		return 0, false
	}
	return f, true
}

// extremeSteps is the cost of converting a number near the limits of float64, for which strconv uses arbitrary precision.
const extremeSteps = 5000

// parseNumber is like the function parseNumber, but charges steps.
func (s *State) parseNumber(text string) (float64, bool) {
	s.steps -= len(text) >> 2
	f, ok := parseNumber(text)
	extreme := math.Abs(f) < 0x1p-1022 || math.IsInf(f, 0)
	if ok && extreme && strings.ContainsAny(text, "123456789") {
		s.steps -= extremeSteps
	}
	return f, ok
}

// parseInteger parses an integer as C's strtoul does: a negative number wraps around, and overflow gives the maximum
// value.
func parseInteger(text string, base uint64) (uint64, bool) {
	text = strings.Trim(beforeZero(text), spaces)
	minus := strings.HasPrefix(text, "-")
	if minus || strings.HasPrefix(text, "+") {
		text = text[1:]
	}
	if base == 16 && len(text) > 2 && text[0] == '0' && text[1]|0x20 == 'x' {
		text = text[2:]
	}
	var n uint64
	over := false
	for _, c := range []byte(text) {
		digit := uint64(99)
		if isDigit(c) {
			digit = uint64(c - '0')
		} else if isLetter(c) && c != '_' {
			digit = uint64(c|0x20-'a') + 10
		}
		if digit >= base {
			return 0, false
		}
		over = over || n > (math.MaxUint64-digit)/base
		n = n*base + digit
	}
	if over {
		return math.MaxUint64, text != ""
	}
	if minus {
		n = -n
	}
	return n, text != ""
}

// parseHex reads what follows "0x": digits, with an optional fraction and binary exponent.
func parseHex(text, digits string) (float64, bool) {
	if !strings.ContainsAny(digits, "pP") {
		text += "p0" // strconv requires an exponent.
	}
	f, err := strconv.ParseFloat(text, 64)
	return f, err == nil || math.IsInf(f, 0)
}
