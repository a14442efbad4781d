package searchcmd

import (
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/aggregate"
	"github.com/atolldb/atoll/datanode/internal/search/match"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

func aggregateCommand(c *call) error {
	ix, text := c.indexForQuery(), c.args.Bytes("query")
	options := c.newQueryOptions(ix)
	var cur *cursor
	request := aggregate.Request{Meter: c.meter, RowsMax: c.settings.AggregateResults()}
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
		input.Numbers = append(input.Numbers, aggregate.ScoreField)
	}
	if q.Root.Kind == query.Nearest {
		input.SortBy = q.Root.Vector.Yield
	}
	plan := request.Plan(input)

	source := newRowSource(c.db.Read(ix), plan, dialect)
	found := match.Run(source.reader, q, options.match)
	matches := aggregate.Matches{Docs: found.Docs, Numbers: found.Distances}
	if request.Scores {
		matches.Numbers = append(matches.Numbers, found.Scores)
	}
	result, start := plan.Run(c.meter, source, matches)

	if cur == nil {
		source.writePage(c.Out, result, start, math.MaxInt)
		return nil
	}
	cur.indexID, cur.def.Name, cur.def.Prefixes = ix.ID, ix.Def.Name, ix.Def.Prefixes
	cur.result, cur.pending.Position, cur.dialect, cur.timeout = result, start, dialect, options.timeout
	return c.replyFirstPage(cur, source)
}
