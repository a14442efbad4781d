package jsonpath

import (
	"math"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// call applies a function. As in Redis, an unknown function or a wrong number of arguments gives Nothing.
func (e *Evaluator) call(name string, args []operand) operand {
	switch {
	case name == "match" || name == "search":
		return e.pushBool(len(args) >= 2 && args[0].hasKind(jsondoc.String) && args[1].hasKind(jsondoc.String) &&
			e.matchesRegexp(args[0].singleValue(), args[1].singleValue(), name == "match"))
	case name == "concat" && len(args) > 0:
		return e.concat(args)
	case name == "append" && len(args) == 2:
		return e.appendElement(args[0], args[1])
	case name == "index" && len(args) == 2:
		if index, ok := e.truncateNumber(args[1]); ok {
			return e.elementAt(args[0], index)
		}
	case len(args) == 1:
		return e.callUnary(name, args[0])
	}
	return operand{}
}

func (e *Evaluator) callUnary(name string, arg operand) operand {
	switch name {
	case "length":
		if n, ok := e.length(arg); ok {
			return e.pushNumber(jsondoc.Int(int64(n)))
		}
	case "count":
		return e.pushNumber(jsondoc.Int(int64(len(arg.nodes))))
	case "value":
		if len(arg.nodes) == 1 && arg.kind != scalar {
			return operand{kind: matched, nodes: arg.nodes}
		}
	case "first":
		return e.elementAt(arg, 0)
	case "last":
		return e.elementAt(arg, -1)
	case "keys":
		return e.keys(arg)
	case "abs", "ceiling", "floor":
		if arg.hasKind(jsondoc.Numeric) {
			return e.applyRounding(name, e.Number(arg.singleValue()))
		}
	case "sum", "min", "max", "avg", "stddev":
		return e.aggregate(name, arg)
	}
	return operand{}
}

// length returns the number of characters of a string, or the number of items of an array, an object or a sequence.
func (e *Evaluator) length(o operand) (n int, ok bool) {
	switch {
	case o.hasKind(jsondoc.String):
		return utf8.RuneCount(e.Unquote(o.singleValue())), true
	case o.hasKind(jsondoc.Container):
		return e.Len(o.singleValue()), true
	}
	return len(o.nodes), o.kind == sequence
}

// truncateNumber returns a number without its fraction, if an int64 can hold it.
func (e *Evaluator) truncateNumber(o operand) (n int64, ok bool) {
	if !o.hasKind(jsondoc.Numeric) {
		return 0, false
	}
	number := e.Number(o.singleValue())
	if number.IsInt {
		return number.Int, true
	}
	return int64(number.Float), fitsInt(number.Float)
}

func fitsInt(f float64) bool { return math.MinInt64 <= f && f < math.MaxInt64 }

// applyRounding applies abs, ceiling or floor.
func (e *Evaluator) applyRounding(name string, n jsondoc.Number) operand {
	switch {
	case name == "abs" && !n.IsInt:
		n.Float = math.Abs(n.Float)
	case name == "abs" && n.Int == math.MinInt64, !n.IsInt && !fitsInt(n.Float):
		return operand{}
	case name == "abs":
		n = jsondoc.Int(max(n.Int, -n.Int))
	case n.IsInt:
	case name == "ceiling":
		n = jsondoc.Int(int64(math.Ceil(n.Float)))
	default:
		n = jsondoc.Int(int64(math.Floor(n.Float)))
	}
	return e.pushNumber(n)
}

// aggregate computes a statistic of an array or a list, which must have only numbers, and at least one.
func (e *Evaluator) aggregate(name string, o operand) operand {
	list, ok := e.elements(o)
	nodes := list.nodes
	if !ok || len(nodes) == 0 {
		return operand{}
	}
	sum, least, most := 0.0, math.Inf(1), math.Inf(-1)
	for _, n := range nodes {
		if !n.Value.Is(jsondoc.Numeric) {
			return operand{}
		}
		f := e.Number(n.Value).Float
		sum, least, most = sum+f, min(least, f), max(most, f)
	}
	result := sum / float64(len(nodes))
	switch name {
	case "sum":
		result = sum
	case "min":
		result = least
	case "max":
		result = most
	case "stddev":
		squares := 0.0
		for _, n := range nodes {
			squares += math.Pow(e.Number(n.Value).Float-result, 2)
		}
		result = math.Sqrt(squares / float64(len(nodes)))
	}
	return e.pushNumber(jsondoc.Number{Float: result})
}

// elementAt returns an element of an array or a list. A negative index counts from the end.
func (e *Evaluator) elementAt(o operand, index int64) operand {
	list, ok := e.elements(o)
	nodes := list.nodes
	if index < 0 {
		index += int64(len(nodes))
	}
	if !ok || index < 0 || index >= int64(len(nodes)) {
		return operand{}
	}
	return operand{kind: matched, nodes: nodes[index : index+1]}
}

// keys returns the names of the members of an object, or of all objects among several matches.
func (e *Evaluator) keys(o operand) operand {
	if o.kind == sequence || !o.isList() && !o.hasKind(jsondoc.Object) {
		return operand{}
	}
	start := len(e.stack)
	for _, n := range o.nodes {
		if n.Value.Is(jsondoc.Object) {
			for name := range e.Items(n.Value) {
				e.pushValue(name)
			}
		}
	}
	return operand{kind: sequence, nodes: e.stack[start:]}
}

// appendElement returns the elements of an array or a list, or else a single value, followed by last.
func (e *Evaluator) appendElement(o, last operand) operand {
	if len(last.nodes) == 0 && last.kind != sequence {
		return operand{}
	}
	list, _ := e.elements(o)
	nodes := list.nodes
	start := len(e.stack)
	e.SpendSteps(len(nodes) * jsondoc.ValueSteps)
	e.stack = append(jsondoc.Grow(&e.Scanner, e.stack, len(nodes)), nodes...)
	e.pushValue(e.operandText(last))
	return operand{kind: sequence, nodes: e.stack[start:]}
}

func (e *Evaluator) concat(args []operand) operand {
	start := len(e.computed)
	e.computed = e.AppendByte(e.computed, '"')
	for _, arg := range args {
		if !arg.hasKind(jsondoc.String) {
			return operand{}
		}
		text := e.TrimTrailingText(arg.singleValue())
		e.computed = e.Append(e.computed, text[1:len(text)-1])
	}
	e.computed = e.AppendByte(e.computed, '"')
	return e.pushValue(e.computed[start:])
}
