package lua

import "math/bits"

// openBit registers the "bit" library (Lua BitOp), which works on 32-bit integers.
func openBit(s *State) error {
	fold := func(f func(a, b uint32) uint32) Function {
		return func(c *Call) error {
			b := c.bitsArg(1)
			for i := c.count; i > 1; i-- {
				b = f(b, c.bitsArg(i))
			}
			return c.returnBits(b)
		}
	}
	shift := func(f func(b uint32, n int) uint32) Function {
		return func(c *Call) error {
			b := c.bitsArg(1)
			return c.returnBits(f(b, int(c.bitsArg(2)&31)))
		}
	}
	one := func(f func(b uint32) uint32) Function {
		return func(c *Call) error { return c.returnBits(f(c.bitsArg(1))) }
	}
	return s.registerOrderedLibrary("bit", []entry{
		{"tobit", one(func(b uint32) uint32 { return b })},
		{"bnot", one(func(b uint32) uint32 { return ^b })},
		{"band", fold(func(a, b uint32) uint32 { return a & b })},
		{"bor", fold(func(a, b uint32) uint32 { return a | b })},
		{"bxor", fold(func(a, b uint32) uint32 { return a ^ b })},
		{"lshift", shift(func(b uint32, n int) uint32 { return b << n })},
		{"rshift", shift(func(b uint32, n int) uint32 { return b >> n })},
		{"arshift", shift(func(b uint32, n int) uint32 { return uint32(int32(b) >> n) })},
		{"rol", shift(bits.RotateLeft32)},
		{"ror", shift(func(b uint32, n int) uint32 { return bits.RotateLeft32(b, -n) })},
		{"bswap", one(bits.ReverseBytes32)},
		{"tohex", bitToHex},
	})
}

// registerOrderedLibrary registers functions as a global table, in this order.
func (s *State) registerOrderedLibrary(name string, entries []entry) error {
	t := s.NewTable(0, len(entries))
	if err := s.addFunctions(t, entries); err != nil {
		return err
	}
	return s.Globals.Set(Constant(name), t.Value())
}

// bitsArg rounds an argument to the nearest integer and returns its lowest 32 bits. It rounds as BitOp does, by adding a
// constant so large that the sum has no fractional bits, so that results also match BitOp's beyond 2^51.
func (c *Call) bitsArg(i int) uint32 {
	const rounder = 1<<52 + 1<<51
	return uint32(^Number(c.NumberArg(i) + rounder).bits)
}

func (c *Call) returnBits(b uint32) error { return c.Return(number(float64(int32(b)))) }

func bitToHex(c *Call) error {
	b, n, digits := c.bitsArg(1), int32(8), "0123456789abcdef"
	if c.count > 1 {
		n = int32(c.bitsArg(2))
	}
	if c.err != nil {
		return c.err
	}
	if n < 0 {
		n, digits = -n, "0123456789ABCDEF"
	}
	if n < 0 || n > 8 { // Negating the smallest integer overflows.
		n = 8
	}
	var text [8]byte
	for i := n - 1; i >= 0; i-- {
		text[i] = digits[b&15]
		b >>= 4
	}
	return c.Return(c.String(string(text[:n])))
}
