package jsondoc

import (
	"math/big"
	"strconv"
)

// wideSteps is the cost of one calculation with package big.
const wideSteps = 40 * numberSteps

// ExceedsInt64 reports whether v is an integer from 2^63 to 2^64-1. A Number holds such an integer only approximately.
func (s *Scanner) ExceedsInt64(v Value) bool {
	n, err := strconv.ParseUint(string(s.TrimTrailingText(v)), 10, 64)
	return err == nil && n >= 1<<63
}

// CalculateWideInt applies one of the operators + * and ^ to two integers from -2^63 to 2^64-1. It returns the exact
// result, or nil if that is no integer in the same range.
func (s *Scanner) CalculateWideInt(a Value, operator byte, b Value) Value {
	s.SpendSteps(wideSteps)
	var x, y big.Int
	x.SetString(string(s.TrimTrailingText(a)), 10)
	y.SetString(string(s.TrimTrailingText(b)), 10)
	switch {
	case operator == '+':
		x.Add(&x, &y)
	case operator == '*':
		x.Mul(&x, &y)
	case !y.IsUint64() || y.Uint64() > 64:
		return nil
	default:
		x.Exp(&x, &y, nil)
	}
	if !x.IsInt64() && !x.IsUint64() {
		return nil
	}
	return x.Append(Grow(s, []byte(nil), NumberBytesMax), 10)
}
