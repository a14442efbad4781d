package datatype

import (
	"errors"
	"math"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// A value of RedisBloom has the fields of a BloomHeader in another order, with each sub-filter's bit array among them:
//
//	items | number of sub-filters | options | expansion | sub-filters, oldest first
//	sub-filter: capacity | error rate | hashes | bits per item | bits | log2 bits | bit array | items

// The encoding versions of RedisBloom's values that added fields.
const (
	bloomWithBits      = 1 // bits and log2 bits
	bloomWithOptions   = 2
	bloomWithExpansion = 4 // DUMP writes this version.
)

// writeBloom writes a filter. array writes the bytes [from, to) of its bit arrays as an RDB string, and reports whether to
// continue.
func (w *dumpWriter) writeBloom(h BloomHeader, array func(from, to int64) bool) {
	uints := func(list ...uint64) {
		for _, n := range list {
			w.b = rdb.AppendModuleUint(w.b, n)
		}
	}
	w.b = rdb.AppendModuleID(w.b, rdb.ModuleBloom, bloomWithExpansion)
	uints(h.ItemCount(), uint64(h.FilterCount()), uint64(h.Options()), uint64(h.Expansion()))
	from := int64(0)
	for i := range h.FilterCount() {
		f := h.Filter(i)
		uints(f.Capacity)
		w.b = rdb.AppendModuleDouble(w.b, f.ErrorRate)
		uints(uint64(f.Hashes))
		w.b = rdb.AppendModuleDouble(w.b, f.BitsPerItem)
		uints(8*f.Bytes, uint64(f.Log2Bits))
		if w.b = rdb.AppendModuleStringMark(w.b); !array(from, from+int64(f.Bytes)) {
			return
		}
		uints(f.Items)
		from += int64(f.Bytes)
	}
	w.b = rdb.AppendModuleEnd(w.b)
}

func (w *dumpWriter) writeStoredBloom(s Space, key []byte) {
	var b Bloom
	check(b.Open(&s, key))
	w.b = append(w.b, rdb.TypeModule)
	w.writeBloom(b.Header(), func(from, to int64) bool { return w.writeLongString(s.Tx, to-from, b.Bits(from, to)) })
}

// EncodeBloom returns the body of an rdb.TypeModule value that holds a filter. h must have passed Check, and arrays must
// have h.Bytes() bytes.
func EncodeBloom(h BloomHeader, arrays []byte) []byte {
	var w dumpWriter
	w.writeBloom(h, func(from, to int64) bool {
		w.b = append(rdb.AppendLength(w.b, uint64(to-from)), arrays[from:to]...)
		return true
	})
	return w.b
}

// readBloom reads a dump of RedisBloom, and returns its checked header. If array isn't nil, readBloom also decodes each
// sub-filter's bit array, and passes it to array with its offset in the filter. The errors are ErrDump, a BloomError
// that names a limit, and those of array.
func (d *Dump) readBloom(array func(offset int64, bits []byte) error) (BloomHeader, error) {
	r := d.newReader()
	upTo := func(most uint64) uint64 {
		n := r.ModuleUint()
		if n > most {
			r.Fail()
		}
		return n
	}
	version := r.ModuleID().Version()
	items, filters, options, expansion := r.ModuleUint(), r.ModuleUint(), uint64(0), uint64(2)
	if version >= bloomWithOptions {
		options = upTo(math.MaxUint32)
	}
	if version >= bloomWithExpansion {
		expansion = upTo(math.MaxUint32)
	}
	h := NewBloomHeader(BloomOptions(options), uint32(expansion))
	var buf []byte
	for offset := int64(0); uint64(h.FilterCount()) < filters && r.Err == nil; {
		if h.FilterCount() == BloomFiltersMax {
			return nil, ErrBloomFilters
		}
		f := SubFilter{Capacity: r.ModuleUint(), ErrorRate: r.ModuleDouble(), Hashes: uint32(upTo(math.MaxUint32)), BitsPerItem: r.ModuleDouble()}
		bits := uint64(float64(f.Capacity) * f.BitsPerItem)
		if version >= bloomWithBits {
			bits, f.Log2Bits = r.ModuleUint(), uint8(upTo(math.MaxUint8))
		}
		encoded := r.ModuleString()
		if f.Bytes, f.Items = bits/8, r.ModuleUint(); bits%8 != 0 {
			r.Fail()
		}
		if array != nil {
			if decoded := r.decode(encoded, &buf); r.Err != nil || uint64(len(decoded)) != f.Bytes {
				r.Fail()
			} else if err := array(offset, decoded); err != nil {
				return nil, err
			}
		}
		h, offset = h.AppendFilter(f), offset+int64(f.Bytes)
	}
	if r.ModuleEnd(); r.Err != nil {
		return nil, r.Err
	}
	err := h.Check()
	if errors.Is(err, ErrBloomData) || h.ItemCount() != items {
		err = ErrDump
	}
	return h, err
}

// validateBloom validates all of a dump of RedisBloom, and returns its header. It checks the limits of a filter before
// it decompresses anything.
func (d *Dump) validateBloom() (BloomHeader, error) {
	if _, err := d.readBloom(nil); err != nil {
		return nil, err
	}
	return d.readBloom(func(int64, []byte) error { return nil })
}

func (d *Dump) bloomStoredBytes() int64 {
	if h, err := d.readBloom(nil); err == nil {
		return h.MaxStoredBytes(0)
	}
	return 0
}

func (d *Dump) isBloomLarge() bool {
	h, err := d.readBloom(nil)
	return d.isBodyLarge() || err == nil && h.BitArrayBytes() > splitAbove
}

// prepareBloomRestore validates the dump of a filter, and returns a function that writes it to key.
func (s Space) prepareBloomRestore(key []byte, d *Dump, expireMS int64) (write func(), err error) {
	h, err := d.validateBloom()
	if err == nil {
		err = s.checkStringGrowth(&store.Row{}, h.BitArrayBytes())
	}
	return func() {
		var b Bloom
		b.create(&s, key, h, expireMS)
		_, _ = d.readBloom(func(offset int64, bits []byte) error { // The same pass has just succeeded.
			b.SetBits(offset, bits)
			return nil
		})
		b.Save()
	}, err
}

// splitBloom sends a filter in chunks. The iterator of a chunk is 1 plus the offset of its end. Chunks without a set bit are
// left out, since the header creates an empty filter.
func (s *splitter) splitBloom() error {
	h, err := s.dump.validateBloom()
	if err == nil {
		err = s.sendPlaceholderValue()
	}
	if err == nil {
		err = s.send("BF.LOADCHUNK", []byte("1"), h)
	}
	if err != nil {
		return err
	}
	_, err = s.dump.readBloom(func(offset int64, bits []byte) error {
		for chunk := range slices.Chunk(bits, splitBytes) {
			if offset += int64(len(chunk)); allZero(chunk) {
				continue
			}
			if err := s.send("BF.LOADCHUNK", strconv.AppendInt(nil, 1+offset, 10), chunk); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}
