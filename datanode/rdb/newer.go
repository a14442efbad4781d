package rdb

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
)

// AppendLength appends a length.
func AppendLength(dst []byte, n uint64) []byte {
	switch {
	case n < 1<<6:
		return append(dst, byte(n))
	case n < 1<<14:
		return append(dst, 0x40|byte(n>>8), byte(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(dst, 0x80), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, 0x81), n)
}

// Redis 8.10 writes the names of a hash's fields once where many hashes have the same, as a template, and values that refer to it. Reader hands these on
// as DUMP has them: with the names.
type templates struct {
	byID  map[uint64]template
	bytes int
}

type template struct {
	fields uint64
	names  []byte // strings
}

// templateCost is about what a template takes beside its names.
const templateCost = 100

// The kinds of a template's names in a value.
const (
	namesPacked = 0
	namesList   = 1
)

func (r *Reader) template() {
	id, t := r.length(), template{fields: r.length()}
	r.raw, r.keeps = r.raw[:0], true
	for n := t.fields; n > 0 && r.err == nil; n-- {
		r.skip()
	}
	if r.shared.bytes += len(r.raw) + templateCost; r.err == nil && (r.drops || r.shared.bytes > r.max) {
		r.err = fmt.Errorf("%w: at byte %d: the templates of hashes take more than %d bytes", ErrTooLarge, r.read, r.max)
	}
	r.keeps, r.drops = false, false
	if r.shared.byID == nil {
		r.shared.byID = map[uint64]template{}
	}
	t.names = slices.Clone(r.raw)
	r.shared.byID[id] = t
}

// referred reads a value that refers to a template, and returns the form that it has with the names.
func (r *Reader) referred(form byte) byte {
	var id uint64
	if form == formTemplatePackRef {
		id = r.packedNumber(r.string(&r.content))
	} else {
		id = r.length()
		r.raw = r.raw[:0]
	}
	t, ok := r.shared.byID[id]
	if !ok && !r.drops {
		r.fail("the key %.100q refers to a template %d, which isn't there", r.name, id)
	}
	if form == formTemplateListRef {
		for n := t.fields; n > 0 && r.err == nil; n-- {
			r.skip()
		}
	}
	if len(r.raw)+len(t.names) > r.max {
		r.drops = true
		return form - 1
	}
	names := AppendLength([]byte{namesList}, t.fields)
	r.raw = slices.Insert(r.raw, 0, append(names, t.names...)...)
	return form - 1
}

// packedNumber returns the number that a listpack begins with.
func (r *Reader) packedNumber(b []byte) uint64 {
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
		r.fail("the key %.100q refers to no template", r.name)
	}
	return 0
}

// ownTemplate reads a value that has its names with it.
func (r *Reader) ownTemplate(form byte) {
	var fields uint64
	switch kind := r.length(); kind {
	case namesPacked:
		if b := r.string(&r.content); len(b) > 6 {
			fields = uint64(binary.LittleEndian.Uint16(b[4:]))
		}
		if fields == math.MaxUint16 || r.drops { // or more
			r.fail("the key %.100q has too many fields for its form", r.name)
		}
	case namesList:
		fields = r.length()
		for n := fields; n > 0 && r.err == nil; n-- {
			r.skip()
		}
	default:
		r.fail("a template's names are of kind %d", kind)
	}
	if form == formTemplatePack {
		fields = 1 // listpack
	}
	for ; fields > 0 && r.err == nil; fields-- {
		r.skip()
	}
}

// metadata is what modules have noted of the key behind it.
func (r *Reader) metadata() {
	r.each(func() { r.take(4) }, r.moduleParts)
}

// slotImport says that the server was taking over slots, whose keys may not all be there.
func (r *Reader) slotImport(rec *Record) {
	r.string(&r.content)
	var slots []string
	r.each(func() {
		if from, to := r.length(), r.length(); len(slots) < 10 {
			slots = append(slots, fmt.Sprintf("%d-%d", from, to))
		}
	})
	rec.Kind, rec.What = Skipped, "import that hadn't ended, of the keys in slots "+strings.Join(slots, " ")
}

// earlyFunction reads a library as the previews of Redis 7.0 wrote it: a name, an engine, an optional description, and code. Later versions have the name
// and the engine in the code's first line, and no description.
func (r *Reader) earlyFunction(rec *Record) {
	rec.Kind, rec.Name, rec.Changed = Function, r.string(&r.name), "function library of a preview of Redis 7.0"
	r.raw = fmt.Appendf(r.raw[:0], "#!%s name=%s\n", r.string(&r.content), rec.Name)
	if r.length() != 0 {
		r.string(&r.content)
	}
	r.raw = append(r.raw, r.string(&r.content)...)
	rec.Value = r.raw
}
