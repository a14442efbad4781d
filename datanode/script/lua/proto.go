package lua

// Proto is a compiled function. It never changes, so any number of states may run it at the same time.
type Proto struct {
	code      []instruction
	constants []Value
	functions []*Proto
	lines     []int32 // of each instruction
	captures  []capture
	locals    []local // in the order of their declaration, for error messages
	source    string  // the name of the chunk
	line      int     // where the function begins; 0 for a chunk
	params    int
	registers int

	// A function that a script compiled at run time belongs to that script's state, and counts against its memory
	// limit.
	loaded   int // Its size in bytes without nested functions and constants; 0 for a shared function.
	mark     uint32
	vararg   bool
	needsArg bool // A vararg function that doesn't use "..." gets the table "arg".
}

// Size returns the approximate size of the function in bytes, including nested functions.
func (p *Proto) Size() int {
	size := p.ownSize()
	for _, c := range p.constants {
		if c.bits == tagString {
			size += strHead + int(c.str().len)
		}
	}
	for _, f := range p.functions {
		size += f.Size()
	}
	return size
}

// ownSize is like Size, but excludes nested functions and the contents of string constants.
func (p *Proto) ownSize() int {
	size := protoBytes + 8*cap(p.code) + 4*cap(p.lines) + valueBytes*cap(p.constants) + 8*cap(p.functions) + 32*cap(p.locals) + 32*cap(p.captures)
	for i := range p.locals {
		size += len(p.locals[i].name)
	}
	return size
}

// chargeToState makes the function count against the memory limit of the state that compiled it. Its string constants count
// separately, because they may outlive the function.
func (p *Proto) chargeToState() {
	p.loaded = p.ownSize()
	for _, c := range p.constants {
		if c.bits == tagString {
			c.str().shared = 0
		}
	}
	for _, f := range p.functions {
		f.chargeToState()
	}
}

const protoBytes = 256

// capture describes an upvalue: a variable of an enclosing function that a closure uses.
type capture struct {
	name  string
	local bool // a register of the enclosing function; otherwise one of that function's own captures
	index int
}

type local struct {
	name       string
	start, end int // the range of instructions in which the variable is in scope
}

// instruction has the opcode in bits 0 to 7, register A in bits 8 to 15, operand B in bits 16 to 31 and operand C in
// bits 32 to 63. Depending on the opcode, an operand is a plain number, a register, or (if its highest bit is set) the
// index of a constant.
type instruction uint64

const (
	constantB     = 1 << 15
	constantC     = 1 << 31
	constantsMaxB = constantB - 1
	noJump        = 1<<32 - 1 // in operand C: the end of a list of jumps
	registersMax  = 250       // of one function
	noRegister    = 255
)

func encode(op operation, a, b, c int) instruction {
	return instruction(op) | instruction(uint8(a))<<8 | instruction(uint16(b))<<16 | instruction(uint32(c))<<32
}

func (i instruction) op() operation { return operation(i) }
func (i instruction) a() int        { return int(uint8(i >> 8)) }
func (i instruction) b() int        { return int(uint16(i >> 16)) }
func (i instruction) c() int        { return int(i >> 32) }

func (i *instruction) setA(a int) { *i = *i&^(0xff<<8) | instruction(uint8(a))<<8 }
func (i *instruction) setB(b int) { *i = *i&^(0xffff<<16) | instruction(uint16(b))<<16 }
func (i *instruction) setC(c int) { *i = *i&(1<<32-1) | instruction(uint32(c))<<32 }

type operation uint8

// In the comments R is a register, K a constant, RK either, and U a captured variable.
const (
	opMove       operation = iota // R[A] = R[B]
	opConstant                    // R[A] = K[C]
	opBool                        // R[A] = B != 0; skip the next instruction if C != 0
	opNil                         // R[A..B] = nil
	opUpvalue                     // R[A] = U[B]
	opGlobal                      // R[A] = globals[K[C]]
	opIndex                       // R[A] = R[B][RK[C]]
	opField                       // R[A] = R[B][K[C]], a string
	opSetGlobal                   // globals[K[C]] = R[A]
	opSetUpvalue                  // U[B] = R[A]
	opSetIndex                    // R[A][RK[B]] = RK[C]
	opSetField                    // R[A][K[B]] = RK[C], a string
	opTable                       // R[A] = {}, with room for B values and C fields
	opMethod                      // R[A+1] = R[B]; R[A] = R[B][RK[C]]
	opAdd                         // R[A] = RK[B] + RK[C], and so on
	opSub
	opMul
	opDiv
	opMod
	opPow
	opMinus        // R[A] = -R[B]
	opNot          // R[A] = not R[B]
	opLen          // R[A] = #R[B]
	opConcat       // R[A] = R[B] .. ... .. R[C]
	opJump         // go to C
	opEqual        // skip the next instruction, a jump, unless (RK[B] == RK[C]) == (A != 0)
	opLess         // the same with <
	opLessEqual    // the same with <=
	opTest         // skip the next instruction, a jump, unless R[A] is true == (C != 0)
	opTestSet      // skip it unless R[B] is true == (C != 0); otherwise R[A] = R[B]
	opCall         // R[A..A+C-2] = R[A](R[A+1..A+B-1]); C = 0: all results; B = 0: arguments up to the top
	opTailCall     // return R[A](R[A+1..A+B-1])
	opReturn       // return R[A..A+B-2]; B = 0: up to the top
	opForLoop      // R[A] += R[A+2]; while that is within R[A+1]: R[A+3] = R[A], go to C
	opForPrepare   // check the three numbers of a loop; R[A] -= R[A+2]; go to C
	opForEach      // R[A+3..A+2+C] = R[A](R[A+1], R[A+2]); skip the next instruction, a jump back, when the first is nil
	opList         // R[A][C+i] = R[A+i] for i from 1 to B-1; B = 0: up to the top
	opClose        // close the upvalues of R[A] and above
	opFunction     // R[A] = a closure of function C
	opVararg       // R[A..A+B-2] = ...; B = 0: all, up to a new top
	operationCount = iota
)

// isTest reports whether the operation is a test, which decides whether the following jump is taken.
func (o operation) isTest() bool { return o >= opEqual && o <= opTestSet }

// setsA reports whether the operation writes register A.
func (o operation) setsA() bool {
	switch o {
	case opSetGlobal, opSetUpvalue, opSetIndex, opSetField, opJump, opEqual, opLess, opLessEqual, opReturn, opForEach, opList, opClose:
		return false
	}
	return true
}
