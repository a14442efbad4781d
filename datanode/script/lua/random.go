package lua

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
