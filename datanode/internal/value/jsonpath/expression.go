package jsonpath

import (
	"bytes"
	"cmp"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// operand is the result of an expression. Its zero value is what Redis calls Nothing: the result of a path without a
// match, of a division by zero, or of a function with unsuitable arguments.
type operand struct {
	kind     operandKind
	nodes    []jsondoc.Node // A part of the Evaluator's stack, unless the operand is a constant.
	constant *constant      // Set if the operand is the same for all candidates of a filter.
}

type operandKind uint8

const (
	matched  operandKind = iota // The matches of a path. A single match stands for its value.
	scalar                      // One literal or computed value. Unlike a match that is false, it fails a filter.
	sequence                    // The values that keys or append return, which are a list even if there is only one.
)

// singleValue returns the operand's value, or nil if it has none or is a list.
func (o operand) singleValue() jsondoc.Value {
	if len(o.nodes) != 1 || o.kind == sequence {
		return nil
	}
	return o.nodes[0].Value
}

func (o operand) hasKind(kinds jsondoc.Kind) bool {
	return o.singleValue() != nil && o.singleValue().Is(kinds)
}
func (o operand) isList() bool { return o.kind == sequence || len(o.nodes) > 1 }

// anyMatch reports whether the test holds for the operand, or for any one of its matches.
func (e *Evaluator) anyMatch(o operand, test func(operand) bool) bool {
	if o.kind != matched || len(o.nodes) == 1 {
		return test(o)
	}
	for i := range o.nodes {
		if e.SpendSteps(1); test(operand{nodes: o.nodes[i : i+1]}) {
			return true
		}
	}
	return false
}

// pushValue returns a scalar operand. No text may follow v.
func (e *Evaluator) pushValue(v jsondoc.Value) operand {
	e.push(jsondoc.Node{Value: v})
	return operand{kind: scalar, nodes: e.stack[len(e.stack)-1:]}
}

func (e *Evaluator) pushBool(b bool) operand {
	if b {
		return e.pushValue(jsondoc.Value("true"))
	}
	return e.pushValue(jsondoc.Value("false"))
}

func (e *Evaluator) pushNumber(n jsondoc.Number) operand {
	if !n.Finite() {
		return operand{}
	}
	start := len(e.computed)
	e.computed = e.AppendNumber(e.computed, n)
	return e.pushValue(e.computed[start:])
}

// operandText returns the text of an operand's value. A list becomes an array.
func (e *Evaluator) operandText(o operand) jsondoc.Value {
	if !o.isList() {
		return e.Text(o.nodes[0])
	}
	start := len(e.computed)
	e.computed = e.AppendNodes(e.computed, o.nodes)
	return e.computed[start:]
}

// elements returns the values of a list, or the elements of an array. ok is false for any other operand.
func (e *Evaluator) elements(o operand) (list operand, ok bool) {
	switch {
	case !o.hasKind(jsondoc.Array):
		return o, o.isList()
	case o.constant == nil:
		return e.pushElements(o.nodes[0]), true
	case o.constant.elements.constant == nil:
		o.constant.elements = e.evaluateInOwnBuffers(func() operand { return e.pushElements(o.nodes[0]) })
	}
	return o.constant.elements, true
}

func (e *Evaluator) pushElements(array jsondoc.Node) operand {
	start := len(e.stack)
	for _, element := range e.Items(array.Value) {
		e.push(array.Child(nil, element))
	}
	return operand{nodes: e.stack[start:]}
}

// evaluate computes x with current as the node that "@" stands for.
func (e *Evaluator) evaluate(x *expression, current jsondoc.Node) operand {
	e.SpendSteps(jsondoc.ValueSteps)
	switch x.operator {
	case "":
		return e.pushValue(x.literal)
	case "const":
		return e.evaluateConstant(x.operands[0])
	case "$", "@":
		if x.operator == "$" {
			current = e.root
		}
		start := len(e.stack)
		e.walk(current, x.steps)
		return operand{kind: matched, nodes: e.stack[start:]}
	case "()":
		var few [2]operand
		args := few[:0]
		for _, arg := range x.operands {
			args = append(args, e.evaluate(arg, current))
		}
		return e.call(x.function, args)
	case "+", "-", "*", "/", "%":
		a, b := e.evaluate(x.operands[0], current), e.evaluate(x.operands[1], current)
		if !a.hasKind(jsondoc.Numeric) || !b.hasKind(jsondoc.Numeric) {
			return operand{}
		}
		return e.pushNumber(jsondoc.Calculate(e.Number(a.singleValue()), x.operator[0], e.Number(b.singleValue())))
	}
	return e.pushBool(e.evaluateCondition(x, current))
}

// evaluateCondition evaluates x as a condition.
func (e *Evaluator) evaluateCondition(x *expression, current jsondoc.Node) bool {
	e.SpendSteps(jsondoc.ValueSteps)
	switch x.operator {
	case "!":
		return !e.evaluateCondition(x.operands[0], current)
	case "&&":
		return e.evaluateCondition(x.operands[0], current) && e.evaluateCondition(x.operands[1], current)
	case "||":
		return e.evaluateCondition(x.operands[0], current) || e.evaluateCondition(x.operands[1], current)
	case "", "const", "$", "@", "()", "+", "-", "*", "/", "%":
		o := e.evaluate(x, current)
		return len(o.nodes) > 0 && (o.kind != scalar || !o.hasKind(jsondoc.Bool) || o.singleValue().True())
	}
	return e.applyRelation(x.operator, e.evaluate(x.operands[0], current), e.evaluate(x.operands[1], current))
}

// applyRelation applies a comparison operator. With several values on one side, it is enough that one of them satisfies it.
func (e *Evaluator) applyRelation(operator string, a, b operand) bool {
	e.SpendSteps(jsondoc.ValueSteps)
	switch operator {
	case "==":
		return e.haveCommonValue(a, b)
	case "!=":
		return !e.applyRelation("==", a, b)
	case "nin":
		return !e.applyRelation("in", a, b)
	case "noneof":
		return !e.applyRelation("anyof", a, b)
	case "in":
		set, ok := e.elements(b)
		return ok && a.kind != sequence && e.haveCommonValue(a, set)
	case "anyof", "subsetof":
		set, ok := e.elements(b)
		if !ok {
			set = operand{}
		}
		return e.anyMatch(a, func(a operand) bool { return e.containsAnyOrAll(a, set, operator == "subsetof") })
	case "size", "sizeof", "empty":
		return e.anyMatch(a, func(a operand) bool {
			size, ok := e.length(a)
			return ok && e.anyMatch(b, func(b operand) bool { return e.hasSize(size, b, operator == "empty") })
		})
	case "=~":
		if a.kind == sequence || b.kind == sequence {
			return false
		}
	}
	for _, left := range a.nodes {
		e.SpendSteps(1) // A constant may have many nodes that cost nothing to evaluate, and b may have none.
		for _, right := range b.nodes {
			if e.compareValues(operator, left.Value, right.Value) {
				return true
			}
		}
	}
	return false
}

// haveCommonValue reports whether a and b have a value in common.
func (e *Evaluator) haveCommonValue(a, b operand) bool {
	if a.constant != nil && len(a.nodes) > len(b.nodes) { // Search in the list that can get an index.
		a, b = b, a
	}
	for _, n := range a.nodes {
		if e.SpendSteps(1); e.contains(b, n.Value) {
			return true
		}
	}
	return false
}

// containsAnyOrAll reports whether set contains any of the elements of a, or all of them.
func (e *Evaluator) containsAnyOrAll(a, set operand, all bool) bool {
	elements, ok := e.elements(a)
	if !ok || !all {
		return ok && e.haveCommonValue(elements, set)
	}
	for _, element := range elements.nodes {
		if !e.contains(set, element.Value) {
			return false
		}
	}
	return true
}

// hasSize reports whether size is the number want or, for the operator empty, whether being 0 is the boolean want.
func (e *Evaluator) hasSize(size int, want operand, empty bool) bool {
	if e.SpendSteps(jsondoc.ValueSteps); empty {
		return want.hasKind(jsondoc.Bool) && want.singleValue().True() == (size == 0)
	}
	n, ok := e.truncateNumber(want)
	return ok && n == int64(size)
}

// compareValues applies ==, =~ or an ordering operator to two values. It is false for values of different kinds.
func (e *Evaluator) compareValues(operator string, a, b jsondoc.Value) bool {
	e.SpendSteps(jsondoc.ValueSteps)
	order := 0
	switch kind := a.Kind(); {
	case kind != b.Kind():
		return false
	case operator == "=~":
		return kind == jsondoc.String && e.matchesRegexp(a, b, false)
	case kind == jsondoc.Numeric:
		order = e.Number(a).Compare(e.Number(b))
	case operator == "==":
		return e.Equal(a, b)
	case kind == jsondoc.String:
		order = bytes.Compare(e.Unquote(a), e.Unquote(b))
	case kind == jsondoc.Bool:
		order = cmp.Compare(a[0], b[0]) // The word false comes before the word true.
	case kind != jsondoc.Null:
		return false
	}
	if order == 0 {
		return operator != "<" && operator != ">"
	}
	return operator[0] == '<' && order < 0 || operator[0] == '>' && order > 0
}
