package index

import (
	"bytes"
	"iter"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// Pattern selects words or tags.
type Pattern struct {
	Prefix  string                 // All its terms begin with this.
	Matches func(term string) bool // The test for the terms with the prefix.
}

// TermsMatching yields what Term returns for each word of a pattern, from one scan and without the cache. The postings are valid until
// the next word.
func (r *Reader) TermsMatching(p Pattern) iter.Seq2[string, *Postings] {
	return func(yield func(string, *Postings) bool) {
		for word, list := range scanLists(r.table.Sub(rowWord), p, r.wordsMask(), decodePosting) {
			if !yield(word, r.unexpired(&Postings{list})) {
				return
			}
		}
	}
}

// TagsMatching is like TermsMatching for the results of Tag.
func (r *Reader) TagsMatching(field int, p Pattern) iter.Seq[[]uint64] {
	mask := r.docsMask(r.hidden(field))
	return func(yield func([]uint64) bool) {
		for _, list := range scanLists(r.table.Sub(appendField(nil, rowTag, field)...), p, mask, decodeNothing) {
			if !yield(list.Docs) {
				return
			}
		}
	}
}

// scanLists yields the list of each term that matches. It reuses the memory of one list for the next.
func scanLists[T any](postings table.Table, p Pattern, mask table.Mask, decode entryDecoder[T]) iter.Seq2[string, *List[T]] {
	return func(yield func(string, *List[T]) bool) {
		var list List[T]
		var term string
		var encoded []byte // The part of the names that encodes term.
		matches := false
		from := appendEscaped(nil, []byte(p.Prefix))
		for name, value := range postings.ScanVisible(from, table.End(from), mask) {
			if encoded == nil || !bytes.HasPrefix(name, encoded) {
				if matches && !yield(term, &list) {
					return
				}
				var length int
				term, length = decodeTerm(name)
				encoded = append(encoded[:0], name[:length]...)
				matches = p.Matches(term)
				list = List[T]{Docs: list.Docs[:0], Entries: list.Entries[:0], data: list.data[:0]}
			}
			if matches {
				list.add(postings.Meter, table.Number(name), decode(postings.Meter, &list, value))
			}
		}
		if matches {
			yield(term, &list)
		}
	}
}

// Clone returns a copy of p, and charges it to m.
func (p *Postings) Clone(m *search.Meter) *Postings {
	const listBytes, entryBytes = 96, 24
	m.ChargeWorking(listBytes + entryBytes*len(p.Docs) + len(p.data))
	return &Postings{&List[Entry]{Docs: slices.Clone(p.Docs), Entries: slices.Clone(p.Entries), data: slices.Clone(p.data)}}
}
