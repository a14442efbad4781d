package datatype

import (
	"math"
	"math/big"
)

// Redis computes INCRBYFLOAT and HINCRBYFLOAT in x87 long doubles, and prints 17 decimal places. So 10.5 + 0.1 gives
// 10.6, where a float64 would give 10.59999999999999964. A big.Float with a 64-bit mantissa gives the same results as
// Redis.
const (
	longDoublePrecision = 64
	longDoubleMaxExp    = 16384
	longDoubleMinExp    = -16445
	longDoubleMaxChars  = 5 * 1024
	longDoubleDecimals  = 17
)

// FloatSum adds two decimal texts and appends the sum as Redis prints it. The value may be absent (nil: 0).
// It returns ErrNotFloat if one of them isn't a number, and ErrNaN if the sum isn't finite.
func FloatSum(dst, value, increment []byte) ([]byte, error) {
	a, ok := new(big.Float).SetPrec(longDoublePrecision), true
	if value != nil {
		a, ok = parseLongDouble(value)
	}
	if !ok {
		return dst, ErrNotFloat
	}
	b, ok := parseLongDouble(increment)
	if !ok {
		return dst, ErrNotFloat
	}
	if a.IsInf() || b.IsInf() {
		return dst, ErrNaN
	}
	sum := new(big.Float).SetPrec(longDoublePrecision).Add(a, b)
	if sum.MantExp(nil) > longDoubleMaxExp {
		return dst, ErrNaN
	}
	return appendLongDouble(dst, sum), nil
}

// ValidLongDouble reports whether the float commands take b as an increment.
func ValidLongDouble(b []byte) bool {
	_, ok := parseLongDouble(b)
	return ok
}

func parseLongDouble(b []byte) (*big.Float, bool) {
	f := new(big.Float).SetPrec(longDoublePrecision)
	if n, ok := ParseInt(b); ok {
		return f.SetInt64(n), true
	}
	if len(b) >= longDoubleMaxChars {
		return nil, false
	}
	s, ok := floatText(b)
	if !ok {
		return nil, false
	}
	switch g, inf := ParseFloat(b); {
	case inf && math.IsInf(g, 0):
		return f.SetInf(g < 0), true
	case !decimalOrHex(b):
		return nil, false
	}
	if _, _, err := f.Parse(s, 0); err != nil {
		return nil, false
	}
	exp := f.MantExp(nil)
	if f.IsInf() || exp > longDoubleMaxExp || exp < longDoubleMinExp || f.Sign() == 0 && hasNonZeroDigit(b) {
		return nil, false
	}
	return f, true
}

// decimalOrHex reports whether b is written in decimal or hexadecimal. big.Float also accepts binary and octal
// prefixes, which strtod doesn't.
func decimalOrHex(b []byte) bool {
	if b[0] == '+' || b[0] == '-' {
		b = b[1:]
	}
	if len(b) == 0 {
		return false
	}
	if len(b) > 1 && b[0] == '0' && (b[1] == 'x' || b[1] == 'X') {
		return len(b) > 2
	}
	for _, c := range b {
		if (c < '0' || c > '9') && c != '.' && c != 'e' && c != 'E' && c != '+' && c != '-' {
			return false
		}
	}
	return true
}

func appendLongDouble(dst []byte, f *big.Float) []byte {
	start := len(dst)
	dst = f.Append(dst, 'f', longDoubleDecimals)
	end := len(dst)
	for dst[end-1] == '0' {
		end--
	}
	if dst[end-1] == '.' {
		end--
	}
	if string(dst[start:end]) == "-0" {
		return append(dst[:start], '0')
	}
	return dst[:end]
}
