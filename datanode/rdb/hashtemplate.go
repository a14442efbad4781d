package rdb

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// The encodings of a template's field names inside a value.
const (
	templateNamesPacked = 0
	templateNamesList   = 1
)

// TemplateVisitor receives the field names of a hash template. The decoder may have stopped before a call.
type TemplateVisitor interface {
	// PackedNames receives the listpack of all field names, and returns their number.
	PackedNames(listpack EncodedString) (fields uint64)
	// NameList is called instead if the names are separate strings, with the decoder at the first of them.
	NameList(fields uint64)
	// Name receives each of these strings.
	Name(name EncodedString)
}

// HashWithTemplate reads a hash that includes its template: all field names, and then all values. It calls values for each
// value of TypeTemplateList, or for the one listpack of TypeTemplatePack. It returns the first error of values, or else
// d.Err.
func (d *Decoder) HashWithTemplate(t Type, v TemplateVisitor, values func(EncodedString) error) error {
	var n uint64
	switch kind := d.Length(); kind {
	case templateNamesPacked:
		n = v.PackedNames(d.EncodedString())
	case templateNamesList:
		n = d.readCount()
		v.NameList(n)
		for i := uint64(0); i < n && d.Err == nil; i++ {
			v.Name(d.EncodedString())
		}
	default:
		d.failf("a hash template's field names have the unknown encoding %d", kind)
	}
	if t == TypeTemplatePack {
		n = 1
	}
	for ; n > 0 && d.Err == nil; n-- {
		if err := values(d.EncodedString()); err != nil {
			return err
		}
	}
	return d.Err
}

// templateSkipper is the TemplateVisitor of a Reader, which only needs the number of values.
type templateSkipper struct{ r *Reader }

func (s templateSkipper) PackedNames(listpack EncodedString) (fields uint64) {
	r := s.r
	if b := r.decode(listpack, &r.content); len(b) > 6 {
		fields = uint64(binary.LittleEndian.Uint16(b[4:]))
	}
	if fields == math.MaxUint16 || r.drops { // MaxUint16 means that the count is unknown.
		r.fail("the key %.100q has too many fields for its encoding", r.name)
	}
	return fields
}

func (templateSkipper) NameList(uint64)    {}
func (templateSkipper) Name(EncodedString) {}

// templates are the lists of field names that Redis 8.10 stores once for all hashes with the same fields. When a hash
// refers to a template, Reader inserts the names, which gives the self-contained encoding that DUMP uses.
type templates struct {
	byID  map[uint64]template
	bytes int
}

type template struct {
	fields uint64
	names  []byte // The names as RDB strings.
}

// templateCost is about what a template takes beside its names.
const templateCost = 100

func (r *Reader) readHashTemplate() {
	id, t := r.dec.Length(), template{fields: r.dec.Length()}
	r.raw, r.keeps = r.raw[:0], true
	r.dec.skipStrings(t.fields)
	if r.shared.bytes += len(r.raw) + templateCost; r.dec.Err == nil && (r.drops || r.shared.bytes > r.max) {
		r.dec.Err = fmt.Errorf("%w: at byte %d: the templates of hashes take more than %d bytes", ErrTooLarge, r.read, r.max)
	}
	r.keeps, r.drops = false, false
	if r.shared.byID == nil {
		r.shared.byID = map[uint64]template{}
	}
	t.names = slices.Clone(r.raw)
	r.shared.byID[id] = t
}

// expandHashTemplateRef reads a value that refers to a template, inserts the template's names, and returns the resulting type
// byte.
func (r *Reader) expandHashTemplateRef(form byte) byte {
	var id uint64
	if form == typeTemplatePackRef {
		id = r.firstListpackNumber(r.readString(&r.content))
	} else {
		id = r.dec.Length()
		r.raw = r.raw[:0]
	}
	t, ok := r.shared.byID[id]
	if !ok && !r.drops {
		r.fail("the key %.100q refers to hash template %d, which doesn't exist", r.name, id)
	}
	if form == typeTemplateListRef {
		r.dec.skipStrings(t.fields)
	}
	if len(r.raw)+len(t.names) > r.max {
		r.drops = true
		return form - 1
	}
	names := AppendLength([]byte{templateNamesList}, t.fields)
	r.raw = slices.Insert(r.raw, 0, append(names, t.names...)...)
	return form - 1
}

// firstListpackNumber returns the number that a listpack begins with.
func (r *Reader) firstListpackNumber(b []byte) uint64 {
	const header = 6
	if len(b) > header+8 || len(b) > header+1 && b[header] < 0xf0 {
		switch p := b[header:]; {
		case p[0] < 0x80:
			return uint64(p[0])
		case p[0] >= 0xc0 && p[0] < 0xd0: // not negative
			return uint64(p[0]&0xf)<<8 | uint64(p[1])
		case p[0] >= 0xf1 && p[0] <= 0xf4:
			var n [8]byte
			copy(n[:], p[1:1+[...]int{2, 3, 4, 8}[p[0]-0xf1]])
			return binary.LittleEndian.Uint64(n[:])
		}
	}
	if !r.drops {
		r.fail("the key %.100q has an invalid reference to a hash template", r.name)
	}
	return 0
}
