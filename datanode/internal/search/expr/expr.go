// Package expr parses and evaluates the expressions of FT.AGGREGATE's APPLY and FILTER, and of FT.CREATE's FILTER.
//
// An expression is compiled to a tree of closures. It refers to fields by their position in Expr.Fields, so the caller resolves
// names once, and not for every row.
package expr

import (
	"errors"
	"math"

	"github.com/atolldb/atoll/datanode/internal/search"
)

// The bounds of an expression.
const (
	BytesMax        = 64 << 10 // The length of its text.
	DepthMax        = 64       // The nesting of parentheses, calls and operators.
	OperandsMax     = 2048     // The number of its literals, fields, calls and parentheses.
	ResultBytesMax  = 64 << 20 // The total size of the strings and lists that are computed for one row.
	bytesPerStep    = 64       // The length of a string that is processed in one step of a search.Meter.
	bytesPerOperand = 160      // The memory of an operand and its operator.
)

// Expr is a parsed expression. It is safe for concurrent use.
type Expr struct {
	// Fields has the distinct names of the fields that the expression reads, without the @.
	Fields []string

	root     node
	operands int
	length   int
}

type node func(*Env) Value

// Env holds the state of evaluations, for one goroutine.
type Env struct {
	Meter *search.Meter

	fields  []Value
	stack   []Value // The arguments of the calls in progress.
	used    int     // Bytes allocated since Reset.
	charged int     // The largest value that used has had.
}

// Reset begins a new row. Earlier results stay valid, but a caller that keeps them must charge their memory.
func (e *Env) Reset() { e.used = 0 }

// allocate must be called before n bytes are allocated for a result.
func (e *Env) allocate(n int) {
	if e.used += n; e.used > ResultBytesMax {
		fail("The expressions of one row compute more than %d bytes", ResultBytesMax)
	}
	if e.used > e.charged {
		e.Meter.ChargeWorking(e.used - e.charged)
		e.charged = e.used
	}
	e.scan(n)
}

// scan counts the time for processing n bytes.
func (e *Env) scan(n int) { e.Meter.Spend(1 + n/bytesPerStep) }

// Size returns about how many bytes of memory the expression takes.
func (x *Expr) Size() int { return 2*x.length + x.operands*bytesPerOperand }

// Eval computes the expression from the values of x.Fields. It calls search.Abort if a value is missing or has the wrong type.
func (x *Expr) Eval(e *Env, fields []Value) Value {
	e.Meter.Spend(x.operands)
	e.fields = fields
	return x.root(e)
}

// Holds reports whether the expression can be computed from the values of x.Fields, and is true. Only m can abort it.
func (x *Expr) Holds(m *search.Meter, fields []Value) bool {
	m.Spend(x.operands)
	e := Env{Meter: m, fields: fields}
	return e.holds(x.root)
}

func (e *Env) holds(n node) (holds bool) {
	depth := len(e.stack)
	err := search.Catch(func() error {
		holds = n(e).IsTrue()
		return nil
	})
	if err != nil && !errors.As(err, new(valueError)) {
		search.Abort(err)
	}
	e.stack = e.stack[:depth]
	return holds
}

// valueError marks a search.Error that the values of a row have caused.
type valueError struct{ error }

func (e valueError) Unwrap() error { return e.error }

func fail(format string, args ...any) { search.Abort(valueError{search.Errorf(format, args...)}) }

// The precedences of the operators.
const (
	levelOr = iota + 1
	levelAnd
	levelComparison // Also that of the operand of !, so that !a == b means !(a == b).
	levelSum
	levelProduct
	levelPower
)

type operator struct {
	symbol  string
	level   int
	combine func(a, b node) node
}

// operators lists each symbol before its prefixes.
var operators = []operator{
	{"||", levelOr, func(a, b node) node { return func(e *Env) Value { return Bool(a(e).IsTrue() || b(e).IsTrue()) } }},
	{"&&", levelAnd, func(a, b node) node { return func(e *Env) Value { return Bool(a(e).IsTrue() && b(e).IsTrue()) } }},
	{"==", levelComparison, equality(true)},
	{"!=", levelComparison, equality(false)},
	{"<=", levelComparison, ordering(-1, 0)},
	{">=", levelComparison, ordering(0, 1)},
	{"<", levelComparison, ordering(-1, -1)},
	{">", levelComparison, ordering(1, 1)},
	{"+", levelSum, arithmetic(func(x, y float64) float64 { return x + y })},
	{"-", levelSum, arithmetic(func(x, y float64) float64 { return x - y })},
	{"*", levelProduct, arithmetic(func(x, y float64) float64 { return x * y })},
	{"/", levelProduct, arithmetic(func(x, y float64) float64 { return x / y })},
	{"%", levelProduct, arithmetic(math.Mod)},
	{"^", levelPower, arithmetic(math.Pow)},
}

// zeroIfEmpty makes an empty string count as 0, as in Redis Stack. It is applied only where Redis 8 fails, so that a query that works
// there has the same result here.
func zeroIfEmpty(v Value) Value {
	if v == String("") {
		return Number(0)
	}
	return v
}

func arithmetic(f func(x, y float64) float64) func(a, b node) node {
	return func(a, b node) node {
		return func(e *Env) Value {
			x, okA := zeroIfEmpty(a(e)).Float()
			y, okB := zeroIfEmpty(b(e)).Float()
			if !okA || !okB {
				fail("Could not convert value to a number")
			}
			return Number(f(x, y))
		}
	}
}

func equality(equal bool) func(a, b node) node {
	return func(a, b node) node {
		return func(e *Env) Value {
			order, _ := e.compare(a(e), b(e))
			return Bool((order == 0) == equal)
		}
	}
}

// ordering returns an operator that is true if the order of its operands is from low to high.
func ordering(low, high int) func(a, b node) node {
	return func(a, b node) node {
		return func(e *Env) Value {
			x, y := a(e), b(e)
			order, ok := e.compare(x, y)
			if !ok {
				order, ok = e.compare(zeroIfEmpty(x), zeroIfEmpty(y))
			}
			if !ok {
				fail("Error converting string '%.100s' to number", max(x.text, y.text))
			}
			return Bool(low <= order && order <= high)
		}
	}
}

// compare differs from Compare in that NaN equals every number, as in Redis.
func (e *Env) compare(a, b Value) (order int, ok bool) {
	e.scan(Size(a, b))
	order, ok = Compare(a, b)
	if ok && !a.IsNull() && !b.IsNull() && (math.IsNaN(a.number) || math.IsNaN(b.number)) {
		return 0, true
	}
	return order, ok
}
