package lua

// This file finds variable names for error messages, as C Lua does: it scans the code up to the failed instruction for
// the last instruction that wrote the register in question.

// instruction returns the current instruction.
func (t *thread) instruction() instruction {
	f := t.frame
	if f.closure == nil {
		return 0
	}
	return f.closure.proto.code[f.pc-1]
}

// localName returns the name of the local variable in register reg at instruction pc, or "".
func (p *Proto) localName(reg, pc int) string {
	for i := range p.locals {
		l := &p.locals[i]
		if l.start > pc {
			break
		}
		if pc < l.end {
			if reg == 0 {
				return l.name
			}
			reg--
		}
	}
	return ""
}

// lastWriter returns the position of the instruction before pc that gave a register its value, or -1.
func (p *Proto) lastWriter(reg, pc int) int {
	last := -1
	for at := 0; at < pc; at++ {
		i := p.code[at]
		a := i.a()
		if i.op().setsA() && a == reg {
			last = at
		}
		switch i.op() {
		case opNil:
			if a <= reg && reg <= i.b() {
				last = at
			}
		case opMethod:
			if reg == a+1 {
				last = at
			}
		case opForEach:
			if reg >= a+2 {
				last = at
			}
		case opCall, opTailCall:
			if reg >= a {
				last = at
			}
		case opJump, opForLoop, opForPrepare:
			if to := i.c(); at < to && to <= pc {
				at = to - 1 // Skipped instructions don't count.
			}
		}
	}
	return last
}

// describeRegister says what the value in a register is: its kind (local, global, field, upvalue, method) and name, or "".
func (f *frame) describeRegister(reg, pc int) (kind, name string) {
	p := f.closure.proto
	if name := p.localName(reg, pc); name != "" {
		return "local", name
	}
	at := p.lastWriter(reg, pc)
	if at < 0 {
		return "", ""
	}
	switch i := p.code[at]; i.op() {
	case opGlobal:
		return "global", p.constants[i.c()].text()
	case opMove:
		if i.b() < i.a() {
			return f.describeRegister(i.b(), pc)
		}
	case opField:
		return "field", p.constants[i.c()].text()
	case opIndex:
		return "field", p.constantName(i.c())
	case opUpvalue:
		return "upvalue", p.captures[i.b()].name
	case opMethod:
		return "method", p.constantName(i.c())
	}
	return "", ""
}

func (p *Proto) constantName(c int) string {
	if c >= constantC {
		if text, ok := p.constants[c-constantC].AsString(); ok {
			return text
		}
	}
	return "?"
}

// calledName returns the name by which a frame's function was called.
func (t *thread) calledName(f *frame) (kind, name string) {
	caller := f.prev
	if f.tails > 0 || caller == nil || caller.closure == nil {
		return "", ""
	}
	i := caller.closure.proto.code[caller.pc-1]
	switch i.op() {
	case opCall, opTailCall, opForEach:
		t.state.steps -= caller.pc >> 2
		return caller.describeRegister(i.a(), caller.pc-1)
	}
	return "", ""
}

// operandError returns the type error for an operand in register reg, or in no register if reg is negative.
func (t *thread) operandError(what string, v Value, reg int) error {
	if f := t.frame; f.closure != nil && reg >= 0 {
		t.state.steps -= f.pc >> 2 // a script that makes errors in a loop pays for the search
		if kind, name := f.describeRegister(reg, f.pc-1); kind != "" {
			return t.runtimeError("attempt to %s %s '%s' (a %s value)", what, kind, name, v.Kind())
		}
	}
	return t.runtimeError("attempt to %s a %s value", what, v.Kind())
}

func (t *thread) indexError(v Value, named bool) error {
	reg := -1
	if named {
		switch i := t.instruction(); i.op() {
		case opIndex, opField, opMethod:
			reg = i.b()
		case opSetIndex, opSetField:
			reg = i.a()
		}
	}
	return t.operandError("index", v, reg)
}

func (t *thread) arithmeticError(x, y Value) error {
	i := t.instruction()
	reg := i.b()
	if _, ok := t.state.toNumber(x); ok {
		x, reg = y, i.c()
	}
	if reg >= constantB {
		reg = -1
	}
	return t.operandError("perform arithmetic on", x, reg)
}

// concatError returns the type error for the value at a stack index, or for the next value if that one can be
// concatenated.
func (t *thread) concatError(at int) error {
	if v := t.stack[at]; v.bits == tagString || v.isNumber() {
		at++
	}
	return t.operandError("concatenate", t.stack[at], at-t.frame.base)
}

func (t *thread) compareError(x, y Value) error {
	a, b := x.Kind().String(), y.Kind().String()
	if a == b {
		return t.runtimeError("attempt to compare two %s values", a)
	}
	return t.runtimeError("attempt to compare %s with %s", a, b)
}
