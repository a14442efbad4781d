package lua

// jumps is a linked list of jump instructions whose target is not known yet. Each jump's target field holds the
// position of the next jump. The list records its last element so that joining takes constant time; otherwise a source
// with a million "or" operators would take hours to compile.
type jumps struct{ first, last int }

var noJumps = jumps{-1, -1}

// block is a block of statements within a function.
type block struct {
	outer    *block
	breaks   jumps
	actives  int // number of variables in scope outside the block
	captured bool
	loop     bool
}

// builder is the state of a function while it is being compiled (FuncState in C Lua).
type builder struct {
	*Proto
	lexer    *lexer
	outer    *builder
	block    *block
	here     jumps // pending jumps to the next instruction
	label    int   // position of the last jump target; instructions must not be merged across it
	free     int   // the first free register
	actives  []int // variables in scope, as positions in locals
	indexes  map[Value]int
	indexesS map[string]int
}

func (b *builder) emit(op operation, a, x, c int) int {
	b.patchJumps(b.here, len(b.code), noRegister, len(b.code))
	b.here = noJumps
	b.lexer.chargeMemory(instructionCost)
	b.code = append(b.code, encode(op, a, x, c))
	b.lines = append(b.lines, int32(b.lexer.lastLine))
	return len(b.code) - 1
}

// fixLine changes the source line of the last instruction, for example to the line on which a call begins.
func (b *builder) fixLine(line int) { b.lines[len(b.lines)-1] = int32(line) }

// emitNil sets n registers to nil. It extends the previous instruction instead if that sets adjacent registers to nil.
func (b *builder) emitNil(from, n int) {
	to := from + n - 1
	if pc := len(b.code); pc > b.label && pc > 0 && b.code[pc-1].op() == opNil {
		last := &b.code[pc-1]
		if last.a() <= from && from <= last.b()+1 {
			last.setB(max(last.b(), to))
			return
		}
	}
	b.emit(opNil, from, to, 0)
}

// emitJump emits a jump whose target is set later. Pending jumps to this position are redirected to the same target.
func (b *builder) emitJump() jumps {
	here := b.here
	b.here = noJumps
	pc := b.emit(opJump, 0, 0, noJump)
	list := jumps{pc, pc}
	b.concatJumps(&list, here)
	return list
}

func (b *builder) emitTest(op operation, a, x, c int) jumps {
	b.emit(op, a, x, c)
	return b.emitJump()
}

func (b *builder) concatJumps(list *jumps, more jumps) {
	switch {
	case more.first < 0:
	case list.first < 0:
		*list = more
	default:
		b.code[list.last].setC(more.first)
		list.last = more.last
	}
}

func (b *builder) nextJump(pc int) int {
	if next := b.code[pc].c(); next != noJump {
		return next
	}
	return -1
}

// markJumpTarget records that the next instruction is a jump target, and returns its position.
func (b *builder) markJumpTarget() int {
	b.label = len(b.code)
	return b.label
}

// jumpControl returns the test instruction that controls a jump, or the jump itself if it is unconditional.
func (b *builder) jumpControl(pc int) *instruction {
	if pc > 0 && b.code[pc-1].op().isTest() {
		return &b.code[pc-1]
	}
	return &b.code[pc]
}

// patchJumps sets the targets of a jump list. Jumps that produce a value store it in register reg and go to valued; all
// others go to plain.
func (b *builder) patchJumps(list jumps, valued, reg, plain int) {
	for pc := list.first; pc >= 0; {
		next := b.nextJump(pc)
		if b.patchTestRegister(pc, reg) {
			b.code[pc].setC(valued)
		} else {
			b.code[pc].setC(plain)
		}
		pc = next
	}
}

// patchTestRegister sets the destination register of the test before a jump. It reports whether that test produces a value.
func (b *builder) patchTestRegister(pc, reg int) bool {
	test := b.jumpControl(pc)
	if test.op() != opTestSet {
		return false
	}
	if reg != noRegister && reg != test.b() {
		test.setA(reg)
	} else {
		*test = encode(opTest, test.b(), 0, test.c())
	}
	return true
}

// needsBool reports whether a jump of the list leaves no value, so that true or false must be loaded for it.
func (b *builder) needsBool(list jumps) bool {
	for pc := list.first; pc >= 0; pc = b.nextJump(pc) {
		if b.jumpControl(pc).op() != opTestSet {
			return true
		}
	}
	return false
}

func (b *builder) dropJumpValues(list jumps) {
	for pc := list.first; pc >= 0; pc = b.nextJump(pc) {
		b.patchTestRegister(pc, noRegister)
	}
}

func (b *builder) patchJumpsTo(list jumps, target int) {
	if target == len(b.code) {
		b.patchJumpsHere(list)
	} else {
		b.patchJumps(list, target, noRegister, target)
	}
}

func (b *builder) patchJumpsHere(list jumps) {
	b.markJumpTarget()
	b.concatJumps(&b.here, list)
}

// reserveRegisters allocates n registers.
func (b *builder) reserveRegisters(n int) {
	b.free += n
	if b.free > b.registers {
		if b.free >= registersMax {
			b.lexer.fail(b.lexer.token, "function or expression too complex")
		}
		b.registers = b.free
	}
}

func (b *builder) freeRegister(operand int) {
	if operand < constantB && operand >= len(b.actives) {
		b.free--
	}
}

// constant returns the index of a constant that isn't a string. As in C Lua, 0 and -0 share an entry, and the first one
// wins.
func (b *builder) constant(v Value) int {
	key := v
	if v.isNumber() && v.float() == 0 {
		key = number(0)
	}
	i, ok := b.indexes[key]
	if !ok {
		i = b.addConstant(v)
		b.indexes[key] = i
	}
	return i
}

func (b *builder) textConstant(text string) int {
	i, ok := b.indexesS[text]
	if !ok {
		v := b.lexer.intern(text)
		i = b.addConstant(v)
		b.indexesS[v.text()] = i
	}
	return i
}

func (b *builder) addConstant(v Value) int {
	b.lexer.chargeMemory(constantCost)
	b.constants = append(b.constants, v)
	return len(b.constants) - 1
}
