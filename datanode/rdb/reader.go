package rdb

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"math"
	"strconv"
	"strings"
)

var (
	// ErrFormat means that the input is not an RDB file, or is damaged or truncated.
	ErrFormat = errors.New("not a complete, valid RDB file")
	// ErrVersion says that the file is of a version that isn't known.
	ErrVersion = errors.New("this RDB version is not supported")
	// ErrTooLarge means that something other than a key's value exceeds the size limit. An oversized value is skipped
	// instead.
	ErrTooLarge = errors.New("a part of the file is too large")
)

// The opcodes, which share their byte with the value types.
const (
	opNoEvict       = 241 // Redis 8.12
	opTemplate      = 242 // Redis 8.10
	opCommand       = 242 // Valkey 9.2
	opMetadata      = 243 // Redis 8.6
	opImport        = 243 // Valkey 9.0
	opSlot          = 244
	OpFunction      = 245
	OpFunctionEarly = 246 // previews of Redis 7.0
	opModuleAux     = 247
	opIdle          = 248
	opFrequency     = 249
	opAux           = 250
	opResize        = 251
	opExpireMS      = 252
	opExpireSec     = 253
	opDatabase      = 254
	opEnd           = 255
)

// Kind says what a record is about.
type Kind uint8

// The kinds of records.
const (
	Key      Kind = iota + 1
	Function      // Value is the code of a library
	Aux           // an auxiliary field in Name and Value, such as the server's version
	Skipped       // something that Atoll can't store: What describes it, and Name is its key, if any
	Command       // Args is a command to run in DB, after all earlier records
)

// Record is one part of a file. Its slices are good until the next one is read.
type Record struct {
	Kind     Kind
	DB       int
	Name     []byte
	Form     byte     // the RDB type byte of Value, if Kind is Key
	Value    []byte   // as in a DUMP payload, without the type byte and the footer
	ExpireMS int64    // in Unix milliseconds; 0: never
	What     string   // where Kind is Skipped, such as "module MBbloomCF"
	Module   ModuleID // if the key's value is a module's, whether Kind is Key or Skipped
	Args     [][]byte
	Lost     string // if Kind is Key: describes any part of the value that Atoll drops
	Changed  string // if Kind is Key or Function: describes anything that Atoll stores differently
}

// Flavour distinguishes Redis from Valkey, which use some type bytes and opcodes differently.
type Flavour uint8

// The flavours.
const (
	Redis Flavour = iota
	Valkey
)

// Reader reads a file record by record.
type Reader struct {
	// Flavour and Version are known once Next has returned.
	Flavour Flavour
	Version int

	in            *bufio.Reader
	max           int    // bytes of a value
	keepMax       int    // A limit on the values that are kept. It may be lower than max.
	raw           []byte // of the value that is read
	keeps         bool   // The bytes being read are appended to raw.
	drops         bool   // The current value is too large, and is being skipped.
	name          []byte
	text          []byte // what take returns
	content       []byte
	activeTimes   []byte // The AuxActiveTimes fields since the last key.
	args          [][]byte
	shared        templates
	lost, changed string   // Record.Lost and Record.Changed for the current value
	module        ModuleID // Record.Module for the current value
	sum           uint64
	db            int
	read          int64
	begun         bool
	inCommands    bool    // the RDB file is over, if there was one, and commands follow
	commandStart  int64   // The offset of the last command.
	valid         bool    // the file has had an RDB header or a whole command
	dec           Decoder // Reads through take. Its Err is the error of the Reader.
}

// NewReader returns a reader that skips values of more than valueMax bytes.
func NewReader(in io.Reader, valueMax int) *Reader {
	r := &Reader{in: bufio.NewReaderSize(in, 256<<10), max: valueMax, keepMax: valueMax}
	r.dec.file = r
	return r
}

// Offset is how many bytes of the file have been read.
func (r *Reader) Offset() int64 { return r.read }

// Rest returns what follows the file, once Next has returned io.EOF.
func (r *Reader) Rest() *bufio.Reader { return r.in }

var table = crc64.MakeTable(0x95ac9329ac4bc9b5)

// Sum updates a Redis CRC64 with b. The initial sum is 0.
func Sum(sum uint64, b []byte) uint64 { return ^crc64.Update(^sum, table, b) }

// Next returns the next record. After the last record it verifies the file's checksum, and returns io.EOF if the
// checksum is correct.
func (r *Reader) Next() (rec Record, err error) {
	if !r.begun {
		r.begun = true
		r.readHeader()
	}
	for r.dec.Err == nil {
		if r.readRecord(&rec) {
			if r.dec.Err == nil {
				return rec, nil
			}
			break
		}
	}
	if errors.Is(r.dec.Err, io.ErrUnexpectedEOF) {
		r.dec.Err = fmt.Errorf("%w: it ends after %d bytes", ErrFormat, r.read)
	}
	return Record{}, r.dec.Err
}

