package console

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// seriesChart is the overview of a time series, ready for an SVG element.
type seriesChart struct {
	Line, Band                    string // SVG path data: the points' means, and the area between their extremes.
	Top, Bottom, Latest, From, To string
	Values, Times                 string // The readouts at evenly spaced positions, separated by "|".
	Merged                        bool   // A point stands for several samples.
}

// Chart returns the chart of a time series, or nil if the page has no points.
func (p keyPage) Chart() *seriesChart {
	s := p.Series
	if s == nil || len(s.Points) == 0 {
		return nil
	}
	c, low, high := &seriesChart{From: sampleTime(s.FirstMs), To: sampleTime(s.LastMs)}, math.Inf(1), math.Inf(-1)
	for _, point := range s.Points {
		low, high, c.Merged = min(low, point.Min), max(high, point.Max), c.Merged || point.Samples > 1
	}
	x := func(point adminapi.SeriesPoint) float64 {
		return chartWidth * axisPosition(float64(point.TimeMs-s.FirstMs), 0, float64(s.LastMs-s.FirstMs))
	}
	for _, point := range s.Points {
		at := func(v float64) string {
			return fmt.Sprintf("%.1f %.1f ", x(point), chartHeight*(1-axisPosition(v, low, high)))
		}
		c.Line, c.Band = c.Line+at(point.Mean), at(point.Min)+c.Band+at(point.Max)
	}
	var values, times []string
	for at, rest := 0.0, s.Points; at <= chartWidth; at += 2 {
		for len(rest) > 1 && x(rest[1])-at <= max(0, at-x(rest[0])) {
			rest = rest[1:]
		}
		values, times = append(values, sampleValue(rest[0].Mean)), append(times, sampleTime(rest[0].TimeMs))
	}
	c.Line, c.Band = "M"+c.Line+"h0", "M"+c.Band+"Z" // h0 makes a single point visible.
	c.Top, c.Bottom, c.Latest = sampleValue(high), sampleValue(low), values[len(values)-1]
	c.Values, c.Times = strings.Join(values, "|"), strings.Join(times, "|")
	return c
}

// axisPosition maps [low, high] to [0, 1], or a single value to the middle. Halving avoids an overflow.
func axisPosition(v, low, high float64) float64 {
	if span := high/2 - low/2; span > 0 {
		return (v/2 - low/2) / span
	}
	return 0.5
}

// sampleValue rounds a value to six digits, but keeps all digits of a counter.
func sampleValue(v float64) string {
	if size := math.Abs(v); size >= 1e5 && size < 1e15 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 6, 64)
}

// sampleTime formats a timestamp as a date, unless it is too small or too large to be meant as Unix milliseconds.
func sampleTime(ms int64) string {
	if ms < 1e11 || ms >= 1e13 {
		return strconv.FormatInt(ms, 10)
	}
	return utc(time.UnixMilli(ms))
}

// Span formats a difference between timestamps, which may be too large for a time.Duration.
func (keyPage) Span(ms int64) string {
	if ms > math.MaxInt64/int64(time.Millisecond) {
		return groupDigits(uint64(ms)) + "\u00a0ms"
	}
	return duration(time.Duration(ms) * time.Millisecond)
}
