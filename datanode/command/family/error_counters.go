package family

import "strings"

// ErrorCodes is the number of error codes that have their own counters.
const ErrorCodes = len(errorCodes)

// ErrorCode returns the error code with index i.
func ErrorCode(i int) string { return errorCodes[i] }

// codeBytesMax exceeds the length of the longest error code.
const codeBytesMax = 32

// errorCodes lists the error codes, the first words of error replies, that have their own counters. The last entry
// stands for all other codes.
var errorCodes = [...]string{
	"ERR", "BUSY", "BUSYGROUP", "BUSYKEY", "DAMAGED", "EXECABORT", "INVALIDOBJ", "LIMIT", "LOADING", "MAYBE", "MISCONF", "NOAUTH", "NOGROUP", "NOPERM", "NOPROTO",
	"NOSCRIPT", "NSREADONLY", "NSSUSPENDED", "OOM", "READONLY", "STALEVIEW", "TRYAGAIN", "UNBLOCKED", "WRONGPASS", "WRONGTYPE", "other",
}

// note counts an error reply by its code. The executor later moves the counts to the namespace's counters.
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

// Errors returns the number of error replies per code since the last call of Forget, or nil if there were none.
func (r *Reply) Errors() *[ErrorCodes]uint32 {
	if !r.failed {
		return nil
	}
	return r.errors
}

// Erred reports whether an error reply was written since the last call of Erred.
func (r *Reply) Erred() bool {
	was := r.fresh
	r.fresh = false
	return was
}

// Forget resets the counts of error replies, for example after the replies were discarded.
func (r *Reply) Forget() {
	if r.failed {
		r.failed = false
		clear(r.errors[:])
	}
}

// RawReply writes one complete, already encoded reply. Unlike Raw, it counts the reply if it is an error.
func (r *Reply) RawReply(b []byte) {
	if len(b) > 0 && b[0] == '-' {
		r.note(string(b[1:min(len(b), codeBytesMax)]))
	}
	r.Raw(b)
}
