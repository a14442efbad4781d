package lua

import "fmt"

// The limits on a function's source are the same as in C Lua.
const (
	localsMax   = 200
	capturesMax = 60
	listFlush   = 50 // Values of a table constructor that are stored by one instruction.
)

// Compile compiles a source into a function that any number of states may run. The name appears in messages:
// "@user_script" as user_script, "=name" as name, and any other as [string "..."]. Errors have the same text as in C
// Lua.
//
// The compiler makes a single pass and emits instructions directly, without a syntax tree. Its time and memory are
// proportional to the source's length for any input, and the nesting depth is limited.
func Compile(source, name string) (*Proto, error) { return compile(source, name, 0, nil) }

// CompileCharged is like Compile, but calls charge for the bytes that it allocates, in steps of a few kilobytes. If
// charge fails, its error is returned unchanged.
func CompileCharged(source, name string, charge func(bytes int) error) (*Proto, error) {
	return compile(source, name, 0, func(_, bytes int) error { return charge(bytes) })
}

// The compiler's memory cost per item in bytes, including spare slice capacity and map entries.
const (
	instructionCost = 24
	constantCost    = 96
	variableCost    = 64 // per local variable or upvalue
	textCost        = 96 // per distinct name or string, in addition to its bytes
	sourceCopies    = 2  // a string is decoded into a buffer and copied, and may be as long as the source
)

// compile implements Compile, and is also used by running scripts. depth is the number of nesting levels already in
// use. charge, if not nil, is called with the tokens read and the bytes allocated.
func compile(source, name string, depth int, charge func(tokens, bytes int) error) (p *Proto, err error) {
	defer func() {
		if r := recover(); r != nil {
			failed, ok := r.(syntaxError)
			if !ok {
				panic(r)
			}
			p, err = nil, failed.err
		}
	}()
	l := &lexer{source: source, line: 1, lastLine: 1, name: name, constants: map[string]Value{}, charge: charge}
	c := &compiler{lexer: l, depth: depth, visible: map[string]int{}}
	l.chargeMemory(sourceCopies * len(source))
	c.openFunction(0)
	c.vararg = true
	c.next()
	c.parseChunk()
	c.check(tokenEOF)
	return c.closeFunction(), nil
}

// compiler parses statements and expressions, and emits instructions through its builder.
type compiler struct {
	*lexer
	*builder
	depth   int            // of nesting
	visible map[string]int // how many variables of each name are in scope, in all functions
}

func (c *compiler) openFunction(line int) {
	c.chargeMemory(protoBytes)
	c.builder = &builder{
		Proto: &Proto{source: c.name, line: line, registers: 2},
		lexer: c.lexer, outer: c.builder, here: noJumps, label: -1,
		indexes: map[Value]int{}, indexesS: map[string]int{},
	}
}

func (c *compiler) closeFunction() *Proto {
	c.removeLocals(0)
	c.emit(opReturn, 0, 1, 0)
	p := c.Proto
	c.builder = c.outer
	return p
}

func (c *compiler) enterNesting() {
	if c.depth++; c.depth > nativeCallsMax {
		c.fail(0, "chunk has too many syntax levels")
	}
}

func (c *compiler) leaveNesting() { c.depth-- }

// checkLimit raises a syntax error if a function exceeds a limit.
func (c *compiler) checkLimit(b *builder, n, most int, what string) {
	if n <= most {
		return
	}
	if b.line == 0 {
		c.fail(0, "main function has more than %d %s", most, what)
	}
	c.fail(0, "function at line %d has more than %d %s", b.line, most, what)
}

func (c *compiler) accept(t token) bool {
	if c.token != t {
		return false
	}
	c.next()
	return true
}

func (c *compiler) check(t token) {
	if c.token != t {
		c.fail(c.token, "'%s' expected", t)
	}
}

func (c *compiler) expect(t token) {
	c.check(t)
	c.next()
}

// expectClosing consumes the closing token of a construct that was opened on the given line.
func (c *compiler) expectClosing(closing, opening token, line int) {
	if c.accept(closing) {
		return
	}
	if line == c.lexer.line {
		c.check(closing)
	}
	c.fail(c.token, "'%s' expected (to close '%s' at line %d)", closing, opening, line)
}

