package family

import (
	"bytes"
	"slices"
	"strings"
)

// ErrorCodesMax bounds the number of error codes that have their own counters. It leaves room for more, because it must keep its value.
const ErrorCodesMax = 40

// ErrorCode returns the error code with index i, or "" if the index is unused.
func ErrorCode(i int) string {
	if i >= len(errorCodes) {
		return ""
	}
	return errorCodes[i]
}

// codeBytesMax exceeds the length of the longest error code.
const codeBytesMax = 32

// errorCodes lists the error codes, the first words of error replies, that have their own counters. The entry
// at otherCode stands for all other codes. Indexes are exported, so new codes are appended.
var errorCodes = [...]string{
	"ERR", "BUSY", "BUSYKEY", "DAMAGED", "EXECABORT", "INVALIDOBJ", "LIMIT", "LOADING", "MAYBE", "MISCONF", "NOAUTH", "NOPERM", "NOPROTO", "NOSCRIPT", "NSREADONLY", "NSSUSPENDED",
	"READONLY", "STALEVIEW", "TRYAGAIN", "WRONGPASS", "WRONGTYPE", "other", "BUSYGROUP", "NOGROUP", "OOM", "UNBLOCKED",
	"CROSSSLOT", "MOVED", "CLUSTERDOWN", "NOREPLICAS", "NOTBUSY", "RESYNC",
}

const otherCode = 21

const _ = uint(ErrorCodesMax - len(errorCodes)) // This fails to compile if there are too many codes.

// countError counts an error reply by its code. The executor later moves the counts to the namespace's counters.
func (r *Reply) countError(text string) {
	if r.errors == nil {
		r.errors = new([ErrorCodesMax]uint32)
	}
	code := text
	if end := strings.IndexAny(text, " \r"); end >= 0 {
		code = text[:end]
	}
	i := slices.Index(errorCodes[:], code)
	if i < 0 {
		i = otherCode
	}
	if code == "LIMIT" {
		r.refusal = Error(text)
	}
	r.errors[i]++
	r.failed, r.fresh = true, true
}

// ErrorCountsByCode returns the number of error replies per code since the last call of ResetErrorCounts, or nil if there were none.
func (r *Reply) ErrorCountsByCode() *[ErrorCodesMax]uint32 {
	if !r.failed {
		return nil
	}
	return r.errors
}

// TakeErrorFlag reports whether an error reply was written since the last call of TakeErrorFlag.
func (r *Reply) TakeErrorFlag() bool {
	was := r.fresh
	r.fresh = false
	return was
}

// TakeRefusal returns the error with which the server has refused a running command since the last call, or "". A refusal
// is a LIMIT error, an error of Ctx.CheckTypeSupported, or errNoRoomToCopy. Unlike a command's own error, such as WRONGTYPE, it
// fails the whole transaction or script.
func (r *Reply) TakeRefusal() Error {
	refusal := r.refusal
	if refusal != "" {
		r.refusal = ""
	}
	return refusal
}

// RewordLastError replaces the last reply with another error of the same code, if it is the error was.
func (r *Reply) RewordLastError(was, now Error) {
	if !r.ensureRoom(len(now)) {
		return
	}
	if rest, ok := bytes.CutSuffix(r.buf, []byte(was+"\r\n")); ok {
		r.buf = append(rest, now+"\r\n"...)
	}
}

// ResetErrorCounts resets the counts of error replies, for example after the replies were discarded.
func (r *Reply) ResetErrorCounts() {
	if r.failed {
		r.failed = false
		clear(r.errors[:])
	}
}

// RawReply writes one complete, already encoded reply. Unlike Raw, it counts the reply if it is an error.
func (r *Reply) RawReply(b []byte) {
	if len(b) > 0 && b[0] == '-' {
		r.countError(string(b[1:min(len(b), codeBytesMax)]))
	}
	r.Raw(b)
}
