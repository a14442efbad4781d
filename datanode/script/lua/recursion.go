package lua

const (
	levelBytes      = 512 // of the goroutine's stack for one level of a recursion in Go, about
	levelsFree      = 64  // that are not charged
	levelsPerNative = 4   // a call through Go takes as much stack as so many levels
)

// Nest is called before a recursion in Go reaches a depth that the script has chosen. It charges the growth of the goroutine's stack to Limits.Stack.
// With its error the recursion must end.
func (s *State) Nest(depth int) error {
	if depth <= s.levels {
		return nil
	}
	return s.growStack(depth)
}

// growStack doubles the levels that are paid for, as Go doubles a stack.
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
