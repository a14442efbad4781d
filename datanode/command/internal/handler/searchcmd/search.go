package searchcmd

import (
	"math"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/highlight"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/match"
	"github.com/atolldb/atoll/datanode/internal/search/query"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

const (
	resultsDefault = 10
	returnArgsMax  = 3 * schema.FieldsMax
)

// searchRequest is a parsed FT.SEARCH.
type searchRequest struct {
	options    queryOptions
	index      *index.Index
	query      *query.Query
	page       match.Page
	returnsAll bool // There is no LIMIT, and the index has NO_DEFAULT_LIMIT.
	highlights highlight.Options

	returned                              [][]byte // The arguments of RETURN, or nil for whole documents.
	noContent, withPayloads, withSortKeys bool
}

func searchCommand(c *call) error {
	s := c.parseSearch()
	w := resultWriter{searchRequest: s, out: c.Out, columns: s.resolveColumns(c.meter), reader: c.db.Read(s.index)}
	if !s.highlights.IsEmpty() && !s.noContent {
		if s.index.Def.JSON && (s.returned == nil || s.options.query.Dialect >= 3) {
			return search.Error("HIGHLIGHT and SUMMARIZE of JSON documents need RETURN, and DIALECT 1 or 2")
		}
		s.options.match.Words = true
		w.formatter = highlight.NewFormatter(&s.highlights, s.index.Def, c.meter)
	}
	total, hits := match.Top(w.reader, s.query, s.options.match, s.page)
	if s.returnsAll && total > len(hits) {
		return search.Errorf("The query has %d results, which exceeds the maximum of %d: use LIMIT", total, s.page.Limit)
	}
	w.write(total, hits)
	return nil
}

func explainCommand(c *call) error {
	c.Out.BulkString(query.Explain(c.parseSearch().query))
	return nil
}

func explainLinesCommand(c *call) error {
	text := query.Explain(c.parseSearch().query)
	c.Out.Array(strings.Count(text, "\n") + 1)
	for line := range strings.SplitSeq(text, "\n") {
		c.Out.SimpleString(line)
	}
	return nil
}

func (c *call) parseSearch() *searchRequest {
	a := &c.args
	ix, resultsMax := c.indexForQuery(), c.settings.SearchResults()
	s := &searchRequest{index: ix, options: c.newQueryOptions(ix), page: match.Page{Limit: resultsMax}, returnsAll: ix.Def.NoDefaultLimit}
	if !s.returnsAll {
		s.page.Limit = min(resultsDefault, resultsMax)
	}
	text := a.Bytes("query")
	for a.More() {
		switch {
		case s.highlights.Accept(a, ix.Def, c.meter), c.acceptQueryOption(&s.options), s.options.query.AcceptFilter(a):
		case a.Accept("LIMIT"):
			s.page.Offset, s.page.Limit = parseLimit(a, resultsMax)
			s.returnsAll = false
		case a.Accept("SORTBY"):
			if s.page.SortBy != "" {
				search.Abort(search.Error("Multiple SORTBY steps are not allowed"))
			}
			s.page.SortBy = c.nextName("SORTBY")
			s.page.Descending = !a.Accept("ASC") && a.Accept("DESC")
		case a.Accept("RETURN"):
			s.returned = a.List("RETURN", returnArgsMax)
		case a.Accept("NOCONTENT"):
			s.noContent = true
		case a.Accept("WITHSCORES"):
			s.options.match.Scores = true
		case a.Accept("WITHPAYLOADS"):
			s.withPayloads = true
		case a.Accept("WITHSORTKEYS"):
			s.withSortKeys = true
		default:
			search.Abort(c.unknownArgument())
		}
	}
	s.noContent = s.noContent || s.returned != nil && len(s.returned) == 0
	s.query = c.parseQuery(text, s.index, &s.options)
	return s
}

func parseLimit(a *search.Args, resultsMax int) (offset, limit int) {
	switch offset, limit = a.Int("LIMIT", 0, math.MaxInt), a.Int("LIMIT", 0, math.MaxInt); {
	case limit == 0 && offset > 0:
		search.Abort(search.Error("The `offset` of the LIMIT must be 0 when `num` is 0"))
	case limit > resultsMax:
		search.Abort(search.Errorf("LIMIT exceeds maximum of %d", resultsMax))
	case offset > resultsMax:
		search.Abort(search.Errorf("OFFSET exceeds maximum of %d", resultsMax))
	}
	return offset, limit
}

// column is a named value of each result.
type column struct {
	name     string
	distance int // Its position in Query.Distances, or -1 if it comes from the document.
	loader
}

// resolveColumns returns the values of a result in Redis' order: the distances, the sort key, and then the rest. Without RETURN, the other
// fields of a hash follow them.
func (s *searchRequest) resolveColumns(m *search.Meter) (columns []column) {
	def := s.index.Def
	add := func(name, path string) {
		m.Spend(1 + (len(columns)+len(def.Fields))/16)
		if !slices.ContainsFunc(columns, func(c column) bool { return c.name == name }) {
			m.ChargeWorking(len(name) + len(path))
			c := column{name, slices.Index(s.query.Distances, path), newLoader(def, path, s.options.query.Dialect)}
			c.numeric = c.numeric && s.returned != nil // A whole hash is returned as it is stored.
			columns = append(search.Grow(m, columns, 1), c)
		}
	}
	for a := (search.Args{Rest: s.returned}); a.More(); {
		path := readName(&a, "RETURN")
		if a.Accept("AS") {
			add(readName(&a, "RETURN path AS name"), path)
		} else {
			add(path, path)
		}
	}
	if s.returned != nil {
		slices.SortStableFunc(columns, func(a, b column) int { return s.rank(a) - s.rank(b) })
		return columns
	}
	for _, name := range s.query.Distances {
		add(name, name)
	}
	if s.page.SortBy != "" {
		add(s.page.SortBy, s.page.SortBy)
	}
	if def.JSON {
		add(rootPath, rootPath)
	}
	return columns
}

func (s *searchRequest) rank(c column) int {
	switch {
	case c.distance >= 0:
		return 0
	case c.name == s.page.SortBy:
		return 1
	}
	return 2
}
