package match

import (
	"cmp"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

// filterByProximity returns the documents in which the operands of an intersection have the wanted distance and order. Operands
// without words, such as tags and negations, don't count.
func (e *evaluator) filterByProximity(c *clause, docs []uint64) (found []uint64) {
	slop, areClose := c.node.Slop, closeInAnyOrder
	if slop == query.AnySlop {
		slop = math.MaxInt
	}
	if c.node.InOrder {
		areClose = closeInOrder
	}
	var buffer []int
	var operands [][]int
	for _, doc := range docs {
		buffer, operands = buffer[:0], operands[:0]
		for _, child := range c.children {
			start := len(buffer)
			if buffer = e.appendPositions(buffer, child, doc); len(buffer) > start {
				slices.Sort(buffer[start:])
				operands = append(operands, slices.Compact(buffer[start:]))
			}
		}
		if len(operands) < 2 || areClose(e.Meter, operands, slop) {
			found = append(search.Grow(e.Meter, found, 1), doc)
		}
	}
	return found
}

// appendPositions appends the positions of the words by which c matches a document.
func (e *evaluator) appendPositions(positions []int, c *clause, doc uint64) []int {
	e.Meter.Spend(1)
	if c.postings != nil {
		if i, found := slices.BinarySearch(c.list, doc); found {
			for field, position := range c.postings.Occurrences(i) {
				if e.Meter.Spend(1); c.scope == nil || slices.Contains(c.scope, field) {
					positions = append(search.Grow(e.Meter, positions, 1), position)
				}
			}
		}
	} else if c.kind == query.Or && len(c.children) > fewChildren {
		for _, m := range e.matchingChildren(c, doc) {
			positions = e.appendPositions(positions, m.child, doc)
		}
	} else if c.kind == query.Or || c.kind == query.And && c.matches(doc) {
		for _, child := range c.children {
			positions = e.appendPositions(positions, child, doc)
		}
	}
	return positions
}

// fewChildren is the size up to which it is faster to ask each child of a union than to list their matches.
const fewChildren = 16

type childMatch struct {
	doc   uint64
	child *clause
}

// matchingChildren returns the children of a union that match a document.
func (e *evaluator) matchingChildren(c *clause, doc uint64) []childMatch {
	if c.byDoc == nil {
		c.byDoc = []childMatch{}
		for _, child := range c.children {
			for _, doc := range child.docs {
				c.byDoc = append(search.Grow(e.Meter, c.byDoc, 1), childMatch{doc, child})
			}
		}
		slices.SortFunc(c.byDoc, func(a, b childMatch) int {
			e.Meter.Spend(1)
			return cmp.Compare(a.doc, b.doc)
		})
	}
	compare := func(m childMatch, doc uint64) int { return cmp.Compare(m.doc, doc) }
	first, _ := slices.BinarySearchFunc(c.byDoc, doc, compare)
	end, _ := slices.BinarySearchFunc(c.byDoc, doc+1, compare)
	return c.byDoc[first:end]
}

func (c *clause) matches(doc uint64) bool {
	_, found := slices.BinarySearch(c.docs, doc)
	return found
}

// closeInOrder reports whether the operands occur one after another, with at most slop other words between them. It consumes the
// operands' positions.
func closeInOrder(m *search.Meter, operands [][]int, slop int) bool {
	for _, first := range operands[0] {
		m.Spend(len(operands) / 8)
		last := first
		for i := 1; i < len(operands); i++ {
			next, _ := slices.BinarySearch(operands[i], last+1)
			if operands[i] = operands[i][next:]; len(operands[i]) == 0 {
				return false
			}
			last = operands[i][0]
		}
		if last-first+1-len(operands) <= slop {
			return true
		}
	}
	return false
}

// closeInAnyOrder is like closeInOrder for any order. It slides a window that has one position of each operand.
func closeInAnyOrder(m *search.Meter, operands [][]int, slop int) bool {
	for {
		m.Spend(len(operands) / 8)
		earliest, last := 0, 0
		for i, positions := range operands {
			if len(positions) == 0 {
				return false
			}
			if last = max(last, positions[0]); positions[0] < operands[earliest][0] {
				earliest = i
			}
		}
		if first := operands[earliest][0]; first < last && last-first+1-len(operands) <= slop {
			return true
		}
		operands[earliest] = operands[earliest][1:]
	}
}
