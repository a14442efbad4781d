package timeseries

import (
	"math"
	"strings"
)

// Policy says what happens to a sample whose time is taken. The numbers are stored, and are those of Redis' RDB files.
type Policy uint8

// The duplicate policies.
const (
	NoPolicy Policy = iota // Older versions of Redis stored it for the server's default. It acts as Block.
	Block
	Last
	First
	Min
	Max
	Sum
)

// String returns the policy's name in lower case.
func (p Policy) String() string {
	return [...]string{"none", "block", "last", "first", "min", "max", "sum"}[p]
}

// ParsePolicy returns the policy with a name in any case, or NoPolicy.
func ParsePolicy(name []byte) Policy {
	for p := Block; p <= Sum; p++ {
		if len(name) == len(p.String()) && strings.EqualFold(string(name), p.String()) {
			return p
		}
	}
	return NoPolicy
}

// resolve returns the value to keep, or false if the policy refuses the duplicate. First and Last prefer a number to NaN.
func (p Policy) resolve(old, added float64) (float64, bool) {
	switch {
	case p <= Block, p >= Min && math.IsNaN(old) != math.IsNaN(added):
		return 0, false
	case math.IsNaN(added), p == First && !math.IsNaN(old), p == Min && old < added, p == Max && old > added:
		return old, true
	case p == Sum:
		return old + added, true
	}
	return added, true
}
