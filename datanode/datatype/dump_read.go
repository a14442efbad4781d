package datatype

import (
	"math"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/value/lzf"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// decoder returns a decoder that reports malformed input as ErrDump.
func decoder(b []byte) rdb.Decoder { return rdb.NewDecoder(b, ErrDump) }

// dumpReader decodes a DUMP payload, and bounds and accounts for the memory of its compressed strings.
type dumpReader struct {
	rdb.Decoder
	unpacked uint64 // The total size of the strings that were decompressed so far.

	memory    *dumpMemory
	unbounded bool // Disables the limit on the total decompressed size.
}

// readString reads and decodes a string.
func (r *dumpReader) readString(buf *[]byte) []byte { return r.decode(r.EncodedString(), buf) }

// decode returns the content of s. It points into the payload if s is stored raw, and into buf otherwise.
func (r *dumpReader) decode(s rdb.EncodedString, buf *[]byte) []byte {
	var ok bool
	switch {
	case r.Err != nil:
		return nil
	case s.Encoding == rdb.Raw:
		return s.Data
	case s.Encoding == rdb.LZF:
		if !s.HasPlausibleSize(MaxStringBytes) {
			r.Fail()
			return nil
		}
		if r.unpacked += s.Size; r.unpacked > store.MaxTxBytes && !r.unbounded { // checked before the allocation
			r.Stop(errDumpTooLarge)
			return nil
		}
		if more := int(s.Size) - cap(*buf); more > 0 {
			r.memory.grow(more)
			*buf = make([]byte, 0, s.Size)
		}
		*buf, ok = lzf.AppendDecompressed(r.memory.budget(), (*buf)[:0], s.Data, int(s.Size))
	default:
		*buf, ok = s.AppendTo((*buf)[:0])
	}
	if !ok {
		r.Fail()
		return nil
	}
	return *buf
}

// textScore parses a score, and returns NaN if the text is not a number.
func textScore(b []byte) float64 {
	if f, _, ok := parseFloat(b); ok {
		return f
	}
	return math.NaN()
}

// each calls fn for the items of a dump, until it returns an error.
func (d *Dump) each(fn func(*dumpItem) error) error {
	if d.form == rdb.TypeTemplatePack || d.form == rdb.TypeTemplateList {
		return d.eachTemplateField(fn)
	}
	r := d.newReader()
	layout := d.form.Layout()
	var name, value []byte
	var i dumpItem // It escapes to the heap, so all items share it.
	r.Elements(d.form, func(e rdb.Element) error {
		d.memory.budget().Spend(work.CachedRow)
		i = dumpItem{name: r.decode(e.Name, &name), value: r.decode(e.Value, &value), score: e.Score}
		if e.ScoreText != nil {
			i.score = textScore(e.ScoreText)
		}
		var ok bool
		i.ms, ok = elementExpiry(layout.TTL, &e)
		switch {
		case r.Err != nil:
			return r.Err
		case !ok || math.IsNaN(i.score):
			return ErrDump
		case e.Packed:
			return d.eachPacked(layout, i.name, fn)
		}
		return fn(&i)
	})
	return r.Err
}

// elementExpiry returns the expiry of a field or member in Unix milliseconds, 0 if it has none, and whether it is valid.
func elementExpiry(format rdb.TTLFormat, e *rdb.Element) (ms int64, ok bool) {
	switch ms := int64(e.TTL); {
	case format == rdb.TTLBefore && e.TTL != 0:
		return int64(e.MinExpiry + e.TTL - 1), e.MinExpiry <= FieldTimeMax && e.TTL-1 <= FieldTimeMax-e.MinExpiry
	case format == rdb.TTLAfter && ms != -1:
		return min(ms, FieldTimeMax), ms > 0 // Valkey has no upper bound; Atoll's is in the year 4199.
	}
	return 0, true
}

// eachPacked calls fn for the items in a listpack, a ziplist, a zipmap or an intset.
func (d *Dump) eachPacked(layout rdb.Layout, blob []byte, fn func(*dumpItem) error) error {
	parts := packedReader{r: decoder(blob)}
	switch layout.Packing {
	case rdb.Listpack:
		parts.openListpack()
	case rdb.Intset:
		parts.openIntset()
	case rdb.Zipmap:
		parts.openZipmap()
	default:
		parts.openZiplist()
	}
	var i dumpItem
	for parts.more() {
		d.memory.budget().Spend(work.CachedRow)
		i = dumpItem{name: parts.next(&parts.first)}
		switch d.kind {
		case store.TypeHash:
			i.value = parts.next(&parts.second)
		case store.TypeZSet:
			if i.score = textScore(parts.next(&parts.second)); math.IsNaN(i.score) {
				parts.r.Fail()
			}
		}
		if layout.TTL == rdb.TTLPacked {
			ms, ok := ParseInt(parts.next(&parts.third))
			if i.ms = ms; !ok || ms < 0 || ms > FieldTimeMax {
				parts.r.Fail()
			}
		}
		if parts.r.Err != nil {
			break
		}
		if err := fn(&i); err != nil {
			return err
		}
	}
	return parts.r.Err
}
