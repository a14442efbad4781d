package datatype

import "math"

// STOREDIST stores distances as scores, so clients can see their last bit. C's library rounds sin, cos and asin
// correctly in almost all cases, and Go's doesn't. To match Redis, the functions in this file round correctly for
// arguments up to a few multiples of pi. They use double-double arithmetic (Dekker, "A floating-point technique for
// extending the available precision", 1971). That needs each product to be rounded, so conversions to float64 stop the
// compiler from emitting fused multiply-adds.

// double2 is hi + lo, where lo is less than half of hi's last bit.
type double2 struct{ hi, lo float64 }

// sum2 adds without loss.
func sum2(a, b float64) double2 {
	s := a + b
	t := s - a
	return double2{s, (a - (s - t)) + (b - t)}
}

func (a double2) add(b double2) double2 {
	s := sum2(a.hi, b.hi)
	return sum2(s.hi, s.lo+(a.lo+b.lo))
}

func (a double2) mul(b double2) double2 {
	p := float64(a.hi * b.hi)
	return sum2(p, math.FMA(a.hi, b.hi, -p)+(float64(a.hi*b.lo)+float64(a.lo*b.hi)))
}

func (a double2) div(n float64) double2 {
	q := a.hi / n
	return sum2(q, (math.FMA(-q, n, a.hi)+a.lo)/n)
}

// series sums 1 - z/(n(n+1)) + z²/(n(n+1)(n+2)(n+3)) - ..., for z up to 0.7.
func series(z double2, n float64) double2 {
	const negligible = 1e-33
	const small = 1e-10 // The rounding errors of smaller terms are a ten-billionth of the result's last bit.
	last := n           // Short distances need only a few terms.
	lastExact := n - 2
	for term := z.hi / (n * (n + 1)); last < n+22 && term > negligible; term *= z.hi / (last * (last + 1)) {
		if term > small {
			lastExact = last
		}
		last += 2
	}
	tail := 0.0
	for k := last; k > lastExact; k -= 2 {
		tail = float64(z.hi / (k * (k + 1)) * (1 - tail))
	}
	sum := sum2(1, -tail)
	for k := lastExact; k >= n; k -= 2 {
		t := z.mul(sum).div(k * (k + 1))
		sum = double2{1, 0}.add(double2{-t.hi, -t.lo})
	}
	return sum
}

// turnedSin returns the sine of x plus a number of quarter turns. It reduces x modulo pi/2.
func turnedSin(x float64, quarters int) double2 {
	const half, more, most = 1.5707963267948966, 6.123233995736766e-17, -1.4973849048591833e-33 // pi/2
	k := math.Round(x / half)
	r := sum2(x, float64(-k*half)).add(double2{float64(-k * more), float64(-k * most)})
	quarters += int(k)
	var sin double2
	if quarters&1 == 0 {
		sin = r.mul(series(r.mul(r), 2))
	} else {
		sin = series(r.mul(r), 1)
	}
	if quarters&2 != 0 {
		return double2{-sin.hi, -sin.lo}
	}
	return sin
}

func sinCos(x float64) (sin, cos double2) { return turnedSin(x, 0), turnedSin(x, 1) }

func exactSin(x float64) float64 {
	if x == 0 {
		return x
	}
	return turnedSin(x, 0).hi
}

func exactCos(x float64) float64 { return turnedSin(x, 1).hi }

// exactAsin refines math.Asin by one Newton step.
func exactAsin(y float64) float64 {
	x := math.Asin(y)
	if x == 0 || x != x {
		return x
	}
	sin, cos := sinCos(x)
	return x + ((y-sin.hi)-sin.lo)/cos.hi
}

// exactAtan2 refines math.Atan2 by one Newton step.
func exactAtan2(y, x float64) float64 {
	angle := math.Atan2(y, x)
	if angle == 0 || x == 0 && y == 0 {
		return angle
	}
	sin, cos := sinCos(angle)
	residual := cos.mul(double2{y, 0}).add(sin.mul(double2{-x, 0}))
	return angle + residual.hi/math.Hypot(x, y)
}