// requireFlavor fails the reader unless the file was written by f, the only server (Redis or Valkey) that has the opcode op.
func (r *Reader) requireFlavor(f Flavour, op byte) {
	if r.Flavour != f {
		r.fail("opcode %d is unknown", op)
	}
}

func (r *Reader) fail(format string, args ...any) {
	if r.dec.Err == nil {
		r.dec.Err = fmt.Errorf("%w: at byte %d: %s", ErrFormat, r.read, fmt.Sprintf(format, args...))
	}
}

// readHeader reads the file's header.
func (r *Reader) readHeader() {
	b := r.take(9)
	if r.dec.Err != nil {
		return
	}
	digits := string(b[5:])
	switch {
	case string(b[:5]) == "REDIS":
	case string(b[:6]) == "VALKEY":
		r.Flavour, digits = Valkey, string(b[6:])
	default:
		r.fail("the file begins with %q, which is not an RDB header", b)
		return
	}
	v, err := strconv.Atoi(digits)
	if err != nil {
		r.fail("the file begins with %q, which is not an RDB header", b)
		return
	}
	if r.Version = v; r.Flavour == Redis && v > versionMax || r.Flavour == Valkey && v > valkeyVersionMax {
		r.dec.Err = fmt.Errorf("%w: %s; the newest supported versions are REDIS%04d and VALKEY%03d", ErrVersion, b, versionMax, valkeyVersionMax)
	}
}

const (
	versionMax       = 17 // Redis 8.12
	valkeyVersionMin = 80 // Valkey 9.0
	valkeyVersionMax = 82 // Valkey 10
)

// DumpFlavour tells from the version in a DUMP payload's footer whether Redis or Valkey wrote it. known reports whether
// the version is supported.
func DumpFlavour(version int) (f Flavour, known bool) {
	if version >= valkeyVersionMin {
		return Valkey, version <= valkeyVersionMax
	}
	return Redis, version <= versionMax
}

// readRecord reads one opcode or key, and reports whether that completes a record. Some opcodes only set attributes of the
// following key.
func (r *Reader) readRecord(rec *Record) bool {
	switch op := byte(r.dec.Uint(1)); op {
	case opExpireMS:
		rec.ExpireMS = int64(r.dec.Uint(8))
	case opExpireSec:
		rec.ExpireMS = r.dec.Int(4) * 1000
	case opFrequency:
		r.take(1)
	case opNoEvict:
		r.requireFlavor(Redis, op)
	case opTemplate:
		if r.Flavour == Valkey {
			return r.readCommand(rec)
		}
		r.readHashTemplate()
	case opMetadata:
		if r.Flavour == Valkey {
			r.readSlotImport(rec)
			return true
		}
		r.dec.skipMetadata()
		rec.Lost = "metadata that modules keep for a key"
	case opIdle:
		r.dec.Length()
	case opResize:
		r.dec.Length()
		r.dec.Length()
	case opSlot:
		r.dec.Length()
		r.dec.Length()
		r.dec.Length()
	case opDatabase:
		n := r.dec.Length()
		if n > math.MaxInt32 {
			r.fail("the database number %d is out of range", n)
		}
		r.db = int(n)
	case opAux:
		return r.readAux(rec)
	case OpFunction:
		rec.Kind, rec.Value = Function, r.readString(&r.content)
		return true
	case OpFunctionEarly:
		r.readPreReleaseFunction(rec)
		return true
	case opModuleAux:
		return r.readModuleAux(rec)
	case opEnd:
		r.verifyChecksum()
	default:
		if r.dec.Err != nil {
			return false
		}
		rec.DB, rec.Name = r.db, r.readString(&r.name)
		r.raw, r.keeps = r.raw[:0], true
		r.lost, r.changed, r.module = rec.Lost, "", 0
		rec.Form, rec.What = r.readRawValue(op)
		r.appendActiveTimes(op)
		rec.Lost, rec.Changed, rec.Module = r.lost, r.changed, r.module
		if r.drops && rec.What == "" {
			rec.What = fmt.Sprintf("value above %d bytes", r.keepMax)
		}
		rec.Kind, rec.Value = Key, r.raw
		if r.keeps, r.drops = false, false; rec.What != "" {
			rec.Kind, rec.Form, rec.Value = Skipped, 0, nil
		}
		return true
	}
	return false
}

