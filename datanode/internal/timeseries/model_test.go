package timeseries

import (
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/storage/trim"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// update opens or creates a series, changes it, checks its rows and commits.
func update(t *testing.T, st *store.Store, key string, change func(*Series)) {
	t.Helper()
	var tx store.Tx
	st.Namespace(1).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	defer tx.End()
	var s Series
	if !s.Open(&tx, tx.DB(0), []byte(key)) {
		s.Create(&tx, tx.DB(0), []byte(key), DefaultOptions())
	}
	change(&s)
	s.Save()
	checkInvariants(t, &s)
	if err := tx.Commit(store.Async); err != nil {
		t.Fatal(err)
	}
}

func checkInvariants(t *testing.T, s *Series) {
	t.Helper()
	tail, _ := chunk.Decode(nil, s.tail)
	rows, size, count, end := uint64(0), s.row.Groups, len(tail), int64(-1)
	for name, b := range s.tx.SubRows(s.db, s.key, s.row.Version, store.SubEntry, store.Bounds{}) {
		samples, err := chunk.Decode(nil, b)
		if err != nil || len(b) > chunkBytesMax || samples[0].Time <= end {
			t.Fatalf("after %d follows the chunk %v of %d bytes (%v)", end, samples, len(b), err)
		}
		end = samples[len(samples)-1].Time
		if !slices.Equal(name, chunkName(end)) || end < s.RetainedFrom() || rows == 0 && end != s.oldestEnd {
			t.Fatalf("the chunk %x ends at %d, in %+v", name, end, s.header)
		}
		rows, size, count = rows+1, size+store.SubSize(name, b), count+len(samples)
	}
	err := CheckRow(&s.row)
	if err != nil || rows != s.row.Count || size != s.row.Bytes || int64(count) != s.samples || end >= chunk.FirstTime(s.tail) || len(s.tail) > chunkBytesMax {
		t.Fatalf("%d rows have %d bytes and %d samples, in %+v %+v (%v)", rows, size, count, s.row, s.header, err)
	}
}

// model holds the unexpired samples of a series.
type model map[int64]float64

func (m model) between(from, to int64) (samples []chunk.Sample) {
	for _, at := range slices.Sorted(maps.Keys(m)) {
		if at >= from && at <= to {
			samples = append(samples, chunk.Sample{Time: at, Value: m[at]})
		}
	}
	return samples
}

func (m model) remove(from, to int64) int64 {
	before := len(m)
	maps.DeleteFunc(m, func(at int64, _ float64) bool { return at >= from && at <= to })
	return int64(before - len(m))
}

func (m model) compare(t *testing.T, s *Series, from, to int64) {
	t.Helper()
	want := m.between(from, to)
	for _, reverse := range []bool{false, true} {
		var got []chunk.Sample
		for batch := range s.Range(from, to, reverse) {
			s.First() // A nested range must leave the batch alone.
			got = append(got, batch...)
		}
		if !slices.Equal(got, want) || s.Len() != int64(len(m)) {
			t.Fatalf("%s has %d samples, want %d; from %d to %d:\n%v, want\n%v", s.key, s.Len(), len(m), from, to, got, want)
		}
		slices.Reverse(want)
	}
}

// change makes the same random change to the model and the series.
func (m model) change(t *testing.T, rng *rand.Rand, s *Series) {
	last, _ := s.Last()
	at, count := rng.Int64N(last.Time+2), rng.IntN(40)
	switch rng.IntN(8) {
	case 0, 1:
		to := at + rng.Int64N(1<<rng.IntN(13))
		if at *= min(rng.Int64N(10), 1); s.RetentionMS > 0 { // Which expired samples are still stored depends on the chunks.
			at, to = max(at, s.RetainedFrom()), min(to, last.Time-1)
		}
		if got, err := s.Delete(at, to); err != nil || got != m.remove(at, to) {
			t.Fatalf("deleted %d samples from %d to %d (%v)", got, at, to, err)
		}
		return
	case 2, 3, 4:
		at = last.Time
	}
	for ; count > 0; count, at = count-1, at+rng.Int64N(12) {
		x := chunk.Sample{Time: at, Value: []float64{rng.Float64(), float64(rng.IntN(100))}[rng.IntN(2)]}
		expired := s.RetentionMS > 0 && at < last.Time-s.RetentionMS
		if _, err := s.Add(x, Sum); (err == ErrExpired) != expired {
			t.Fatalf("adding %v after %v: %v", x, last, err)
		}
		m[at] += x.Value
		last.Time = max(last.Time, at)
	}
	if s.RetentionMS > 0 {
		m.remove(0, last.Time-s.RetentionMS-1)
	}
}

func TestModel(t *testing.T) {
	for _, retention := range []int64{0, 30, 1500} {
		st, m, rng := storetest.Open(t), model{}, rand.New(rand.NewPCG(seedtest.Seed(t), uint64(retention)))
		for range sizetest.Pick(t, 300, 3000) {
			update(t, st, "k", func(s *Series) {
				for s.RetentionMS = retention; rng.IntN(4) > 0; {
					m.change(t, rng, s)
				}
				last, _ := s.Last()
				from := rng.Int64N(last.Time + 2)
				m.compare(t, s, from, from+rng.Int64N(500))
				m.compare(t, s, 0, math.MaxInt64)
			})
		}
	}
}

// Whatever is added or deleted, a destination and its open bucket equal the aggregation of the whole source.
func TestRuleFollowsItsSource(t *testing.T) {
	for _, buckets := range []aggregate.Buckets{{Duration: 1}, {Duration: 20, Align: 7}, {Duration: 700, Align: 1e6}} {
		st, m, rng := storetest.Open(t), model{}, rand.New(rand.NewPCG(seedtest.Seed(t), uint64(buckets.Duration)))
		update(t, st, "sums", func(s *Series) { s.SetLinks(Links{Source: []byte{}}) })
		update(t, st, "", func(s *Series) {
			s.SetLinks(Links{Rules: []Rule{{Destination: []byte("sums"), Func: aggregate.Sum, Buckets: buckets, Start: NoBucket}}})
		})
		for range sizetest.Pick(t, 400, 4000) {
			update(t, st, "", func(s *Series) { m.change(t, rng, s) })
			sums, open := model{}, int64(0)
			for _, x := range m.between(0, math.MaxInt64) {
				open, _ = buckets.Bounds(x.Time)
				sums[open] += x.Value
			}
			update(t, st, "sums", func(s *Series) {
				if got, ok := s.Latest(); ok != (len(m) > 0) || got != (chunk.Sample{Time: open, Value: sums[open]}) {
					t.Fatalf("the open bucket is %v (%t), want %v at %d", got, ok, sums[open], open)
				}
				delete(sums, open)
				sums.compare(t, s, 0, math.MaxInt64)
			})
		}
	}
}

func TestChunksAreWellFilledInAnyOrder(t *testing.T) {
	const count = 5000
	st, shuffled := storetest.Open(t), rand.New(rand.NewPCG(seedtest.Seed(t), 0)).Perm(count)
	for name, order := range map[string]func(int) int{
		"ascending":  func(i int) int { return i },
		"descending": func(i int) int { return count - i },
		"backfill":   func(i int) int { return (i + count - 500) % count },
		"shuffled":   func(i int) int { return shuffled[i] },
	} {
		update(t, st, name, func(s *Series) {
			for i := range count {
				s.Add(chunk.Sample{Time: 1.8e12 + 1000*int64(order(i)), Value: float64(2137+order(i)%30) / 100}, NoPolicy)
			}
			if s.Len() != count || s.row.Bytes > count*3/2 {
				t.Errorf("%s: %d samples take %d bytes in %d chunks", name, s.Len(), s.row.Bytes, s.ChunkCount())
			}
		})
	}
}

// These deletions take more than trim.RowsMax chunks, and samples are then written into the deleted range.
func TestLargeSeries(t *testing.T) {
	st, m := storetest.Open(t), model{}
	update(t, st, "k", func(s *Series) {
		for at := range int64(30_000) {
			m[at] = math.Sin(float64(at))
			s.Append(chunk.Sample{Time: at, Value: m[at]})
		}
	})
	update(t, st, "k", func(s *Series) {
		for _, reverse := range []bool{false, true} {
			for range s.Range(15_000, 15_010, reverse) {
			}
		}
		if s.Decoded > 120 || s.ChunkCount() < 4*trim.RowsMax {
			t.Errorf("two short ranges have decoded %d samples, of %d chunks", s.Decoded, s.ChunkCount())
		}
		if n, _ := s.Delete(15_000, 29_000); n != m.remove(15_000, 29_000) {
			t.Errorf("deleted %d samples", n)
		}
		for at := int64(27_000); at < 28_000; at++ {
			m[at] = 1
			s.Add(chunk.Sample{Time: at, Value: 1}, NoPolicy)
		}
		s.RetentionMS = 16_000
		m.remove(0, 13_998)
	})
	update(t, st, "k", func(s *Series) {
		m.compare(t, s, 0, math.MaxInt64)
		s.Add(chunk.Sample{Time: math.MaxInt64, Value: 1}, NoPolicy)
	})
	update(t, st, "k", func(s *Series) {
		if (model{math.MaxInt64: 1}).compare(t, s, 0, math.MaxInt64); s.row.Bytes != 0 {
			t.Errorf("%d bytes of expired chunks are left", s.row.Bytes)
		}
	})
}

// A pending role change blocks the clients of all namespaces, so a long write must not delay it.
func TestLongWriteMakesWayForARoleChange(t *testing.T) {
	t.Run("late sample in a long bucket", func(t *testing.T) {
		checkMakesWay(t, math.MaxInt64, func(s *Series) { s.Add(chunk.Sample{Time: 1}, Sum) })
	})
	t.Run("appends that close many buckets", func(t *testing.T) {
		checkMakesWay(t, 1, func(s *Series) {
			for range 2000 {
				s.Add(chunk.Sample{Time: s.encoder.Last.Time + 1}, Sum)
			}
			s.Save()
		})
	})
}

func checkMakesWay(t *testing.T, bucket int64, write func(*Series)) {
	var seconds atomic.Int64
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Now = func() time.Time { return time.Unix(1.8e9+seconds.Load(), 0) }
	st := storetest.OpenWith(t, o)
	update(t, st, "d", func(s *Series) { s.SetLinks(Links{Source: []byte("k")}) })
	update(t, st, "k", func(s *Series) {
		s.SetLinks(Links{Rules: []Rule{{Destination: []byte("d"), Func: aggregate.Sum, Buckets: aggregate.Buckets{Duration: bucket}}}})
		for at := range int64(yieldSamples) {
			s.Append(chunk.Sample{Time: at})
		}
	})
	var change sync.WaitGroup
	defer change.Wait()
	defer st.Enter().Leave()
	var tx store.Tx
	st.Namespace(1).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	defer tx.End()
	change.Go(func() { st.StopWrites(store.Quiesced) })
	for !st.RoleChangeOrClosePending() {
		runtime.Gosched()
	}
	tryWrite := func() (refusal any) {
		defer func() { refusal = recover() }()
		var s Series
		s.Open(&tx, tx.DB(0), []byte("k"))
		write(&s)
		return nil
	}
	if got := tryWrite(); got != nil {
		t.Errorf("at the transaction's start: %v", got)
	}
	seconds.Add(2)
	if got := tryWrite(); got != (store.Refusal{Err: store.ErrQuiesced}) {
		t.Errorf("after two seconds: got %v, want ErrQuiesced", got)
	}
}

// After an outage, one TS.MADD makes the chunks of many series expire. If that took much memory for each, it would always be refused.
func TestLargeExpiryTakesLittleMemory(t *testing.T) {
	st := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
	update(t, st, "k", func(s *Series) {
		s.RetentionMS = 1e6
		for at := int64(0); s.row.Count <= trim.RowsMax; at++ {
			s.Append(chunk.Sample{Time: at})
		}
	})
	update(t, st, "k", func(s *Series) {
		s.Append(chunk.Sample{Time: 1e7})
		if s.Save(); s.row.Count > 0 || s.tx.Size() > 1024 {
			t.Errorf("%d chunks are left, and the transaction holds %d bytes of rows", s.row.Count, s.tx.Size())
		}
	})
}
