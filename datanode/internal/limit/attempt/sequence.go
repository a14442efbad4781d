// Package attempt makes a request look as if it ran once, although the executor may discard attempts at it.
//
// The simple way is to undo an attempt's writes and replies, and to run the request again. That isn't enough, for two reasons.
//
// First, whether an attempt is discarded depends on what it has done. If a script cleans up in one of fifty calls, just those calls use
// up their budget, and a second attempt with new random numbers would rarely clean up. So a Sequence gives all attempts at a command
// the same random numbers. The clock can't be repeated like that, because other requests commit later times in between. PastCalls
// instead keeps the scripts whose cost may depend on the clock out of the batches that can be discarded for their cost.
//
// Second, a request has effects outside the store, such as the lines of MONITOR. A Journal holds them until the attempt is known to be
// the last.
//
// The DESIGN.md of package command lists all inputs, all effects, and all reasons to discard an attempt.
package attempt

import (
	"math/bits"
	"math/rand/v2"
)

// Sequence numbers the commands of one session, so that a command has the same number in every attempt, whichever batch it is in.
// Its random numbers derive from that number. The zero value is ready to use. It is not safe for concurrent use.
type Sequence struct {
	answered uint64 // The number of the last command that won't run again.
	current  uint64
	seeded   bool   // random belongs to the current call.
	charged  uint64 // The number of the last command that the rate limits have admitted.
	secret   uint64 // Drawn at the first use.
	random   rand.PCG
}

// BeginBatch goes back to the first unanswered command.
func (s *Sequence) BeginBatch() { s.current = s.answered }

// BeginCommand advances to the batch's next command.
func (s *Sequence) BeginCommand() {
	s.current++
	s.seeded = false
}

// MarkAnswered records that the first n unanswered commands won't run again.
func (s *Sequence) MarkAnswered(n int) { s.answered += uint64(n) }

// MarkCharged records that the rate limits have admitted the current command.
func (s *Sequence) MarkCharged() { s.charged = max(s.charged, s.current) }

// WasCharged reports whether the rate limits have admitted an earlier attempt at the current command.
func (s *Sequence) WasCharged() bool { return s.current <= s.charged }

// goldenRatio spreads consecutive numbers over all 64 bits.
const goldenRatio = 0x9e3779b97f4a7c15

// Int64N returns the current command's next random number in [0, n). n must be positive. A nil Sequence returns numbers that
// are never repeated.
func (s *Sequence) Int64N(n int64) int64 {
	if s == nil {
		return rand.Int64N(n)
	}
	if !s.seeded {
		if s.secret == 0 {
			s.secret = rand.Uint64()
		}
		s.random.Seed(s.secret, s.secret+s.current*goldenRatio)
		s.seeded = true
	}
	scaled, _ := bits.Mul64(s.random.Uint64(), uint64(n))
	return int64(scaled)
}
