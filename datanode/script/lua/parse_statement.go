package lua

// blockEnds reports whether a token ends a block.
func (t token) blockEnds() bool {
	switch t {
	case tokenElse, tokenElseif, tokenEnd, tokenEOF, tokenUntil:
		return true
	}
	return false
}

func (c *compiler) chunk() {
	c.enter()
	for last := false; !last && !c.token.blockEnds(); {
		last = c.statement()
		c.accept(';')
		c.free = len(c.actives)
	}
	c.leave()
}

func (c *compiler) scope() {
	var bl block
	c.enterBlock(&bl, false)
	c.chunk()
	c.leaveBlock()
}

// statement parses one statement, and reports whether it must be the last of its block.
func (c *compiler) statement() (last bool) {
	line := c.lexer.line
	switch c.token {
	case tokenIf:
		c.ifStatement(line)
	case tokenWhile:
		c.whileStatement(line)
	case tokenDo:
		c.next()
		c.scope()
		c.match(tokenEnd, tokenDo, line)
	case tokenFor:
		c.forStatement(line)
	case tokenRepeat:
		c.repeatStatement(line)
	case tokenFunction:
		c.functionStatement(line)
	case tokenLocal:
		c.next()
		if c.accept(tokenFunction) {
			c.localFunction()
		} else {
			c.localStatement()
		}
	case tokenReturn:
		c.returnStatement()
		return true
	case tokenBreak:
		c.next()
		c.breakStatement()
		return true
	default:
		c.expressionStatement()
	}
	return false
}

// condition parses a condition, and returns the jumps that are taken when it is false.
func (c *compiler) condition() jumps {
	e := c.expression()
	if e.kind == isNil {
		e.kind = isFalse
	}
	c.goIfTrue(&e)
	return e.ifFalse
}

func (c *compiler) ifStatement(line int) {
	leave := noJumps
	for {
		c.next()
		otherwise := c.condition()
		c.expect(tokenThen)
		c.scope()
		if c.token != tokenElse && c.token != tokenElseif {
			c.join(&leave, otherwise)
			break
		}
		c.join(&leave, c.emitJump())
		c.landHere(otherwise)
		if c.accept(tokenElse) {
			c.scope()
			break
		}
	}
	c.landHere(leave)
	c.match(tokenEnd, tokenIf, line)
}

func (c *compiler) whileStatement(line int) {
	c.next()
	start := c.mark()
	exit := c.condition()
	var bl block
	c.enterBlock(&bl, true)
	c.expect(tokenDo)
	c.scope()
	c.landAt(c.emitJump(), start)
	c.match(tokenEnd, tokenWhile, line)
	c.leaveBlock()
	c.landHere(exit)
}

func (c *compiler) repeatStatement(line int) {
	start := c.mark()
	var loop, inner block
	c.enterBlock(&loop, true)
	c.enterBlock(&inner, false)
	c.next()
	c.chunk()
	c.match(tokenUntil, tokenRepeat, line)
	again := c.condition() // The body's local variables are still in scope.
	if !inner.captured {
		c.leaveBlock()
		c.landAt(again, start)
	} else {
		c.breakStatement()
		c.landHere(again)
		c.leaveBlock()
		c.landAt(c.emitJump(), start)
	}
	c.leaveBlock()
}

func (c *compiler) breakStatement() {
	captured := false
	bl := c.block
	for ; bl != nil && !bl.loop; bl = bl.outer {
		captured = captured || bl.captured
	}
	if bl == nil {
		c.fail(c.token, "no loop to break")
	}
	if captured {
		c.emit(opClose, bl.actives, 0, 0)
	}
	c.join(&bl.breaks, c.emitJump())
}

func (c *compiler) forStatement(line int) {
	var bl block
	c.enterBlock(&bl, true)
	c.next()
	name := c.nameToken()
	switch c.token {
	case '=':
		c.countingLoop(name, line)
	case ',', tokenIn:
		c.iteratingLoop(name)
	default:
		c.fail(c.token, "'=' or 'in' expected")
	}
	c.match(tokenEnd, tokenFor, line)
	c.leaveBlock()
}

func (c *compiler) countingLoop(name string, line int) {
	base := c.free
	c.declare("(for index)", 0)
	c.declare("(for limit)", 1)
	c.declare("(for step)", 2)
	c.declare(name, 3)
	c.next()
	c.nextValue()
	c.expect(',')
	c.nextValue()
	if c.accept(',') {
		c.nextValue()
	} else {
		c.emit(opConstant, c.free, 0, c.constant(number(1)))
		c.reserve(1)
	}
	c.loopBody(base, line, 1, true)
}

func (c *compiler) nextValue() {
	e := c.expression()
	c.toNext(&e)
}

func (c *compiler) iteratingLoop(name string) {
	base := c.free
	n := 0
	for _, hidden := range [...]string{"(for generator)", "(for state)", "(for control)", name} {
		c.declare(hidden, n)
		n++
	}
	for c.accept(',') {
		c.declare(c.nameToken(), n)
		n++
	}
	c.expect(tokenIn)
	line := c.lexer.line
	count, last := c.expressions()
	c.adjust(3, count, &last)
	c.reserve(3)
	c.free -= 3 // The registers were reserved only to leave room for calling the generator.
	c.loopBody(base, line, n-3, false)
}

