// Package rdbformat reads and writes the values of RedisTimeSeries in RDB files and DUMP payloads.
//
// A value is a header followed by chunks of samples. The encoding versions 0 to 9 are read. Version 8 is written, which
// every Redis 8 loads, unless a rule's handling of NaN needs version 9. Reading and writing share one list of the fields,
// so they can't disagree about the order. Neither holds more than one chunk in memory.
package rdbformat

import (
	"errors"
	"iter"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// ErrMalformed means that the bytes are not a value of RedisTimeSeries.
var ErrMalformed = errors.New("the value of a time series is malformed")

// ErrTimestamps refuses a well-formed value because of its samples.
const ErrTimestamps = timeseries.Error("the timestamps of a series must ascend, and be at most 9223372036854775807")

// batchSamples is the largest batch that a Reader yields. A chunk of Redis may have millions of samples.
const batchSamples = 512

// Reader reads one value.
type Reader struct {
	Header
	Err     error // Why the last pass of Samples ended early: ErrMalformed or ErrTimestamps.
	samples codec // Positioned after the header.
	buffer  []byte
}

// Open reads the header of a value, whose body begins with its module ID. charge, unless nil, is called before each
// allocation whose size the value chooses. The error is ErrMalformed, or a timeseries.Error that names a bound.
func Open(body []byte, charge func(bytes int)) (*Reader, error) {
	r := &Reader{samples: codec{reading: true, in: rdb.NewDecoder(body, ErrMalformed), charge: charge}}
	c := &r.samples
	id := c.in.ModuleID()
	if c.version = id.Version(); id.DataType().KeyType() != keytype.TimeSeries {
		return nil, ErrMalformed
	}
	c.header(&r.Header)
	return r, c.in.Err
}

// NamesSource reports whether the encoding names the source of a rule in its destination. If not, no rule is in force.
func (r *Reader) NamesSource() bool { return r.samples.version >= withChunks }

// Samples yields all samples in batches that are not empty, and then sets Err. Their times ascend strictly from 0 on.
// It may be called again.
func (r *Reader) Samples(yield func([]chunk.Sample) bool) {
	c, batch, last, more := r.samples, make([]chunk.Sample, 0, batchSamples), int64(-1), true
	add := func(x chunk.Sample) bool {
		if x.Time <= last {
			c.in.Stop(ErrTimestamps)
		} else if batch, last = append(batch, x), x.Time; len(batch) == batchSamples {
			more, batch = yield(batch), batch[:0]
		}
		return more && c.in.Err == nil
	}
	for n := c.in.ModuleUint(); n > 0 && more && c.in.Err == nil; n-- {
		if c.version < withChunks {
			add(chunk.Sample{Time: int64(c.in.ModuleUint()), Value: c.in.ModuleDouble()})
			continue
		}
		b := block{uncompressed: r.Uncompressed, data: r.buffer}
		if c.block(&b); c.in.Err == nil && !b.decode(add) {
			c.in.Fail()
		}
		r.buffer = b.data
	}
	if more {
		c.in.ModuleEnd()
	}
	if r.Err = c.in.Err; r.Err == nil && len(batch) > 0 {
		yield(batch)
	}
}

// Write passes the body of a value to out in parts, until out returns false. It reads the samples twice, because the
// header counts them and their chunks.
func Write(h Header, samples iter.Seq[[]chunk.Sample], out func(part []byte) bool) {
	h.ChunkBytes, h.Count, h.Last = ValidChunkBytes(h.ChunkBytes), 0, chunk.Sample{}
	var chunks int64
	for b := range blocks(h.Options, samples) {
		chunks, h.Count, h.Last = chunks+1, h.Count+b.count, b.last.sample()
	}
	c := codec{version: withIgnore}
	if slices.ContainsFunc(h.Rules, needsNaN) {
		c.version = withNaN
	}
	c.out = rdb.AppendModuleID(nil, keytype.TimeSeries.Name(), c.version)
	c.header(&h)
	c.fields(&chunks)
	for b := range blocks(h.Options, samples) {
		if c.block(b); !out(c.out) {
			return
		}
		c.out = c.out[:0]
	}
	out(rdb.AppendModuleEnd(c.out))
}

// Append appends the body of a value to dst.
func Append(dst []byte, h Header, samples iter.Seq[[]chunk.Sample]) []byte {
	Write(h, samples, func(part []byte) bool {
		dst = append(dst, part...)
		return true
	})
	return dst
}

// Rewrite returns a value with the header that edit has made. It returns body itself if edit returns false, or if the
// value can't be read, so that the server that gets it can say why.
func Rewrite(body []byte, edit func(*Reader) bool) []byte {
	if r, err := Open(body, nil); err == nil && edit(r) {
		if edited := Append(nil, r.Header, r.Samples); r.Err == nil {
			return edited
		}
	}
	return body
}
