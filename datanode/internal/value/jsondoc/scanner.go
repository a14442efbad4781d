package jsondoc

import (
	"errors"
	"slices"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// The work of a command is counted in steps. A step is about the time that it takes to scan or copy one byte.
const (
	// StepsBase is the number of steps that every command may take.
	StepsBase = 64 << 20
	// StepsPerByte is the number of additional steps for each byte of the command's arguments and documents.
	StepsPerByte = 32
	// StepsMax is the number of steps that no command may exceed.
	StepsMax = 1 << 30
	// ValueSteps is the cost of visiting one value, in addition to its bytes.
	ValueSteps = 12
)

// ErrWork means that a command has used up its steps.
var ErrWork = errors.New("too much work")

// Abort is the value with which a Scanner panics when the command must end without a result. Like a store.Refusal, it
// spares the innermost loops a check after every call. Nothing may have been written at that point.
type Abort struct{ Err error }

// Catch calls f, and returns its error or that of an Abort.
func Catch(f func() error) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case Abort:
			err = r.Err
		default:
			panic(r)
		}
	}()
	return f()
}

// Memory is told about allocations before they are made. It refuses one by panicking.
type Memory interface{ ChargeWorking(bytes int) }

// Scanner reads and edits values in their stored form on behalf of one command, and counts the command's work. Its
// methods panic with an Abort when the steps are used up.
type Scanner struct {
	// Work may be nil. Otherwise it is charged for the steps. Reset clears it.
	Work *work.Budget

	memory        Memory
	left, allowed int
}

// Reset prepares the Scanner for a command.
func (s *Scanner) Reset(memory Memory) {
	*s = Scanner{memory: memory, left: StepsBase, allowed: StepsBase}
}

// GrantStepsForBytes grants the steps for n bytes of arguments or of a document.
func (s *Scanner) GrantStepsForBytes(n int) {
	more := min(n, (StepsMax-s.allowed)/StepsPerByte) * StepsPerByte
	s.left, s.allowed = s.left+more, s.allowed+more
}

// StepsSpent returns the steps that were counted since Reset.
func (s *Scanner) StepsSpent() int { return s.allowed - s.left }

// SpendSteps counts n steps.
func (s *Scanner) SpendSteps(n int) {
	s.Work.Spend(work.Compute(n))
	s.left -= n
	if s.left < 0 {
		panic(Abort{ErrWork})
	}
}

// ChargeWorking must be called before n bytes are allocated. Each byte also counts as a step.
func (s *Scanner) ChargeWorking(n int) {
	s.SpendSteps(n)
	s.memory.ChargeWorking(n)
}

// Grow returns list with room for n more elements, and charges any allocation to s.
func Grow[T any](s *Scanner, list []T, n int) []T {
	if n <= cap(list)-len(list) {
		return list
	}
	var element T
	size := max(len(list)+n, 2*cap(list))
	s.ChargeWorking(size * int(unsafe.Sizeof(element)))
	return append(slices.Grow([]T(nil), size), list...)
}

// Append appends the parts to dst.
func (s *Scanner) Append(dst []byte, parts ...[]byte) []byte {
	for _, part := range parts {
		s.SpendSteps(len(part))
		dst = append(Grow(s, dst, len(part)), part...)
	}
	return dst
}

// AppendByte appends c to dst.
func (s *Scanner) AppendByte(dst []byte, c byte) []byte { return append(Grow(s, dst, 1), c) }

// Compact is like the function Compact, and charges the memory that the text really needs.
func (s *Scanner) Compact(src []byte) (Value, error) { return s.compact(nil, src) }
