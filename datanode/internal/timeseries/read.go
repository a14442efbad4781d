package timeseries

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	// yieldSamples is the number of decoded samples after which a write lets other clients run. They take less than a millisecond.
	yieldSamples = 1 << 17
	// destinationSamples is the number of samples that take as long to decode as a rule takes to write its destination.
	destinationSamples = 256
	// roleChangeGrace is the age from which a transaction with a long write is aborted if a role change or the shutdown waits for it.
	roleChangeGrace = time.Second
)

// Last returns the newest sample, or a zero sample and false if the series is empty.
func (s *Series) Last() (chunk.Sample, bool) { return s.encoder.Last, s.samples > 0 }

// First returns the oldest sample that hasn't expired, or a zero sample and false if the series is empty.
func (s *Series) First() (chunk.Sample, bool) { return firstOf(s.Range(0, math.MaxInt64, false)) }

func firstOf(batches iter.Seq[[]chunk.Sample]) (chunk.Sample, bool) {
	for batch := range batches {
		return batch[0], true
	}
	return chunk.Sample{}, false
}

// RetainedFrom returns the earliest time that hasn't expired.
func (s *Series) RetainedFrom() int64 {
	if s.RetentionMS == 0 {
		return 0
	}
	return max(s.encoder.Last.Time-s.RetentionMS, 0)
}

// Len returns the number of samples that haven't expired. It reads only the chunks with expired samples.
func (s *Series) Len() int64 {
	n, from := s.samples, s.RetainedFrom()
	for samples := range s.Chunks(0, from-1, false) {
		n -= int64(len(within(samples, 0, from-1)))
	}
	return n
}

// ChunkCount returns the number of chunks. The tail counts even if it is empty.
func (s *Series) ChunkCount() int64 { return int64(s.row.Count) + 1 }

// Range yields the unexpired samples with times in [from, to], in batches that are not empty. With reverse, both the batches
// and their samples descend. The caller may change a batch, which is valid until the next one. Ranges may be nested.
func (s *Series) Range(from, to int64, reverse bool) iter.Seq[[]chunk.Sample] {
	return s.stored(max(from, s.RetainedFrom()), to, reverse)
}

// stored is like Range, but includes the expired samples that have not been deleted yet.
func (s *Series) stored(from, to int64, reverse bool) iter.Seq[[]chunk.Sample] {
	return func(yield func([]chunk.Sample) bool) {
		for samples := range s.Chunks(from, to, reverse) {
			if samples = within(samples, from, to); reverse {
				slices.Reverse(samples)
			}
			if len(samples) > 0 && !yield(samples) {
				return
			}
		}
	}
}

// Chunks yields all samples, in ascending order, and the encoded size of each chunk that overlaps [from, to].
func (s *Series) Chunks(from, to int64, reverse bool) iter.Seq2[[]chunk.Sample, int] {
	return func(yield func([]chunk.Sample, int) bool) {
		if s.samples == 0 || from > min(to, s.encoder.Last.Time) {
			return
		}
		batch := s.batch
		s.batch = nil // A nested call needs its own buffer.
		defer func() { s.batch = batch }()
		visit := func(b []byte) bool {
			if chunk.FirstTime(b) > to {
				return reverse
			}
			batch = s.decodeChunk(batch, b)
			return yield(batch, len(b))
		}
		lastEnd := int64(math.MaxInt64)
		if reverse {
			if !visit(s.tail) {
				return
			}
			lastEnd = s.chunkEnd(to)
		}
		for end, b := range s.chunkRows(from, lastEnd, reverse) {
			if !visit(b) || !reverse && end >= to {
				return
			}
		}
		if !reverse {
			visit(s.tail)
		}
	}
}

// chunkRows yields the last time and the bytes of the chunks before the tail whose last time is in [from, to]. It doesn't
// scan before the oldest chunk, where retention leaves tombstones.
func (s *Series) chunkRows(from, to int64, reverse bool) iter.Seq2[int64, []byte] {
	return func(yield func(int64, []byte) bool) {
		from, to := max(from, s.oldestEnd), to
		if len(s.tail) > 0 {
			to = min(to, chunk.FirstTime(s.tail)-1)
		}
		if s.row.Count == 0 || from > to {
			return
		}
		bounds := store.Bounds{From: chunkName(from), To: chunkName(to + 1), Reverse: reverse}
		for name, b := range s.tx.SubRows(s.db, s.key, s.row.Version, store.SubEntry, bounds) {
			if len(name) != chunkNameBytes {
				check(errCorrupt)
			}
			if !yield(int64(binary.BigEndian.Uint64(name)), b) {
				return
			}
		}
	}
}

// chunkEnd returns the last time of the first chunk that ends at t or later, or else that of the tail.
func (s *Series) chunkEnd(t int64) int64 {
	for end := range s.chunkRows(t, math.MaxInt64, false) {
		return end
	}
	return s.encoder.Last.Time
}

const chunkNameBytes = 8

func chunkName(end int64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 0, chunkNameBytes), uint64(end))
}

func (s *Series) decodeChunk(buffer []chunk.Sample, b []byte) []chunk.Sample {
	samples, err := chunk.Decode(buffer, b)
	check(err)
	s.Decoded += int64(len(samples))
	return samples
}

// yieldIfDue is called after each step of a write that may be long. It may panic with a store.Refusal.
func (s *Series) yieldIfDue() {
	if s.Decoded-s.yieldedAt < yieldSamples {
		return
	}
	s.yieldedAt = s.Decoded
	rows := store.Indexes(s.tx, s.db)
	if s.tx.ShouldEndSoon() && rows.Elapsed() > roleChangeGrace {
		panic(store.Refusal{Err: store.ErrQuiesced})
	}
	rows.Yield()
}

// search returns the index of the first sample at t or later, and whether it is at t.
func search(samples []chunk.Sample, t int64) (int, bool) {
	return slices.BinarySearchFunc(samples, t, func(x chunk.Sample, t int64) int { return cmp.Compare(x.Time, t) })
}

// within returns the part of a chunk's samples with times in [from, to].
func within(samples []chunk.Sample, from, to int64) []chunk.Sample {
	i, end := 0, len(samples)
	if samples[0].Time < from {
		i, _ = search(samples, from)
	}
	if samples[end-1].Time > to {
		end, _ = search(samples, to+1)
	}
	return samples[i:end]
}
