package rdb

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"

	"github.com/atolldb/atoll/internal/redis/keytype"
)

// A module's value consists of a ModuleID, a sequence of items, and an end mark. Each item starts with an opcode that
// says how it is encoded, so a value can be skipped without its module.

// The opcodes of a module's items.
const (
	moduleEnd = iota
	moduleSigned
	moduleUnsigned
	moduleFloat
	moduleDouble
	moduleString
)

// The names of the data types of RedisJSON and RedisBloom, as TYPE reports them.
const (
	ModuleJSON  = "ReJSON-RL"
	ModuleBloom = "MBbloom--"
)

// ModuleSearch is the name under which RediSearch stores the definitions of its indexes.
const ModuleSearch = "ft_index0"

// The AUX fields that Atoll writes for a search index. Other servers ignore them.
const (
	AuxIndex          = "atoll-index"      // The exact definition. It precedes RediSearch's record.
	AuxAtollOnlyIndex = "atoll-only-index" // The name of an index that RediSearch's record can't hold.
)

// ModuleID identifies the data type of a module's value. It consists of a name of nine letters of six bits each, and an
// encoding version of ten bits.
type ModuleID uint64

const versionBits = 1<<10 - 1

const moduleLetters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

// Name returns the name of the data type.
func (id ModuleID) Name() string {
	var name [9]byte
	for i := range name {
		name[i] = moduleLetters[id>>(58-6*i)&63]
	}
	return string(name[:])
}

// Version returns the encoding version.
func (id ModuleID) Version() int { return int(id & versionBits) }

// DataType returns the number of the module's type in package keytype, such as JSON or Bloom. It is 0 if Atoll doesn't
// have the data type or doesn't know the encoding version.
func (id ModuleID) DataType() DataType {
	if id == 0 {
		return 0
	}
	t := keytype.Named(id.Name())
	if m := t.Info().Module; m == nil || id.Version() > m.EncodingMax {
		return 0
	}
	return DataType(t)
}

// String describes the data type for messages and reports, such as "module MBbloomCF".
func (id ModuleID) String() string {
	if id.DataType() == 0 && (id&^versionBits).DataType() != 0 {
		return fmt.Sprintf("module %s in the unknown encoding %d", id.Name(), id.Version())
	}
	return "module " + id.Name()
}

// ModuleOf returns the ModuleID at the start of the body of a value of TypeModule, or 0 if the body is malformed.
func ModuleOf(body []byte) ModuleID {
	d := NewDecoder(body, ErrFormat)
	return d.ModuleID()
}

// ModuleID reads the start of a module's value.
func (d *Decoder) ModuleID() ModuleID { return ModuleID(d.Length()) }

// expectModuleOpcode reads the opcode of a module's item, and fails unless it is op.
func (d *Decoder) expectModuleOpcode(op uint64) {
	if d.Length() != op {
		d.Fail()
	}
}

// ModuleUint reads a module's integer. Redis writes signed integers with the same opcode, in two's complement.
func (d *Decoder) ModuleUint() uint64 {
	d.expectModuleOpcode(moduleUnsigned)
	return d.Length()
}

// ModuleDouble reads a module's floating-point number.
func (d *Decoder) ModuleDouble() float64 {
	d.expectModuleOpcode(moduleDouble)
	return math.Float64frombits(d.Uint(8))
}

// ModuleString reads a module's string.
func (d *Decoder) ModuleString() EncodedString {
	d.expectModuleOpcode(moduleString)
	return d.EncodedString()
}

// ModuleEnd reads the end mark of a module's value.
func (d *Decoder) ModuleEnd() { d.expectModuleOpcode(moduleEnd) }

// skipModuleData skips a module's items and the end mark. It reports whether any item is other than the integer 0.
func (d *Decoder) skipModuleData() (nonzero bool) {
	for d.Err == nil {
		switch op := d.Length(); op {
		case moduleEnd:
			return nonzero
		case moduleSigned, moduleUnsigned:
			nonzero = d.Length() != 0 || nonzero
			continue
		case moduleFloat:
			d.Take(4)
		case moduleDouble:
			d.Take(8)
		case moduleString:
			d.skipString()
		default:
			d.failf("a module's value has the unknown opcode %d", op)
		}
		nonzero = true
	}
	return nonzero
}

// readModuleAux reads the data that a module stores beside the keys, and reports whether there is any. Some modules write
// this record into every file, if only to say that they have 0 search indexes or dictionaries.
func (r *Reader) readModuleAux(rec *Record) bool {
	id := r.dec.ModuleID()
	r.dec.Length() // An opcode, and a number that says whether the record precedes or follows the keys.
	r.dec.Length()
	r.raw, r.keeps = r.raw[:0], id.Name() == ModuleSearch
	defer func() { r.keeps, r.drops = false, false }()
	if !r.dec.skipModuleData() {
		return false
	}
	if rec.Kind, rec.What = Skipped, "data of "+id.String(); r.keeps && !r.drops {
		rec.Module, rec.Value = id, r.raw
	}
	return true
}

// HasIndexes reports whether the record is RediSearch's list of indexes. Its Kind is then Skipped, Value has the module's items, and
// Module has their encoding version.
func (rec *Record) HasIndexes() bool {
	return rec.Kind == Skipped && rec.Value != nil && rec.Module.Name() == ModuleSearch
}

// AppendModuleID appends the start of a module's value. name is that of the data type, such as ModuleJSON.
func AppendModuleID(dst []byte, name string, version int) []byte {
	var id uint64
	for i := range len(name) {
		id = id<<6 | uint64(strings.IndexByte(moduleLetters, name[i]))
	}
	return AppendLength(dst, id<<10|uint64(version))
}

// AppendModuleUint appends a module's integer.
func AppendModuleUint(dst []byte, n uint64) []byte {
	return AppendLength(append(dst, moduleUnsigned), n)
}

// AppendModuleDouble appends a module's floating-point number.
func AppendModuleDouble(dst []byte, f float64) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, moduleDouble), math.Float64bits(f))
}

// AppendModuleStringMark appends the opcode of a module's string. The caller appends the RDB string.
func AppendModuleStringMark(dst []byte) []byte { return append(dst, moduleString) }

// AppendModuleEnd appends the end mark of a module's value.
func AppendModuleEnd(dst []byte) []byte { return append(dst, moduleEnd) }
