package rdbformat

import (
	"iter"
	"math"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
)

// bucketSamplesMax bounds the samples of an open bucket, so that their count can't overflow, and is exact as a double.
const bucketSamplesMax = 1 << 53

// needsNaN reports whether a rule counts NaN, or has ignored all samples of its open bucket.
func needsNaN(r timeseries.Rule) bool {
	return r.Func >= aggregate.CountNaN || r.Start != timeseries.NoBucket && r.State.Count == 0
}

func (c *codec) rule(rule *timeseries.Rule) {
	r := *rule
	function, filled := int64(r.Func), r.State.Count > 0 || c.reading
	c.fields(&r.Destination, &r.Duration)
	c.fieldsIf(c.version >= withAlignment, &r.Align)
	c.fields(&function, &r.Start)
	c.fieldsIf(c.version >= withNaN, &filled)
	r.Func = aggregate.Func(function)
	if filled && c.reading {
		r.State.Count = 1 // Redis has no count for a function whose result doesn't need one.
	}
	c.state(&r)
	c.require(r.Func.Valid() && int64(r.Func) == function && uint64(r.State.Count) <= bucketSamplesMax)
	if r.Start == timeseries.NoBucket {
		r.State = aggregate.State{}
	}
	if c.reading {
		*rule = r
	}
}

// state reads or writes the running state of a rule's function. Writing changes r too.
func (c *codec) state(r *timeseries.Rule) {
	s := &r.State
	count, empty := float64(s.Count), s.Count == 0
	switch r.Func {
	case aggregate.Min, aggregate.Max, aggregate.Range:
		if empty {
			s.Value, s.Second = -math.MaxFloat64, math.MaxFloat64
		}
		c.fields(&s.Value, &s.Second)
		c.fieldsIf(c.version < withAlignment, new([]byte))
	case aggregate.Avg:
		c.fields(&s.Value, &count)
		c.fieldsIf(c.version >= withOverflow, &s.Overflowed)
		s.Count = int64(count)
	case aggregate.StdP, aggregate.StdS, aggregate.VarP, aggregate.VarS:
		c.fields(&s.Value, &s.Second, &s.Count)
	case aggregate.TWA:
		var start, end int64
		if r.Start >= 0 && r.Duration > 0 {
			start, end = r.Bounds(r.Start)
		}
		first := !s.Entered
		c.fields(&s.Value, &s.Time, &s.Second, &start, new(end+1), &s.Since, new(s.Time), &first, &s.Count, new(false))
		if s.Entered = !first; s.Entered {
			s.Since = r.Start
		}
	case aggregate.First, aggregate.Last, aggregate.Sum:
		c.fields(&s.Value)
		c.fieldsIf(c.version >= withPolicy && (c.version < withoutEmptyFlag || r.Func == aggregate.First), &empty)
	default:
		c.fields(&count)
		c.fieldsIf(c.version >= withPolicy && c.version < withoutEmptyFlag, &empty)
		s.Count = int64(count)
	}
}

// RebuildBuckets computes the open buckets of valid rules from the samples, for a server that doesn't show their state.
// last is the time of the last sample.
func RebuildBuckets(rules []timeseries.Rule, last int64, samples iter.Seq[[]chunk.Sample]) {
	for batch := range samples {
		for i := range rules {
			r := &rules[i]
			r.Start, _ = r.Bounds(last)
			for _, x := range batch {
				if x.Time >= r.Start {
					r.State.Add(r.Func, x)
				} else if r.Func == aggregate.TWA && !math.IsNaN(x.Value) {
					r.State = aggregate.Enter(r.Start, x)
				}
			}
		}
	}
}
