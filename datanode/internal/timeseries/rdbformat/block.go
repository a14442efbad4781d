package rdbformat

import (
	"encoding/binary"
	"iter"
	"math"
	"math/bits"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
)

// block is a chunk of Redis. Its data is a stream of bits in little-endian words of 64 bits, lowest bit first.
//
// Uncompressed, each sample is two words. Compressed, it follows section 4.1 of the Gorilla paper (Pelkonen et al., 2015).
// The first sample is outside the data, and each later one has two parts:
//
//	time:  n one bits, a zero bit unless n is 6, and the change of the step in stepWidths[n] bits
//	value: 0 if it is unchanged; or 1, 0 and its XOR with the previous value within the previous window;
//	       or 1, 1, a new window (leading zeros in 5 bits, width minus 1 in 6 bits) and the XOR within that
//
// Redis appends to a chunk that it has loaded, so the encoder's state is stored too.
type block struct {
	uncompressed      bool
	data              []byte
	count, bits       int64
	first, last       rawSample
	step              int64 // Between the last two times.
	leading, trailing int64 // The zero bits around the window.
}

// rawSample has the bits of a sample's value.
type rawSample struct{ time, value int64 }

func (x rawSample) sample() chunk.Sample {
	return chunk.Sample{Time: x.time, Value: math.Float64frombits(uint64(x.value))}
}

var stepWidths = [...]int64{0, 5, 8, 11, 15, 32, 64}

const (
	sampleBytes   = 16
	windowBits    = 5 + 6
	sampleBitsMax = 6 + 64 + 2 + windowBits + 64
	chunkBytesMin = 48
	chunkBytesMax = 1 << 20
)

// ValidChunkBytes returns the closest CHUNK_SIZE that Redis 8 accepts. Its earlier versions and Kvrocks allow others.
func ValidChunkBytes(n int64) int64 { return min(max(n, chunkBytesMin), chunkBytesMax) &^ 7 }

func (c *codec) block(b *block) {
	if !c.reading { // Redis must find room for a sample in an empty chunk.
		b.data = append(b.data, make([]byte, max(chunkBytesMin-len(b.data), 0))...)
	}
	size := int64(len(b.data))
	c.fieldsIf(b.uncompressed, &b.first.time, &b.count, &size)
	c.fieldsIf(!b.uncompressed, &size, &b.count, &b.bits, &b.first.value, &b.first.time, &b.last.time, &b.step, &b.last.value, &b.leading, &b.trailing)
	c.fields(&b.data)
	c.require(size == int64(len(b.data)) && b.count >= 0)
}

// blocks packs samples into chunks, each of which is valid until the next. Redis needs a chunk even in an empty series.
func blocks(o timeseries.Options, samples iter.Seq[[]chunk.Sample]) iter.Seq[*block] {
	return func(yield func(*block) bool) {
		empty := block{uncompressed: o.Uncompressed, leading: 32, trailing: 32}
		b := empty
		for batch := range samples {
			for _, x := range batch {
				if b.bits+sampleBitsMax > 8*o.ChunkBytes {
					if !yield(&b) {
						return
					}
					empty.data = b.data[:0]
					b = empty
				}
				b.add(rawSample{x.Time, int64(math.Float64bits(x.Value))})
			}
		}
		yield(&b)
	}
}

func (b *block) add(x rawSample) {
	if b.count == 0 {
		b.first = x
	}
	if b.uncompressed {
		b.put(x.time, 64)
		b.put(x.value, 64)
	} else if b.count > 0 {
		b.putStep(x.time - b.last.time)
		b.putXOR(uint64(x.value ^ b.last.value))
	}
	b.last, b.count = x, b.count+1
}

func (b *block) putStep(step int64) {
	change, n := step-b.step, int64(0)
	for signExtend(change, stepWidths[n]) != change {
		n++
	}
	b.put(1<<n-1, min(n+1, 6))
	b.put(change, stepWidths[n])
	b.step = step
}

func (b *block) putXOR(xor uint64) {
	leading, trailing := int64(min(bits.LeadingZeros64(xor), 31)), int64(bits.TrailingZeros64(xor))
	switch wasted := leading - b.leading + trailing - b.trailing; {
	case xor == 0:
		b.put(0, 1)
		return
	case leading >= b.leading && trailing >= b.trailing && wasted < windowBits:
		b.put(0b01, 2)
	default:
		b.put(0b11|leading<<2|(63-leading-trailing)<<7, 2+windowBits)
		b.leading, b.trailing = leading, trailing
	}
	b.put(int64(xor>>b.trailing), 64-b.leading-b.trailing)
}

func signExtend(v, width int64) int64 { return v << (64 - width) >> (64 - width) }

// put appends the lowest bits of v.
func (b *block) put(v, width int64) {
	field, free := uint64(v)&(1<<width-1), -b.bits&63
	if free > 0 {
		word := b.data[len(b.data)-8:]
		binary.LittleEndian.PutUint64(word, binary.LittleEndian.Uint64(word)|field<<(64-free))
	}
	if b.bits += width; width > free {
		b.data = binary.LittleEndian.AppendUint64(b.data, field>>free)
	}
}

// take reads the next bits. Beyond the last word it returns 0.
func (b *block) take(width int64) int64 {
	at, used := b.bits/64*8, b.bits%64
	if b.bits += width; width == 0 || b.overrun() {
		return 0
	}
	field := binary.LittleEndian.Uint64(b.data[at:]) >> used
	if used+width > 64 {
		field |= binary.LittleEndian.Uint64(b.data[at+8:]) << (64 - used)
	}
	return int64(field & (1<<width - 1))
}

func (b *block) overrun() bool { return b.bits > int64(len(b.data)/8*64) }

// decode passes the samples to visit until that returns false. It returns false if the chunk is malformed.
func (b *block) decode(visit func(chunk.Sample) bool) bool {
	in, x := block{data: b.data}, b.first
	var step, width, shift int64
	for i := range b.count {
		if b.uncompressed {
			x = rawSample{in.take(64), in.take(64)}
		} else if i > 0 {
			n := 0
			for n < 6 && in.take(1) == 1 {
				n++
			}
			step += signExtend(in.take(stepWidths[n]), stepWidths[n])
			if x.time += step; in.take(1) == 1 {
				if in.take(1) == 1 {
					leading := in.take(5)
					width = in.take(6) + 1
					shift = 64 - leading - width
				}
				x.value ^= in.take(width) << max(shift, 0)
			}
		}
		if ok := shift >= 0 && !in.overrun(); !ok || !visit(x.sample()) {
			return ok
		}
	}
	return b.uncompressed || b.count == 0 || x == b.last
}