func (c *compiler) expectName() string {
	c.check(tokenName)
	name := c.text
	c.next()
	return name
}

// declareLocal adds a variable that comes into scope with activate.
func (c *compiler) declareLocal(name string, waiting int) {
	c.checkLimit(c.builder, len(c.actives)+waiting+1, localsMax, "local variables")
	c.chargeMemory(variableCost)
	c.locals = append(c.locals, local{name: name})
}

// activateLocals brings the last n declared variables into scope.
func (c *compiler) activateLocals(n int) { c.activateRange(len(c.locals)-n, len(c.locals)) }

func (c *compiler) activateRange(from, to int) {
	for i := from; i < to; i++ {
		c.locals[i].start = len(c.code)
		c.actives = append(c.actives, i)
		c.visible[c.locals[i].name]++
	}
}

func (c *compiler) removeLocals(to int) {
	for len(c.actives) > to {
		last := &c.locals[c.actives[len(c.actives)-1]]
		last.end = len(c.code)
		c.visible[last.name]--
		c.actives = c.actives[:len(c.actives)-1]
	}
}

func (c *compiler) enterBlock(bl *block, loop bool) {
	*bl = block{outer: c.block, breaks: noJumps, actives: len(c.actives), loop: loop}
	c.block = bl
}

func (c *compiler) leaveBlock() {
	bl := c.block
	c.block = bl.outer
	c.removeLocals(bl.actives)
	if bl.captured {
		c.emit(opClose, bl.actives, 0, 0)
	}
	c.free = len(c.actives)
	c.patchJumpsHere(bl.breaks)
}

// resolveVariable resolves a name in the current scope.
func (c *compiler) resolveVariable(name string) expression {
	if c.visible[name] > 0 {
		if k, i := c.findVariable(c.builder, name, true); k != isGlobal {
			return newExpression(k, i)
		}
	}
	return newExpression(isGlobal, c.textConstant(name))
}

func (c *compiler) findVariable(b *builder, name string, own bool) (kind, int) {
	if b == nil {
		return isGlobal, 0
	}
	for i := len(b.actives) - 1; i >= 0; i-- {
		if b.locals[b.actives[i]].name == name {
			if !own {
				bl := b.block
				for bl != nil && bl.actives > i {
					bl = bl.outer
				}
				if bl != nil {
					bl.captured = true
				}
			}
			return isLocal, i
		}
	}
	// Enclosing functions don't advance while this one is compiled, so a name that was resolved once stays valid.
	for i := range b.captures {
		if b.captures[i].name == name {
			return isCaptured, i
		}
	}
	k, i := c.findVariable(b.outer, name, false)
	if k == isGlobal {
		return k, i
	}
	c.checkLimit(b, len(b.captures)+1, capturesMax, "upvalues")
	c.chargeMemory(variableCost)
	b.captures = append(b.captures, capture{name: name, local: k == isLocal, index: i})
	return isCaptured, len(b.captures) - 1
}

// parseBody parses a function's parameters and body.
func (c *compiler) parseBody(method bool, line int) expression {
	c.openFunction(line)
	if method {
		c.declareLocal("self", 0)
		c.activateLocals(1)
	}
	c.expect('(')
	c.parseParameters()
	c.expect(')')
	c.parseChunk()
	c.expectClosing(tokenEnd, tokenFunction, line)
	p := c.closeFunction()
	c.functions = append(c.functions, p)
	return newExpression(isMovable, c.emit(opFunction, 0, 0, len(c.functions)-1))
}

func (c *compiler) parseParameters() {
	n := 0
	if c.token != ')' {
		for {
			if c.accept(tokenDots) {
				c.vararg, c.needsArg = true, true
				c.declareLocal("arg", n)
				n++
				break
			}
			if c.token != tokenName {
				c.fail(c.token, "<name> or '...' expected")
			}
			c.declareLocal(c.expectName(), n)
			n++
			if !c.accept(',') {
				break
			}
		}
	}
	c.activateLocals(n)
	c.params = len(c.actives)
	if c.vararg {
		c.params--
	}
	c.reserveRegisters(len(c.actives))
}

// String describes a compiled function for debugging.
func (p *Proto) String() string { return fmt.Sprintf("%s:%d", chunkName(p.source, nameSize), p.line) }
