package match

import (
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

// narrowDocsMax is the number of documents whose expiry a query checks one by one.
const narrowDocsMax = 16

// evaluateNarrow is a fast path for a query with few matches while many keys have expired. It finds the documents that could match
// whatever has expired, and checks only these. The lists and the totals still count other expired documents, so it can't give scores.
//
// It returns an evaluator after find, or nil if the fast path doesn't apply. ranks means that matches are ordered by their scores.
func evaluateNarrow(r *index.Reader, q *query.Query, o Options, ranks bool) *evaluator {
	if o.Scores || o.Words || q.Root.Kind == query.All || !r.IgnoreExpiry() {
		r.CheckAll()
		return nil
	}
	e := findAndCheck(r, q, o)
	if e == nil || ranks && e.needsRanking() {
		r.CheckAll()
		return nil
	}
	return e
}

func findAndCheck(r *index.Reader, q *query.Query, o Options) (e *evaluator) {
	isQuick := r.Meter.TryBriefly(func() {
		e = newEvaluator(r, q, o)
		e.wantsSuperset = true
		e.matches()
	})
	if !isQuick || len(e.root.docs) > narrowDocsMax {
		return nil
	}
	if hides := r.CheckOnly(e.root.docs); !hides && !e.skippedCondition {
		return e
	}
	if slices.ContainsFunc(e.vectors, func(c *clause) bool { return c.kind == query.Nearest }) {
		return nil // Unchecked documents could take the free places.
	}
	isQuick = r.Meter.TryBriefly(func() {
		e = newEvaluator(r, q, o)
		e.matches()
	})
	if !isQuick {
		return nil
	}
	return e
}

// skipsCondition is called for a condition that a document may come to satisfy when one of its fields expires. It reports whether
// all candidates must pass.
func (e *evaluator) skipsCondition() bool {
	e.skippedCondition = e.wantsSuperset
	return e.wantsSuperset
}
