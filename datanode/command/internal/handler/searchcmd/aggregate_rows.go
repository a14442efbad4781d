package searchcmd

import (
	"iter"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/search/aggregate"
	"github.com/atolldb/atoll/datanode/internal/search/document"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// rowSource implements aggregate.Source for one command. It loads a document only for values that the index's record lacks.
type rowSource struct {
	reader *index.Reader
	loads  []rowLoad
	root   loader
	buffer []byte

	doc      uint64
	found    bool
	record   index.Record
	document *document.Document // Nil until it is needed.
}

type rowLoad struct {
	loader
	form     aggregate.Form
	field    int
	inRecord bool
}

func newRowSource(r *index.Reader, plan *aggregate.Plan, dialect int) *rowSource {
	s := &rowSource{reader: r, root: newLoader(r.Def, rootPath, dialect)}
	for _, load := range plan.Loads {
		r.Meter.Spend(1 + len(r.Def.Fields)/16)
		l := rowLoad{loader: newLoader(r.Def, load.Path, dialect), form: load.Form, field: r.Def.FieldNumber(load.Path)}
		if l.form == aggregate.Printed {
			l.numeric = false
		} else if l.field >= 0 { // Even a Sortable field may be gone, if a restore has undone FT.ALTER since the cursor was opened.
			f := &r.Def.Fields[l.field]
			l.inRecord = l.form == aggregate.Sortable || !r.Def.JSON && (l.numeric || f.Unnormalized || f.Type == schema.Tag && !f.Sortable)
		}
		s.loads = append(s.loads, l)
	}
	return s
}

func (s *rowSource) Open(doc uint64) bool {
	if !s.found || doc != s.doc {
		s.doc, s.document = doc, nil
		s.record, s.found = s.reader.Record(doc)
	}
	return s.found
}

func (s *rowSource) Scan(docs []uint64) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, record := range s.reader.Records(docs) {
			if s.doc, s.found, s.record, s.document = docs[i], true, *record, nil; !yield(i) {
				break
			}
		}
		s.found = false // The record has become invalid.
	}
}

func (s *rowSource) Value(load int) expr.Value {
	l := &s.loads[load]
	if l.inRecord {
		if v := s.reader.Value(s.doc, &s.record, l.field); !v.IsNull() || l.form == aggregate.Sortable {
			return v
		}
	}
	switch {
	case l.path == keyPath:
		return expr.String(string(s.record.Key))
	case !s.loadDocument():
		return expr.Value{}
	case l.form == aggregate.Printed:
		return l.shown(s.document, s.reader.Meter, &s.buffer).value()
	}
	return l.first(s.document).value()
}

func (s *rowSource) loadDocument() bool {
	if s.document == nil {
		s.document = s.reader.Load(s.record.Key)
	}
	return s.document != nil
}

// writePage replies with up to rowsMax rows, and returns the position after them. In RESP2 the reply is an array of the total and the rows.
func (s *rowSource) writePage(out *family.Reply, result *aggregate.Result, from aggregate.Position, rowsMax int) aggregate.Position {
	if out.Proto() >= 3 {
		beginResults(out)
	}
	start, rows := out.Len(), 0
	to := result.Read(s.reader.Meter, s, from, func(row aggregate.Row) bool {
		s.writeRow(out, result.Plan, row)
		rows++
		return rows < rowsMax && !out.Overflowed()
	})
	if out.Proto() >= 3 {
		insertHeader(out, start, out.Array, rows)
		endResults(out, to.Total)
	} else {
		insertHeader(out, start, func(n int) { out.Array(n); out.Int(int64(to.Total)) }, 1+rows)
	}
	return to
}

func (s *rowSource) writeRow(out *family.Reply, plan *aggregate.Plan, row aggregate.Row) {
	if out.Proto() < 3 {
		s.writeColumns(out, plan, row)
		return
	}
	out.Map(2)
	out.SimpleString("extra_attributes")
	s.writeColumns(out, plan, row)
	out.SimpleString("values")
	out.Array(0)
}

func (s *rowSource) writeColumns(out *family.Reply, plan *aggregate.Plan, row aggregate.Row) {
	m := beginMap(out)
	for _, c := range plan.Columns {
		if v := row.Values[c.Slot]; v.Kind() != expr.KindMissing && !c.Hidden && !out.Overflowed() {
			s.writeValue(m.key(c.Name), v)
		}
	}
	switch {
	case !plan.LoadAll || !s.loadDocument():
	case !s.reader.Def.JSON:
		m.hashFields(s.reader.Def, s.document, func(name, value []byte) ([]byte, bool) { return value, !plan.HasColumn(string(name)) })
	case !plan.HasColumn(rootPath):
		m.field(rootPath, s.root.shown(s.document, s.reader.Meter, &s.buffer))
	}
	m.end()
}

func (s *rowSource) writeValue(out *family.Reply, v expr.Value) {
	s.reader.Meter.Spend(1)
	switch v.Kind() {
	case expr.KindNull:
		out.Null()
	case expr.KindList:
		out.Array(len(v.Elements()))
		for _, element := range v.Elements() {
			s.writeValue(out, element)
		}
	default:
		s.reader.Meter.Spend(expr.Size(v) >> 10) // A step copies a kilobyte.
		out.BulkString(v.Text())
	}
}
