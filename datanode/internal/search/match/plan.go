package match

import (
	"math"
	"slices"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/query"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// clause is a node of a query with the state of its evaluation. A pattern, a stemmed word and a list of tags have become an Or of
// single terms, and a phrase has become an And.
type clause struct {
	node     *query.Node
	kind     query.Kind
	weight   float64
	children []*clause
	wide     []*query.Node // The patterns of an Or whose terms aren't among its children before find.
	cost     int           // An upper bound for the number of its matches, or one of the constants below.
	// firstCost is the lowest cost among the operands of an intersection, at any depth. Other clauses have their own cost.
	// Of two clauses with wide patterns, the one that narrows its own pattern must come first.
	firstCost int

	list      []uint64        // All documents of a Term, Missing or Keys.
	postings  *index.Postings // Set if the Term is a word or a stem.
	scope     []int           // The fields in which that word counts, or nil for all.
	text      string          // That word or stem.
	isStem    bool
	inflected bool // The word differs from its stem, whose postings usually count it too.

	docs      []uint64     // Its matches among its candidates.
	distances []float64    // Of these documents, in a vector clause.
	byDoc     []childMatch // Of a large Or, once positions are needed. It is sorted by document.
}

// An intersection evaluates the clauses of unknown size last, in this order.
const (
	rangeCost = math.MaxInt32 - 4 + iota
	vectorCost
	complementCost
	wideCost // The clause is or contains a wide pattern.
	optionalCost
)

func (e *evaluator) newClause(n *query.Node, kind query.Kind, weight float64) *clause {
	e.Meter.Spend(2)
	e.Meter.ChargeWorking(int(unsafe.Sizeof(clause{})))
	return &clause{node: n, kind: kind, weight: weight}
}

func (e *evaluator) plan(n *query.Node) *clause {
	c := e.newClause(n, n.Kind, n.Weight)
	switch n.Kind {
	case query.Term, query.Prefix, query.Suffix, query.Infix, query.Wildcard, query.Fuzzy:
		e.planWords(c)
	case query.Tags:
		e.planTags(c)
	case query.Missing:
		c.list = e.Missing(n.Field)
	case query.Keys:
		c.list = e.numbersOf(n.Keys)
	case query.Within, query.Nearest:
		e.planVector(c)
	case query.Phrase:
		c.kind = query.And
	}
	if n.Kind != query.Tags {
		for _, child := range n.Children {
			c.children = append(c.children, e.plan(child))
		}
	}
	c.cost = c.estimate()
	if c.wide != nil || slices.ContainsFunc(c.children, func(child *clause) bool { return child.cost == wideCost }) {
		c.cost = max(c.cost, wideCost)
	}
	c.firstCost = c.cost
	if c.kind == query.And {
		for _, child := range c.children {
			c.firstCost = min(c.firstCost, child.firstCost)
		}
	}
	return c
}

func (c *clause) estimate() (cost int) {
	switch c.kind {
	case query.And:
		cost = optionalCost
		for _, child := range c.children {
			cost = min(cost, child.cost)
		}
	case query.Or:
		for _, child := range c.children {
			cost += min(child.cost, complementCost-cost)
		}
	case query.Range, query.Near:
		return rangeCost
	case query.Within:
		return vectorCost
	case query.All, query.Not:
		return complementCost
	case query.Optional:
		return optionalCost
	}
	return cost + len(c.list)
}

func (e *evaluator) planWords(c *clause) {
	n := c.node
	c.kind = query.Or
	c.scope = e.requireScope(n.Scope)
	for _, word := range e.expand(c, n, e.Terms) {
		e.addWord(c, word, false, e.Term(word, false))
	}
	if n.Stem == "" {
		return
	}
	e.addWord(c, n.Stem, true, e.Term(n.Stem, true))
	if n.Stem != n.Text { // A word that is its own stem is indexed only as a word.
		e.addWord(c, n.Stem, false, e.Term(n.Stem, false))
	}
}

func (e *evaluator) addWord(union *clause, text string, isStem bool, p *index.Postings) {
	if len(p.Docs) == 0 {
		return
	}
	term := e.addTerm(union, p.Docs)
	term.postings = p
	term.scope = union.scope
	term.text = text
	term.isStem = isStem
	term.inflected = union.node.Stem != "" && text != union.node.Stem
}

// requireScope checks that the fields of a scope are fully indexed. It returns the scope, or nil if it has every TEXT field.
func (e *evaluator) requireScope(scope []int) []int {
	if e.textFields == nil {
		e.textFields = []int{}
		for i := range e.Def.Fields {
			if e.Def.Fields[i].Type == schema.Text {
				e.textFields = append(e.textFields, i)
			}
		}
	}
	fields := scope
	if scope == nil || len(scope) == len(e.textFields) {
		fields, scope = e.textFields, nil
	}
	for _, field := range fields {
		e.Require(field)
	}
	return scope
}

func (e *evaluator) planTags(c *clause) {
	field := c.node.Field
	if e.UnscoredTags {
		c.weight = 0
	}
	c.kind = query.Or
	for _, n := range c.node.Children {
		for _, tag := range e.expand(c, n, func(prefix string) terms { return e.Tags(field, prefix) }) {
			e.addTerm(c, e.Tag(field, tag))
		}
	}
}

func (e *evaluator) addTerm(union *clause, list []uint64) *clause {
	term := e.newClause(union.node, query.Term, 1)
	term.list, term.cost = list, len(list)
	union.children = append(union.children, term)
	return term
}

func (e *evaluator) numbersOf(keys [][]byte) []uint64 {
	docs := allocate[uint64](e.Meter, len(keys))[:0]
	for _, key := range keys {
		if doc, ok := e.Number(key); ok {
			docs = append(docs, doc)
		}
	}
	return docset.Of(e.Meter, docs)
}
