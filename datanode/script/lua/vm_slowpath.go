package lua

// executeSlow is the slow path of the interpreter loop. It executes an instruction for operands of any type, except for
// opCall and opReturn. The frame's pc already points to the next instruction.
func (t *thread) executeSlow(f *frame, i instruction) error {
	a, b := &t.stack[f.base+i.a()], &t.stack[f.base+int(uint8(i>>16))]
	constants := f.closure.proto.constants
	var v Value
	var err error
	switch i.op() {
	case opTailCall:
		return t.executeCall(f, i)
	case opGlobal:
		v, err = t.index(t.state.Globals.Value(), constants[i.c()])
	case opSetGlobal:
		return t.setIndex(t.state.Globals.Value(), constants[i.c()], *a)
	case opField:
		v, err = t.index(*b, constants[i.c()])
	case opIndex:
		v, err = t.index(*b, t.operand(f, i.c(), constantC))
	case opSetField, opSetIndex:
		return t.setIndex(*a, t.operand(f, i.b(), constantB), t.operand(f, i.c(), constantC))
	case opTable:
		v = t.state.NewTable(i.b(), i.c()).Value()
	case opMethod:
		object := *b
		if v, err = t.index(object, t.operand(f, i.c(), constantC)); err == nil {
			t.stack[f.base+i.a()+1] = object
		}
	case opAdd, opSub, opMul, opDiv, opMod, opPow:
		v, err = t.arithmetic(i.op(), t.operand(f, i.b(), constantB), t.operand(f, i.c(), constantC))
	case opMinus:
		v, err = t.arithmetic(opMinus, *b, *b)
	case opLen:
		v, err = t.length(*b)
	case opConcat:
		v, err = t.concat(f.base+i.b(), f.base+i.c())
	case opEqual, opLess, opLessEqual:
		holds, err := t.compare(i.op(), t.operand(f, i.b(), constantB), t.operand(f, i.c(), constantC))
		if err != nil {
			return err
		}
		f.branch(holds == (i.a() != 0))
		return nil
	case opForPrepare:
		if err := t.prepareNumericFor(a, &t.stack[f.base+i.a()+1], &t.stack[f.base+i.a()+2]); err != nil {
			return err
		}
		f.pc = i.c()
		return nil
	case opForEach:
		return t.stepGenericFor(f, i.a(), i.c())
	case opList:
		return t.storeList(f, i)
	case opClose:
		t.closeUpvalues(f.base + i.a())
		return nil
	case opFunction:
		v = t.newClosure(f, f.closure.proto.functions[i.c()])
	case opVararg:
		return t.loadVarargs(f, i)
	}
	if err != nil {
		return err
	}
	t.stack[f.base+i.a()] = v // Not through a: the stack may have been reallocated.
	return nil
}

// operand returns the value of an operand: a constant if the bit constant is set in it, and otherwise a register.
func (t *thread) operand(f *frame, operand, constant int) Value {
	if operand&constant != 0 {
		return f.closure.proto.constants[operand&^constant]
	}
	return t.stack[f.base+operand]
}

// branch takes or skips the jump that follows a test instruction.
func (f *frame) branch(taken bool) {
	if taken {
		f.pc = f.closure.proto.code[f.pc].c()
	} else {
		f.pc++
	}
}
