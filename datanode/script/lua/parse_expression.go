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

func (t token) binary() binary {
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

func (c *compiler) expression() expression {
	e, _ := c.subexpression(0)
	return e
}

// subexpression parses an expression whose operators bind more tightly than limit. It also returns the operator that
// follows.
func (c *compiler) subexpression(limit int) (expression, binary) {
	c.enter()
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
		e, _ = c.subexpression(unaryPriority)
		c.prefix(unary, &e)
	} else {
		e = c.simple()
	}
	op := c.token.binary()
	for op != binaryNone && priorities[op].left > limit {
		c.next()
		c.infix(op, &e)
		right, next := c.subexpression(priorities[op].right)
		c.postfix(op, &e, &right)
		op = next
	}
	c.leave()
	return e, op
}

// expressions parses an expression list. It loads all expressions but the last into registers, and returns the count
// and the last expression.
func (c *compiler) expressions() (count int, last expression) {
	last = c.expression()
	for count = 1; c.accept(','); count++ {
		c.toNext(&last)
		last = c.expression()
	}
	return count, last
}

func (c *compiler) simple() expression {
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
		return c.constructor()
	case tokenFunction:
		c.next()
		return c.body(false, c.lexer.line)
	default:
		return c.primary()
	}
	c.next()
	return e
}

// primary parses a variable or parenthesized expression, with any indexing and calls that follow.
func (c *compiler) primary() expression {
	var e expression
	line := c.lexer.line
	switch c.token {
	case '(':
		c.next()
		e = c.expression()
		c.match(')', '(', line)
		c.load(&e)
	case tokenName:
		e = c.variable(c.nameToken())
	default:
		c.fail(c.token, "unexpected symbol")
	}
	for {
		switch c.token {
		case '.':
			c.field(&e)
		case '[':
			c.toAny(&e)
			key := c.bracketed()
			c.index(&e, &key)
		case ':':
			c.next()
			key := newExpression(isConstant, c.textConstant(c.nameToken()))
			c.method(&e, &key)
			c.arguments(&e)
		case '(', tokenString, '{':
			c.toNext(&e)
			c.arguments(&e)
		default:
			return e
		}
	}
}

// field reads ".name" or ":name".
func (c *compiler) field(e *expression) {
	c.toAny(e)
	c.next()
	key := newExpression(isConstant, c.textConstant(c.nameToken()))
	c.index(e, &key)
}

func (c *compiler) bracketed() expression {
	c.next()
	key := c.expression()
	c.toValue(&key)
	c.expect(']')
	return key
}

// arguments parses the arguments of a call and emits the call. The function is already in a register, and a method's
// receiver in the next one.
func (c *compiler) arguments(f *expression) {
	line := c.lexer.line
	args := newExpression(isVoid, 0)
	switch c.token {
	case '(':
		if line != c.lastLine {
			c.fail(c.token, "ambiguous syntax (function call x new statement)")
		}
		c.next()
		if c.token != ')' {
			_, args = c.expressions()
			if args.isMulti() {
				c.setResults(&args, -1)
			}
		}
		c.match(')', '(', line)
	case '{':
		args = c.constructor()
	case tokenString:
		args = newExpression(isConstant, c.textConstant(c.text))
		c.next()
	default:
		c.fail(c.token, "function arguments expected")
	}
	base, n := f.info, -1
	if !args.isMulti() {
		if args.kind != isVoid {
			c.toNext(&args)
		}
		n = c.free - base - 1
	}
	*f = newExpression(isCall, c.emit(opCall, base, n+1, 2))
	c.fixLine(line)
	c.free = base + 1
}

// constructor parses a table constructor.
func (c *compiler) constructor() expression {
	line := c.lexer.line
	pc := c.emit(opTable, 0, 0, 0)
	t := newExpression(isMovable, pc)
	c.toNext(&t)
	c.expect('{')
	item := newExpression(isVoid, 0)
	values, fields, waiting := 0, 0, 0
	for c.token != '}' {
		if item.kind != isVoid {
			c.toNext(&item)
			item.kind = isVoid
			if waiting == listFlush {
				c.emitList(t.info, values, waiting)
				waiting = 0
			}
		}
		if c.token == '[' || c.token == tokenName && c.peek() == '=' {
			c.recordField(t.info)
			fields++
		} else {
			item = c.expression()
			values++
			waiting++
		}
		if !c.accept(',') && !c.accept(';') {
			break
		}
	}
	c.match('}', '{', line)
	switch {
	case waiting == 0:
	case item.isMulti():
		c.setResults(&item, -1)
		c.emitList(t.info, values, -1)
		values--
	default:
		if item.kind != isVoid {
			c.toNext(&item)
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

func (c *compiler) recordField(table int) {
	free := c.free
	var key expression
	if c.token == tokenName {
		key = newExpression(isConstant, c.textConstant(c.nameToken()))
	} else {
		key = c.bracketed()
	}
	c.expect('=')
	k := c.toOperand(&key)
	value := c.expression()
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
