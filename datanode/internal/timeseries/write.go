package timeseries

import (
	"cmp"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/storage/trim"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
)

// The refusals of Add and Delete.
const (
	ErrExpired       = Error("Timestamp is older than retention")
	ErrDuplicate     = Error("Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode, or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM")
	ErrDeleteExpired = Error("When a series has compactions, deleting samples or compaction buckets beyond the series retention period is not possible")
	ErrBucketExpired = Error("the sample was not added, because a compaction rule can't update its bucket without samples that have expired")
)

// chunkBytesMax bounds a chunk. On average, an append writes half as much of the tail to the log.
const chunkBytesMax = 128

// Add adds a sample and updates the rules. p overrides the series' policy unless it is NoPolicy. Add returns the sample's
// time, or the last sample's if the options say to ignore it. The errors are ErrExpired, ErrDuplicate and ErrBucketExpired.
func (s *Series) Add(x chunk.Sample, p Policy) (int64, error) {
	last, ok := s.Last()
	switch p = cmp.Or(p, s.Duplicates); {
	case ok && p == Last && x.Time >= last.Time && x.Time-last.Time <= s.IgnoreMS && math.Abs(x.Value-last.Value) <= s.IgnoreValue:
		return last.Time, nil
	case !ok || x.Time > last.Time:
		if !s.mayAppend(x.Time) {
			return 0, ErrBucketExpired
		}
		s.Append(x)
		s.compactAppended(x)
	case x.Time < s.RetainedFrom():
		return 0, ErrExpired
	default:
		corrections, err := s.planCorrections(x, p)
		if err != nil {
			return 0, err
		}
		if !s.insert(x, p) {
			return 0, ErrDuplicate
		}
		s.compactInserted(x.Time, corrections)
	}
	return x.Time, nil
}

// Append adds samples without regard to options and rules. The caller must have checked that their times are not negative,
// ascend strictly, and follow the last sample.
func (s *Series) Append(samples ...chunk.Sample) {
	for _, x := range samples {
		if x.Time < 0 || s.samples > 0 && x.Time <= s.encoder.Last.Time {
			panic("timeseries: a sample is appended out of order")
		}
		if len(s.tail) > chunkBytesMax-chunk.SampleBytesMax {
			s.putChunk(s.encoder.Last.Time, s.tail)
			s.tail = s.tail[:0]
		}
		s.tail = s.encoder.Append(s.tail, x)
		s.samples++
	}
}

// insert adds a sample that is not after the last one, and returns false if the policy refuses it.
func (s *Series) insert(x chunk.Sample, p Policy) bool {
	return s.editChunk(x.Time, func(samples []chunk.Sample) (_ []chunk.Sample, ok bool) {
		i, taken := search(samples, x.Time)
		if !taken {
			return slices.Insert(samples, i, x), true
		}
		samples[i].Value, ok = p.resolve(samples[i].Value, x.Value)
		return samples, ok
	})
}

// Delete deletes the samples with times in [from, to], updates the rules, and returns the number of deleted samples. As in
// Redis, that includes expired samples that were still stored. The error is ErrDeleteExpired.
func (s *Series) Delete(from, to int64) (int64, error) {
	for i := range s.rules {
		if !s.mayDelete(i, from, to) && s.openDestination(i) != nil {
			return 0, ErrDeleteExpired
		}
	}
	s.dropExpired()
	last, before := s.encoder.Last.Time, s.samples
	if from <= min(to, last) {
		s.remove(from, to)
		s.compactDeleted(from, to, last)
	}
	return before - s.samples, nil
}

// remove deletes the samples with times in [from, to].
func (s *Series) remove(from, to int64) {
	if from > to {
		return
	}
	s.dropExpired() // Removing the last sample must not bring back the chunks whose deletion was postponed.
	s.dropChunks(from, to)
	for _, edge := range [...]int64{from, to} {
		s.editChunk(edge, func(samples []chunk.Sample) ([]chunk.Sample, bool) {
			rest := slices.DeleteFunc(samples, func(x chunk.Sample) bool { return x.Time >= from && x.Time <= to })
			return rest, len(rest) < len(samples)
		})
	}
	if len(s.tail) > 0 {
		return
	}
	for end, b := range s.chunkRows(0, from, true) {
		s.batch = s.decodeChunk(s.batch, b)
		s.tail = encode(&s.encoder, s.tail, s.batch)
		s.deleteChunk(end, len(b))
		break
	}
}

