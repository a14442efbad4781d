package match

import (
	"bytes"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/query"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// Page selects a part of the ordered matches.
type Page struct {
	Offset, Limit int
	// SortBy names a field or a distance. Without it, the highest score comes first, then the nearest vector of a KNN query, and
	// then the document that was indexed first.
	SortBy     string
	Descending bool
}

// Hit is a match on a page.
type Hit struct {
	Doc       uint64
	Key       []byte
	Score     float64   // Set if Options.Scores is.
	Distances []float64 // One for each name in Query.Distances. NaN stands for none.
	SortKey   SortKey   // Set if Page.SortBy is.
	Words     []Word    // Set if Options.Words is.
}

// Top returns the number of a query's matches, and one page of them.
func Top(r *index.Reader, q *query.Query, o Options, p Page) (total int, hits []Hit) {
	if p.SortBy != "" && r.Def.FieldNumber(p.SortBy) < 0 && !slices.Contains(q.Distances, p.SortBy) {
		search.Abort(search.Errorf("Property `%.100s` not loaded nor in schema", p.SortBy))
	}
	e := evaluateNarrow(r, q, o, p.Limit > 0 && p.SortBy == "")
	if e == nil {
		e = newEvaluator(r, q, o)
	}
	order := p
	unordered := p.Limit == 0 || p.SortBy == "" && !e.needsRanking()
	if unordered && e.root.kind == query.Nearest {
		unordered, order = false, Page{SortBy: q.Root.Vector.Yield}
	}
	var docs []uint64
	if e.root.kind == query.All && e.Scorer != bm25StdNorm {
		docs = e.firstDocs(p, unordered)
	}
	if docs != nil {
		total = e.Stats().Docs
	} else {
		docs = e.matches()
		total = len(docs)
	}
	count := min(p.Limit, len(docs)-p.Offset)
	if count <= 0 {
		return total, nil
	}
	hits = allocate[Hit](e.Meter, count)
	if unordered {
		for i := range hits {
			hits[i].Doc = docs[p.Offset+i]
		}
	} else {
		for i, x := range e.rank(docs, order, p.Offset+count)[p.Offset:] {
			if hits[i].Doc = x.doc; p.SortBy != "" {
				hits[i].SortKey = x.SortKey
			}
		}
	}
	e.describe(hits, docs)
	return total, hits
}

// needsRanking reports whether the matches may have different scores.
func (e *evaluator) needsRanking() bool {
	if e.found && len(e.root.docs) <= 1 {
		return false
	}
	return e.root.scoresDiffer() || e.needsRecords()
}

// firstDocsMax bounds the rows that firstDocs scans. For later pages, the cached list of all documents is faster.
const firstDocsMax = 1000

// firstDocs is a fast path for the query *. If the index has rows in the page's order, it scans them up to the end of the page, and
// returns their documents. It returns nil if there are no such rows, or too few.
func (e *evaluator) firstDocs(p Page, unordered bool) []uint64 {
	n := p.Offset + p.Limit
	switch {
	case p.Limit == 0:
		return []uint64{}
	case n > firstDocsMax:
		return nil
	case !unordered:
		return e.firstByNumber(p, n, 8*firstDocsMax, func(uint64) bool { return true })
	}
	var docs []uint64
	for doc := range e.Each(0) {
		if docs = append(docs, doc); len(docs) == n {
			return docs
		}
	}
	return nil
}

// firstByNumber returns the first n matches in the order of a page, by scanning the rows of the NUMERIC field that it is sorted by.
// It returns nil if there is no such field, or if its first rowsMax rows have fewer matches.
func (e *evaluator) firstByNumber(p Page, n, rowsMax int, matches func(doc uint64) bool) (docs []uint64) {
	field := e.Def.FieldNumber(p.SortBy)
	if field < 0 || e.Def.Fields[field].Type != schema.Numeric {
		return nil
	}
	for x, doc := range e.Numbers(field, datatype.ScoreRange{Min: math.Inf(-1), Max: math.Inf(1)}, p.Descending) {
		if rowsMax--; rowsMax < 0 {
			break
		}
		if !matches(doc) {
			continue
		}
		if e.Def.JSON { // Of several numbers, only the first sorts the document.
			if record, _ := e.Record(doc); valueKey(e.Value(doc, &record, field)).Number != x {
				continue
			}
		}
		if docs = append(search.Grow(e.Meter, docs, 1), doc); len(docs) == n {
			return docset.Of(e.Meter, docs)
		}
	}
	return nil
}

// rank returns the first n documents in the order of a page.
func (e *evaluator) rank(docs []uint64, p Page, n int) []ranked {
	r := ranking{meter: e.Meter, size: n, direction: 1}
	if p.Descending && p.SortBy != "" {
		r.direction = -1
	}
	switch field := e.Def.FieldNumber(p.SortBy); {
	case p.SortBy == "":
		for i, score := range e.scores(docs) {
			if docset.Pace(e.Meter, i); r.excludes(-score) {
				continue
			}
			x := ranked{SortKey: numberKey(-score), doc: docs[i]}
			if e.root.kind == query.Nearest {
				x.distance = e.root.distances[i]
			}
			r.offer(x)
		}
	case field < 0:
		for i, distance := range e.distances(p.SortBy, docs) {
			docset.Pace(e.Meter, i)
			r.offer(ranked{SortKey: numberKey(distance), doc: docs[i]})
		}
	default:
		docs = e.contenders(docs, p, n)
		for i, record := range e.Records(docs) {
			if key := valueKey(e.Value(docs[i], record, field)); !r.excludes(key.Number) {
				r.offer(ranked{SortKey: key, doc: docs[i]})
			}
		}
	}
	return r.sorted()
}

// contenders returns a subset of docs that includes the first n in the order of a field. If docs are many, a short scan in that order
// is likely to find them.
func (e *evaluator) contenders(docs []uint64, p Page, n int) []uint64 {
	rowsMax := len(docs) / 2
	if n < rowsMax && n*e.Stats().Docs/len(docs) < rowsMax/2 {
		first := e.firstByNumber(p, n, rowsMax, func(doc uint64) bool {
			_, found := slices.BinarySearch(docs, doc)
			return found
		})
		if first != nil {
			return first
		}
	}
	return docs
}

func numberKey(x float64) SortKey {
	if math.IsNaN(x) {
		return SortKey{}
	}
	return SortKey{Present: true, Numeric: true, Number: x}
}

func valueKey(v expr.Value) SortKey {
	if v.Kind() == expr.KindNumber {
		x, _ := v.Float()
		return numberKey(x)
	}
	return SortKey{Present: !v.IsNull(), Text: v.Text()}
}

// describe adds the keys, scores and distances to the hits, which are some of the matches.
func (e *evaluator) describe(hits []Hit, matches []uint64) {
	docs, byNumber := allocate[uint64](e.Meter, len(hits)), allocate[*Hit](e.Meter, len(hits))
	for i := range hits {
		docs[i] = hits[i].Doc
	}
	docs = docset.Of(e.Meter, docs)
	for i := range hits {
		e.Meter.Spend(1)
		byNumber[docset.Seek(docs, 0, hits[i].Doc)] = &hits[i]
	}
	for i, record := range e.Records(docs) {
		e.Meter.ChargeWorking(len(record.Key) + 16*len(e.query.Distances))
		byNumber[i].Key = bytes.Clone(record.Key)
	}
	for _, name := range e.query.Distances {
		for i, distance := range e.distances(name, docs) {
			byNumber[i].Distances = append(byNumber[i].Distances, distance)
		}
	}
	if e.Words {
		e.listWords(e.root, docs, byNumber)
	}
	if e.Scores {
		scored := docs
		if e.Scorer == bm25StdNorm {
			scored = matches
		}
		scores := e.scores(scored)
		for i, j := range docset.Common(e.Meter, docs, scored) {
			byNumber[i].Score = scores[j]
		}
	}
}
