package jsonpath

import "github.com/atolldb/atoll/datanode/internal/value/jsondoc"

// Evaluator evaluates paths for one command at a time. Like the methods of its Scanner, Select panics with a
// jsondoc.Abort if the command has used up its steps. It does so too with ErrPattern.
type Evaluator struct {
	jsondoc.Scanner
	root jsondoc.Node
	// stack holds the matches so far. A filter keeps its operands above them, and removes these when it is done.
	stack        []jsondoc.Node
	computed     []byte                  // The text of the values that expressions have computed. A filter truncates it like the stack.
	constants    map[*expression]operand // The results for the current document.
	patterns     map[patternKey]*pattern
	patternBytes int // The memory that was charged for patterns.
}

// Select returns the nodes of doc that the path matches, in Redis' order, or the values that a projection computes. The
// result is valid until the next call.
func (e *Evaluator) Select(p *Path, doc jsondoc.Value) []jsondoc.Node {
	e.root, e.stack, e.computed = jsondoc.Node{Value: doc}, e.stack[:0], e.computed[:0]
	e.constants = nil
	if p.projection == nil {
		e.walk(e.root, p.steps)
		return e.stack
	}
	result := e.evaluate(p.projection, e.root)
	if result.kind == matched && len(result.nodes) > 1 {
		return e.pushValue(e.operandText(result)).nodes
	}
	return result.nodes
}

// keptNodes is the size of the largest stack that an Evaluator keeps for the next command.
const keptNodes = 16

// EndDocument drops all references to the last document, and frees large buffers. Only the compiled patterns remain for
// the next document, and the result is the memory that was charged for them.
func (e *Evaluator) EndDocument() (retainedBytes int) {
	stack := e.stack[:cap(e.stack)]
	if len(stack) > keptNodes {
		stack = nil
	}
	clear(stack)
	e.root, e.stack, e.computed, e.constants = jsondoc.Node{}, stack, nil, nil
	return e.patternBytes
}

// End drops all references to the command's documents, and frees large buffers.
func (e *Evaluator) End() {
	e.EndDocument()
	*e = Evaluator{stack: e.stack}
}

func (e *Evaluator) push(n jsondoc.Node) { e.stack = append(jsondoc.Grow(&e.Scanner, e.stack, 1), n) }

// walk pushes the nodes that the steps select from n.
func (e *Evaluator) walk(n jsondoc.Node, steps []step) {
	e.SpendSteps(jsondoc.ValueSteps)
	if len(steps) == 0 {
		e.push(n)
	} else if n.Value.Is(jsondoc.Container) {
		e.applyStep(n, &steps[0], steps[1:])
	}
}

// applyStep walks the rest of a path from each node that s selects from the array or object n.
func (e *Evaluator) applyStep(n jsondoc.Node, s *step, rest []step) {
	switch s.selector {
	case selectName:
		if member := e.Member(n.Value, s.name); member != nil {
			e.walk(n.Child(s.name, member), rest)
		}
	case selectIndex:
		if !n.Value.Is(jsondoc.Array) {
			return
		}
		if element := e.Element(n.Value, e.resolveIndex(n.Value, s.index)); element != nil {
			e.walk(n.Child(nil, element), rest)
		}
	case selectUnion:
		for i := range s.union {
			e.SpendSteps(jsondoc.ValueSteps)
			e.applyStep(n, &s.union[i], rest)
		}
	case selectSlice:
		e.applySlice(n, s, rest)
	case selectDescendants:
		e.walk(n, rest)
		for name, item := range e.Items(n.Value) {
			if item.Is(jsondoc.Container) {
				e.applyStep(n.Child(name, item), s, rest)
			}
		}
	case selectAll, selectFilter:
		for name, item := range e.Items(n.Value) {
			if child := n.Child(name, item); s.filter == nil || e.passesFilter(s.filter, child) {
				e.walk(child, rest)
			}
		}
	}
}

func (e *Evaluator) applySlice(n jsondoc.Node, s *step, rest []step) {
	if !n.Value.Is(jsondoc.Array) {
		return
	}
	i, from, to := 0, e.resolveIndex(n.Value, s.index), e.resolveIndex(n.Value, s.to)
	for _, element := range e.Items(n.Value) {
		if i >= to {
			return
		}
		if i >= from && (i-from)%s.stride == 0 {
			e.walk(n.Child(nil, element), rest)
		}
		i++
	}
}

// resolveIndex resolves a negative index. As in Redis, an index before the start of the array means its first element.
func (e *Evaluator) resolveIndex(array jsondoc.Value, index int) int {
	if index < 0 {
		return max(0, e.Len(array)+index)
	}
	return index
}

// passesFilter reports whether a node passes a filter.
func (e *Evaluator) passesFilter(filter *expression, n jsondoc.Node) bool {
	stack, computed := len(e.stack), len(e.computed)
	ok := e.evaluateCondition(filter, n)
	e.stack, e.computed = e.stack[:stack], e.computed[:computed]
	return ok
}