// editChunk passes the samples of the chunk where t belongs to edit, and stores the result if edit returns true. Only the
// tail may become empty.
func (s *Series) editChunk(t int64, edit func([]chunk.Sample) ([]chunk.Sample, bool)) bool {
	rowBytes := 0
	for _, b := range s.chunkRows(t, math.MaxInt64, false) {
		s.batch, rowBytes = s.decodeChunk(s.batch, b), len(b)
		break
	}
	isTail := rowBytes == 0
	if isTail {
		if len(s.tail) == 0 {
			return false
		}
		s.batch = s.decodeChunk(s.batch, s.tail)
	}
	end := s.batch[len(s.batch)-1].Time
	samples, changed := edit(s.batch)
	if changed {
		if !isTail {
			s.deleteChunk(end, rowBytes)
		}
		s.samples += int64(len(samples) - len(s.batch))
		s.putSamples(samples, isTail)
	}
	s.yieldIfDue()
	return changed
}

// putSamples stores samples as one chunk, or halves them until they fit. Halves stay well filled in whatever order samples arrive.
func (s *Series) putSamples(samples []chunk.Sample, isTail bool) {
	var e chunk.Encoder
	switch s.encoded = encode(&e, s.encoded, samples); {
	case len(s.encoded) > chunkBytesMax:
		s.putSamples(samples[:len(samples)/2], false)
		s.putSamples(samples[len(samples)/2:], isTail)
	case isTail:
		s.tail, s.encoder = append(s.tail[:0], s.encoded...), e
	default:
		s.putChunk(e.Last.Time, s.encoded)
	}
}

func encode(e *chunk.Encoder, buffer []byte, samples []chunk.Sample) []byte {
	buffer = buffer[:0]
	for _, x := range samples {
		buffer = e.Append(buffer, x)
	}
	return buffer
}

func (s *Series) putChunk(end int64, b []byte) {
	if s.row.Count == 0 || end < s.oldestEnd {
		s.oldestEnd = end
	}
	s.tx.PutSubRow(s.db, s.key, s.row.Version, store.SubEntry, chunkName(end), b)
	s.row.Count++
	s.row.Bytes += uint64(chunkNameBytes + len(b))
}

func (s *Series) deleteChunk(end int64, size int) {
	s.tx.DeleteSubRow(s.db, s.key, s.row.Version, store.SubEntry, chunkName(end))
	s.uncountChunk(size)
}

func (s *Series) uncountChunk(size int) {
	s.row.Count--
	s.row.Bytes -= uint64(chunkNameBytes + size)
}

// dropChunks deletes the chunks before the tail that lie wholly in [from, to].
func (s *Series) dropChunks(from, to int64) {
	var last int64
	ends := make([]int64, 0, trim.RowsMax+1) // Of the first chunks that are dropped.
	for end, b := range s.chunkRows(from, math.MaxInt64, false) {
		if end > to {
			if len(ends) > 0 && ends[0] == s.oldestEnd {
				s.oldestEnd = end
			}
			break
		}
		if chunk.FirstTime(b) < from {
			continue
		}
		s.batch = s.decodeChunk(s.batch, b)
		s.samples -= int64(len(s.batch))
		s.uncountChunk(len(b))
		if last = end; len(ends) <= trim.RowsMax {
			ends = append(ends, end)
		}
		s.yieldIfDue()
	}
	if store.TrimBudget(s.tx).Spend(uint64(len(ends))) {
		s.tx.DeleteSubRowRange(s.db, s.key, s.row.Version, store.SubEntry, chunkName(ends[0]), chunkName(last+1))
		return
	}
	for _, end := range ends {
		s.tx.DeleteSubRow(s.db, s.key, s.row.Version, store.SubEntry, chunkName(end))
	}
}
