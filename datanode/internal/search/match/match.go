// Package match finds, scores and orders the documents that match a query.
//
// The usual way is a tree of iterators that advance one document at a time. Over an LSM tree each of their skips would be a seek,
// and they couldn't stop early either, because FT.SEARCH reports the number of all matches. So this package works on whole lists,
// which package index decodes and caches, in four passes:
//
//  1. plan turns the query into a tree of clauses. It expands stems and patterns, and gets the list of each word and tag, so their
//     sizes are known.
//  2. find computes each clause's documents. An intersection begins with its smallest operand, and passes what is left to the next
//     one as its candidates. Positions are decoded only for the documents that have all words of a phrase.
//  3. scores adds up the terms' shares for the documents that remain. If the order doesn't depend on them, only the page is scored.
//  4. Top selects the page with a heap, and reads only its keys.
//
// After find, a clause's documents are exact among its candidates, and the candidates include every match of the query that the
// clause contributes to. Positions and scores rely on that.
//
// Run and Top must be called within document.Catch.
package match

import (
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

// Options say how a query is evaluated.
type Options struct {
	Scorer       Scorer
	Scores       bool // The caller needs the scores.
	Words        bool // The caller needs Hit.Words.
	UnscoredTags bool // Tags add nothing to a score, as in FT.HYBRID.
	// ExpansionsMax is the number of terms that a pattern may match in the documents that the rest of the query leaves.
	ExpansionsMax int
}

// Result is the matches of a query. It must not be modified.
type Result struct {
	Docs      []uint64    // In ascending order.
	Scores    []float64   // One for each document, if Options.Scores is set.
	Distances [][]float64 // For each name in Query.Distances, one for each document. NaN stands for none.
}

// Run returns all matches of a query.
func Run(r *index.Reader, q *query.Query, o Options) *Result {
	e := evaluateNarrow(r, q, o, false)
	if e == nil {
		e = newEvaluator(r, q, o)
	}
	result := &Result{Docs: e.matches()}
	if o.Scores {
		result.Scores = e.scores(result.Docs)
	}
	for _, name := range q.Distances {
		result.Distances = append(result.Distances, e.distances(name, result.Docs))
	}
	return result
}

// evaluator evaluates one query.
type evaluator struct {
	*index.Reader
	Options
	query      *query.Query
	root       *clause
	textFields []int     // The TEXT fields of the index.
	vectors    []*clause // The clauses that compute distances.
	found      bool      // The root has its documents.

	wantsSuperset, skippedCondition bool // See evaluateNarrow.
}

func newEvaluator(r *index.Reader, q *query.Query, o Options) *evaluator {
	r.Require(0)
	e := &evaluator{Reader: r, Options: o, query: q}
	e.root = e.plan(q.Root)
	return e
}

// matches returns the documents of the whole query.
func (e *evaluator) matches() []uint64 {
	if !e.found {
		e.find(e.root, everything())
		e.found = true
	}
	return e.root.docs
}

// allocate returns n zero values, and charges them to m.
func allocate[T any](m *search.Meter, n int) []T { return search.Grow(m, []T(nil), n)[:n] }
