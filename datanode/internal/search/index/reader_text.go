package index

import (
	"bytes"
	"iter"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// Postings are the documents that contain a term.
type Postings struct{ *List[Entry] }

// Entry describes a term in one document.
type Entry struct {
	Length      int32 // Of the document.
	Frequency   int32 // In all fields.
	occurrences int   // An offset in the list's data.
}

// Occurrences yields the field and the position of each occurrence in document i, in ascending order.
func (p *Postings) Occurrences(i int) iter.Seq2[int, int] {
	return func(yield func(field, position int) bool) { occurrences(p.load(p.Entries[i].occurrences))(yield) }
}

func occurrences(encoded decoder) iter.Seq2[int, int] {
	return func(yield func(field, position int) bool) {
		d := encoded
		for field, position := 0, 0; len(d) > 0; {
			if distance := d.int(); distance == 0 {
				field = d.int()
			} else if position += distance; !yield(field, position) {
				return
			}
		}
	}
}

func decodePosting(m *search.Meter, l *List[Entry], d decoder) Entry {
	length, frequency := d.int(), d.int()
	return Entry{int32(length), int32(frequency), l.store(m, d)}
}

// Term returns the postings of a word or a stem, in all TEXT fields. The caller must Require the fields that it searches.
func (r *Reader) Term(text string, stem bool) *Postings {
	r.Require(0)
	kind := []byte{rowWord}
	if stem {
		kind[0] = rowStem
	}
	prefix := appendTerm(kind, []byte(text))
	stored := cachedList(r.table.Sub(prefix...), decodePosting)
	return memoized(r, prefix, len(stored.Docs), func() (*Postings, int) {
		p := r.unexpired(&Postings{stored})
		return p, p.bytes()
	})
}

// unexpired returns p without expired documents and fields. Frequencies and lengths still count an expired field.
func (r *Reader) unexpired(p *Postings) *Postings {
	e := r.findExpired()
	affected := docset.Intersect(r.Meter, p.Docs, e.docs)
	for _, docs := range e.fields {
		affected = docset.Union(r.Meter, affected, docset.Intersect(r.Meter, p.Docs, docs))
	}
	if len(affected) == 0 {
		return p
	}
	var kept []byte
	return &Postings{p.replace(r.Meter, affected, func(live *List[Entry], doc uint64, i int) {
		entry, last := p.Entries[i], 0
		kept = kept[:0]
		for field, position := range p.Occurrences(i) {
			r.Meter.Spend(1)
			if !e.hides(doc, field) {
				kept, last = appendInt(appendField(kept, 0, field), position-last), position
			}
		}
		if len(kept) > 0 {
			entry.occurrences = live.store(r.Meter, kept)
			live.add(r.Meter, doc, entry)
		}
	})}
}

// Terms yields the words that have a prefix, in order. All documents with such a word may have expired.
func (r *Reader) Terms(prefix string) iter.Seq[string] {
	r.Require(0)
	return r.terms([]byte{rowWord}, prefix, r.wordsMask())
}

// dictionaryBytesMax bounds the cached terms of one kind.
const dictionaryBytesMax = 4 << 20

// terms yields the terms with a prefix in the postings of one kind. Suffixes and fuzzy terms need all of them, so these are cached
// with the records, which every change to a document writes.
func (r *Reader) terms(kind []byte, prefix string, mask table.Mask) iter.Seq[string] {
	// A mask makes the scan read every expired posting. For all terms, that only pays if the memo lasts.
	if mask.Copy == nil || prefix == "" && !r.isRepeated(append([]byte{memoDictionary}, kind...)) {
		mask = table.Mask{}
	}
	scan, records := distinctTerms(r.table.Sub(kind...), prefix, mask), r.table.Sub(rowRecord)
	if prefix != "" || !records.CanCache(dictionaryBytesMax) {
		return scan
	}
	collect := func() (all []string, bytes int) {
		const overheadBytes = 32
		for term := range scan {
			if bytes += len(term) + overheadBytes; bytes > dictionaryBytesMax {
				return nil, 0
			}
			r.Meter.ChargeWorking(len(term))
			all = append(search.Grow(r.Meter, all, 1), term)
		}
		return all, bytes
	}
	var all []string
	if mask.Copy != nil {
		all = memoized(r, kind, memoDocsMin, collect)
	} else {
		all = table.Cached(records, "terms "+string(kind), collect)
	}
	if all == nil {
		return scan
	}
	return slices.Values(all)
}

// distinctTerms yields the terms of a table of postings. There is no dictionary, because its rows would belong to many documents.
// So it steps over the postings of a rare term, and seeks past those of a frequent one.
func distinctTerms(postings table.Table, prefix string, mask table.Mask) iter.Seq[string] {
	return func(yield func(string) bool) {
		from := appendEscaped(nil, []byte(prefix))
		to, last, repeats := table.End(from), []byte(nil), rowsPerSeek
		for ; repeats == rowsPerSeek; from = table.End(last) {
			repeats = 0
			for name := range postings.ScanVisible(from, to, mask) {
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
