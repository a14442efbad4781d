package lua

import (
	"errors"
	"fmt"
	"strings"
)

var errHandling = errors.New("error in error handling")

// Error is a Lua error that the script didn't catch. A script can raise any value, but most errors are strings that
// begin with a source position.
type Error struct {
	Value  Value
	Source string // The chunk that raised the error, as named in Compile; "" if no Lua code was running.
	Line   int
}

func (e *Error) Error() string {
	if text, ok := ToString(e.Value); ok {
		return text
	}
	return fmt.Sprintf("(error object is a %s value)", e.Value.Kind())
}

const errorSteps = 200 // The cost of formatting and catching an error.

// catchableValue returns the value that pcall returns for an error, or false if pcall must not catch it.
func (s *State) catchableValue(err error) (Value, bool) {
	s.steps -= errorSteps
	if _, killed := errors.AsType[*Killed](err); killed || s.killed != nil {
		return Nil, false
	}
	if raised, ok := errors.AsType[*Error](err); ok {
		return raised.Value, true
	}
	return s.String(err.Error()), true
}

const (
	nameSize       = 60 // Size limit of a chunk name in run-time errors.
	syntaxNameSize = 80 // Size limit of a chunk name in syntax errors.
)

// chunkName formats a chunk's name for error messages. "=name" and "@name" lose their prefix, and any other name is
// shown as the beginning of the source. As in C Lua, the result is truncated to size, which includes a terminating zero
// byte.
func chunkName(name string, size int) string {
	if rest, ok := strings.CutPrefix(name, "="); ok {
		return rest[:min(len(rest), size-1)]
	}
	if rest, ok := strings.CutPrefix(name, "@"); ok {
		if most := size - len(" '...' ") - 1; len(rest) > most {
			return "..." + rest[len(rest)-most:]
		}
		return rest
	}
	most := size - len(` [string "..."] `) - 1
	line, _, cut := strings.Cut(name, "\n")
	if i := strings.IndexByte(line, '\r'); i >= 0 {
		line, cut = line[:i], true
	}
	if cut || len(line) > most {
		return `[string "` + line[:min(len(line), most)] + `..."]`
	}
	return `[string "` + line + `"]`
}

// positionPrefix returns the "source:line: " prefix for the function at a stack level, where 0 is the running function and 1 its
// caller. It returns "" for a Go function.
func (t *thread) positionPrefix(level int) string {
	f := t.frame
	for ; level > 0 && f.prev != nil; f = f.prev {
		level -= 1 + f.tails // Tail calls count as levels, but have no position.
	}
	if level < 0 {
		return ""
	}
	return f.position()
}

func (f *frame) position() string {
	if f.closure == nil {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", chunkName(f.closure.proto.source, nameSize), f.line())
}

// line returns the source line of the current instruction.
func (f *frame) line() int { return int(f.closure.proto.lines[max(f.pc-1, 0)]) }

// runtimeError returns a run-time error with the position of the function that runs.
func (t *thread) runtimeError(format string, args ...any) error {
	return &Error{Value: t.state.formatError(t.positionPrefix(0), format, args...)}
}

// formatError formats an error message with a position prefix. A script controls the size of some arguments, so the copies
// that formatting makes are charged to its memory first.
func (s *State) formatError(position, format string, args ...any) Value {
	const copies = 3
	for _, arg := range args {
		if text, ok := arg.(string); ok && s.ChargeAlloc(copies*len(text)) != nil {
			return Nil
		}
	}
	return s.String(position + fmt.Sprintf(format, args...))
}

// withPosition adds the position of the current instruction to an error from a table operation.
func (t *thread) withPosition(err error) error {
	if err == nil {
		return nil
	}
	for _, known := range [...]error{ErrReadonly, errNilIndex, errNaNIndex, errTableSize} {
		if errors.Is(err, known) {
			return t.runtimeError("%s", err)
		}
	}
	return err
}
