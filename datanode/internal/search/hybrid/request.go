package hybrid

import (
	"bytes"
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/aggregate"
	"github.com/atolldb/atoll/datanode/internal/search/match"
	"github.com/atolldb/atoll/datanode/internal/search/query"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/settings"
)

// clauseArgsMax bounds the arguments of KNN, RANGE, FILTER and COMBINE.
const clauseArgsMax = 16

// Request is the SEARCH, VSIM and COMBINE clauses of FT.HYBRID.
type Request struct {
	Text, Filter []byte // The queries of SEARCH, and of VSIM's FILTER.
	Scorer       match.Scorer

	field  int
	kind   query.Kind   // Nearest or Within.
	vector query.Vector // Its Blob may be the name of a parameter.

	linear      bool
	window      int
	constant    float64 // Of RRF.
	alpha, beta float64 // Of LINEAR.

	// The names of the scores. Only the combined one is never empty.
	ScoreName, textName, vectorName string
}

// Parse reads the SEARCH and VSIM clauses, or calls search.Abort. The defaults are those of Redis 8.4.
func Parse(a *search.Args, def *schema.Index) *Request {
	r := &Request{
		Filter: []byte("*"), kind: query.Nearest, vector: query.Vector{K: 10},
		window: 20, constant: 60, alpha: 0.3, beta: 0.7, ScoreName: aggregate.ScoreField,
	}
	a.Accept("2") // The optional number of queries.
	if !a.Accept("SEARCH") {
		abort("SEARCH keyword is required")
	}
	r.Text = a.Bytes("SEARCH")
	for !a.Accept("VSIM") {
		switch {
		case !a.More():
			abort("VSIM argument is required")
		case a.Accept("SCORER"):
			r.Scorer = match.ParseScorer(a.Text("SCORER"))
		default:
			readScoreName(a, "SEARCH", &r.textName)
		}
	}
	r.parseVector(a, def)
	return r
}

func (r *Request) parseVector(a *search.Args, def *schema.Index) {
	name := a.Text("VSIM")
	if name == "" || name[0] != '@' {
		abort("Missing @ prefix for vector field name")
	}
	r.field = def.FieldNumber(name[1:])
	if r.field < 0 || def.Fields[r.field].Type != schema.Vector {
		abort("Expected a VECTOR field `%.100s`", name[1:])
	}
	r.vector.Blob = a.Bytes("VSIM")
	if a.Accept("KNN") {
		r.parseNearest(clause(a, "KNN"))
	} else if a.Accept("RANGE") {
		r.parseRange(clause(a, "RANGE"))
	}
	if a.Accept("FILTER") {
		r.parseFilter(a)
	}
	acceptScoreName(a, &r.vectorName)
}

func (r *Request) parseNearest(a *search.Args) {
	r.vector.K = 0
	for a.More() {
		switch {
		case a.Accept("K"):
			r.vector.K = a.Int("K", 1, math.MaxInt)
		case a.Accept("EF_RUNTIME"):
			r.vector.EFRuntime = a.Int("EF_RUNTIME", 1, math.MaxInt)
		case a.Accept("SHARD_K_RATIO"):
			readFactor(a, "SHARD_K_RATIO")
		default:
			readScoreName(a, "KNN", &r.vectorName)
		}
	}
	if r.vector.K == 0 {
		abort("Missing required argument K")
	}
}

func (r *Request) parseRange(a *search.Args) {
	for a.More() {
		switch {
		case a.Accept("RADIUS"):
			r.kind = query.Within
			r.vector.Radius = readFactor(a, "RADIUS")
		case a.Accept("EPSILON"):
			r.vector.Epsilon = readFactor(a, "EPSILON")
		default:
			readScoreName(a, "RANGE", &r.vectorName)
		}
	}
	if r.kind != query.Within {
		abort("Missing required argument RADIUS")
	}
}

// parseFilter reads a query, or a count that precedes the query and options without effect.
func (r *Request) parseFilter(a *search.Args) {
	const digitsMax = 20
	ahead := *a
	first := ahead.Bytes("FILTER")
	if _, err := strconv.Atoi(string(first[:min(len(first), digitsMax)])); err != nil {
		r.Filter = a.Bytes("FILTER")
		return
	}
	list := clause(a, "FILTER")
	r.Filter = list.Bytes("FILTER")
	for list.Accept("POLICY") || list.Accept("BATCH_SIZE") {
		list.Bytes("FILTER")
	}
	if list.More() {
		abort("Unknown argument `%.100s` in FILTER", list.Rest[0])
	}
}

// AcceptCombine reads the COMBINE clause if the arguments continue with it, and reports whether they did. It may call search.Abort.
func (r *Request) AcceptCombine(a *search.Args) bool {
	if !a.Accept("COMBINE") {
		return false
	}
	r.linear = a.Accept("LINEAR")
	if !r.linear && !a.Accept("RRF") {
		abort("Bad arguments for COMBINE: the method must be RRF or LINEAR")
	}
	for list := clause(a, "COMBINE"); list.More(); {
		switch {
		case list.Accept("WINDOW"):
			r.window = list.Int("WINDOW", 1, settings.ResultsMax)
		case !r.linear && list.Accept("CONSTANT"):
			r.constant = readFactor(list, "CONSTANT")
		case r.linear && list.Accept("ALPHA"):
			r.alpha = list.Float("ALPHA")
		case r.linear && list.Accept("BETA"):
			r.beta = list.Float("BETA")
		default:
			readScoreName(list, "COMBINE", &r.ScoreName)
		}
	}
	acceptScoreName(a, &r.ScoreName)
	return true
}

// BindVector looks up the parameter that VSIM names, or calls search.Abort. Clients of Redis 8.4.0 may send the vector itself.
func (r *Request) BindVector(params map[string][]byte) {
	name, isParam := bytes.CutPrefix(r.vector.Blob, []byte("$"))
	if !isParam {
		return
	}
	if blob, found := params[string(name)]; found {
		r.vector.Blob = blob
	} else if !bytes.ContainsFunc(name, func(c rune) bool { return c <= ' ' || c > '~' }) {
		abort("No such parameter `%.100s`", name)
	}
}

func clause(a *search.Args, name string) *search.Args {
	return &search.Args{Rest: a.List(name, clauseArgsMax)}
}

func acceptScoreName(a *search.Args, name *string) bool {
	if !a.Accept("YIELD_SCORE_AS") {
		return false
	}
	*name = a.Text("YIELD_SCORE_AS")
	if *name == "" {
		abort("Bad arguments for YIELD_SCORE_AS: the name is empty")
	}
	return true
}

// readScoreName reads the only option that is left for a clause.
func readScoreName(a *search.Args, clause string, name *string) {
	if !acceptScoreName(a, name) {
		abort("Unknown argument `%.100s` in %s", a.Rest[0], clause)
	}
}

func readFactor(a *search.Args, option string) float64 {
	x := a.Float(option)
	if x < 0 {
		abort("Bad arguments for %s: it must not be negative", option)
	}
	return x
}

func abort(format string, args ...any) { search.Abort(search.Errorf(format, args...)) }
