// Package document reads the hashes and JSON values that search indexes cover.
package document

import (
	"cmp"
	"math"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/internal/value/jsonpath"
	"github.com/atolldb/atoll/datanode/store"
)

// The cost of reading a document, in steps of a search.Meter.
const (
	readSteps    = 24
	bytesPerStep = 128
)

// Document is the value of one key. It and everything that its methods return are valid until the next Open.
type Document struct {
	// JSON is the text of a JSON value, or nil for a hash.
	JSON jsondoc.Value
	// Evaluator reads parts of JSON. Its methods panic with a jsondoc.Abort if they take too long, which Catch turns into an error.
	Evaluator jsonpath.Evaluator

	key     []byte
	hash    datatype.Hash
	buffers datatype.Buffers
	meter   *search.Meter
	path    jsonpath.Path
	legacy  bool // See schema.Index.Legacy.
}

// Open reads the JSON value or the hash at key. It returns false if the key is missing, has expired or has another type.
func (d *Document) Open(rows store.IndexRows, m *search.Meter, key []byte, def *schema.Index) bool {
	d.Close()
	d.legacy = def.Legacy
	d.meter = m
	d.key = key
	m.Spend(readSteps)
	tx, db := rows.ReadKey(key)
	space := datatype.Space{Tx: tx, DB: db, Buf: &d.buffers}
	if !def.JSON {
		var err error
		d.hash, err = space.Hash(key)
		return err == nil && !d.hash.Empty()
	}
	var value datatype.JSON
	if space.JSON(key, &value) != nil || value.Text == nil {
		return false
	}
	d.JSON = value.Text
	d.Evaluator.Reset(tx)
	d.Evaluator.GrantStepsForBytes(len(d.JSON))
	m.Spend(len(d.JSON) / bytesPerStep)
	return true
}

// Close drops the references to the value and its transaction.
func (d *Document) Close() {
	d.Evaluator.End()
	d.buffers.Trim()
	d.path.TrimBuffers()
	d.key = nil
	d.JSON, d.hash, d.meter = nil, datatype.Hash{}, nil
}

// Field returns the value of a hash's field.
func (d *Document) Field(name string) ([]byte, bool) {
	value, ok := d.hash.Get([]byte(name))
	d.meter.Spend(2 + len(value)/bytesPerStep)
	return value, ok
}

// row returns the key row of a hash, which its transaction has read already.
func (d *Document) row() store.Row {
	row, _ := d.hash.Tx.Get(d.hash.DB, d.key)
	return row
}

// HasExpiredFields reports whether the document is a hash that still stores an expired field.
func (d *Document) HasExpiredFields() bool {
	if d.JSON != nil {
		return false
	}
	first := d.row().NextMS
	return first != 0 && first <= d.hash.Tx.Now()
}

// Expiry returns when a hash or the last of its fields expires, in Unix milliseconds, or math.MaxInt64.
func (d *Document) Expiry() int64 {
	row := d.row()
	return min(cmp.Or(row.ExpireMS, math.MaxInt64), cmp.Or(row.LastMS, math.MaxInt64))
}

// FieldExpiry is like Expiry for one field.
func (d *Document) FieldExpiry(name string) (ms int64, exists bool) {
	d.meter.Spend(2)
	ms, exists = d.hash.FieldExpiry([]byte(name))
	return cmp.Or(ms, math.MaxInt64), exists
}

// Fields yields the fields of a hash. The slices are valid until the next field.
func (d *Document) Fields(yield func(name, value []byte) bool) {
	d.hash.Each(func(name, value []byte) bool {
		d.meter.Spend(1 + len(value)/bytesPerStep)
		return yield(name, value)
	})
}

// Select returns the parts of a JSON value that a path matches, until the next call. An invalid path matches nothing.
//
// The path $name means the member "$name" if there is one, and otherwise $.name.
func (d *Document) Select(path string) []jsondoc.Node {
	nodes := d.selectPath(path)
	if len(nodes) > 0 || d.legacy {
		return nodes
	}
	if name, ok := strings.CutPrefix(path, "$"); ok && jsonpath.IsLegacy([]byte(path)) {
		return d.selectPath("$." + name)
	}
	return nil
}

func (d *Document) selectPath(path string) []jsondoc.Node {
	if d.path.Parse(&d.Evaluator.Scanner, []byte(path)) != nil {
		return nil
	}
	before := d.Evaluator.StepsSpent()
	nodes := d.Evaluator.Select(&d.path, d.JSON)
	d.meter.Spend(2 + (d.Evaluator.StepsSpent()-before)/bytesPerStep)
	return nodes
}

// Text returns the content of a JSON string, and the JSON text of any other value.
func (d *Document) Text(v jsondoc.Value) []byte {
	if v.Is(jsondoc.String) {
		return d.Evaluator.Unquote(v)
	}
	return d.Evaluator.TrimTrailingText(v)
}

// First returns the value of a hash's field, or the Text of a JSON path's first match.
func (d *Document) First(path string) ([]byte, bool) {
	if d.JSON == nil {
		return d.Field(path)
	}
	if nodes := d.Select(path); len(nodes) > 0 {
		return d.Text(nodes[0].Value), true
	}
	return nil, false
}

// IsBoolean reports whether the first match of a JSON path is true or false.
func (d *Document) IsBoolean(path string) bool {
	if d.JSON == nil {
		return false
	}
	nodes := d.Select(path)
	return len(nodes) > 0 && nodes[0].Value.Is(jsondoc.Bool)
}

// CheckPath returns an error unless path is a valid JSON path.
func CheckPath(path string) error {
	var s jsondoc.Scanner
	s.Reset(new(search.Meter))
	return jsondoc.Catch(func() error { return new(jsonpath.Path).Parse(&s, []byte(path)) })
}

// Catch is like search.Catch, for a function that reads documents.
func Catch(f func() error) error { return search.Catch(func() error { return jsondoc.Catch(f) }) }
