package lua

// binary is a binary operator; binaryNone is none.
type binary int

const (
	binaryAdd binary = iota // The arithmetic operators are in the same order as their opcodes.
	binarySub
	binaryMul
	binaryDiv
	binaryMod
	binaryPow
	binaryConcat
	binaryNotEqual
	binaryEqual
	binaryLess
	binaryLessEqual
	binaryGreater
	binaryGreaterEqual
	binaryAnd
	binaryOr
	binaryNone
)

// priorities holds the left and right precedence of each binary operator. ".." and "^" are right-associative.
var priorities = [binaryNone]struct{ left, right int }{
	{6, 6}, {6, 6}, {7, 7}, {7, 7}, {7, 7}, {10, 9}, {5, 4}, {3, 3}, {3, 3}, {3, 3}, {3, 3}, {3, 3}, {3, 3}, {2, 2}, {1, 1},
}

const unaryPriority = 8

func (t token) binaryOperator() binary {
	switch t {
	case '+':
		return binaryAdd
	case '-':
		return binarySub
	case '*':
		return binaryMul
	case '/':
		return binaryDiv
	case '%':
		return binaryMod
	case '^':
		return binaryPow
	case tokenConcat:
		return binaryConcat
	case tokenNotEqual:
		return binaryNotEqual
	case tokenEqual:
		return binaryEqual
	case '<':
		return binaryLess
	case tokenLessEqual:
		return binaryLessEqual
	case '>':
		return binaryGreater
	case tokenGreaterEqual:
		return binaryGreaterEqual
	case tokenAnd:
		return binaryAnd
	case tokenOr:
		return binaryOr
	}
	return binaryNone
}

func (c *compiler) parseExpression() expression {
	e, _ := c.parseSubexpression(0)
	return e
}

// parseSubexpression parses an expression whose operators bind more tightly than limit. It also returns the operator that
// follows.
func (c *compiler) parseSubexpression(limit int) (expression, binary) {
	c.enterNesting()
	var e expression
	unary := opMove
	switch c.token {
	case tokenNot:
		unary = opNot
	case '-':
		unary = opMinus
	case '#':
		unary = opLen
	}
	if unary != opMove {
		c.next()
		e, _ = c.parseSubexpression(unaryPriority)
		c.emitUnary(unary, &e)
	} else {
		e = c.parseSimple()
	}
	op := c.token.binaryOperator()
	for op != binaryNone && priorities[op].left > limit {
		c.next()
		c.beginBinary(op, &e)
		right, next := c.parseSubexpression(priorities[op].right)
		c.finishBinary(op, &e, &right)
		op = next
	}
	c.leaveNesting()
	return e, op
}

// parseExpressionList parses an expression list. It loads all expressions but the last into registers, and returns the count
// and the last expression.
func (c *compiler) parseExpressionList() (count int, last expression) {
	last = c.parseExpression()
	for count = 1; c.accept(','); count++ {
		c.toNextRegister(&last)
		last = c.parseExpression()
	}
	return count, last
}

func (c *compiler) parseSimple() expression {
	var e expression
	switch c.token {
	case tokenNumber:
		e = newExpression(isNumeral, 0)
		e.number = c.number
	case tokenString:
		e = newExpression(isConstant, c.textConstant(c.text))
	case tokenNil:
		e = newExpression(isNil, 0)
	case tokenTrue:
		e = newExpression(isTrue, 0)
	case tokenFalse:
		e = newExpression(isFalse, 0)
	case tokenDots:
		if !c.vararg {
			c.fail(c.token, "cannot use '...' outside a vararg function")
		}
		c.needsArg = false
		e = newExpression(isVararg, c.emit(opVararg, 0, 1, 0))
	case '{':
		return c.parseTableConstructor()
	case tokenFunction:
		c.next()
		return c.parseBody(false, c.lexer.line)
	default:
		return c.parsePrimary()
	}
	c.next()
	return e
}

