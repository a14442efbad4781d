package timeseries

import (
	"math"

	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/internal/feature"
)

// Buckets with expired samples.
//
// A late sample or a deletion makes a rule compute its bucket again. Redis does that from the samples that remain, and so
// loses those that retention has deleted. Keeping them until their bucket is out of reach would make a yearly rule store a year of
// samples. But retention deletes the oldest samples first, so only one bucket of each rule is partly deleted. The rule keeps its
// function's state after the deleted samples of that bucket, and a computation continues from there.
//
// That state is missing if samples were deleted before the rule began to track them: before the rule was created, on the server
// that it was imported from, or before the cluster had feature.SeriesRuleSummary. Such a bucket is corrected by the one sample that has
// changed (correction.go). If that can't be done exactly, the write is refused.

// summary is what a rule knows of the samples that retention has deleted.
type summary struct {
	tracked     bool  // The summary is stored and kept up to date. Otherwise it is an estimate for one write.
	from, until int64 // The deleted samples were in [from, until). There are none if until is 0.
	hasLast     bool  // The last deleted sample is known: it was at until-1, and had lastValue.
	lastValue   float64
	covers      coverage
	state       aggregate.State // Belongs to the bucket of until-1.
}

// coverage says which samples of its bucket a summary's state includes. The numbers are stored.
type coverage uint8

const (
	coversNothing coverage = iota
	coversDeleted          // The deleted samples.
	coversAll              // All samples. The bucket is closed.
)

// hasDeletedIn reports whether retention may have deleted samples in the bucket of t.
func (r *Rule) hasDeletedIn(t int64) bool {
	start, end := r.Bounds(t)
	return start < r.expired.until && end >= r.expired.from
}

// summarizes reports whether the summary's state belongs to the bucket of t, and has the given coverage.
func (r *Rule) summarizes(t int64, c coverage) bool {
	start, end := r.Bounds(t)
	last := r.expired.until - 1
	return r.expired.covers == c && start <= last && last <= end
}

// TrackExpired makes the rules keep track of the samples that retention deletes, if the cluster's format version allows that.
// Call it before changing the samples or the retention.
func (s *Series) TrackExpired(format uint64) {
	if !feature.SeriesRuleSummary.EnabledAt(format) {
		return
	}
	for i := range s.rules {
		s.estimateExpired(i, 0)
		s.rules[i].expired.tracked = true
	}
}

// estimateExpired sets the summary of the rule with index i, unless it is tracked. The estimate holds for the buckets from that of t on.
func (s *Series) estimateExpired(i int, t int64) {
	r := &s.rules[i]
	if r.expired.tracked {
		return
	}
	r.expired = summary{}
	first, ok := firstOf(s.stored(0, math.MaxInt64, false))
	if start, _ := r.Bounds(t); !ok || first.Time < start {
		return
	}
	until := min(first.Time, s.RetainedFrom())
	if s.hadShorterRetention(i, first.Time) {
		until = first.Time
	}
	r.expired.until = until
}

// hadShorterRetention reports whether the rule with index i has seen samples that are gone although the present retention would
// have kept their buckets whole. first is the time of the oldest stored sample.
func (s *Series) hadShorterRetention(i int, first int64) bool {
	r := &s.rules[i]
	start, _ := r.Bounds(first)
	if r.Start == NoBucket || start < s.RetainedFrom() {
		return false
	}
	_, stored := s.computeBucket(r, first)
	if start == r.Start && r.State.Count > stored.Count {
		return true
	}
	// The remaining signs also appear if the rule is younger than its source, or its destination has other writers.
	if s.RetentionMS == 0 {
		return false
	}
	if start == r.Start && !sameValue(r.State.Result(r.Func), stored.Result(r.Func)) {
		return true
	}
	d := s.openDestination(i)
	if d == nil {
		return false
	}
	bucket, ok := firstOf(d.Range(s.RetainedFrom(), start, false))
	return ok && (bucket.Time < start || !sameValue(bucket.Value, stored.Result(r.Func)))
}

func sameValue(a, b float64) bool { return a == b || math.IsNaN(a) && math.IsNaN(b) }

