// Package lostvalue writes back a value that a failover has lost. It acts as a client of the namespace, with WATCH, MULTI and
// RESTORE or DEL.
package lostvalue

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Session is a RESP2 session in the value's database.
type Session struct {
	// Call executes a command and returns its reply, which is valid until the next call.
	Call   func(name string, args ...[]byte) []byte
	Closed func() bool
	// Refusal converts an unexpected reply to an error.
	Refusal func(reply []byte) error
}

// Write makes one attempt to restore v. The callback changed reports whether the key was written since the failover. It is called
// after WATCH, so that either the callback or WATCH detects every newer write.
func (s Session) Write(v *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, error) {
	if out := s.Call("WATCH", v.GetKey()); !bytes.Equal(out, []byte("+OK\r\n")) {
		return 0, s.Refusal(out)
	}
	exists, same, err := s.compare(v)
	if err != nil {
		return 0, err
	}
	if same {
		return atollpb.PutBackResult_PUT_BACK_RESULT_SAME, nil
	}
	if !v.GetOverwrite() {
		was := v.GetChanged()
		if v.GetIfAbsent() {
			was = exists
		} else if !was {
			if was, err = changed(); err != nil {
				return 0, err
			}
		}
		if was {
			return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, nil
		}
	}
	out := s.Call("MULTI")
	switch {
	case bytes.HasPrefix(out, []byte("-")):
	case v.GetRemoved():
		out = s.Call("DEL", v.GetKey())
	default:
		out = s.Call("RESTORE", v.GetKey(), strconv.AppendInt(nil, v.GetExpireMs(), 10), v.GetDump(), []byte("REPLACE"), []byte("ABSTTL"))
	}
	if bytes.HasPrefix(out, []byte("-")) { // EXEC's error would not include the reason.
		return 0, s.Refusal(out)
	}
	out = s.Call("EXEC")
	if bytes.Equal(out, []byte("*-1\r\n")) { // A client has written the key since WATCH.
		return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, nil
	}
	out, executed := bytes.CutPrefix(out, []byte("*1\r\n"))
	if !executed || out[0] == '-' {
		return 0, s.Refusal(out)
	}
	return atollpb.PutBackResult_PUT_BACK_RESULT_DONE, nil
}

// compare reports whether the key exists, and whether it is as the lost write left it: with the same value
// and expiry time, or absent if that write deleted it. The error is that of a refused read, which says nothing about the key.
func (s Session) compare(v *atollpb.LostValue) (exists, same bool, err error) {
	out := s.Call("PEXPIRETIME", v.GetKey())
	if !bytes.HasPrefix(out, []byte(":")) {
		return false, false, s.Refusal(out)
	}
	if exists = !bytes.Equal(out, []byte(":-2\r\n")); v.GetRemoved() {
		return exists, !exists, nil
	}
	if !bytes.Equal(out, fmt.Appendf(nil, ":%d\r\n", cmp.Or(v.GetExpireMs(), -1))) {
		return exists, false, nil
	}
	out = s.Call("DUMP", v.GetKey())
	if s.Closed() { // Any other error, as for a value that is too large to dump, leaves the value as different.
		return false, false, s.Refusal(out)
	}
	_, dump, _ := bytes.Cut(out, []byte("\r\n"))
	return exists, bytes.Equal(bytes.TrimSuffix(dump, []byte("\r\n")), v.GetDump()), nil
}
