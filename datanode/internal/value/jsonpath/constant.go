package jsonpath

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// A constant is a part of a filter that doesn't depend on the candidate, such as $.limit or $..price.avg(). Evaluating
// it for each candidate would scan the document each time, so it is evaluated once for each document. If candidates are
// looked up in it, as in @.id in $.ids, it also gets an index.

const (
	constantBytes = 192 // The approximate memory of a constant, without its nodes.
	// linearSearches is the number of searches after which a list gets an index. A list that has no more values than this
	// never gets one.
	linearSearches = 8
)

// constant holds what has been derived from an operand that stays valid until the end of Select.
type constant struct {
	elements operand // The elements of an array, once its field constant is set.
	searches int
	index    []indexEntry // Sorted by hash.
}

type indexEntry struct {
	hash uint64
	node int
}

// withConstants wraps the largest parts of a filter that don't contain "@" in the operator "const".
func withConstants(filter *expression) *expression {
	if markConstants(filter) {
		return asConstant(filter)
	}
	return filter
}

// markConstants reports whether x is a constant. If it is not, the constants within it are wrapped. A filter in the
// steps of a path has its own candidate, and doesn't matter here.
func markConstants(x *expression) bool {
	var constants []int
	for i, operand := range x.operands {
		if markConstants(operand) {
			constants = append(constants, i)
		}
	}
	if x.operator != "@" && len(constants) == len(x.operands) {
		return true
	}
	for _, i := range constants {
		x.operands[i] = asConstant(x.operands[i])
	}
	return false
}

func asConstant(x *expression) *expression {
	if len(x.literal) > 0 && !x.literal.Is(jsondoc.Array) { // There is nothing to save.
		return x
	}
	return &expression{operator: "const", operands: []*expression{x}}
}

// evaluateConstant returns the result of a constant expression for the current document.
func (e *Evaluator) evaluateConstant(x *expression) operand {
	o, ok := e.constants[x]
	if !ok {
		o = e.evaluateInOwnBuffers(func() operand { return e.evaluate(x, e.root) })
		if e.constants == nil {
			e.constants = make(map[*expression]operand)
		}
		e.constants[x] = o
	}
	return o
}

// evaluateInOwnBuffers computes an operand in buffers of its own, which no filter truncates.
func (e *Evaluator) evaluateInOwnBuffers(compute func() operand) operand {
	e.ChargeWorking(constantBytes)
	stack, computed := e.stack, e.computed
	e.stack, e.computed = nil, nil
	o := compute()
	e.stack, e.computed = stack, computed
	o.constant = new(constant)
	return o
}

// contains reports whether one of the nodes of list equals v.
func (e *Evaluator) contains(list operand, v jsondoc.Value) bool {
	c := list.constant
	if c != nil {
		c.searches++
	}
	if c == nil || min(c.searches, len(list.nodes)) <= linearSearches {
		return slices.ContainsFunc(list.nodes, func(n jsondoc.Node) bool { return e.compareValues("==", v, n.Value) })
	}
	if c.index == nil {
		c.index = jsondoc.Grow(&e.Scanner, c.index, len(list.nodes))
		for i, n := range list.nodes {
			c.index = append(c.index, indexEntry{e.hash(n.Value), i})
		}
		slices.SortFunc(c.index, func(a, b indexEntry) int { return cmp.Compare(a.hash, b.hash) })
	}
	hash := e.hash(v)
	for i := sort.Search(len(c.index), func(i int) bool { return c.index[i].hash >= hash }); i < len(c.index) && c.index[i].hash == hash; i++ {
		if e.compareValues("==", v, list.nodes[c.index[i].node].Value) {
			return true
		}
	}
	return false
}

// hash returns the same number for values that are equal. It includes the cost of sorting or searching by that number.
func (e *Evaluator) hash(v jsondoc.Value) uint64 {
	e.SpendSteps(4 * jsondoc.ValueSteps)
	switch v.Kind() {
	case jsondoc.Numeric:
		return math.Float64bits(math.Abs(e.Number(v).Float)) // -0 equals 0.
	case jsondoc.String:
		return xxhash.Sum64(e.TrimTrailingText(v))
	}
	return uint64(v[0])
}