// summarizeExpired adds the chunks that retention is about to delete to the rules' summaries. There must be such a chunk.
func (s *Series) summarizeExpired() {
	if len(s.rules) == 0 {
		return
	}
	first, last := s.expiringSpan()
	for i := range s.rules {
		r := &s.rules[i]
		if !r.expired.tracked {
			continue
		}
		next := r.expired
		if next.until == 0 || first < next.from {
			next.from = first
		}
		if last.Time >= next.until {
			next.until = last.Time + 1
			next.hasLast, next.lastValue = true, last.Value
			next.covers, next.state = s.stateUpTo(r, last.Time)
		}
		r.expired = next
	}
}

// expiringSpan returns the first time and the last sample of the chunks whose samples have all expired.
func (s *Series) expiringSpan() (first int64, last chunk.Sample) {
	first = math.MaxInt64
	for _, b := range s.chunkRows(0, s.RetainedFrom()-1, false) {
		s.batch = s.decodeChunk(s.batch, b)
		first = min(first, s.batch[0].Time)
		last = s.batch[len(s.batch)-1]
		s.yieldIfDue()
	}
	return first, last
}

// stateUpTo returns the state that a rule's summary has once the samples up to t are deleted.
func (s *Series) stateUpTo(r *Rule, t int64) (coverage, aggregate.State) {
	if r.summarizes(t, coversAll) {
		return coversAll, r.expired.state
	}
	start, _ := r.Bounds(t)
	state, known := s.initialState(r, start)
	if !known {
		return coversNothing, aggregate.State{}
	}
	s.addStored(r.Func, &state, start, t)
	return coversDeleted, state
}

// initialState returns the state of the bucket at start before its first stored sample.
func (s *Series) initialState(r *Rule, start int64) (state aggregate.State, known bool) {
	e := &r.expired
	switch {
	case r.summarizes(start, coversDeleted):
		return e.state, true
	case r.hasDeletedIn(start):
		return state, false
	case r.Func != aggregate.TWA:
		return state, true
	}
	previous, found := firstOf(s.stored(0, start-1, true))
	followsDeleted := e.until > 0 && e.until <= start
	if followsDeleted && (!found || previous.Time < e.until) {
		if !e.hasLast {
			return state, false
		}
		previous, found = chunk.Sample{Time: e.until - 1, Value: e.lastValue}, true
	}
	if found && !math.IsNaN(previous.Value) {
		state = aggregate.Enter(start, previous)
	}
	return state, true
}

// canCompute reports whether computeBucket would include all samples in the bucket of t.
func (s *Series) canCompute(r *Rule, t int64) bool {
	if r.expired.until == 0 {
		return true
	}
	start, _ := r.Bounds(t)
	_, known := s.initialState(r, start)
	return known
}

// addStored adds the stored samples with times in [from, to] to a state.
func (s *Series) addStored(f aggregate.Func, state *aggregate.State, from, to int64) {
	for batch := range s.stored(from, to, false) {
		state.Add(f, batch...)
		s.yieldIfDue()
	}
}

// mayAppend reports whether all rules can take a new last sample at t. That is in doubt only after a deletion of the newest
// samples, when the sample may open a bucket for the second time.
func (s *Series) mayAppend(t int64) bool {
	for i := range s.rules {
		r := &s.rules[i]
		if r.Start >= r.expired.until || !r.hasDeletedIn(t) {
			continue
		}
		continues := s.samples > 0 && s.encoder.Last.Time >= r.expired.until
		resumes := t >= r.expired.until && r.summarizes(t, coversDeleted)
		if !continues && !resumes && s.openDestination(i) != nil {
			return false
		}
	}
	return true
}

// mayDelete reports whether the rule with index i can compute all buckets that a deletion of [from, to] changes.
func (s *Series) mayDelete(i int, from, to int64) bool {
	r := &s.rules[i]
	if start, _ := r.Bounds(from); start < s.RetainedFrom() {
		return false
	}
	last := s.encoder.Last.Time
	if from > min(to, last) {
		return true
	}
	s.estimateExpired(i, 0)
	if r.expired.isWithin(from, to) {
		return true
	}
	if _, end := r.Bounds(to); from < r.expired.until && end >= r.expired.from {
		return false
	}
	if to >= last { // The bucket of the preceding sample is opened again.
		if previous, ok := firstOf(s.stored(0, from-1, true)); ok && !s.canCompute(r, previous.Time) {
			return false
		}
	}
	return s.canCompute(r, from)
}

// isWithin reports whether all deleted samples were in [from, to].
func (e *summary) isWithin(from, to int64) bool {
	return e.until == 0 || from <= e.from && to >= e.until-1
}
