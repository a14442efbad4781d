package aggregate

import (
	"encoding/binary"
	"math"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
)

// Estimates of memory that package unsafe can't measure.
const (
	mapEntryBytes    = 64
	smallMapBytes    = 256
	accumulatorBytes = 160
)

// grouping is the plan of a GROUPBY.
type grouping struct {
	slots    []int // The keys' positions in Row.Values.
	reducers []func() accumulator
}

// grouper is the collector of a GROUPBY. Its rows have the keys, followed by the results of the reducers.
type grouper struct {
	*run
	grouping
	numbers      map[string]int // The index in groups, by the identities of the keys.
	groups       []Row
	accumulators []accumulator // One for each reducer of each group.
	keys         []expr.Value  // The keys of the current row.
}

func (g grouping) newCollector(r *run) collector {
	return &grouper{run: r, grouping: g, numbers: map[string]int{}, keys: make([]expr.Value, len(g.slots))}
}

func (g *grouper) add(row Row) { g.expand(row, 0) }

// expand chooses the keys from number i on. A row whose keys are lists joins a group for each combination of their elements.
func (g *grouper) expand(row Row, i int) {
	if i == len(g.keys) {
		n := len(g.reducers)
		first := g.findGroup() * n
		g.meter.Spend(n)
		for _, a := range g.accumulators[first : first+n] {
			a.add(g.run, row)
		}
		return
	}
	choices := row.elements(g.slots[i])
	if len(choices) == 0 {
		choices = []expr.Value{expr.Null()}
	}
	for _, key := range choices {
		g.keys[i] = key
		g.expand(row, i+1)
	}
}

// findGroup returns the number of the group with g.keys, which it creates if necessary.
func (g *grouper) findGroup() int {
	identity := g.identify(g.keys...)
	if number, ok := g.numbers[string(identity)]; ok {
		return number
	}
	g.hold(mapEntryBytes + len(identity) + expr.Size(g.keys...) + len(g.reducers)*(accumulatorBytes+expr.ValueBytes))
	number := len(g.groups)
	g.numbers[string(identity)] = number
	values := append(make([]expr.Value, 0, len(g.keys)+len(g.reducers)), g.keys...)
	g.groups = append(search.Grow(g.meter, g.groups, 1), Row{uint64(number), values})
	for _, newAccumulator := range g.reducers {
		g.accumulators = append(g.accumulators, newAccumulator())
	}
	return number
}

func (g *grouper) finish() []Row {
	for i, a := range g.accumulators {
		g.meter.Spend(1)
		group := &g.groups[i/len(g.reducers)]
		group.Values = append(group.Values, a.result(g.run))
	}
	g.Total = len(g.groups)
	return g.groups
}

// elements returns the elements of a list, nothing for a missing value, and any other value by itself.
func (row Row) elements(slot int) []expr.Value {
	if v := row.Values[slot]; v.Kind() == expr.KindList || v.Kind() == expr.KindMissing {
		return v.Elements()
	}
	return row.Values[slot : slot+1]
}

// identify returns bytes that are equal only for equal values of the same kinds. They are valid until the next call.
func (r *run) identify(values ...expr.Value) []byte {
	size := expr.Size(values...)
	r.meter.Spend(1 + size/bytesPerStep)
	r.identity = appendIdentity(search.Grow(r.meter, r.identity[:0], size), values)
	return r.identity
}

func appendIdentity(dst []byte, values []expr.Value) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(values)))
	for _, v := range values {
		switch dst = append(dst, byte(v.Kind())); v.Kind() {
		case expr.KindNumber:
			x, _ := v.Float()
			dst = binary.LittleEndian.AppendUint64(dst, math.Float64bits(x+0)) // The sum turns -0 into 0.
		case expr.KindString:
			dst = append(binary.AppendUvarint(dst, uint64(len(v.Text()))), v.Text()...)
		case expr.KindList:
			dst = appendIdentity(dst, v.Elements())
		}
	}
	return dst
}
