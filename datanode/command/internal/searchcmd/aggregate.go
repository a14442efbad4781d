package searchcmd

import (
	"cmp"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/aggregate"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/match"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

func aggregateCommand(c *call) error {
	ix, text := c.indexForQuery(), c.args.Bytes("query")
	var options queryOptions
	var cur *cursor
	request := aggregate.Request{Meter: c.meter}
	for c.args.More() {
		switch {
		case request.Accept(&c.args), c.acceptQueryOption(&options):
		case c.args.Accept("WITHCURSOR"):
			cur = parseCursor(&c.args)
		default:
			return c.unknownArgument()
		}
	}
	options.match.Scores = request.Scores
	q, dialect := c.parseQuery(text, ix, &options), options.query.Dialect
	input := aggregate.Input{Index: ix.Def, Numbers: slices.Clone(q.Distances), Arrays: newLoader(ix.Def, rootPath, dialect).allMatches}
	if request.Scores {
		input.Numbers = append(input.Numbers, "__score")
	}
	plan := request.Plan(input)

	source := newRowSource(c.db.Read(ix), plan, dialect)
	result, start := plan.Run(c.meter, source, findMatches(source.reader, q, options.match))

	if cur == nil {
		source.writePage(c.Out, result, start, math.MaxInt)
		return nil
	}
	cur.indexID, cur.def.Name, cur.def.Prefixes = ix.ID, ix.Def.Name, ix.Def.Prefixes
	cur.result, cur.pending.Position, cur.dialect, cur.timeout = result, start, dialect, options.timeout
	return c.replyFirstPage(cur, source)
}

// findMatches runs a query. The matches of a KNN query are ordered by their distance, and others by their number.
func findMatches(r *index.Reader, q *query.Query, o match.Options) aggregate.Matches {
	found := match.Run(r, q, o)
	m := aggregate.Matches{Docs: found.Docs, Numbers: found.Distances, Ascending: q.Root.Kind != query.Nearest}
	if o.Scores {
		m.Numbers = append(m.Numbers, found.Scores)
	}
	if m.Ascending {
		return m
	}
	r.Meter.ChargeWorking(8 * len(m.Docs) * (2 + len(m.Numbers)))
	order, distances := make([]int, len(m.Docs)), found.Distances[len(q.Distances)-1]
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { r.Meter.Spend(1); return cmp.Or(cmp.Compare(distances[a], distances[b]), a-b) })
	m.Docs = permuted(m.Docs, order)
	for i, numbers := range m.Numbers {
		m.Numbers[i] = permuted(numbers, order)
	}
	return m
}

func permuted[T any](list []T, order []int) []T {
	result := make([]T, len(order))
	for to, from := range order {
		result[to] = list[from]
	}
	return result
}
