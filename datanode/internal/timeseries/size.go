package timeseries

import (
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
)

// Size estimates what a series will store, without writing it.
type Size struct {
	Bytes, Chunks int64
	Tags          int64 // Each adds the length of the key to Bytes.
	encoder       chunk.Encoder
	tail          []byte
}

// SizeOf returns the size of a series without samples.
func SizeOf(labels []Label, l Links) Size {
	b, tags := encodeLabels(labels)
	n := len(b) + len(tags)*int(store.TagSize(nil)) + len(l.Source) + len((&header{rules: l.Rules}).appendTo(nil))
	for _, r := range l.Rules {
		n += len(r.Destination)
	}
	return Size{Bytes: int64(n), Tags: int64(len(tags))}
}

// Add counts the samples as Series.Append would store them.
func (s *Size) Add(samples []chunk.Sample) {
	for _, x := range samples {
		if len(s.tail) > chunkBytesMax-chunk.SampleBytesMax {
			s.tail, s.Chunks, s.Bytes = s.tail[:0], s.Chunks+1, s.Bytes+chunkNameBytes
		}
		before := len(s.tail)
		s.tail = s.encoder.Append(s.tail, x)
		s.Bytes += int64(len(s.tail) - before)
	}
}
