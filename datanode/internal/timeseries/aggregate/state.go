package aggregate

import (
	"math"

	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
)

// State is the running state of one function over one bucket. The zero value is an empty bucket.
// Rules store it, so the meaning of its fields is part of the format:
//
//	function                    Value                   Second
//	Min, Max, Range             maximum                 minimum
//	Sum, Avg                    sum
//	StdP, StdS, VarP, VarS      sum                     sum of squares
//	First, Last                 the value
//	TWA                         area under the curve    value of the sample at Time
type State struct {
	Count         int64 // samples that the function did not ignore
	Value, Second float64
	Since, Time   int64 // TWA: where the area begins, and the timestamp of the sample that was seen last
	Entered       bool  // TWA: the state comes from Enter
	Overflowed    bool  // Avg: the sum overflowed, so Value is the mean
}

// Enter returns the empty state of TWA for a bucket that begins at edge, and follows the sample previous.
func Enter(edge int64, previous chunk.Sample) State {
	return State{Since: edge, Time: previous.Time, Second: previous.Value, Entered: true}
}

// Add adds samples of the bucket. They may ascend or descend in time; First and Last go by the order of adding.
func (s *State) Add(f Func, samples ...chunk.Sample) {
	if (f == Sum || f == Avg) && !s.Overflowed {
		sum := s.Value
		for _, x := range samples {
			sum += x.Value
		}
		// A finite sum shows that there was neither a NaN nor an overflow.
		if math.Abs(sum) <= math.MaxFloat64 {
			s.Value, s.Count = sum, s.Count+int64(len(samples))
			return
		}
	}
	for _, x := range samples {
		v := x.Value
		if math.IsNaN(v) != (f == CountNaN) && f != CountAll {
			continue
		}
		switch f {
		case Min, Max, Range:
			if v > s.Value || s.Count == 0 {
				s.Value = v
			}
			if v < s.Second || s.Count == 0 {
				s.Second = v
			}
		case Sum, StdP, StdS, VarP, VarS:
			s.Value += v
			if f != Sum {
				s.Second += float64(v * v)
			}
		case Avg:
			s.addToMean(v)
		case First, Last:
			if f == Last || s.Count == 0 {
				s.Value = v
			}
		case TWA:
			s.addToArea(x)
		}
		s.Count++
	}
}

func (s *State) addToMean(v float64) {
	switch n := float64(s.Count + 1); {
	case s.Overflowed:
		s.Value = float64(s.Value*((n-1)/n)) + v/n
	case math.IsInf(s.Value+v, 0):
		s.Value, s.Overflowed = s.Value/n+v/n, true
	default:
		s.Value += v
	}
}

func (s *State) addToArea(x chunk.Sample) {
	switch {
	case s.Count > 0:
		s.Value += area(s.Previous(), x)
	case s.Entered:
		s.Value += area(interpolate(s.Previous(), x, s.Since), x)
	default:
		s.Since = x.Time
	}
	s.Time, s.Second = x.Time, x.Value
}

// Previous returns the sample that TWA saw last. There is one if Count is positive or Entered is set.
func (s *State) Previous() chunk.Sample { return chunk.Sample{Time: s.Time, Value: s.Second} }

// Leave extends the area of TWA to edge, where the bucket ends, along the line to the sample next.
// Count must be positive, and only Result may follow.
func (s *State) Leave(edge int64, next chunk.Sample) {
	s.Value += area(s.Previous(), interpolate(s.Previous(), next, edge))
	s.Time = edge
}

// Result returns the value of the bucket. For an empty bucket, sums and counts are 0 and the others are NaN.
func (s *State) Result(f Func) float64 {
	n := float64(s.Count)
	switch {
	case f == Count || f == CountNaN || f == CountAll:
		return n
	case n == 0 && f != Sum:
		return math.NaN()
	case f == Min, f == TWA && s.Time == s.Since:
		return s.Second
	case f == Range:
		return s.Value - s.Second
	case f == Avg && !s.Overflowed:
		return s.Value / n
	case f == VarP || f == VarS:
		return s.variance(f == VarS)
	case f == StdP || f == StdS:
		return math.Sqrt(s.variance(f == StdS))
	case f == TWA:
		return s.Value / math.Abs(float64(s.Time-s.Since))
	}
	return s.Value
}

// SetResult makes v the value of a bucket that isn't empty. It returns false if the value isn't the whole state of f.
func (s *State) SetResult(f Func, v float64) bool {
	switch f {
	case Count, CountNaN, CountAll:
		s.Count = int64(v)
	case Min:
		s.Second = v
	case Max, Sum, First, Last:
		s.Value = v
	default:
		return false
	}
	return true
}

func (s *State) variance(ofSample bool) float64 {
	if s.Count == 1 {
		return 0
	}
	n := float64(s.Count)
	mean := s.Value / n
	// Rounding can take the variance of equal values below zero.
	v := max((s.Second-2*s.Value*s.Value/n+float64(mean*mean*n))/n, 0)
	if ofSample {
		return v * n / (n - 1)
	}
	return v
}

// area returns the area under the line between two samples.
func area(a, b chunk.Sample) float64 {
	return float64((a.Value + b.Value) * math.Abs(float64(b.Time-a.Time)) / 2)
}

// interpolate returns the point at t on the line through two samples.
func interpolate(a, b chunk.Sample, t int64) chunk.Sample {
	if a.Time > b.Time {
		a, b = b, a
	}
	return chunk.Sample{Time: t, Value: a.Value + float64(t-a.Time)*(b.Value-a.Value)/float64(b.Time-a.Time)}
}
