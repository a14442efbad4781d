package lua

import (
	"errors"
	"fmt"
	"strings"
)

var errHandling = errors.New("error in error handling")

// Error is a Lua error that no pcall of the script has caught. Any value can be raised; most are texts that begin with a position.
type Error struct {
	Value  Value
	Source string // name of the chunk in which it was raised, as given to Compile; "" where Lua code called nothing
	Line   int
}

func (e *Error) Error() string {
	if text, ok := ToString(e.Value); ok {
		return text
	}
	return fmt.Sprintf("(error object is a %s value)", e.Value.Kind())
}

const errorSteps = 200 // The cost of formatting and catching an error.

// caught returns the value that pcall returns for an error, or false if pcall must not catch it.
func (s *State) caught(err error) (Value, bool) {
	s.steps -= errorSteps
	var killed *Killed
	if s.killed != nil || errors.As(err, &killed) {
		return Nil, false
	}
	var raised *Error
	if errors.As(err, &raised) {
		return raised.Value, true
	}
	return s.String(err.Error()), true
}

const (
	nameSize       = 60 // in run-time errors
	syntaxNameSize = 80 // in those of the compiler
)

// chunkName is the name of a chunk as error messages show it: "=name" and "@name" without their mark, any other as the beginning
// of its text. C Lua cuts it at a size, which counts a zero byte.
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

// where returns the position of the function that runs, or of one that called it, as the beginning of a message. A Go function has
// none.
func (t *thread) where(level int) string {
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

// fault returns a run-time error with the position of the function that runs.
func (t *thread) fault(format string, args ...any) error {
	return &Error{Value: t.state.message(t.where(0), format, args...)}
}

// message formats the text of an error behind its position. Scripts choose some of the arguments, so the copies that formatting makes are counted first.
func (s *State) message(position, format string, args ...any) Value {
	const copies = 3
	for _, arg := range args {
		if text, ok := arg.(string); ok && s.Alloc(copies*len(text)) != nil {
			return Nil
		}
	}
	return s.String(position + fmt.Sprintf(format, args...))
}

// located adds the position of the current instruction to an error from a table operation.
func (t *thread) located(err error) error {
	if err == nil {
		return nil
	}
	for _, known := range [...]error{ErrReadonly, errNilIndex, errNaNIndex, errTableSize} {
		if errors.Is(err, known) {
			return t.fault("%s", err)
		}
	}
	return err
}
