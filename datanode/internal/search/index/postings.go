package index

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

var (
	errPostings = fmt.Errorf("more than %d distinct words, tags or numbers", PostingsMax)
	errTerm     = fmt.Errorf("a word or tag exceeds %d bytes", TermBytesMax)
)

// posting is a row that says that a document has a word, a tag or a number. Its name lacks the document's number.
type posting struct{ name, value []byte }

func sortPostings(list []posting) []posting {
	slices.SortFunc(list, func(a, b posting) int {
		if order := bytes.Compare(a.name, b.name); order != 0 {
			return order
		}
		return bytes.Compare(a.value, b.value) // Of several spellings of a tag, every node must keep the same.
	})
	return slices.CompactFunc(list, func(a, b posting) bool { return bytes.Equal(a.name, b.name) })
}

// postingList collects the postings of fields other than TEXT.
type postingList struct {
	meter    *search.Meter
	analyzer analysis.Analyzer
	list     []posting
}

func (l *postingList) add(name, value []byte) error {
	if len(l.list) == PostingsMax {
		return errPostings
	}
	l.meter.Spend(1)
	l.meter.ChargeWorking(len(name) + len(value))
	l.list = append(search.Grow(l.meter, l.list, 1), posting{name: bytes.Clone(name), value: bytes.Clone(value)})
	return nil
}

// valuePostings returns the sorted postings of a document's tags, numbers, positions and missing fields.
func (ix *Index) valuePostings(m *search.Meter, s *source) ([]posting, error) {
	l := postingList{meter: m, analyzer: ix.analyzer}
	for i, field := range s.fields {
		if err := l.addField(&ix.Def.Fields[i], i, field); err != nil {
			return nil, fieldError(&ix.Def.Fields[i], err)
		}
	}
	return sortPostings(l.list), nil
}

func (l *postingList) addField(f *schema.Field, number int, field fieldValues) (err error) {
	name := make([]byte, 0, 96)
	if !field.present && f.IndexMissing {
		return l.add(appendField(name, rowMissing, number), nil)
	}
	for _, value := range field.values {
		switch {
		case f.Type == schema.Tag && !f.NoIndex:
			err = l.addTags(appendField(name, rowTag, number), f, value)
		case f.Type == schema.Numeric:
			err = l.addNumber(appendField(name, rowNumber, number), f, value, parseNumber)
		case f.Type == schema.Geo:
			err = l.addNumber(appendField(name, rowNumber, number), f, value, parseGeohash)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *postingList) addTags(prefix []byte, f *schema.Field, value []byte) error {
	var folded []byte
	for tag := range analysis.Tags(value, f) {
		var spelling []byte
		if !f.CaseSensitive && len(tag) <= TermBytesMax {
			folded = l.analyzer.Fold(folded[:0], tag)
			if !bytes.Equal(folded, tag) {
				spelling = tag
				tag = folded
			}
		}
		if len(tag) > TermBytesMax {
			return errTerm
		}
		if err := l.add(appendTerm(prefix, tag), spelling); err != nil {
			return err
		}
	}
	return nil
}

func (l *postingList) addNumber(prefix []byte, f *schema.Field, value []byte, parse func([]byte) (float64, error)) error {
	x, err := parse(value)
	if err != nil || f.NoIndex {
		return err
	}
	return l.add(appendFixed(prefix, orderedBits(x)), nil)
}

// written lists a document's postings in order, each with its name and the size of its value.
type written struct {
	count int
	list  []byte
}

func listPostings(m *search.Meter, postings []posting) written {
	w := written{count: len(postings)}
	for _, p := range postings {
		w.list = appendInt(appendString(search.Grow(m, w.list, len(p.name)+8), p.name), len(p.value))
	}
	return w
}

// replace turns a document's stored postings into the sorted postings. It doesn't write those again that have no value.
func (w written) replace(t table.Table, doc uint64, postings []posting) written {
	next := listPostings(t.Meter, postings)
	buffer := make([]byte, 0, 96)
	row := func(name []byte) []byte { return appendFixed(append(buffer, name...), doc) }
	for old := decoder(w.list); len(old) > 0; {
		name, size := old.string(), old.int()
		for ; len(postings) > 0 && bytes.Compare(postings[0].name, name) < 0; postings = postings[1:] {
			t.Insert(row(postings[0].name), postings[0].value)
		}
		if len(postings) == 0 || !bytes.Equal(postings[0].name, name) {
			t.Delete(row(name), size)
			continue
		}
		if size > 0 || len(postings[0].value) > 0 {
			t.Replace(row(name), postings[0].value, size)
		}
		postings = postings[1:]
	}
	for _, p := range postings {
		t.Insert(row(p.name), p.value)
	}
	return next
}
