package lua

const (
	levelBytes      = 512 // Approximate bytes of goroutine stack per level of recursion.
	levelsFree      = 64  // Levels that are not charged.
	levelsPerNative = 4   // A call through Go uses as much stack as this many levels.
)

// Nest must be called at each level of a Go recursion whose depth the script controls. It charges the growth of the
// goroutine's stack to Limits.Stack. If it returns an error, the recursion must stop.
func (s *State) Nest(depth int) error {
	if depth <= s.levels {
		return nil
	}
	return s.growStack(depth)
}

// growStack doubles the number of charged levels, just as Go doubles a stack.
func (s *State) growStack(depth int) error {
	levels := max(2*s.levels, depth)
	if s.chargeStack != nil {
		if err := s.chargeStack((levels - s.levels) * levelBytes); err != nil {
			return s.kill(err)
		}
	}
	s.levels = levels
	return nil
}
