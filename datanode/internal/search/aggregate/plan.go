package aggregate

import (
	"math"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// Plan is a pipeline whose field names are resolved. It is immutable.
type Plan struct {
	Loads   []Load   // What the pipeline asks its Source for.
	Columns []Column // The fields of the resulting rows.
	// LoadAll means that the reply continues each row with the fields of its document that aren't columns.
	LoadAll bool

	fields    map[string]field // The columns, by name.
	stages    []*stage         // All but the last have a collector.
	width     int              // The greatest number of values in a row.
	countOnly bool             // LIMIT 0 0
	bytes     int
}

// HasColumn reports whether one of the columns has the name.
func (p *Plan) HasColumn(name string) bool {
	_, ok := p.fields[name]
	return ok
}

// Column names an element of Row.Values.
type Column struct {
	Name   string
	Slot   int
	Hidden bool // Steps may use it, but the reply leaves it out.
}

// Load describes a value of a document.
type Load struct {
	Path string // The name of an indexed field, a hash field, a JSON path, or __key.
	Form Form
}

// Form selects one of the representations of a document's field.
type Form uint8

// The forms.
const (
	Typed    Form = iota // A number, a string or null. Of several JSON values, the first.
	Sortable             // The copy of a SORTABLE field that the index holds, which may be in lower case.
	Printed              // The text that FT.SEARCH returns.
)

// ScoreField is the default name of a row's score.
const ScoreField = "__score"

// Input describes the rows that enter a pipeline.
type Input struct {
	Index      *schema.Index
	Numbers    []string // The names of Matches.Numbers.
	SortBy     string   // One of Numbers, by which the rows are sorted before the first step, or empty.
	Descending bool
	Hybrid     bool // As in FT.HYBRID, the default is ten rows, which have their key and score unless there is a LOAD.
	Arrays     bool // The reply shows a JSON path as the array of its values, as in dialect 3.
}

// Plan resolves the names in the request. It may be called once, and calls search.Abort for an unknown field.
func (r *Request) Plan(in Input) *Plan {
	p := planner{Plan: &Plan{stages: []*stage{{}}, fields: map[string]field{}}, Input: in}
	for _, name := range in.Numbers {
		p.defineOnce(strings.Clone(name)) // The name may be a part of a long query.
		p.bytes += len(name)
	}
	if in.SortBy != "" {
		slot := p.fields[in.SortBy].slot
		// The direction of the last key orders the ties, so the key is repeated to make that ascending.
		p.endWithSort(math.MaxInt, sortKey{slot: slot, descending: in.Descending}, sortKey{slot: slot})
	}
	if in.Hybrid {
		p.addHybridDefaults(r)
	}
	for _, clause := range r.clauses {
		r.Meter.Spend(FieldsMax)
		clause(&p)
	}
	p.bytes += r.bytes
	return p.Plan
}

func (p *planner) addHybridDefaults(r *Request) {
	r.currentOrder()
	if !r.hasLoad {
		p.load("__key", "__key")
	} else if p.SortBy == ScoreField {
		p.Columns[p.fields[ScoreField].column].Hidden = true
	}
}

// planner tracks the fields that rows have at the end of the steps so far.
type planner struct {
	*Plan
	Input
	slots   int
	grouped bool // Rows are groups, and no longer documents.
}

// field is a name that steps can refer to.
type field struct {
	slot   int
	column int
	form   Form // Typed, unless the field was used without a LOAD of its own.
}

func (p *planner) lastStage() *stage { return p.stages[len(p.stages)-1] }

func (p *planner) add(s step) { p.lastStage().steps = append(p.lastStage().steps, s) }

func (p *planner) endWithSort(rowsMax int, keys ...sortKey) {
	p.lastStage().sorting = &sorting{keys, rowsMax, p.slots}
	p.stages = append(p.stages, &stage{})
}

func (p *planner) newSlot() int {
	p.slots++
	checkWidth(p.slots)
	p.width = max(p.width, p.slots)
	return p.slots - 1
}

// define gives a slot a name. A name that is used again keeps its place among the columns.
func (p *planner) define(name string, slot int, form Form) field {
	f, ok := p.fields[name]
	if !ok {
		f.column = len(p.Columns)
		p.Columns = append(p.Columns, Column{Name: name})
	}
	f.slot, f.form = slot, form
	p.fields[name] = f
	p.Columns[f.column] = Column{Name: name, Slot: slot}
	return f
}

func (p *planner) defineOnce(name string) {
	if _, ok := p.fields[name]; ok {
		abort("Property `%.100s` specified more than once", name)
	}
	p.define(name, p.newSlot(), Typed)
}

// find returns the slot of a field. A field of the schema needs no LOAD if it is SORTABLE, or if mayLoad is true. For any other
// name, find aborts with errorFormat.
func (p *planner) find(name string, mayLoad bool, errorFormat string) int {
	if f, ok := p.fields[name]; ok {
		return f.slot
	}
	switch i := p.Index.FieldNumber(name); {
	case i < 0 || p.grouped:
	case p.LoadAll && !p.Index.JSON:
		return p.define(name, p.read(name, Printed), Printed).slot
	case p.Index.Fields[i].Sortable:
		return p.define(name, p.read(name, Sortable), Sortable).slot
	case mayLoad:
		return p.load(name, name)
	}
	abort(errorFormat, name)
	return 0
}

// read adds a step that puts a value of the row's document into a new slot.
func (p *planner) read(path string, form Form) (slot int) {
	slot, load := p.newSlot(), len(p.Loads)
	p.Loads = append(p.Loads, Load{path, form})
	p.lastStage().readsDocuments = true
	p.add(func(r *run, row Row) bool {
		if !r.source.Open(row.Doc) {
			return false
		}
		row.Values[slot] = r.source.Value(load)
		r.holdForRow(expr.Size(row.Values[slot]))
		return true
	})
	return slot
}

func (p *planner) load(path, name string) (slot int) {
	p.checkDocuments()
	if p.Hybrid && path == ScoreField {
		return p.define(name, p.fields[p.SortBy].slot, Typed).slot
	}
	f, ok := p.fields[name]
	if !ok || f.form != Typed {
		if f = p.define(name, p.read(path, Typed), Typed); p.Arrays {
			p.Columns[f.column].Slot = p.read(path, Printed)
		}
	}
	return f.slot
}

func (p *planner) loadAll() {
	p.checkDocuments()
	p.LoadAll, p.lastStage().readsDocuments = true, true
}

func (p *planner) checkDocuments() {
	if p.grouped {
		abort("LOAD cannot be applied after projectors or reducers")
	}
}

// bind returns a function that evaluates x on a row.
func (p *planner) bind(x *expr.Expr) func(*run, Row) expr.Value {
	slots := make([]int, len(x.Fields))
	for i, name := range x.Fields {
		slots[i] = p.find(name, false, "Property `%.100s` not loaded nor in pipeline")
	}
	return func(r *run, row Row) expr.Value {
		r.operands = r.operands[:0]
		for _, slot := range slots {
			r.operands = append(r.operands, row.Values[slot])
		}
		return x.Eval(&r.env, r.operands)
	}
}

func (p *planner) apply(x *expr.Expr, name string) {
	evaluate := p.bind(x)
	slot := p.define(name, p.newSlot(), Typed).slot
	p.add(func(r *run, row Row) bool {
		row.Values[slot] = evaluate(r, row)
		return true
	})
}

func (p *planner) filter(x *expr.Expr) {
	evaluate := p.bind(x)
	p.add(func(r *run, row Row) bool {
		passes := evaluate(r, row).IsTrue()
		if !passes {
			r.Total--
		}
		return passes
	})
}

func (p *planner) order(o *order) {
	if o.count == 0 {
		p.countOnly = true
		return
	}
	for i, key := range o.keys {
		o.keys[i].slot = p.find(key.name, true, "Property `%.100s` not loaded nor in schema")
		if p.fields[key.name].form == Printed { // After LOAD *, Redis would sort 10 before 9.
			o.keys[i].slot = p.read(key.name, Typed)
		}
	}
	// The first few groups count as sorted by their appearance, so that they too can take several passes.
	const fewGroups = 10_000
	takesFewGroups := p.grouped && len(p.lastStage().steps) == 0 && o.offset+o.count <= fewGroups
	if o.keys != nil || takesFewGroups {
		p.endWithSort(o.offset+o.count, o.keys...)
	}
	p.add(func(r *run, _ Row) bool {
		r.counted++
		r.Done = r.counted == o.offset+o.count
		return r.counted > o.offset
	})
}

func (p *planner) group(keys []string, reductions []reduction) {
	var g grouping
	for _, name := range keys {
		g.slots = append(g.slots, p.find(name, true, "No such property `%.100s`"))
	}
	for _, d := range reductions {
		g.reducers = append(g.reducers, d.bind(p))
	}
	p.lastStage().grouping = &g
	p.stages = append(p.stages, &stage{})
	p.fields, p.Columns, p.slots, p.LoadAll, p.grouped = map[string]field{}, nil, 0, false, true
	for _, name := range keys {
		p.defineOnce(name)
	}
	for _, d := range reductions {
		p.defineOnce(d.name)
	}
}
