package jsondoc

import "math"

// Precision is a floating-point format to which the option FPHA of JSON.SET rounds arrays of numbers.
type Precision uint8

// The formats. BF16 is bfloat16, and the others are those of IEEE 754.
const (
	FP16 Precision = iota + 1
	BF16
	FP32
	FP64
)

// RangeError means that a number is too large for a Precision.
type RangeError struct{ Precision Precision }

func (e RangeError) Error() string {
	return "value out of range for " + [...]string{FP16: "F16", BF16: "BF16", FP32: "F32", FP64: "F64"}[e.Precision]
}

// Round returns the nearest number of the format, which is infinite if f is too large.
func (p Precision) Round(f float64) float64 {
	bits, least, most := 11, -13, 16 // The significand's bits, and the range of math.Frexp's exponent for normal numbers.
	switch p {
	case FP64:
		return f
	case FP32:
		bits, least, most = 24, -125, 128
	case BF16:
		bits, least, most = 8, -125, 128
		f = math.Float64frombits(math.Float64bits(f) &^ math.MaxUint32) // Redis' conversion ignores these bits.
	}
	_, exponent := math.Frexp(f)
	unit := max(exponent, least) - bits
	if f = math.Ldexp(math.RoundToEven(math.Ldexp(f, -unit)), unit); math.Abs(f) >= math.Ldexp(1, most) {
		return math.Inf(1)
	}
	return f
}

// ShortestDecimal returns what Redis prints for a number of the format FP16 or BF16: the number with the fewest decimal digits
// that is rounded to f. An integer is kept.
func (p Precision) ShortestDecimal(f float64) float64 {
	if f == math.Trunc(f) || math.IsNaN(f) {
		return f
	}
	magnitude := int(math.Floor(math.Log10(math.Abs(f))))
	for digits := 1; digits <= 5; digits++ {
		scale := math.Pow10(digits - 1 - magnitude)
		if short := math.Round(f*scale) / scale; p.Round(short) == f {
			return short
		}
	}
	return f
}

// AppendRounded appends v, with the elements of each array that has only numbers rounded to p. It panics with a
// RangeError in an Abort if one of them is too large.
func (s *Scanner) AppendRounded(dst []byte, v Value, p Precision) []byte {
	if !v.Is(Container) {
		return s.Append(dst, s.TrimTrailingText(v))
	}
	numeric := v.Is(Array)
	for _, item := range s.Items(v) {
		if numeric = numeric && item.Is(Numeric); !numeric {
			break
		}
	}
	dst = s.AppendByte(dst, v[0])
	for name, item := range s.Items(v) {
		if dst = s.AppendItem(dst, name, nil); !numeric {
			dst = s.AppendRounded(dst, item, p)
			continue
		}
		f := p.Round(s.Number(item).Float)
		switch dst = Grow(s, dst, NumberBytesMax); {
		case math.IsInf(f, 0):
			panic(Abort{RangeError{p}})
		case p == FP64:
			dst = AppendFloat(dst, f, 64)
		case p == FP32:
			dst = AppendFloat(dst, f, 32)
		default:
			s.SpendSteps(4 * numberSteps)
			dst = AppendFloat(dst, p.ShortestDecimal(f), 64)
		}
	}
	return s.AppendByte(dst, v[0]+'}'-'{') // Brackets are as far apart in ASCII as braces.
}
