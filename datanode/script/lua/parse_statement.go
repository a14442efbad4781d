package lua

// endsBlock reports whether a token ends a block.
func (t token) endsBlock() bool {
	switch t {
	case tokenElse, tokenElseif, tokenEnd, tokenEOF, tokenUntil:
		return true
	}
	return false
}

func (c *compiler) parseChunk() {
	c.enterNesting()
	for last := false; !last && !c.token.endsBlock(); {
		last = c.parseStatement()
		c.accept(';')
		c.free = len(c.actives)
	}
	c.leaveNesting()
}

func (c *compiler) parseBlock() {
	var bl block
	c.enterBlock(&bl, false)
	c.parseChunk()
	c.leaveBlock()
}

// parseStatement parses one statement, and reports whether it must be the last of its block.
func (c *compiler) parseStatement() (last bool) {
	line := c.lexer.line
	switch c.token {
	case tokenIf:
		c.ifStatement(line)
	case tokenWhile:
		c.whileStatement(line)
	case tokenDo:
		c.next()
		c.parseBlock()
		c.expectClosing(tokenEnd, tokenDo, line)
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

// parseCondition parses a condition, and returns the jumps that are taken when it is false.
func (c *compiler) parseCondition() jumps {
	e := c.parseExpression()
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
		otherwise := c.parseCondition()
		c.expect(tokenThen)
		c.parseBlock()
		if c.token != tokenElse && c.token != tokenElseif {
			c.concatJumps(&leave, otherwise)
			break
		}
		c.concatJumps(&leave, c.emitJump())
		c.patchJumpsHere(otherwise)
		if c.accept(tokenElse) {
			c.parseBlock()
			break
		}
	}
	c.patchJumpsHere(leave)
	c.expectClosing(tokenEnd, tokenIf, line)
}

func (c *compiler) whileStatement(line int) {
	c.next()
	start := c.markJumpTarget()
	exit := c.parseCondition()
	var bl block
	c.enterBlock(&bl, true)
	c.expect(tokenDo)
	c.parseBlock()
	c.patchJumpsTo(c.emitJump(), start)
	c.expectClosing(tokenEnd, tokenWhile, line)
	c.leaveBlock()
	c.patchJumpsHere(exit)
}

func (c *compiler) repeatStatement(line int) {
	start := c.markJumpTarget()
	var loop, inner block
	c.enterBlock(&loop, true)
	c.enterBlock(&inner, false)
	c.next()
	c.parseChunk()
	c.expectClosing(tokenUntil, tokenRepeat, line)
	again := c.parseCondition() // The body's local variables are still in scope.
	if !inner.captured {
		c.leaveBlock()
		c.patchJumpsTo(again, start)
	} else {
		c.breakStatement()
		c.patchJumpsHere(again)
		c.leaveBlock()
		c.patchJumpsTo(c.emitJump(), start)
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
	c.concatJumps(&bl.breaks, c.emitJump())
}

func (c *compiler) forStatement(line int) {
	var bl block
	c.enterBlock(&bl, true)
	c.next()
	name := c.expectName()
	switch c.token {
	case '=':
		c.parseNumericFor(name, line)
	case ',', tokenIn:
		c.parseGenericFor(name)
	default:
		c.fail(c.token, "'=' or 'in' expected")
	}
	c.expectClosing(tokenEnd, tokenFor, line)
	c.leaveBlock()
}

func (c *compiler) parseNumericFor(name string, line int) {
	base := c.free
	c.declareLocal("(for index)", 0)
	c.declareLocal("(for limit)", 1)
	c.declareLocal("(for step)", 2)
	c.declareLocal(name, 3)
	c.next()
	c.parseToNextRegister()
	c.expect(',')
	c.parseToNextRegister()
	if c.accept(',') {
		c.parseToNextRegister()
	} else {
		c.emit(opConstant, c.free, 0, c.constant(number(1)))
		c.reserveRegisters(1)
	}
	c.parseForBody(base, line, 1, true)
}

func (c *compiler) parseToNextRegister() {
	e := c.parseExpression()
	c.toNextRegister(&e)
}

func (c *compiler) parseGenericFor(name string) {
	base := c.free
	n := 0
	for _, hidden := range [...]string{"(for generator)", "(for state)", "(for control)", name} {
		c.declareLocal(hidden, n)
		n++
	}
	for c.accept(',') {
		c.declareLocal(c.expectName(), n)
		n++
	}
	c.expect(tokenIn)
	line := c.lexer.line
	count, last := c.parseExpressionList()
	c.adjustAssignment(3, count, &last)
	c.reserveRegisters(3)
	c.free -= 3 // The registers were reserved only to leave room for calling the generator.
	c.parseForBody(base, line, n-3, false)
}

func (c *compiler) parseForBody(base, line, names int, counting bool) {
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
	c.reserveRegisters(names)
	c.parseChunk()
	c.leaveBlock()
	c.patchJumpsHere(prepare)
	if counting {
		c.emit(opForLoop, base, 0, prepare.first+1)
		c.fixLine(line)
		return
	}
	c.emit(opForEach, base, 0, names)
	c.fixLine(line)
	c.patchJumpsTo(c.emitJump(), prepare.first+1)
}

func (c *compiler) functionStatement(line int) {
	c.next()
	name := c.resolveVariable(c.expectName())
	method := false
	for c.token == '.' || c.token == ':' {
		method = c.token == ':'
		c.parseField(&name)
		if method {
			break
		}
	}
	body := c.parseBody(method, line)
	c.store(&name, &body)
	c.fixLine(line)
}

func (c *compiler) localFunction() {
	c.declareLocal(c.expectName(), 0)
	v := newExpression(isLocal, c.free)
	c.reserveRegisters(1)
	c.activateLocals(1)
	body := c.parseBody(false, c.lexer.line)
	c.store(&v, &body)
	c.locals[c.actives[len(c.actives)-1]].start = len(c.code)
}

func (c *compiler) localStatement() {
	n := 0
	for {
		c.declareLocal(c.expectName(), n)
		n++
		if !c.accept(',') {
			break
		}
	}
	count, last := 0, newExpression(isVoid, 0)
	if c.accept('=') {
		count, last = c.parseExpressionList()
	}
	c.adjustAssignment(n, count, &last)
	c.activateLocals(n)
}

func (c *compiler) returnStatement() {
	c.next()
	first, n := 0, 0
	if !c.token.endsBlock() && c.token != ';' {
		count, e := c.parseExpressionList()
		switch {
		case e.isMulti():
			c.setResults(&e, -1)
			if e.kind == isCall && count == 1 {
				call := &c.code[e.info]
				*call = encode(opTailCall, call.a(), call.b(), 0)
			}
			first, n = len(c.actives), -1
		case count == 1:
			first, n = c.toAnyRegister(&e), 1
		default:
			c.toNextRegister(&e)
			first, n = len(c.actives), count
		}
	}
	c.emit(opReturn, first, n+1, 0)
}

func (c *compiler) expressionStatement() {
	e := c.parsePrimary()
	if e.kind == isCall {
		c.code[e.info].setC(1) // no results
		return
	}
	c.parseAssignment(&target{expression: e}, 1)
}

// target is a variable on the left side of an assignment.
type target struct {
	expression
	before *target
}

func (c *compiler) parseAssignment(t *target, n int) {
	if t.kind < isLocal || t.kind > isIndexed {
		c.fail(c.token, "syntax error")
	}
	if c.accept(',') {
		next := target{expression: c.parsePrimary(), before: t}
		if next.kind == isLocal {
			c.resolveConflict(t, next.info)
		}
		c.checkLimit(c.builder, n, nativeCallsMax-c.depth, "variables in assignment")
		c.parseAssignment(&next, n+1)
	} else {
		c.expect('=')
		count, e := c.parseExpressionList()
		if count == n {
			c.setOneResult(&e)
			c.store(&t.expression, &e)
			return
		}
		c.adjustAssignment(n, count, &e)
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
		c.reserveRegisters(1)
	}
}

// adjustAssignment gives n variables the values of count expressions, of which the last isn't in a register yet.
func (c *compiler) adjustAssignment(n, count int, last *expression) {
	extra := n - count
	if last.isMulti() {
		extra = max(extra+1, 0)
		c.setResults(last, extra)
		if extra > 1 {
			c.reserveRegisters(extra - 1)
		}
		return
	}
	if last.kind != isVoid {
		c.toNextRegister(last)
	}
	if extra > 0 {
		reg := c.free
		c.reserveRegisters(extra)
		c.emitNil(reg, extra)
	}
}
