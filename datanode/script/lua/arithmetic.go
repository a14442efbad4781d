package lua

import "math"

// compute performs arithmetic on two numbers, exactly as the interpreter loop does.
func compute(op operation, x, y float64) float64 {
	switch op {
	case opAdd:
		return x + y
	case opSub:
		return x - y
	case opMul:
		return x * y
	case opDiv:
		return x / y
	case opMod:
		return modulo(x, y)
	}
	return power(x, y)
}

// negativeNaN gives a NaN result the sign that it has on x86. If x or y is a NaN, the result has that operand's sign.
// If the operation is undefined for them, the result is a negative NaN, which C prints as "-nan".
func negativeNaN(result, x, y float64) float64 {
	if result == result {
		return result
	}
	if x != x || y != y {
		return x + y
	}
	return math.Copysign(result, -1)
}

// modulo returns a remainder with the sign of y. The conversion prevents a fused multiply-add, which would round
// differently.
func modulo(x, y float64) float64 { return x - float64(math.Floor(x/y)*y) }

// quickModulo is the fast path of modulo, small enough to be inlined.
func quickModulo(x, y float64) (r float64, ok bool) {
	q := x / y
	whole := int64(q) // If q is NaN or out of range, this depends on the processor, and ok is false.
	floor := float64(whole)
	if floor > q {
		floor--
	}
	return x - float64(floor*y), x != 0 && q*q < 0x1p124
}
