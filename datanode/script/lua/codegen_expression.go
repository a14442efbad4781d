package lua

// expression is an expression whose value may not be in a register yet (expdesc in C Lua). Delaying the load lets an
// instruction write its result directly to the destination, and use constants and variables in place.
type expression struct {
	kind    kind
	info    int     // the meaning depends on kind
	key     int     // for isIndexed: the key's operand
	number  float64 // for isNumeral: the value
	ifTrue  jumps   // jumps that are taken when the expression is true
	ifFalse jumps
}

type kind uint8

const (
	isVoid     kind = iota
	isNil           //
	isTrue          //
	isFalse         //
	isConstant      // info: position in constants
	isNumeral       //
	isLocal         // info: register
	isCaptured      // info: position in captures
	isGlobal        // info: position of the name in constants
	isIndexed       // info: register of the table
	isJump          // a comparison; info: position of its jump
	isMovable       // info: position of an instruction that lacks register A
	isFixed         // info: register
	isCall          // info: position of the call
	isVararg        // info: position of the instruction
)

func newExpression(k kind, info int) expression {
	return expression{kind: k, info: info, ifTrue: noJumps, ifFalse: noJumps}
}

func (e *expression) hasJumps() bool        { return e.ifTrue.first >= 0 || e.ifFalse.first >= 0 }
func (e *expression) isNumberLiteral() bool { return e.kind == isNumeral && !e.hasJumps() }
func (e *expression) isMulti() bool         { return e.kind == isCall || e.kind == isVararg }

// setResults sets the number of results of a call or "..." to n, or to all of them if n is -1.
func (b *builder) setResults(e *expression, n int) {
	switch e.kind {
	case isCall:
		b.code[e.info].setC(n + 1)
	case isVararg:
		b.code[e.info].setB(n + 1)
		b.code[e.info].setA(b.free)
		b.reserveRegisters(1)
	}
}

// setOneResult cuts a call or "..." to its first result.
func (b *builder) setOneResult(e *expression) {
	switch e.kind {
	case isCall:
		e.kind, e.info = isFixed, b.code[e.info].a()
	case isVararg:
		b.code[e.info].setB(2)
		e.kind = isMovable
	}
}

// loadVariable reads a variable.
func (b *builder) loadVariable(e *expression) {
	switch e.kind {
	case isLocal:
		e.kind = isFixed
	case isCaptured:
		e.kind, e.info = isMovable, b.emit(opUpvalue, 0, e.info, 0)
	case isGlobal:
		e.kind, e.info = isMovable, b.emit(opGlobal, 0, 0, e.info)
	case isIndexed:
		b.freeRegister(e.key)
		b.freeRegister(e.info)
		if i, ok := b.asStringConstant(e.key); ok {
			e.info = b.emit(opField, 0, e.info, i)
		} else {
			e.info = b.emit(opIndex, 0, e.info, inC(e.key))
		}
		e.kind = isMovable
	case isCall, isVararg:
		b.setOneResult(e)
	}
}

// asStringConstant reports whether an operand is a string constant, and which.
func (b *builder) asStringConstant(operand int) (int, bool) {
	if operand < constantB {
		return 0, false
	}
	return operand - constantB, b.constants[operand-constantB].bits == tagString
}

// inC converts an operand to the encoding of an instruction's C field.
func inC(operand int) int {
	if operand >= constantB {
		return operand - constantB + constantC
	}
	return operand
}

// dischargeToRegister loads an expression without its jumps into a register.
func (b *builder) dischargeToRegister(e *expression, reg int) {
	b.loadVariable(e)
	switch e.kind {
	case isNil:
		b.emitNil(reg, 1)
	case isTrue:
		b.emit(opBool, reg, 1, 0)
	case isFalse:
		b.emit(opBool, reg, 0, 0)
	case isConstant:
		b.emit(opConstant, reg, 0, e.info)
	case isNumeral:
		b.emit(opConstant, reg, 0, b.constant(Number(e.number)))
	case isMovable:
		b.code[e.info].setA(reg)
	case isFixed:
		if e.info != reg {
			b.emit(opMove, reg, e.info, 0)
		}
	default:
		return
	}
	e.kind, e.info = isFixed, reg
}

