package lua

import (
	"math"
	"time"
)

func openMath(s *State) error {
	functions := map[string]Function{
		"atan2": binaryMath(math.Atan2), "fmod": mathFmod, "mod": mathFmod, "pow": binaryMath(power),
		"frexp": mathFrexp, "ldexp": mathLdexp, "max": mathMax, "min": mathMin, "modf": mathModf, "random": mathRandom,
		"randomseed": mathRandomSeed,
	}
	for name, f := range map[string]func(float64) float64{
		"abs": math.Abs, "acos": math.Acos, "asin": math.Asin, "atan": math.Atan, "ceil": math.Ceil, "cos": signed(math.Cos),
		"cosh": math.Cosh, "deg": func(x float64) float64 { return x / (math.Pi / 180) }, "exp": exponential, "floor": math.Floor,
		"log": naturalLogarithm, "log10": decimalLogarithm, "rad": func(x float64) float64 { return x * (math.Pi / 180) }, "sin": signed(math.Sin),
		"sinh": math.Sinh, "sqrt": math.Sqrt, "tan": signed(math.Tan), "tanh": math.Tanh,
	} {
		functions[name] = func(c *Call) error { return c.Return(Number(f(c.NumberArg(1)))) }
	}
	t, err := s.registerLibrary("math", functions)
	if err != nil {
		return err
	}
	if err := t.Set(Constant("pi"), Number(math.Pi)); err != nil {
		return err
	}
	return t.Set(Constant("huge"), Number(math.Inf(1)))
}

// binaryMath wraps a function of two numbers. It reads the second argument first, as C Lua does, so that the error
// names the same argument when both are invalid.
func binaryMath(f func(x, y float64) float64) Function {
	return func(c *Call) error {
		y := c.NumberArg(2)
		return c.Return(Number(f(c.NumberArg(1), y)))
	}
}

func mathFmod(c *Call) error {
	y := c.NumberArg(2) // In the order of binaryMath.
	x := c.NumberArg(1)
	_, high := math.Frexp(x)
	_, low := math.Frexp(y)
	c.steps -= 4 * max(high-low, 0) // math.Mod subtracts once for each bit of the quotient.
	return c.Return(Number(remainder(x, y)))
}

func remainder(x, y float64) float64 { return negativeNaN(math.Mod(x, y), x, y) }

// signed gives a NaN result the sign that it has in C.
func signed(f func(float64) float64) func(float64) float64 {
	return func(x float64) float64 { return negativeNaN(f(x), x, x) }
}

func mathFrexp(c *Call) error {
	fraction, exponent := math.Frexp(c.NumberArg(1))
	return c.Return(Number(fraction), number(float64(exponent)))
}

func mathLdexp(c *Call) error {
	exponent := c.Int32Arg(2)
	return c.Return(Number(math.Ldexp(c.NumberArg(1), exponent)))
}

func mathModf(c *Call) error {
	x := c.NumberArg(1)
	if math.IsInf(x, 0) {
		return c.Return(Number(x), number(math.Copysign(0, x)))
	}
	whole := math.Trunc(x)
	return c.Return(Number(whole), Number(math.Copysign(x-whole, x)))
}

func mathMax(c *Call) error {
	most := c.NumberArg(1)
	for i := 2; i <= c.count; i++ {
		if x := c.NumberArg(i); x > most {
			most = x
		}
	}
	return c.Return(Number(most))
}

func mathMin(c *Call) error {
	least := c.NumberArg(1)
	for i := 2; i <= c.count; i++ {
		if x := c.NumberArg(i); x < least {
			least = x
		}
	}
	return c.Return(Number(least))
}

func mathRandom(c *Call) error {
	r := float64(c.random.next()%randomMax) / randomMax
	low, high := 1, 0
	switch c.count {
	case 0:
		return c.Return(Number(r))
	case 1:
		high = c.Int32Arg(1)
	case 2:
		low, high = c.Int32Arg(1), c.Int32Arg(2)
	default:
		return c.Errorf("wrong number of arguments")
	}
	if c.err == nil && low > high {
		return c.ArgError(c.count, "interval is empty")
	}
	width := int32(high - low + 1) // This overflows as it does in C.
	return c.Return(Number(math.Floor(r*float64(width)) + float64(low)))
}

func mathRandomSeed(c *Call) error {
	if n := c.Int32Arg(1); c.err == nil {
		c.random.seed(int32(n))
	}
	return c.Return()
}

// openOS registers os.clock, the only os function that reveals nothing about the machine. It returns the seconds since
// the state was created.
func openOS(s *State) error {
	start := time.Now()
	_, err := s.registerLibrary("os", map[string]Function{
		"clock": func(c *Call) error {
			if c.BeforeClock != nil {
				if err := c.BeforeClock(); err != nil {
					return err
				}
			}
			return c.Return(Number(time.Since(start).Seconds()))
		},
	})
	return err
}

// random is the 48-bit drand48 generator that Redis uses for scripts, so that a seed gives the same numbers as in
// Redis.
type random struct{ x uint64 }

const randomMax = 1<<31 - 1

func (r *random) seed(n int32) { r.x = uint64(uint32(n))<<16 | 0x330e }

// Seed begins the sequence of math.random anew, as math.randomseed does.
func (s *State) Seed(n int32) { s.random.seed(n) }

// next returns a number from 0 to randomMax.
func (r *random) next() int32 {
	r.x = (r.x*0x5deece66d + 0xb) & (1<<48 - 1)
	return int32(r.x >> 17)
}
