// Package aggregate reduces the samples of time series to buckets, for downsampling rules and for queries.
// It knows nothing of storage or of RESP.
//
// Floating-point operations happen in the order in which RedisTimeSeries does them, so that results agree to the last
// bit. Conversions such as float64(a*b) keep the compiler from fusing operations on processors that can.
package aggregate

import (
	"math"
	"strings"
)

// Func is an aggregation function. The numbers are stored, and are those of Redis' RDB files.
type Func uint8

// The aggregation functions. All but CountNaN and CountAll ignore samples whose value is NaN.
const (
	Min Func = iota + 1
	Max
	Sum
	Avg
	Count
	First
	Last
	Range // maximum minus minimum
	StdP  // standard deviation of a population
	StdS  // standard deviation of a sample
	VarP
	VarS
	TWA // time-weighted average
	CountNaN
	CountAll
)

var names = [...]string{
	Min: "min", Max: "max", Sum: "sum", Avg: "avg", Count: "count", First: "first", Last: "last", Range: "range",
	StdP: "std.p", StdS: "std.s", VarP: "var.p", VarS: "var.s", TWA: "twa", CountNaN: "countnan", CountAll: "countall",
}

// Parse returns the function with a name, in any case.
func Parse(name []byte) (Func, bool) {
	for f := Min; f.Valid(); f++ {
		if len(name) == len(names[f]) && strings.EqualFold(string(name), names[f]) {
			return f, true
		}
	}
	return 0, false
}

// Valid reports whether f is one of the functions.
func (f Func) Valid() bool { return f >= Min && f <= CountAll }

// String returns the name of a valid function in lower case.
func (f Func) String() string { return names[f] }

// Buckets divides time into spans of Duration, one of which starts at Align. Duration is positive, and Align is not negative.
type Buckets struct{ Duration, Align int64 }

// Bounds returns the first and the last timestamp of the bucket of t, cut to the range from 0 to math.MaxInt64.
func (b Buckets) Bounds(t int64) (first, last int64) {
	offset := (t - b.Align) % b.Duration
	if offset < 0 {
		offset += b.Duration
	}
	return max(t-offset, 0), addCapped(t, b.Duration-1-offset)
}

// addCapped adds two numbers that are not negative, and returns at most math.MaxInt64.
func addCapped(a, b int64) int64 { return a + min(b, math.MaxInt64-a) }