// toRegister loads an expression into the given register.
func (b *builder) toRegister(e *expression, reg int) {
	b.dischargeToRegister(e, reg)
	if e.kind == isJump {
		b.concatJumps(&e.ifTrue, jumps{e.info, e.info})
	}
	if e.hasJumps() {
		loadFalse, loadTrue := -1, -1
		if b.needsBool(e.ifTrue) || b.needsBool(e.ifFalse) {
			skip := noJumps
			if e.kind != isJump {
				skip = b.emitJump()
			}
			b.markJumpTarget()
			loadFalse = b.emit(opBool, reg, 0, 1)
			b.markJumpTarget()
			loadTrue = b.emit(opBool, reg, 1, 0)
			b.patchJumpsHere(skip)
		}
		end := b.markJumpTarget()
		b.patchJumps(e.ifFalse, end, reg, loadFalse)
		b.patchJumps(e.ifTrue, end, reg, loadTrue)
	}
	*e = newExpression(isFixed, reg)
}

// toNextRegister loads an expression into the next free register.
func (b *builder) toNextRegister(e *expression) {
	b.loadVariable(e)
	b.releaseExpression(e)
	b.reserveRegisters(1)
	b.toRegister(e, b.free-1)
}

func (b *builder) releaseExpression(e *expression) {
	if e.kind == isFixed {
		b.freeRegister(e.info)
	}
}

// toAnyRegister loads an expression into any register, and returns it.
func (b *builder) toAnyRegister(e *expression) int {
	b.loadVariable(e)
	if e.kind == isFixed {
		if !e.hasJumps() {
			return e.info
		}
		if e.info >= len(b.actives) {
			b.toRegister(e, e.info)
			return e.info
		}
	}
	b.toNextRegister(e)
	return e.info
}

func (b *builder) toValue(e *expression) {
	if e.hasJumps() {
		b.toAnyRegister(e)
	} else {
		b.loadVariable(e)
	}
}

// toOperand converts an expression to an operand: a register number, or constantB plus the index of a constant.
func (b *builder) toOperand(e *expression) int {
	b.toValue(e)
	k := -1
	switch e.kind {
	case isNil:
		k = b.constant(Nil)
	case isTrue, isFalse:
		k = b.constant(Bool(e.kind == isTrue))
	case isNumeral:
		k = b.constant(Number(e.number))
	case isConstant:
		k = e.info
	}
	if k >= 0 && k < constantsMaxB {
		e.kind, e.info = isConstant, k
		return constantB + k
	}
	return b.toAnyRegister(e)
}

// store assigns an expression to a variable.
func (b *builder) store(variable, e *expression) {
	switch variable.kind {
	case isLocal:
		b.releaseExpression(e)
		b.toRegister(e, variable.info)
		return
	case isCaptured:
		b.emit(opSetUpvalue, b.toAnyRegister(e), variable.info, 0)
	case isGlobal:
		b.emit(opSetGlobal, b.toAnyRegister(e), 0, variable.info)
	case isIndexed:
		b.emitStore(variable.info, variable.key, b.toOperand(e))
	}
	b.releaseExpression(e)
}

func (b *builder) emitStore(table, key, value int) {
	op := opSetIndex
	if _, ok := b.asStringConstant(key); ok {
		op = opSetField
	}
	b.emit(op, table, key, inC(value))
}

// makeIndexed turns e into the expression e[key].
func (b *builder) makeIndexed(e, key *expression) {
	e.key = b.toOperand(key)
	e.kind = isIndexed
}

// emitSelf loads e[key] and e into the next two registers.
func (b *builder) emitSelf(e, key *expression) {
	object := b.toAnyRegister(e)
	b.releaseExpression(e)
	at := b.free
	b.reserveRegisters(2)
	b.emit(opMethod, at, object, inC(b.toOperand(key)))
	b.releaseExpression(key)
	e.kind, e.info = isFixed, at
}

