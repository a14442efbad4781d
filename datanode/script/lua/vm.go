package lua

// run is the interpreter loop. It executes the innermost frame and the frames that it calls, until a frame that was
// called from Go returns.
//
// The simple design would use one Go call per Lua call, and one method per opcode. That doesn't work here: a script may
// nest 20,000 calls, a coroutine must be able to yield in the middle of them, and a call through Go costs as much as
// ten instructions. So a call between Lua functions only switches the frame that the loop works on. Go's stack grows
// only with calls through Go (metamethods, pcall, coroutines, sort), which are limited to 200.
//
// The inner loop handles the common cases inline: numbers, and table fields that exist. A case that has finished its
// instruction continues the inner loop. A case that falls out of the switch takes the slow path in execute.
//
// Invariants:
//
//   - Every instruction costs one step. When s.steps is used up, check tests the budget and the stop flag, so
//     straight-line code is covered as well as loops. Operations whose time depends on their operands charge extra
//     steps themselves.
//   - No variable of the inner loop is live across a call of a Go function that isn't inlined. Otherwise the compiler
//     would spill all loop variables at every instruction, which makes the loop 50% slower. So calls leave the inner
//     loop: pc and steps are stored first, and everything is reloaded afterwards.
//   - An error leaves its frames in place, so that messages and handlers can find its position. The code that catches
//     it (pcall, resume, Run) unwinds them. Scripts can't catch a Killed.
//   - registers is the window of 256 values above the frame's base. As an array, it needs no bounds check for an 8-bit
//     index. The stack always has that many slots above a base.
//   - Numbers are stored with setNumber. Most registers hold numbers repeatedly, and storing no pointer avoids the
//     write barrier.
//   - The loop never writes to a Proto, because other states run it concurrently.
//
// The function is long because a jump table for one switch is the fastest dispatch in Go; a table of functions took
// twice as long.
func (t *thread) run() error {
	for {
		f, s := t.frame, t.state
		code, constants := f.closure.proto.code, f.closure.proto.constants
		registers := (*[window]Value)(t.stack[f.base:])
		pc, steps := f.pc, s.steps
		var i instruction
		for {
			i = code[pc]
			if steps--; steps < 0 {
				break
			}
			pc++
			a := &registers[uint8(i>>8)]
			switch i.op() {
			case opMove:
				*a = registers[uint8(i>>16)]
				continue
			case opConstant:
				*a = constants[i>>32]
				continue
			case opBool:
				*a = Bool(uint16(i>>16) != 0)
				pc += int(i >> 32)
				continue
			case opNil:
				for r := uint8(i >> 8); r <= uint8(i>>16); r++ {
					registers[r] = Nil
				}
				continue
			case opUpvalue:
				*a = *f.closure.upvalues[uint16(i>>16)].value
				continue
			case opSetUpvalue:
				*f.closure.upvalues[uint16(i>>16)].value = *a
				continue
			case opGlobal:
				if n := s.Globals.findStringByAddress(constants[i>>32]); n != nil && n.value.bits != tagNil {
					*a = n.value
					continue
				}
			case opField:
				if b := &registers[uint8(i>>16)]; b.bits == tagTable {
					if n := b.table().findStringByAddress(constants[i>>32]); n != nil && n.value.bits != tagNil {
						*a = n.value
						continue
					}
				}
			case opSetField:
				if a.bits == tagTable {
					h := a.table()
					if n := h.findStringByAddress(constants[uint16(i>>16)&^constantB]); n != nil && n.value.bits != tagNil && !h.readonly {
						n.value = *operandC(registers, constants, i)
						continue
					}
				}
			case opIndex:
				b, c := &registers[uint8(i>>16)], operandC(registers, constants, i)
				if b.bits == tagTable && c.bits > tagLast {
					array := b.table().array
					if k := int(c.float()); uint(k-1) < uint(len(array)) && float64(k) == c.float() && array[k-1].bits != tagNil {
						*a = array[k-1]
						continue
					}
				}
			case opSetIndex:
				key := operandB(registers, constants, i)
				if a.bits == tagTable && key.bits > tagLast {
					h := a.table()
					if k := int(key.float()); uint(k-1) < uint(len(h.array)) && float64(k) == key.float() && !h.readonly &&
						(h.meta == nil || h.array[k-1].bits != tagNil) {
						h.array[k-1] = *operandC(registers, constants, i)
						continue
					}
				}
			case opMethod:
				b, h := registers[uint8(i>>16)], s.strings
				if b.bits == tagTable {
					h = b.table()
				} else if b.bits != tagString {
					break
				}
				if n := h.findStringByAddress(*operandC(registers, constants, i)); n != nil && n.value.bits != tagNil {
					registers[uint8(i>>8)+1] = b
					*a = n.value
					continue
				}
			case opAdd:
				if b, c := operandB(registers, constants, i), operandC(registers, constants, i); b.bits > tagLast && c.bits > tagLast {
					a.setNumber(b.float() + c.float())
					continue
				}
			case opSub:
				if b, c := operandB(registers, constants, i), operandC(registers, constants, i); b.bits > tagLast && c.bits > tagLast {
					a.setNumber(b.float() - c.float())
					continue
				}
			case opMul:
				if b, c := operandB(registers, constants, i), operandC(registers, constants, i); b.bits > tagLast && c.bits > tagLast {
					a.setNumber(b.float() * c.float())
					continue
				}
			case opDiv:
				if b, c := operandB(registers, constants, i), operandC(registers, constants, i); b.bits > tagLast && c.bits > tagLast {
					a.setNumber(b.float() / c.float())
					continue
				}
			case opMod:
				if b, c := operandB(registers, constants, i), operandC(registers, constants, i); b.bits > tagLast && c.bits > tagLast {
					if r, ok := quickModulo(b.float(), c.float()); ok {
						a.setNumber(r)
						continue
					}
				}
			case opMinus:
				if b := &registers[uint8(i>>16)]; b.bits > tagLast {
					a.setNumber(-b.float())
					continue
				}
			case opNot:
				*a = Bool(!registers[uint8(i>>16)].IsTruthy())
				continue
			case opJump:
				pc = int(i >> 32)
				continue
			case opEqual:
				if b, c := operandB(registers, constants, i), operandC(registers, constants, i); b.bits > tagLast && c.bits > tagLast {
					if b.float() == c.float() == (uint8(i>>8) != 0) {
						pc = int(code[pc] >> 32)
					} else {
						pc++
					}
					continue
				}
			case opLess:
				if b, c := operandB(registers, constants, i), operandC(registers, constants, i); b.bits > tagLast && c.bits > tagLast {
					if b.float() < c.float() == (uint8(i>>8) != 0) {
						pc = int(code[pc] >> 32)
					} else {
						pc++
					}
					continue
				}
			case opLessEqual:
				if b, c := operandB(registers, constants, i), operandC(registers, constants, i); b.bits > tagLast && c.bits > tagLast {
					if b.float() <= c.float() == (uint8(i>>8) != 0) {
						pc = int(code[pc] >> 32)
					} else {
						pc++
					}
					continue
				}
			case opTest:
				if a.IsTruthy() == (i>>32 != 0) {
					pc = int(code[pc] >> 32)
				} else {
					pc++
				}
				continue
			case opTestSet:
				if b := &registers[uint8(i>>16)]; b.IsTruthy() == (i>>32 != 0) {
					*a = *b
					pc = int(code[pc] >> 32)
				} else {
					pc++
				}
				continue
			case opForLoop:
				limit, step := registers[uint8(i>>8)+1].float(), registers[uint8(i>>8)+2].float()
				x := a.float() + step
				if step > 0 && x <= limit || step <= 0 && limit <= x {
					a.setNumber(x)
					registers[uint8(i>>8)+3].setNumber(x)
					pc = int(i >> 32)
				}
				continue
			}
			break
		}
		f.pc, s.steps = pc, steps
		if steps < 0 {
			if err := s.checkLimits(); err != nil {
				return err
			}
			continue // Retry the same instruction.
		}
		var err error
		switch i.op() {
		case opCall:
			err = t.executeCall(f, i)
		case opReturn:
			entered := f.entered
			t.executeReturn(f, i)
			if entered {
				return nil
			}
		default:
			err = t.executeSlow(f, i)
		}
		if err != nil {
			return err
		}
	}
}

// operandB returns operand B of an instruction, a register or constant.
func operandB(registers *[window]Value, constants []Value, i instruction) *Value {
	if i&(constantB<<16) != 0 {
		return &constants[uint16(i>>16)&^constantB]
	}
	return &registers[uint8(i>>16)]
}

// operandC returns operand C.
func operandC(registers *[window]Value, constants []Value, i instruction) *Value {
	if i&(constantC<<32) != 0 {
		return &constants[i>>32&^constantC]
	}
	return &registers[uint8(i>>32)]
}
