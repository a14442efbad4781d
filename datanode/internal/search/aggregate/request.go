package aggregate

import (
	"math"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
)

// The bounds of a pipeline.
const (
	StepsMax    = 1024
	FieldsMax   = 4096 // The values in a row, and the arguments of one step.
	SortKeysMax = 8
	SampleMax   = 1000 // The size of a RANDOM_SAMPLE.
)

// Request collects the steps of a pipeline from the arguments of FT.AGGREGATE. Only Meter has to be set.
type Request struct {
	Meter   *search.Meter
	Scores  bool // ADDSCORES: rows begin with the field __score.
	RowsMax int  // The largest count of LIMIT and MAX, or 0 for no bound.

	clauses []func(*planner) // Each adds a step to the plan. They run last, because the query names fields too.
	order   *order           // The SORTBY and LIMIT since the last GROUPBY, or nil.
	hasLoad bool
	bytes   int
}

// Accept reads the next step, if the arguments continue with one. It calls search.Abort if the step is invalid.
func (r *Request) Accept(a *search.Args) bool {
	switch {
	case a.Accept("ADDSCORES"):
		r.Scores = true
	case a.Accept("LOAD"):
		r.load(a)
	case a.Accept("APPLY"):
		text := r.text(a, "APPLY/FILTER")
		x, name := r.expression(text), r.alias(a, text)
		r.add(func(p *planner) { p.apply(x, name) })
	case a.Accept("FILTER"):
		x := r.expression(r.text(a, "APPLY/FILTER"))
		r.add(func(p *planner) { p.filter(x) })
	case a.Accept("GROUPBY"):
		r.groupBy(a)
	case a.Accept("SORTBY"):
		r.sortBy(a)
	case a.Accept("LIMIT"):
		r.limit(a)
	default:
		return false
	}
	return true
}

func (r *Request) charge(n int) {
	r.Meter.ChargeWorking(n)
	r.Meter.Spend(n / bytesPerStep)
	r.bytes += n
}

func (r *Request) add(clause func(*planner)) {
	if len(r.clauses) == StepsMax {
		abort("The aggregation has more than %d steps", StepsMax)
	}
	r.clauses = append(r.clauses, clause)
}

func (r *Request) expression(text string) *expr.Expr {
	x, err := expr.Parse(text)
	if err != nil {
		search.Abort(err)
	}
	r.charge(x.Size())
	return x
}

func (r *Request) load(a *search.Args) {
	r.hasLoad = true
	if a.Accept("*") {
		r.add((*planner).loadAll)
		return
	}
	list := search.Args{Rest: a.List("LOAD", FieldsMax)}
	r.add(func(p *planner) {
		for list.More() {
			path := strings.TrimPrefix(r.text(&list, "LOAD"), "@")
			p.load(path, r.alias(&list, path))
		}
	})
}

func (r *Request) groupBy(a *search.Args) {
	var keys []string
	for list := (search.Args{Rest: a.List("GROUPBY", FieldsMax)}); list.More(); {
		name, ok := strings.CutPrefix(r.text(&list, "GROUPBY"), "@")
		if !ok {
			abort("Bad arguments for GROUPBY: Unknown property `%.100s`. Did you mean `@%.100s`?", name, name)
		}
		keys = append(keys, name)
	}
	var reductions []reduction
	for a.Accept("REDUCE") {
		checkWidth(len(keys) + len(reductions) + 1)
		d := reduction{function: r.text(a, "REDUCE")}
		d.args.Rest = a.List("REDUCE", FieldsMax)
		d.name = r.alias(a, r.defaultName(d))
		reductions = append(reductions, d)
	}
	r.add(func(p *planner) { p.group(keys, reductions) })
	r.order = nil
}

// order is a SORTBY with its LIMIT. As in Redis, the two are one step, at the place of the first, unless a GROUPBY separates them.
type order struct {
	keys          []sortKey
	offset, count int
}

// sortedRowsDefault is the number of rows that Redis keeps for a SORTBY without MAX or LIMIT.
const sortedRowsDefault = 10

func (r *Request) currentOrder() *order {
	if r.order == nil {
		o := &order{count: sortedRowsDefault}
		r.add(func(p *planner) { p.order(o) })
		r.order = o
	}
	return r.order
}

func (r *Request) sortBy(a *search.Args) {
	o := r.currentOrder()
	if o.keys != nil {
		abort("Multiple SORTBY steps are not allowed. Sort multiple fields in a single step")
	}
	for list := (search.Args{Rest: a.List("SORTBY", FieldsMax)}); list.More(); {
		name, ok := strings.CutPrefix(r.text(&list, "SORTBY"), "@")
		if !ok {
			abort("MISSING ASC or DESC after sort field (%.100s)", name)
		}
		if len(o.keys) == SortKeysMax {
			abort("Cannot sort by more than %d fields", SortKeysMax)
		}
		o.keys = append(o.keys, sortKey{name: name, descending: acceptDescending(&list)})
	}
	if a.Accept("MAX") {
		if n := a.Int("MAX", 0, math.MaxInt32); n > 0 {
			o.count = n
			r.checkCount(n)
		}
	}
}

func (r *Request) limit(a *search.Args) {
	o := r.currentOrder()
	if len(a.Rest) < 2 {
		abort("LIMIT requires two arguments")
	}
	for _, field := range []*int{&o.offset, &o.count} {
		n, err := strconv.ParseUint(r.text(a, "LIMIT"), 10, 64)
		if err != nil {
			abort("LIMIT needs two numeric arguments")
		}
		*field = int(min(n, math.MaxInt/2))
	}
	if o.count == 0 && o.offset != 0 {
		abort("The `offset` of the LIMIT must be 0 when `num` is 0")
	}
	r.checkCount(o.count)
}

func (r *Request) checkCount(rows int) {
	if r.RowsMax > 0 && rows > r.RowsMax {
		abort("LIMIT exceeds maximum of %d", r.RowsMax)
	}
}

// text returns a copy of the next argument, and charges the memory that it will take in the plan.
func (r *Request) text(a *search.Args, option string) string {
	const planBytes = 256
	arg := a.Bytes(option)
	if len(arg) > expr.BytesMax {
		abort("Bad arguments for %s: a name or expression is limited to %d bytes", option, expr.BytesMax)
	}
	r.charge(planBytes + 2*len(arg))
	return string(arg)
}

func acceptDescending(a *search.Args) bool { return !a.Accept("ASC") && a.Accept("DESC") }

func (r *Request) alias(a *search.Args, otherwise string) string {
	if a.Accept("AS") {
		return r.text(a, "AS")
	}
	return otherwise
}

func checkWidth(fields int) {
	if fields > FieldsMax {
		abort("The aggregation's rows have more than %d fields", FieldsMax)
	}
}

func abort(format string, args ...any) { search.Abort(search.Errorf(format, args...)) }