// jumpIf emits a jump that is taken if the truth value of e equals when.
func (b *builder) jumpIf(e *expression, when bool) jumps {
	if e.kind == isMovable && b.code[e.info].op() == opNot {
		operand := b.code[e.info].b()
		b.code = b.code[:len(b.code)-1]
		b.lines = b.lines[:len(b.lines)-1]
		return b.emitTest(opTest, operand, 0, boolInt(!when))
	}
	if e.kind != isFixed {
		b.reserveRegisters(1)
		b.dischargeToRegister(e, b.free-1)
	}
	b.releaseExpression(e)
	return b.emitTest(opTestSet, noRegister, e.info, boolInt(when))
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// goIfTrue falls through if e is true, and collects the jumps that are taken otherwise.
func (b *builder) goIfTrue(e *expression) {
	b.loadVariable(e)
	exit := noJumps
	switch e.kind {
	case isConstant, isNumeral, isTrue:
	case isJump:
		b.invertCondition(e)
		exit = jumps{e.info, e.info}
	default:
		exit = b.jumpIf(e, false)
	}
	b.concatJumps(&e.ifFalse, exit)
	b.patchJumpsHere(e.ifTrue)
	e.ifTrue = noJumps
}

func (b *builder) goIfFalse(e *expression) {
	b.loadVariable(e)
	exit := noJumps
	switch e.kind {
	case isNil, isFalse:
	case isJump:
		exit = jumps{e.info, e.info}
	default:
		exit = b.jumpIf(e, true)
	}
	b.concatJumps(&e.ifTrue, exit)
	b.patchJumpsHere(e.ifFalse)
	e.ifFalse = noJumps
}

func (b *builder) invertCondition(e *expression) {
	test := b.jumpControl(e.info)
	test.setA(1 - test.a())
}

// emitUnary applies a unary operator.
func (b *builder) emitUnary(op operation, e *expression) {
	switch op {
	case opMinus:
		if e.isNumberLiteral() {
			e.number = -e.number
			return
		}
	case opNot:
		b.emitNot(e)
		return
	}
	operand := b.toAnyRegister(e)
	b.releaseExpression(e)
	e.kind, e.info = isMovable, b.emit(op, 0, operand, 0)
}

func (b *builder) emitNot(e *expression) {
	b.loadVariable(e)
	switch e.kind {
	case isNil, isFalse:
		e.kind = isTrue
	case isConstant, isNumeral, isTrue:
		e.kind = isFalse
	case isJump:
		b.invertCondition(e)
	default:
		if e.kind != isFixed {
			b.reserveRegisters(1)
			b.dischargeToRegister(e, b.free-1)
		}
		b.releaseExpression(e)
		e.kind, e.info = isMovable, b.emit(opNot, 0, e.info, 0)
	}
	e.ifTrue, e.ifFalse = e.ifFalse, e.ifTrue
	b.dropJumpValues(e.ifFalse)
	b.dropJumpValues(e.ifTrue)
}

// beginBinary prepares the left side of a binary operator before the right one is read.
func (b *builder) beginBinary(op binary, e *expression) {
	switch {
	case op == binaryAnd:
		b.goIfTrue(e)
	case op == binaryOr:
		b.goIfFalse(e)
	case op == binaryConcat:
		b.toNextRegister(e)
	case op <= binaryPow && e.isNumberLiteral():
	default:
		b.toOperand(e)
	}
}

// finishBinary applies a binary operator, once both sides are read.
func (b *builder) finishBinary(op binary, left, right *expression) {
	switch op {
	case binaryAnd:
		b.loadVariable(right)
		b.concatJumps(&right.ifFalse, left.ifFalse)
		*left = *right
	case binaryOr:
		b.loadVariable(right)
		b.concatJumps(&right.ifTrue, left.ifTrue)
		*left = *right
	case binaryConcat:
		b.toValue(right)
		if right.kind == isMovable && b.code[right.info].op() == opConcat {
			b.releaseExpression(left) // a..(b..c) is one instruction
			b.code[right.info].setB(left.info)
			left.kind, left.info = isMovable, right.info
			return
		}
		b.toNextRegister(right)
		b.emitArithmetic(opConcat, left, right)
	case binaryEqual, binaryNotEqual:
		b.emitComparison(opEqual, op == binaryEqual, left, right)
	case binaryLess, binaryLessEqual:
		b.emitComparison(opLess+operation(op-binaryLess), true, left, right)
	case binaryGreater, binaryGreaterEqual:
		b.emitComparison(opLess+operation(op-binaryGreater), true, right, left) // a > b is b < a
		*left = *right
	default:
		b.emitArithmetic(opAdd+operation(op), left, right)
	}
}

func (b *builder) emitArithmetic(op operation, left, right *expression) {
	if left.isNumberLiteral() && right.isNumberLiteral() && op != opConcat {
		if f := compute(op, left.number, right.number); f == f && (right.number != 0 || op != opDiv && op != opMod) {
			left.number = f
			return
		}
	}
	y := b.toOperand(right)
	x := b.toOperand(left)
	b.releaseExpression(right)
	b.releaseExpression(left)
	left.kind, left.info = isMovable, b.emit(op, 0, x, inC(y))
}

// emitComparison replaces left with the comparison of both expressions.
func (b *builder) emitComparison(op operation, want bool, left, right *expression) {
	x, y := b.toOperand(left), b.toOperand(right)
	b.releaseExpression(right)
	b.releaseExpression(left)
	left.info = b.emitTest(op, boolInt(want), x, inC(y)).first
	left.kind = isJump
}
