package family

import "strings"

// ErrorCodes is how many codes of error replies are counted apart.
const ErrorCodes = len(errorCodes)

// ErrorCode returns the code with that number.
func ErrorCode(i int) string { return errorCodes[i] }

// codeBytesMax is more than the longest has.
const codeBytesMax = 32

// errorCodes are the first words of error replies that are counted apart; the last one is of all others.
var errorCodes = [...]string{
	"ERR", "BUSY", "BUSYKEY", "DAMAGED", "EXECABORT", "INVALIDOBJ", "LIMIT", "LOADING", "MAYBE", "MISCONF", "NOAUTH", "NOPERM", "NOPROTO", "NOSCRIPT", "NSREADONLY", "NSSUSPENDED",
	"READONLY", "STALEVIEW", "TRYAGAIN", "WRONGPASS", "WRONGTYPE", "other",
}

// note counts an error reply, until the namespace's counters take it over.
func (r *Reply) note(text string) {
	if r.errors == nil {
		r.errors = new([ErrorCodes]uint32)
	}
	code, i := text, 0
	if end := strings.IndexAny(text, " \r"); end >= 0 {
		code = text[:end]
	}
	for i < len(errorCodes)-1 && errorCodes[i] != code {
		i++
	}
	r.errors[i]++
	r.failed, r.fresh = true, true
}

// Errors returns how many errors were written of each code since Forget, nil for none.
func (r *Reply) Errors() *[ErrorCodes]uint32 {
	if !r.failed {
		return nil
	}
	return r.errors
}

// Erred reports whether an error was written since it was called last.
func (r *Reply) Erred() bool {
	was := r.fresh
	r.fresh = false
	return was
}

// Forget drops the count: the replies were taken back.
func (r *Reply) Forget() {
	if r.failed {
		r.failed = false
		clear(r.errors[:])
	}
}

// RawReply is Raw for one whole reply.
func (r *Reply) RawReply(b []byte) {
	if len(b) > 0 && b[0] == '-' {
		r.note(string(b[1:min(len(b), codeBytesMax)]))
	}
	r.Raw(b)
}