// parsePrimary parses a variable or parenthesized expression, with any indexing and calls that follow.
func (c *compiler) parsePrimary() expression {
	var e expression
	line := c.lexer.line
	switch c.token {
	case '(':
		c.next()
		e = c.parseExpression()
		c.expectClosing(')', '(', line)
		c.loadVariable(&e)
	case tokenName:
		e = c.resolveVariable(c.expectName())
	default:
		c.fail(c.token, "unexpected symbol")
	}
	for {
		switch c.token {
		case '.':
			c.parseField(&e)
		case '[':
			c.toAnyRegister(&e)
			key := c.parseIndex()
			c.makeIndexed(&e, &key)
		case ':':
			c.next()
			key := newExpression(isConstant, c.textConstant(c.expectName()))
			c.emitSelf(&e, &key)
			c.parseArguments(&e)
		case '(', tokenString, '{':
			c.toNextRegister(&e)
			c.parseArguments(&e)
		default:
			return e
		}
	}
}

// parseField reads ".name" or ":name".
func (c *compiler) parseField(e *expression) {
	c.toAnyRegister(e)
	c.next()
	key := newExpression(isConstant, c.textConstant(c.expectName()))
	c.makeIndexed(e, &key)
}

func (c *compiler) parseIndex() expression {
	c.next()
	key := c.parseExpression()
	c.toValue(&key)
	c.expect(']')
	return key
}

// parseArguments parses the arguments of a call and emits the call. The function is already in a register, and a method's
// receiver in the next one.
func (c *compiler) parseArguments(f *expression) {
	line := c.lexer.line
	args := newExpression(isVoid, 0)
	switch c.token {
	case '(':
		if line != c.lastLine {
			c.fail(c.token, "ambiguous syntax (function call x new statement)")
		}
		c.next()
		if c.token != ')' {
			_, args = c.parseExpressionList()
			if args.isMulti() {
				c.setResults(&args, -1)
			}
		}
		c.expectClosing(')', '(', line)
	case '{':
		args = c.parseTableConstructor()
	case tokenString:
		args = newExpression(isConstant, c.textConstant(c.text))
		c.next()
	default:
		c.fail(c.token, "function arguments expected")
	}
	base, n := f.info, -1
	if !args.isMulti() {
		if args.kind != isVoid {
			c.toNextRegister(&args)
		}
		n = c.free - base - 1
	}
	*f = newExpression(isCall, c.emit(opCall, base, n+1, 2))
	c.fixLine(line)
	c.free = base + 1
}

// parseTableConstructor parses a table constructor.
func (c *compiler) parseTableConstructor() expression {
	line := c.lexer.line
	pc := c.emit(opTable, 0, 0, 0)
	t := newExpression(isMovable, pc)
	c.toNextRegister(&t)
	c.expect('{')
	item := newExpression(isVoid, 0)
	values, fields, waiting := 0, 0, 0
	for c.token != '}' {
		if item.kind != isVoid {
			c.toNextRegister(&item)
			item.kind = isVoid
			if waiting == listFlush {
				c.emitList(t.info, values, waiting)
				waiting = 0
			}
		}
		if c.token == '[' || c.token == tokenName && c.peek() == '=' {
			c.parseRecordField(t.info)
			fields++
		} else {
			item = c.parseExpression()
			values++
			waiting++
		}
		if !c.accept(',') && !c.accept(';') {
			break
		}
	}
	c.expectClosing('}', '{', line)
	switch {
	case waiting == 0:
	case item.isMulti():
		c.setResults(&item, -1)
		c.emitList(t.info, values, -1)
		values--
	default:
		if item.kind != isVoid {
			c.toNextRegister(&item)
		}
		c.emitList(t.info, values, waiting)
	}
	c.code[pc].setB(min(roundSize(values), 1<<16-1))
	c.code[pc].setC(roundSize(fields))
	return t
}

// emitList emits an instruction that stores the pending list values from registers in the table. The last value gets
// the index to.
func (c *compiler) emitList(table, to, waiting int) {
	c.emit(opList, table, waiting+1, (to-1)/listFlush*listFlush)
	c.free = table + 1
}

func (c *compiler) parseRecordField(table int) {
	free := c.free
	var key expression
	if c.token == tokenName {
		key = newExpression(isConstant, c.textConstant(c.expectName()))
	} else {
		key = c.parseIndex()
	}
	c.expect('=')
	k := c.toOperand(&key)
	value := c.parseExpression()
	c.emitStore(table, k, c.toOperand(&value))
	c.free = free
}

// roundSize rounds n up to four significant bits, as C Lua's NEWTABLE instruction does. The size must match C Lua's,
// because the array's size affects the length of a table with holes.
func roundSize(n int) int {
	shift := 0
	for n >= 16 {
		n = (n + 1) >> 1
		shift++
	}
	return n << shift
}
