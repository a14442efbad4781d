package stall

import "time"

// Streak recognizes a disk that completes its operations, but only crawls. The zero value is ready to use.
type Streak struct {
	length    time.Duration
	sinceSlow time.Duration
}

// Add takes each report of a Detector that runs a probe. It returns for how long every run of the probe has taken at least slow, or 0.
func (s *Streak) Add(longest, slow time.Duration) time.Duration {
	s.sinceSlow += Tick
	switch {
	case longest >= slow && s.length == 0:
		*s = Streak{length: longest}
	case longest >= slow:
		*s = Streak{length: s.length + s.sinceSlow}
	case s.sinceSlow > probeEvery+slow+Tick: // The next run would have shown by now.
		*s = Streak{}
	}
	return s.length
}
