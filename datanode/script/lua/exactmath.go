package lua

import "math"

// Go's Pow, Exp and Log can be wrong in the last digits, which scripts notice, for example when they compute decaying
// scores: 0.97^70 differs from C's result in the 15th digit. The functions in this file are exact except for the final
// rounding, as C's nearly always are. They use double-double arithmetic.

// pair is a double-double: the sum of a high part and a low part that is below the high part's precision.
type pair struct{ high, low float64 }

// ln2 is the logarithm of 2.
var ln2 = pair{0x1.62e42fefa39efp-1, 0x1.abc9e3b39803fp-56}

func (a pair) plus(b pair) pair {
	sum := a.high + b.high
	part := sum - a.high
	lost := (a.high - (sum - part)) + (b.high - part) + (a.low + b.low)
	high := sum + lost
	return pair{high, lost - (high - sum)}
}

// times needs each product to be rounded. Conversions to float64, here and in exp, prevent fused multiply-adds.
func (a pair) times(b pair) pair {
	p := float64(a.high * b.high)
	lost := math.FMA(a.high, b.high, -p) + (float64(a.high*b.low) + float64(a.low*b.high))
	high := p + lost
	return pair{high, lost - (high - p)}
}

// roots[i] is 2^(i/16).
var roots = [16]pair{
	{0x1p0, 0}, {0x1.0b5586cf9890fp0, 0x1.8a62e4adc610bp-54}, {0x1.172b83c7d517bp0, -0x1.19041b9d78a76p-55},
	{0x1.2387a6e756238p0, 0x1.9b07eb6c70573p-54}, {0x1.306fe0a31b715p0, 0x1.6f46ad23182e4p-55}, {0x1.3dea64c123422p0, 0x1.ada0911f09ebcp-55},
	{0x1.4bfdad5362a27p0, 0x1.d4397afec42e2p-56}, {0x1.5ab07dd485429p0, 0x1.6324c054647adp-54}, {0x1.6a09e667f3bcdp0, -0x1.bdd3413b26456p-54},
	{0x1.7a11473eb0187p0, -0x1.41577ee04992fp-55}, {0x1.8ace5422aa0dbp0, 0x1.6e9f156864b27p-54}, {0x1.9c49182a3f09p0, 0x1.c7c46b071f2bep-56},
	{0x1.ae89f995ad3adp0, 0x1.7a1cd345dcc81p-54}, {0x1.c199bdd85529cp0, 0x1.11065895048ddp-55}, {0x1.d5818dcfba487p0, 0x1.2ed02d75b3707p-55},
	{0x1.ea4afa2a490dap0, -0x1.e9c23179c2893p-54},
}

// exp returns m and k such that e^a = m * 2^k, with m roughly between 1 and 2.
func (a pair) exp() (pair, int) {
	n := math.Round(a.high * (16 / math.Ln2))
	a = a.plus(ln2.times(pair{-n / 16, 0}))
	// The remainder has a short Taylor series, and only its first terms need full precision.
	square := a.times(a)
	x, rest := a.high, 1.0/3628800
	for _, c := range [...]float64{1.0 / 362880, 1.0 / 40320, 1.0 / 5040, 1.0 / 720, 1.0 / 120, 1.0 / 24, 1.0 / 6} {
		rest = float64(rest*x) + c
	}
	root := roots[int(n)&15]
	p := a.plus(pair{square.high / 2, square.low/2 + float64(rest*x*x*x)})
	return root.plus(root.times(p)), int(n) >> 4
}

// logarithm returns the natural logarithm of a positive number.
func logarithm(x float64) pair {
	fraction, exponent := math.Frexp(x)
	if fraction < math.Sqrt2/2 {
		fraction *= 2
		exponent--
	}
	// One Newton step: if l approximates the logarithm, l + x/e^l - 1 has twice as many correct digits.
	l := pair{math.Log(fraction), 0}
	inverse, k := pair{-l.high, 0}.exp()
	scale := math.Ldexp(1, k)
	quotient := inverse.times(pair{fraction * scale, 0})
	return ln2.times(pair{float64(exponent), 0}).plus(l.plus(quotient.plus(pair{-1, 0})))
}

func exponential(x float64) float64 {
	if !(math.Abs(x) < 700) {
		return math.Exp(x)
	}
	p, k := pair{x, 0}.exp()
	return math.Ldexp(p.high, k)
}

func naturalLogarithm(x float64) float64 {
	if !(x > 0 && x <= math.MaxFloat64) || x == 1 {
		return negativeNaN(math.Log(x), x, x)
	}
	return logarithm(x).high
}

// decimalLogarithm reproduces C's log10, which is not correctly rounded.
func decimalLogarithm(x float64) float64 {
	if x != x {
		return x
	}
	if !(x > 0 && x <= math.MaxFloat64) {
		return math.Log10(x)
	}
	const high, low = 0x1.34413509f6p-2, 0x1.9fef311f12b36p-42 // log10(2), split into two parts
	fraction, exponent := math.Frexp(x)
	fraction *= 2
	if exponent--; exponent < 0 {
		fraction /= 2
		exponent++
	}
	n := float64(exponent)
	return float64(n*high) + (float64(n*low) + float64(1/math.Ln10*naturalLogarithm(fraction)))
}

func power(x, y float64) float64 {
	if y == 2 {
		return x * x
	}
	size := math.Abs(x)
	if !(size > 0 && size <= math.MaxFloat64 && math.Abs(y) <= math.MaxFloat64) || y == 0 || size == 1 || x < 0 && y != math.Trunc(y) {
		return specialPower(x, y)
	}
	if y == 0.5 {
		return math.Sqrt(x)
	}
	if n := int(y); n > 0 && n <= 64 && float64(n) == y {
		if r := wholePower(x, n); math.Abs(r) >= 0x1p-900 && math.Abs(r) <= math.MaxFloat64 {
			return r
		}
	}
	exponent := logarithm(size).times(pair{y, 0})
	if math.Abs(exponent.high) > 700 {
		return math.Pow(x, y)
	}
	p, k := exponent.exp()
	result := math.Ldexp(p.high, k)
	if x < 0 && isOdd(y) {
		return -result
	}
	return result
}

// wholePower is the fast path for small integer exponents.
func wholePower(x float64, n int) float64 {
	for result, base := (pair{1, 0}), (pair{x, 0}); ; base = base.times(base) {
		if n&1 != 0 {
			result = result.times(base)
		}
		if n >>= 1; n == 0 {
			return result.high
		}
	}
}

func isOdd(y float64) bool { return math.Abs(math.Mod(y, 2)) == 1 }

// specialPower handles zeros, infinities and undefined results.
func specialPower(x, y float64) float64 {
	if x != x && y != 0 && math.Abs(y) <= math.MaxFloat64 {
		if math.Signbit(x) && isOdd(y) { // C's pow negates a negative NaN for an odd exponent.
			return math.Copysign(x, 1)
		}
		return x
	}
	return negativeNaN(math.Pow(x, y), x, y)
}
