package index

import (
	"bytes"
	"iter"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// Postings are the documents that contain a term. They may be shared with other queries, and must not be modified.
type Postings struct {
	Docs    []uint64
	Entries []Entry // One for each document.

	occurrences []byte
}

// Entry describes a term in one document.
type Entry struct {
	Length    int32 // Of the document.
	Frequency int32 // In all fields.
	end       int   // Of its part of Postings.occurrences.
}

// Occurrences yields the field and the position of each occurrence in document i, in ascending order.
func (p *Postings) Occurrences(i int) iter.Seq2[int, int] {
	return func(yield func(field, position int) bool) {
		d := decoder(p.occurrences[:p.Entries[i].end])
		if i > 0 {
			d = d[p.Entries[i-1].end:]
		}
		for field, position := 0, 0; len(d) > 0; {
			if distance := d.int(); distance == 0 {
				field = d.int()
			} else if position += distance; !yield(field, position) {
				return
			}
		}
	}
}

func (p *Postings) add(m *search.Meter, doc uint64, e Entry, occurrences []byte) {
	p.occurrences = append(search.Grow(m, p.occurrences, len(occurrences)), occurrences...)
	e.end = len(p.occurrences)
	p.Docs, p.Entries = append(search.Grow(m, p.Docs, 1), doc), append(search.Grow(m, p.Entries, 1), e)
}

// Term returns the postings of a word or a stem, in all TEXT fields. The caller must Require the fields that it searches.
func (r *Reader) Term(text string, stem bool) *Postings {
	r.Require(0)
	kind := []byte{rowWord}
	if stem {
		kind[0] = rowStem
	}
	list := r.table.Sub(appendTerm(kind, []byte(text))...)
	return r.unexpired(table.Cached(list, "postings", func() (*Postings, int) {
		p := new(Postings)
		for name, value := range list.Scan(nil, nil) {
			d := decoder(value)
			e := Entry{Length: int32(d.int()), Frequency: int32(d.int())}
			p.add(r.Meter, table.Number(name), e, d)
		}
		return p, cap(p.Docs)*(8+int(unsafe.Sizeof(Entry{}))) + cap(p.occurrences)
	}))
}

// unexpired returns p without expired documents and fields. Frequencies and lengths still count an expired field.
func (r *Reader) unexpired(p *Postings) *Postings {
	e := r.findExpired()
	if len(e.docs)+len(e.fields) == 0 {
		return p
	}
	live := new(Postings)
	var kept []byte
	for i, doc := range p.Docs {
		last := 0
		kept = kept[:0]
		for field, position := range p.Occurrences(i) {
			if r.Meter.Spend(1); !contains(e.docs, doc) && !contains(e.fields[field], doc) {
				kept, last = appendInt(appendField(kept, 0, field), position-last), position
			}
		}
		if len(kept) > 0 {
			live.add(r.Meter, doc, p.Entries[i], kept)
		}
	}
	return live
}

// Terms yields the words that have a prefix, in order. All documents with such a word may have expired.
func (r *Reader) Terms(prefix string) iter.Seq[string] {
	r.Require(0)
	return distinctTerms(r.table.Sub(rowWord), prefix)
}

// distinctTerms yields the terms of a table of postings. There is no dictionary, because its rows would belong to many documents.
// So it steps over the postings of a rare term, and seeks past those of a frequent one.
func distinctTerms(postings table.Table, prefix string) iter.Seq[string] {
	return func(yield func(string) bool) {
		from := appendEscaped(nil, []byte(prefix))
		to, last, repeats := table.End(from), []byte(nil), rowsPerSeek
		for ; repeats == rowsPerSeek; from = table.End(last) {
			repeats = 0
			for name := range postings.Scan(from, to) {
				if last == nil || !bytes.HasPrefix(name, last) {
					term, n := decodeTerm(name)
					if last, repeats = append(last[:0], name[:n]...), 0; !yield(term) {
						return
					}
				} else if repeats++; repeats == rowsPerSeek {
					break
				}
			}
		}
	}
}
