package aggregate

import (
	"encoding/binary"
	"hash/maphash"
	"math"
	"reflect"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
)

// Estimates of memory that package unsafe can't measure.
const (
	mapEntryBytes    = 64
	smallMapBytes    = 256
	accumulatorBytes = 32 // Without its state.
)

// grouping is the plan of a GROUPBY.
type grouping struct {
	slots    []int // The keys' positions in Row.Values.
	reducers []func() accumulator
}

// groupBytes returns the memory of a new group, without its keys.
func (g *grouping) groupBytes() int {
	n := mapEntryBytes + 2*rowBytes
	for _, newAccumulator := range g.reducers {
		n += accumulatorBytes + int(reflect.TypeOf(newAccumulator()).Elem().Size())
	}
	return n
}

// grouper is the collector of a GROUPBY.
type grouper struct {
	*run
	grouping
	numbers      map[string]int // The index in groups, by the identities of the keys.
	groups       []Row          // With only their keys.
	accumulators []accumulator  // One for each reducer of each group.
	keys         []expr.Value   // The keys of the current row.
	part         hashRange      // The groups that it collects.
	lookups      uint64         // The calls of findGroup so far.
	bytesEach    int
}

func (r *run) newGrouper(g *grouping, part hashRange) *grouper {
	return &grouper{run: r, grouping: *g, numbers: map[string]int{}, keys: make([]expr.Value, len(g.slots)), part: part, bytesEach: g.groupBytes()}
}

// group executes a stage that ends with a GROUPBY.
func (r *run) group(s *stage, input *Result) []Row {
	g := r.newGrouper(s.grouping, hashRange{maphash.MakeSeed(), 0, 1})
	r.execute(s, input, func(row Row) bool {
		g.expand(row, 0)
		return true
	})
	for i := range g.groups {
		r.hold(len(g.reducers) * expr.ValueBytes)
		g.groups[i] = g.result(i, make([]expr.Value, len(g.keys)+len(g.reducers)))
	}
	r.Total = len(g.groups)
	return g.groups
}

// expand chooses the keys from number i on. A row whose keys are lists joins a group for each combination of their elements.
func (g *grouper) expand(row Row, i int) {
	if i == len(g.keys) {
		if number, ok := g.findGroup(); ok {
			for _, a := range g.accumulatorsOf(number) {
				a.add(g.run, row)
			}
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

func (g *grouper) accumulatorsOf(group int) []accumulator {
	n := len(g.reducers)
	g.meter.Spend(n)
	return g.accumulators[group*n:][:n]
}

// findGroup returns the number of the group with g.keys, which it creates if necessary. It returns false if the group is outside g.part.
func (g *grouper) findGroup() (number int, ok bool) {
	g.lookups++
	identity := g.identify(g.keys...)
	if !g.part.contains(identity) {
		return 0, false
	}
	if number, ok := g.numbers[string(identity)]; ok {
		return number, true
	}
	g.hold(g.bytesEach + len(identity) + expr.Size(g.keys...))
	number = len(g.groups)
	g.numbers[string(identity)] = number
	g.groups = append(g.groups, Row{g.lookups, slices.Clone(g.keys)})
	for _, newAccumulator := range g.reducers {
		g.accumulators = append(g.accumulators, newAccumulator())
	}
	return number, true
}

// result overwrites values with a group's keys, followed by the results of its reducers, and returns that row.
func (g *grouper) result(group int, values []expr.Value) Row {
	clear(values)
	keys := copy(values, g.groups[group].Values)
	for i, a := range g.accumulatorsOf(group) {
		values[keys+i] = a.result(g.run)
	}
	return Row{g.groups[group].Doc, values}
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
