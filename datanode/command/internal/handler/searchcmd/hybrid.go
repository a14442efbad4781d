package searchcmd

import (
	"time"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/aggregate"
	"github.com/atolldb/atoll/datanode/internal/search/hybrid"
	"github.com/atolldb/atoll/datanode/store"
)

func hybridCommand(c *call) error {
	began := c.elapsed()
	ix := c.indexForQuery()
	request := hybrid.Parse(&c.args, ix.Def)
	options := c.newQueryOptions(ix)
	options.match.Scorer = request.Scorer
	steps := aggregate.Request{Meter: c.meter, RowsMax: c.settings.AggregateResults()}
	for c.args.More() {
		switch {
		case request.AcceptCombine(&c.args), steps.Accept(&c.args), c.acceptQueryOption(&options):
		case c.args.Accept("NOSORT"): // It allows any order.
		case c.args.Accept("WITHCURSOR"):
			return search.Error("WITHCURSOR is not supported in FT.HYBRID")
		default:
			return c.unknownArgument()
		}
	}
	options.query.Dialect = max(options.query.Dialect, 2)
	request.BindVector(options.query.Params)
	text, filter := c.parseQuery(request.Text, ix, &options), c.parseQuery(request.Filter, ix, &options)

	reader := c.db.Read(ix)
	matches, names := request.Run(reader, text, filter, options.match)
	plan := steps.Plan(aggregate.Input{Index: ix.Def, Numbers: names, SortBy: request.ScoreName, Descending: true, Hybrid: true})
	source := newRowSource(reader, plan, options.query.Dialect)
	result, first := plan.Run(c.meter, source, matches)
	c.replyHybrid(source, result, first, began)
	return nil
}

// elapsed returns the time since the transaction began.
func (c *call) elapsed() time.Duration { return store.Indexes(c.Tx, c.DB).Elapsed() }

func (c *call) replyHybrid(source *rowSource, result *aggregate.Result, first aggregate.Position, began time.Duration) {
	out := c.Out
	start, rows := out.Len(), 0
	end := result.Read(c.meter, source, first, func(row aggregate.Row) bool {
		source.writeColumns(out, result.Plan, row)
		rows++
		return !out.Overflowed()
	})
	insertHeader(out, start, func(rows int) {
		out.Map(4)
		out.SimpleString("total_results")
		out.Int(int64(end.Total))
		out.SimpleString("results")
		out.Array(rows)
	}, rows)
	out.SimpleString("warnings")
	out.Array(0)
	out.SimpleString("execution_time")
	writeDouble(out, float64(c.elapsed()-began)/float64(time.Millisecond))
}
