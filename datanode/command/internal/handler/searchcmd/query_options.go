package searchcmd

import (
	"cmp"
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/match"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

// queryOptions are the options that FT.SEARCH, FT.AGGREGATE and FT.HYBRID share.
type queryOptions struct {
	query   query.Options
	match   match.Options
	timeout *time.Duration // Nil without TIMEOUT.
}

// newQueryOptions returns the defaults of the index and the namespace.
func (c *call) newQueryOptions(ix *index.Index) queryOptions {
	return queryOptions{
		query: query.Options{Meter: c.meter, Dialect: cmp.Or(ix.Def.Dialect, c.settings.Dialect)},
		match: match.Options{ExpansionsMax: c.settings.Expansions},
	}
}

// acceptQueryOption reads the next option if it is one of o, and reports whether it was.
func (c *call) acceptQueryOption(o *queryOptions) bool {
	c.meter.Spend(1)
	switch a := &c.args; {
	case o.query.Accept(a):
	case a.Accept("SCORER"):
		o.match.Scorer = match.ParseScorer(c.nextName("SCORER"))
	case a.Accept("TIMEOUT"):
		o.timeout = new(time.Duration(min(a.Int("TIMEOUT", 0, math.MaxInt), math.MaxInt32)) * time.Millisecond)
		c.host.SetTimeout(*o.timeout)
	case a.Accept("WITHCOUNT"), a.Accept("WITHOUTCOUNT"): // The count is always exact.
	case a.Accept("FORMAT"):
		if !a.Accept("STRING") {
			search.Abort(search.Errorf("FORMAT %.100s is not supported", a.Bytes("FORMAT")))
		}
	default:
		for _, option := range [...]string{"HIGHLIGHT", "SUMMARIZE", "EXPLAINSCORE", "EXPANDER", "PAYLOAD"} {
			if a.Accept(option) {
				search.Abort(search.Error(option + " is not supported"))
			}
		}
		return false
	}
	return true
}

// parseQuery parses a query, or aborts.
func (c *call) parseQuery(text []byte, ix *index.Index, o *queryOptions) *query.Query {
	c.meter.ChargeWorking(len(text))
	q, err := query.Parse(string(text), ix.Def, o.query)
	if err != nil {
		search.Abort(err)
	}
	return q
}

// unknownArgument returns the error for the next argument of a query. Positions count from the query's text.
func (c *call) unknownArgument() error {
	return search.Errorf("Unknown argument `%.100s` at position %d for <main>", c.args.Rest[0], len(c.Args)-len(c.args.Rest)-2)
}
