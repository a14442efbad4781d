package datatype

import (
	"errors"
	"math"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/rdb"
)

// The encoding versions of RedisJSON's values.
const (
	jsonTree    = 0 // RedisJSON 1: items for each node of the document.
	jsonIndexed = 2 // Previews of RedisJSON 2: the text, and the search index that the document is in.
	jsonText    = 3 // RedisJSON 2 to 8.6. DUMP writes it, because later versions read it too.
	jsonCBOR    = 4 // RedisJSON 8.8
)

func (w *dumpWriter) writeJSON(s Space, key []byte) {
	row, _ := s.Row(key)
	w.b = appendJSONStart(append(w.b, rdb.TypeModule))
	if size := StringLen(&row); w.writeLongString(s.Tx, size, s.StringParts(key, &row, 0, size)) {
		w.b = rdb.AppendModuleEnd(w.b)
	}
}

func appendJSONStart(dst []byte) []byte {
	return rdb.AppendModuleStringMark(rdb.AppendModuleID(dst, rdb.ModuleJSON, jsonText))
}

// EncodeJSON returns the body of an rdb.TypeModule value that holds the JSON text. It doesn't validate the text.
func EncodeJSON(text []byte) []byte {
	return rdb.AppendModuleEnd(append(rdb.AppendLength(appendJSONStart(nil), uint64(len(text))), text...))
}

// readJSON validates a dump of RedisJSON, and returns the document's stored form. The errors are ErrDump,
// jsondoc.ErrSize, jsondoc.ErrDepth and jsondoc.ErrWork.
func (d *Dump) readJSON() ([]byte, error) {
	r := jsonDump{dumpReader: d.newReader()}
	switch version := r.ModuleID().Version(); version {
	case jsonTree:
		r.readNode(0)
	case jsonIndexed, jsonText:
		r.json = r.readModuleString()
		if version == jsonIndexed && r.ModuleUint() != 0 {
			r.ModuleString()
			r.ModuleString()
		}
	case jsonCBOR:
		r.readCBOR(r.readModuleString())
	default:
		r.Fail()
	}
	if r.ModuleEnd(); r.Err != nil {
		return nil, r.Err
	}
	// Converted text is parsed too, because it may have invalid UTF-8 or duplicate names.
	d.memory.grow(jsondoc.CompactMemory * min(len(r.json), jsondoc.BytesMax))
	text, err := jsondoc.CompactWithin(d.memory.budget(), nil, r.json)
	switch syntax, ok := errors.AsType[*jsondoc.SyntaxError](err); {
	case ok && syntax.Problem == jsondoc.TooDeep:
		return nil, jsondoc.ErrDepth
	case ok, errors.Is(err, jsondoc.ErrEncoding):
		return nil, ErrDump
	}
	return text, err
}

func (d *Dump) jsonStoredBytes() int64 {
	text, _ := d.readJSON()
	return int64(len(text))
}

// prepareJSONRestore validates the dump of a document, and returns a function that writes it to key.
func (s Space) prepareJSONRestore(key []byte, d *Dump, expireMS int64) (write func(), err error) {
	text, err := d.readJSON()
	if err == nil {
		err = s.CheckJSONSize(0, len(text))
	}
	return func() { s.SetJSON(key, text, expireMS) }, err
}

// sendJSON sends a document as one command, which takes the node less memory than decoding the dump would.
func (s *splitter) sendJSON() error {
	text, err := s.dump.readJSON()
	if err == nil {
		err = s.sendPlaceholderValue()
	}
	if err != nil {
		return err
	}
	return s.send("JSON.SET", []byte("$"), text)
}

// jsonDump converts a value of RedisJSON to JSON text. It keeps the order of members.
type jsonDump struct {
	dumpReader
	json []byte // The text so far.
	buf  []byte // Holds the last string, if it was compressed.
}

func (r *jsonDump) readModuleString() []byte { return r.decode(r.ModuleString(), &r.buf) }

// reserve makes room for n more bytes of text, and reports whether the conversion continues.
func (r *jsonDump) reserve(n int) bool {
	need := len(r.json) + n
	if need > jsondoc.BytesMax {
		r.Stop(jsondoc.ErrSize)
	}
	if r.Err == nil && need > cap(r.json) {
		size := min(max(2*need, 256), jsondoc.BytesMax)
		r.memory.grow(size)
		r.json = slices.Grow(r.json, size-len(r.json))
	}
	return r.Err == nil
}

func (r *jsonDump) add(text ...byte) {
	if r.reserve(len(text)) {
		r.json = append(r.json, text...)
	}
}

func (r *jsonDump) addWord(word string) { r.add([]byte(word)...) }

func (r *jsonDump) addQuoted(s []byte) {
	n := len(s) + len(`""`)
	for _, c := range s {
		switch {
		case c == '"', c == '\\', c == '\b', c == '\f', c == '\n', c == '\r', c == '\t':
			n++
		case c < ' ':
			n += len(`u0000`)
		}
	}
	if r.reserve(n) {
		r.json = jsondoc.AppendString(r.json, s)
	}
}

func (r *jsonDump) addInt(n int64) {
	r.add(strconv.AppendInt(make([]byte, 0, jsondoc.NumberBytesMax), n, 10)...)
}

func (r *jsonDump) addUint(n uint64) {
	r.add(strconv.AppendUint(make([]byte, 0, jsondoc.NumberBytesMax), n, 10)...)
}

// addFloat appends a number that has a precision of 32 or 64 bits.
func (r *jsonDump) addFloat(f float64, bits int) {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		r.Fail()
		return
	}
	r.add(jsondoc.AppendFloat(make([]byte, 0, jsondoc.NumberBytesMax), f, bits)...)
}

// addContainer appends an array or an object that is nested in depth others. It calls element n times. Each call consumes
// input or fails, so the size of the input bounds the work, whatever n is.
func (r *jsonDump) addContainer(brackets string, depth int, n uint64, element func()) {
	if depth >= jsondoc.DepthMax {
		r.Stop(jsondoc.ErrDepth)
	}
	r.add(brackets[0])
	for i := uint64(0); i < n && r.Err == nil; i++ {
		if i > 0 {
			r.add(',')
		}
		element()
	}
	r.add(brackets[1])
}

// readNode reads a node in the encoding of RedisJSON 1.
func (r *jsonDump) readNode(depth int) {
	const null, text, number, integer, boolean, object, array, member = 1, 2, 4, 8, 16, 32, 64, 128
	switch r.ModuleUint() {
	case null:
		r.addWord("null")
	case text:
		r.addQuoted(r.readModuleString())
	case number:
		r.addFloat(r.ModuleDouble(), 64)
	case integer:
		r.addInt(int64(r.ModuleUint()))
	case boolean:
		r.addWord(strconv.FormatBool(string(r.readModuleString()) == "1"))
	case array:
		r.addContainer("[]", depth, r.ModuleUint(), func() { r.readNode(depth + 1) })
	case object:
		r.addContainer("{}", depth, r.ModuleUint(), func() {
			if r.ModuleUint() != member {
				r.Fail()
			}
			r.addQuoted(r.readModuleString())
			r.add(':')
			r.readNode(depth + 1)
		})
	default:
		r.Fail()
	}
}