// verifyChecksum checks the checksum, which files before version 5 don't have.
func (r *Reader) verifyChecksum() {
	if r.dec.Err != nil {
		return
	}
	if r.Version < 5 {
		r.dec.Err = io.EOF
		return
	}
	want := r.sum
	if got := r.dec.Uint(8); r.dec.Err == nil && got != 0 && got != want {
		r.fail("the checksum is wrong")
	}
	if r.dec.Err == nil {
		r.dec.Err = io.EOF
	}
}

// take returns the next n bytes, which are valid until the next read.
func (r *Reader) take(n uint64) []byte {
	if r.dec.Err != nil {
		return nil
	}
	// n is checked alone because the sum may overflow.
	if r.keeps && (n > uint64(r.keepMax) || uint64(len(r.raw))+n > uint64(r.keepMax)) {
		r.drops = true
	}
	switch {
	case r.drops && n > dropped:
		r.skip(n)
		return nil
	case r.keeps && !r.drops:
		from := len(r.raw)
		r.readAppend(&r.raw, n)
		return r.raw[from:]
	}
	if n > uint64(r.max) {
		r.dec.Err = fmt.Errorf("%w: at byte %d: a string has %d bytes, and the limit is %d", ErrTooLarge, r.read, n, r.max)
		return nil
	}
	if uint64(cap(r.text)) < n && n <= takeStep {
		r.text = make([]byte, 0, takeStep)
	}
	r.text = r.text[:0]
	r.readAppend(&r.text, n)
	return r.text
}

// takeStep is the most memory that is allocated for bytes that have been announced but not yet read.
const takeStep = 1 << 20

// dropped is the size up to which take still returns the bytes of a skipped value, because they may be lengths.
const dropped = 16

// skip passes over n bytes.
func (r *Reader) skip(n uint64) {
	for n > 0 && r.dec.Err == nil {
		step := min(n, takeStep)
		r.text = r.text[:0]
		r.readAppend(&r.text, step)
		n -= step
	}
}

// readAppend reads n bytes onto the end of a slice. It allocates in steps, because n can't be trusted.
func (r *Reader) readAppend(to *[]byte, n uint64) {
	for n > 0 && r.dec.Err == nil {
		step := int(min(n, takeStep))
		from := len(*to)
		if cap(*to)-from < step {
			grown := make([]byte, from, max(2*cap(*to), from+step))
			copy(grown, *to)
			*to = grown
		}
		*to = (*to)[:from+step]
		got, err := io.ReadFull(r.in, (*to)[from:])
		r.read += int64(got)
		if r.sum = Sum(r.sum, (*to)[from:from+got]); err != nil {
			*to = (*to)[:from+got]
			r.setInputError(err)
		}
		n -= uint64(step)
	}
}

// setInputError records the error that ended the input.
func (r *Reader) setInputError(err error) {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	r.dec.Err = err
}

// readString reads a string into buf.
func (r *Reader) readString(buf *[]byte) []byte { return r.decode(r.dec.EncodedString(), buf) }

// decode copies the content of s into buf.
func (r *Reader) decode(s EncodedString, buf *[]byte) []byte {
	*buf = (*buf)[:0]
	switch {
	case r.dec.Err != nil, s.Encoding == LZF && r.drops:
	case s.Encoding == LZF && !s.HasPlausibleSize(r.max):
		r.fail("a compressed string of %d bytes claims an implausible length of %d bytes", len(s.Data), s.Size)
	default:
		var ok bool
		if *buf, ok = s.AppendTo(*buf); !ok {
			r.fail("a compressed string is damaged")
		}
	}
	return *buf
}

// readSlotImport reads the record of an unfinished slot import, whose keys may be incomplete.
func (r *Reader) readSlotImport(rec *Record) {
	r.readString(&r.content)
	var slots []string
	r.dec.forEachItem(func() {
		if from, to := r.dec.Length(), r.dec.Length(); len(slots) < 10 {
			slots = append(slots, fmt.Sprintf("%d-%d", from, to))
		}
	})
	rec.Kind, rec.What = Skipped, "import that hadn't ended, of the keys in slots "+strings.Join(slots, " ")
}

// readPreReleaseFunction reads a function library in the format of the Redis 7.0 release candidates: a name, an engine, an
// optional description, and code. Later versions have the name and the engine in the code's first line, and no
// description.
func (r *Reader) readPreReleaseFunction(rec *Record) {
	rec.Kind, rec.Name, rec.Changed = Function, r.readString(&r.name), "function library of a preview of Redis 7.0"
	r.raw = fmt.Appendf(r.raw[:0], "#!%s name=%s\n", r.readString(&r.content), rec.Name)
	if r.dec.Length() != 0 {
		r.readString(&r.content)
	}
	r.raw = append(r.raw, r.readString(&r.content)...)
	rec.Value = r.raw
}
