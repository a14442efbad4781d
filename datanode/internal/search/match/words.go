package match

import (
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

// Word is an indexed word or stem by which a document matches.
type Word struct {
	Text   string
	IsStem bool
	Node   *query.Node // The term or pattern that it stands for.
	Docs   int         // The number of documents that have it.
}

// listWords adds the words of c to the hits that c matches. docs has their ascending numbers.
func (e *evaluator) listWords(c *clause, docs []uint64, hits []*Hit) {
	if c.postings != nil {
		for i := range docset.Common(e.Meter, docs, c.docs) {
			hits[i].Words = append(search.Grow(e.Meter, hits[i].Words, 1), Word{c.text, c.isStem, c.node, len(c.list)})
		}
		return
	}
	if c.kind == query.Not || len(c.children) == 0 {
		return
	}
	var matchedDocs []uint64
	var matchedHits []*Hit
	for i := range docset.Common(e.Meter, docs, c.docs) {
		matchedDocs = append(search.Grow(e.Meter, matchedDocs, 1), docs[i])
		matchedHits = append(search.Grow(e.Meter, matchedHits, 1), hits[i])
	}
	for _, child := range c.children {
		e.listWords(child, matchedDocs, matchedHits)
	}
}