func (c *compiler) loopBody(base, line, names int, counting bool) {
	// The hidden variables come into scope first, the others within the body.
	first := len(c.locals) - names
	c.activateRange(first-3, first)
	c.expect(tokenDo)
	var prepare jumps
	if counting {
		pc := c.emit(opForPrepare, base, 0, noJump)
		prepare = jumps{pc, pc}
	} else {
		prepare = c.emitJump()
	}
	var bl block
	c.enterBlock(&bl, false)
	c.activateRange(first, first+names)
	c.reserve(names)
	c.chunk()
	c.leaveBlock()
	c.landHere(prepare)
	if counting {
		c.emit(opForLoop, base, 0, prepare.first+1)
		c.fixLine(line)
		return
	}
	c.emit(opForEach, base, 0, names)
	c.fixLine(line)
	c.landAt(c.emitJump(), prepare.first+1)
}

func (c *compiler) functionStatement(line int) {
	c.next()
	name := c.variable(c.nameToken())
	method := false
	for c.token == '.' || c.token == ':' {
		method = c.token == ':'
		c.field(&name)
		if method {
			break
		}
	}
	body := c.body(method, line)
	c.store(&name, &body)
	c.fixLine(line)
}

func (c *compiler) localFunction() {
	c.declare(c.nameToken(), 0)
	v := newExpression(isLocal, c.free)
	c.reserve(1)
	c.activate(1)
	body := c.body(false, c.lexer.line)
	c.store(&v, &body)
	c.locals[c.actives[len(c.actives)-1]].start = len(c.code)
}

func (c *compiler) localStatement() {
	n := 0
	for {
		c.declare(c.nameToken(), n)
		n++
		if !c.accept(',') {
			break
		}
	}
	count, last := 0, newExpression(isVoid, 0)
	if c.accept('=') {
		count, last = c.expressions()
	}
	c.adjust(n, count, &last)
	c.activate(n)
}

func (c *compiler) returnStatement() {
	c.next()
	first, n := 0, 0
	if !c.token.blockEnds() && c.token != ';' {
		count, e := c.expressions()
		switch {
		case e.isMulti():
			c.setResults(&e, -1)
			if e.kind == isCall && count == 1 {
				call := &c.code[e.info]
				*call = encode(opTailCall, call.a(), call.b(), 0)
			}
			first, n = len(c.actives), -1
		case count == 1:
			first, n = c.toAny(&e), 1
		default:
			c.toNext(&e)
			first, n = len(c.actives), count
		}
	}
	c.emit(opReturn, first, n+1, 0)
}

func (c *compiler) expressionStatement() {
	e := c.primary()
	if e.kind == isCall {
		c.code[e.info].setC(1) // no results
		return
	}
	c.assignment(&target{expression: e}, 1)
}

// target is a variable on the left side of an assignment.
type target struct {
	expression
	before *target
}

func (c *compiler) assignment(t *target, n int) {
	if t.kind < isLocal || t.kind > isIndexed {
		c.fail(c.token, "syntax error")
	}
	if c.accept(',') {
		next := target{expression: c.primary(), before: t}
		if next.kind == isLocal {
			c.resolveConflict(t, next.info)
		}
		c.limit(c.builder, n, nativeCallsMax-c.depth, "variables in assignment")
		c.assignment(&next, n+1)
	} else {
		c.expect('=')
		count, e := c.expressions()
		if count == n {
			c.single(&e)
			c.store(&t.expression, &e)
			return
		}
		c.adjust(n, count, &e)
		if count > n {
			c.free -= count - n
		}
	}
	e := newExpression(isFixed, c.free-1)
	c.store(&t.expression, &e)
}

// resolveConflict handles a multiple assignment that assigns to the local variable in reg, while an earlier target uses
// that variable as its table or key. Such targets are changed to use a copy of the old value.
func (c *compiler) resolveConflict(t *target, reg int) {
	saved, conflict := c.free, false
	for ; t != nil; t = t.before {
		if t.kind != isIndexed {
			continue
		}
		if t.info == reg {
			conflict, t.info = true, saved
		}
		if t.key == reg {
			conflict, t.key = true, saved
		}
	}
	if conflict {
		c.emit(opMove, saved, reg, 0)
		c.reserve(1)
	}
}

// adjust gives n variables the values of count expressions, of which the last isn't in a register yet.
func (c *compiler) adjust(n, count int, last *expression) {
	extra := n - count
	if last.isMulti() {
		extra = max(extra+1, 0)
		c.setResults(last, extra)
		if extra > 1 {
			c.reserve(extra - 1)
		}
		return
	}
	if last.kind != isVoid {
		c.toNext(last)
	}
	if extra > 0 {
		reg := c.free
		c.reserve(extra)
		c.emitNil(reg, extra)
	}
}
