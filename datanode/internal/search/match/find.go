package match

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

// candidates are the documents among which a clause looks for matches.
type candidates struct {
	all  bool
	docs []uint64
}

func everything() candidates { return candidates{all: true} }

func (c candidates) has(doc uint64) bool {
	_, found := slices.BinarySearch(c.docs, doc)
	return c.all || found
}

// find sets c.docs to the candidates that match c, and returns them.
func (e *evaluator) find(c *clause, among candidates) []uint64 {
	if !among.all && len(among.docs) == 0 {
		return nil
	}
	if (c.kind == query.Not || c.kind == query.Missing) && e.skipsCondition() {
		c.docs = e.list(among)
		return c.docs
	}
	switch n := c.node; c.kind {
	case query.All:
		c.docs = e.list(among)
	case query.And:
		c.docs = e.findInAll(c, among)
	case query.Or:
		for _, pattern := range c.wide {
			e.expandWide(c, pattern, among)
		}
		sets := make([][]uint64, len(c.children))
		for i, child := range c.children {
			sets[i] = e.find(child, among)
		}
		c.docs = docset.Union(e.Meter, sets...)
	case query.Not:
		c.docs = docset.Subtract(e.Meter, e.list(among), e.find(c.children[0], among))
	case query.Optional:
		e.find(c.children[0], among)
		c.docs = e.list(among)
	case query.Term, query.Missing, query.Keys:
		c.docs = e.inScope(c, e.restrict(c.list, among))
	case query.Range:
		c.docs = e.findInRange(n, among)
	case query.Near:
		c.docs = e.restrict(e.Near(n.Field, datatype.GeoPoint{Lon: n.Circle.Longitude, Lat: n.Circle.Latitude}, n.Circle.Meters()), among)
	case query.Within, query.Nearest:
		e.findVectors(c, among)
	}
	return c.docs
}

func (e *evaluator) list(among candidates) []uint64 {
	if among.all {
		return e.All()
	}
	return among.docs
}

func (e *evaluator) restrict(docs []uint64, among candidates) []uint64 {
	if among.all {
		return docs
	}
	return docset.Intersect(e.Meter, docs, among.docs)
}

func (e *evaluator) findInAll(c *clause, among candidates) []uint64 {
	operands := slices.Clone(c.children)
	slices.SortFunc(operands, func(a, b *clause) int {
		return cmp.Or(cmp.Compare(a.cost, b.cost), cmp.Compare(a.firstCost, b.firstCost))
	})
	for _, operand := range operands {
		among = candidates{docs: e.find(operand, among)}
	}
	if len(operands) > 1 && (c.node.InOrder || c.node.Slop != query.AnySlop) {
		if c.node.Kind != query.Phrase && e.skipsCondition() { // An optional word may be too far away until it expires.
			return among.docs
		}
		return e.filterByProximity(c, among.docs)
	}
	return among.docs
}

func (e *evaluator) findInRange(n *query.Node, among candidates) []uint64 {
	low, high := n.Interval.Min, n.Interval.Max
	bounds := datatype.ScoreRange{Min: low.Value, MinOpen: low.Exclusive, Max: high.Value, MaxOpen: high.Exclusive}
	if among.all {
		return e.Range(n.Field, bounds)
	}
	return e.RangeAmong(n.Field, bounds, among.docs)
}

// inScope returns the documents in which the word of c occurs in one of the wanted fields.
func (e *evaluator) inScope(c *clause, docs []uint64) (found []uint64) {
	if c.scope == nil {
		return docs
	}
	for i, posting := range docset.Common(e.Meter, docs, c.list) {
		if e.occursIn(c.scope, c.postings, posting) {
			found = append(search.Grow(e.Meter, found, 1), docs[i])
		}
	}
	return found
}

// occursIn reports whether document i of the postings has their word in a field of the scope.
func (e *evaluator) occursIn(scope []int, p *index.Postings, i int) bool {
	for field := range p.Occurrences(i) {
		e.Meter.Spend(1)
		if scope == nil || slices.Contains(scope, field) {
			return true
		}
	}
	return false
}
