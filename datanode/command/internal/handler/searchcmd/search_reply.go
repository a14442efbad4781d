package searchcmd

import (
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/search/document"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/highlight"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/match"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// resultWriter writes the reply of FT.SEARCH. In RESP2 it is a flat array of the total and the parts of each result. In RESP3 each
// result is a map of the same parts.
type resultWriter struct {
	*searchRequest
	out       *family.Reply
	reader    *index.Reader
	columns   []column
	buffer    []byte
	formatter *highlight.Formatter // Nil without HIGHLIGHT and SUMMARIZE.
}

func (w *resultWriter) write(total int, hits []match.Hit) {
	parts := 1
	for _, wanted := range [...]bool{w.options.match.Scores, w.withPayloads, w.withSortKeys, !w.noContent} {
		if wanted {
			parts++
		}
	}
	if w.out.Proto() < 3 {
		w.out.Array(1 + parts*len(hits))
		w.out.Int(int64(total))
		for i := range hits {
			w.writeHit(&hits[i])
		}
		return
	}
	beginResults(w.out)
	w.out.Array(len(hits))
	for i := range hits {
		w.out.Map(parts + 1)
		w.writeHit(&hits[i])
		w.part("values").Array(0)
	}
	endResults(w.out, total)
}

// part begins a part of a result. The caller writes its value to the returned Reply.
func (w *resultWriter) part(name string) *family.Reply {
	if w.out.Proto() >= 3 {
		w.out.SimpleString(name)
	}
	return w.out
}

func (w *resultWriter) writeHit(hit *match.Hit) {
	if w.out.Overflowed() {
		return
	}
	w.reader.Meter.Spend(1 + len(w.columns))
	var d *document.Document
	if w.needsDocument() {
		d = w.reader.Load(hit.Key)
	}
	w.part("id").Bulk(hit.Key)
	if w.options.match.Scores {
		writeDouble(w.part("score"), hit.Score)
	}
	if w.withPayloads {
		writePayload(w.part("payload"), w.index.Def, d)
	}
	if w.withSortKeys {
		writeSortKey(w.part("sortkey"), hit.SortKey)
	}
	if !w.noContent {
		w.writeContent(w.part("extra_attributes"), hit, d)
	}
}

func (w *resultWriter) needsDocument() bool {
	isLoaded := func(c column) bool { return c.distance < 0 }
	return w.withPayloads || !w.noContent && (w.returned == nil || slices.ContainsFunc(w.columns, isLoaded))
}

func (w *resultWriter) writeContent(out *family.Reply, hit *match.Hit, d *document.Document) {
	if w.formatter != nil && d != nil {
		w.formatter.Begin(hit, w.index.LanguageOf(d))
	}
	m := beginMap(out)
	for _, c := range w.columns {
		switch {
		case c.distance >= 0:
			if x := hit.Distances[c.distance]; !math.IsNaN(x) {
				m.text(c.name, expr.Number(x).Text())
			}
		case c.path == keyPath:
			m.key(c.name).Bulk(hit.Key)
		case d != nil && !out.Overflowed():
			v := c.shown(d, w.reader.Meter, &w.buffer)
			if w.formatter != nil && v.isText && !v.isJSON {
				v.text = w.formatter.Format([]byte(c.path), v.text)
			}
			m.field(c.name, v)
		}
	}
	if w.returned == nil && d != nil && d.JSON == nil {
		m.hashFields(w.index.Def, d, w.showOtherField)
	}
	m.end()
}

// showOtherField selects and formats the fields of a hash that aren't columns.
func (w *resultWriter) showOtherField(name, value []byte) ([]byte, bool) {
	if slices.ContainsFunc(w.columns, func(c column) bool { return c.name == string(name) }) {
		return nil, false
	}
	if w.formatter != nil {
		value = w.formatter.Format(name, value)
	}
	return value, true
}

func writePayload(out *family.Reply, def *schema.Index, d *document.Document) {
	if field := def.Special().Payload; d != nil && field != "" && !def.JSON {
		if payload, ok := d.Field(field); ok {
			out.Bulk(payload)
			return
		}
	}
	out.Null()
}

func writeSortKey(out *family.Reply, key match.SortKey) {
	switch {
	case !key.Present:
		out.Null()
	case key.Numeric:
		out.Bulk(family.AppendDouble([]byte("#"), key.Number))
	default:
		out.BulkString("$" + key.Text)
	}
}
