package datatype

import (
	"bytes"
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/rdb"
)

// Consumers' active times in dumps.
//
// Streams are written in the encoding of Redis 7.0, whose readers take a consumer's seen time for its active time. The encoding
// of 7.2 has both, but 7.0 refuses it. So the active times follow the value as a trailer, which the RESTORE of Redis and of
// earlier releases ignores. It has 8 bytes in little endian for each consumer, in the order of the dump, and then activeTimesMark.
// In an RDB file nothing may follow a value, so the trailer precedes its key, in AUX fields.
const (
	activeTimesMark      = rdb.AuxActiveTimes
	activeTimesPartBytes = 16 << 10
)

// EncodeActiveTimes passes the values of the rdb.AuxActiveTimes fields for the stream at key to out, until out returns false. There
// are none if each consumer's active time is its seen time.
func (s Space) EncodeActiveTimes(key []byte, out func(part []byte) bool) {
	stream, _ := s.Stream(key)
	if stream.allConsumers(func(c *Consumer) bool { return uint64(c.ActiveMS()) == c.SeenMS }) {
		return
	}
	var part []byte
	complete := stream.allConsumers(func(c *Consumer) bool {
		part = binary.LittleEndian.AppendUint64(part, uint64(c.ActiveMS()))
		if len(part) < activeTimesPartBytes {
			return true
		}
		more := out(part)
		part = part[:0]
		return more
	})
	if complete {
		out(append(part, activeTimesMark...))
	}
}

// allConsumers reports whether fn returns true for every consumer of every group. It stops at the first false.
func (s *Stream) allConsumers(fn func(*Consumer) bool) bool {
	all := true
	s.EachGroup(func(g *Group) bool {
		g.EachConsumer(func(c *Consumer) bool {
			all = fn(c)
			return all
		})
		return all
	})
	return all
}

func (w *dumpWriter) writeStreamWithActiveTimes(space Space, key []byte) {
	w.writeStream(space, key)
	space.EncodeActiveTimes(key, func(part []byte) bool {
		w.b = append(w.b, part...)
		return w.more(len(w.b))
	})
}

// activeTimes returns the times in the trailer of a stream's dump, or nil if it has no valid trailer.
func (d *Dump) activeTimes() []byte {
	body, marked := bytes.CutSuffix(d.body, []byte(activeTimesMark))
	if !marked || d.form != rdb.TypeStream7 {
		return nil
	}
	consumers := 0
	r := decoder(body)
	r.Stream(d.form, func(p rdb.StreamPart) {
		if p.Kind == rdb.StreamConsumer {
			consumers++
		}
	})
	if r.Err != nil || len(r.Rest) != consumers*timeBytes {
		return nil
	}
	return r.Rest
}

// nextActiveTime returns the next consumer's time from the trailer, or inValue if the dump has no trailer.
func (s *streamDump) nextActiveTime(inValue uint64) uint64 {
	if len(s.activeTimes) == 0 {
		return inValue
	}
	ms := binary.LittleEndian.Uint64(s.activeTimes)
	s.activeTimes = s.activeTimes[timeBytes:]
	return ms
}
