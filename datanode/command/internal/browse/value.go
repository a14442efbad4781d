package browse

import (
	"encoding/binary"
	"errors"
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	pageItems    = 100      // The items in a page of a collection.
	pageBytesMax = 64 << 10 // A page ends once its text has this size.
	expiredMax   = 10_000   // A page of a hash ends once it has skipped this many expired fields.
	fieldsMax    = 32       // The fields that are shown of a stream entry.
)

// ErrNoKey means that the key doesn't exist.
var ErrNoKey = errors.New("the key was not found: it may have expired or been deleted")

// Value returns a page of a key's value. The transaction must have locked the key. The error is ErrNoKey or ErrCursor.
func (r *Reader) Value(key []byte) (out adminapi.KeyValue, err error) {
	row, ok := r.Space.Row(key)
	if !ok {
		return out, ErrNoKey
	}
	out.Key = r.describe(key, &row)
	p := page{Space: r.Space, key: key, whole: !row.Spread}
	if p.at, err = r.decodeCursor(row.Type); err != nil {
		return out, err
	}
	switch row.Type {
	case store.TypeHash:
		err = p.readHash()
	case store.TypeSet:
		err = p.readSet()
	case store.TypeZSet:
		err = p.readSortedSet()
	case store.TypeList:
		err = p.readList()
	case store.TypeStream:
		err = p.readStream()
	case store.TypeBloom:
		err = p.readBloom()
	default:
		p.next, err = r.readTextPage(&out, key, &row, p.at)
	}
	out.Entries, out.Next = p.entries, r.encodeCursor(row.Type, p.next)
	return out, err
}

// page collects the items of a collection. A position identifies the last item of the previous page.
type page struct {
	datatype.Space
	key         []byte
	whole       bool   // The collection is stored in one row. It is small, and has only one page.
	at, next    []byte // The positions of this page and the next one, or nil.
	last        []byte // The position after the last entry.
	entries     []adminapi.Entry
	shown, read int // Bytes.
}

// add appends an entry for which read bytes were read, and whose position is the concatenation of head and tail. If the
// page is full, it returns false instead.
func (p *page) add(e adminapi.Entry, read int, head, tail []byte) bool {
	if !p.whole && (len(p.entries) == pageItems || p.shown >= pageBytesMax || p.read >= readBytesMax) {
		p.next = append([]byte{}, p.last...)
		return false
	}
	p.entries, p.last = append(p.entries, e), append(append(p.last[:0], head...), tail...)
	p.shown, p.read = p.shown+textBytes(e), p.read+read
	return true
}

func textBytes(e adminapi.Entry) int {
	n := len(e.Name.Text)
	if e.Value != nil {
		n += len(e.Value.Text)
	}
	for _, f := range e.Fields {
		n += textBytes(f)
	}
	return n
}

func pair(k, v []byte) adminapi.Entry {
	return adminapi.Entry{Name: name(k), Value: value(v, itemBytesMax)}
}

func (p *page) readHash() error {
	h, err := p.Hash(p.key)
	add := func(field, v []byte) bool { return p.add(pair(field, v), len(field)+len(v), nil, field) }
	switch {
	case err != nil:
	case p.whole:
		h.Each(add)
	default:
		expired := 0
		h.EachIncludingExpired(p.at, func(field, v []byte, expireMS int64) bool {
			if expireMS == 0 || expireMS > p.Tx.Now() {
				return add(field, v)
			}
			if expired, p.read = expired+1, p.read+len(field)+len(v); expired == expiredMax || p.read >= readBytesMax {
				p.next = append([]byte{}, field...)
			}
			return p.next == nil
		})
	}
	return err
}

func (p *page) readSet() error {
	s, err := p.Set(p.key)
	add := func(member []byte) bool { return p.add(adminapi.Entry{Name: name(member)}, len(member), nil, member) }
	switch {
	case err != nil:
	case p.whole:
		s.Each(add)
	default:
		s.EachAfter(p.at, add)
	}
	return err
}

// readSortedSet pages in the order of the scores. A position is a score of 8 bytes and a member.
func (p *page) readSortedSet() error {
	z, err := p.ZSet(p.key)
	if err != nil {
		return err
	}
	span := z.All()
	if p.at != nil && !p.whole {
		if len(p.at) < 8 {
			return ErrCursor
		}
		span = z.After(math.Float64frombits(binary.BigEndian.Uint64(p.at)), p.at[8:])
	}
	z.Walk(span, false, 0, -1, func(member []byte, score float64) bool {
		return p.add(pair(member, formatScore(score)), len(member), binary.BigEndian.AppendUint64(nil, math.Float64bits(score)), member)
	})
	return nil
}

// formatScore uses the fewest digits that identify the score, and an exponent only for extreme values.
func formatScore(score float64) []byte {
	switch size := math.Abs(score); {
	case math.IsInf(score, 1):
		return []byte("inf")
	case math.IsInf(score, -1):
		return []byte("-inf")
	case size != 0 && (size < 1e-6 || size >= 1e21):
		return strconv.AppendFloat(nil, score, 'e', -1, 64)
	}
	return strconv.AppendFloat(nil, score, 'f', -1, 64)
}

// readList uses an index in decimal as the position.
func (p *page) readList() error {
	l, err := p.List(p.key)
	if err != nil {
		return err
	}
	from := int64(0)
	if p.at != nil {
		last, err := strconv.ParseUint(string(p.at), 10, 62)
		if err != nil {
			return ErrCursor
		}
		from = int64(last) + 1
	}
	l.Each(from, l.Len()-from, false, func(i int64, v []byte) bool {
		index := strconv.AppendInt(nil, i, 10)
		return p.add(pair(index, v), len(v), nil, index)
	})
	return nil
}

// readStream uses an entry's id as the position.
func (p *page) readStream() error {
	s, err := p.Stream(p.key)
	if err != nil {
		return err
	}
	var from datatype.StreamID
	if p.at != nil {
		last, valid := datatype.ParseExactStreamID(p.at, 0)
		var more bool
		if from, more = last.Next(); !valid || !more {
			return ErrCursor
		}
	}
	s.Each(from, datatype.StreamID{MS: math.MaxUint64, Seq: math.MaxUint64}, false, func(id datatype.StreamID, f datatype.Fields) bool {
		text, read := id.AppendText(nil), 0
		e := adminapi.Entry{Name: name(text)}
		for f.Len() > 0 {
			field, v := f.Next(), f.Next()
			if read += len(field) + len(v) + 2; len(e.Fields) < fieldsMax {
				e.Fields = append(e.Fields, pair(field, v))
			} else {
				e.More++
			}
		}
		return p.add(e, read, nil, text)
	})
	return nil
}

// readBloom lists a filter's properties, because its items can't be enumerated.
func (p *page) readBloom() error {
	var b datatype.Bloom
	if err := b.Open(&p.Space, p.key); err != nil {
		return err
	}
	h, capacity := b.Header(), uint64(0)
	for i := range h.FilterCount() {
		capacity += h.Filter(i).Capacity
	}
	number := func(property string, n uint64) adminapi.Entry {
		return pair([]byte(property), strconv.AppendUint(nil, n, 10))
	}
	p.entries = []adminapi.Entry{
		number("items", h.ItemCount()), number("capacity", capacity), number("bytes", uint64(h.Bytes())),
		number("filters", uint64(h.FilterCount())), number("expansion", uint64(h.Expansion())),
	}
	return nil
}
