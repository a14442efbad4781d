package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// restoreAttemptsMax limits the attempts to restore a key. An attempt is repeated in two cases: a new view has closed
// the restoring session, or a client has written the key meanwhile and the operator asked to overwrite such writes.
const restoreAttemptsMax = 10

// RestoreLostWrite restores, on the primary, a write that a failover has lost. It acts as a client of the namespace, with WATCH,
// MULTI and RESTORE or DEL, so limits and durability apply and blocked clients are served. The callback changed reports
// whether the key was written since the failover. RestoreLostWrite calls it after WATCH, so that either the callback or WATCH
// detects every newer write.
func (e *Executor) RestoreLostWrite(ctx context.Context, v *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, string) {
	for try := 1; ; try++ {
		w := &lostWriteRestorer{internalSession: e.newInternalSession(ctx, int(v.GetDb())), v: v}
		result, refused, again := w.write(changed)
		w.s.deauthenticate(e.env.Clock()) // This also ends the WATCH.
		if !again || try == restoreAttemptsMax {
			return result, refused
		}
	}
}

// lostWriteRestorer restores one lost value through an internal session.
type lostWriteRestorer struct {
	internalSession
	v *atollpb.LostValue
}

func (w *lostWriteRestorer) write(changed func() (bool, error)) (result atollpb.PutBackResult, refused string, again bool) {
	if refused := w.enter(w.v.GetNamespaceId()); refused != "" {
		return atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED, refused, false
	}
	if out := w.run(words("WATCH", w.v.GetKey())); !bytes.Equal(out, []byte("+OK\r\n")) {
		return w.refused(out)
	}
	exists, same, err := w.compare()
	if err != nil {
		return w.refused([]byte(err.Error()))
	}
	if same {
		return atollpb.PutBackResult_PUT_BACK_RESULT_SAME, "", false
	}
	if !w.v.GetOverwrite() {
		was := w.v.GetChanged()
		if w.v.GetIfAbsent() {
			was = exists
		} else if !was {
			was, err = changed()
		}
		switch {
		case err != nil:
			return atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED, err.Error(), false
		case was:
			return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, "", false
		}
	}
	restore := words("DEL", w.v.GetKey())
	if !w.v.GetRemoved() {
		restore = words("RESTORE", w.v.GetKey(), strconv.AppendInt(nil, w.v.GetExpireMs(), 10), w.v.GetDump(), []byte("REPLACE"), []byte("ABSTTL"))
	}
	for _, cmd := range [][][]byte{words("MULTI"), restore} {
		if out := w.run(cmd); bytes.HasPrefix(out, []byte("-")) { // EXEC's error would not include the reason.
			return w.refused(out)
		}
	}
	out := w.run(words("EXEC"))
	if bytes.Equal(out, []byte("*-1\r\n")) { // A client has written the key since WATCH.
		return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, "", w.v.GetOverwrite()
	}
	if done, ok := bytes.CutPrefix(out, []byte("*1\r\n")); ok && done[0] != '-' {
		return atollpb.PutBackResult_PUT_BACK_RESULT_DONE, "", false
	} else if ok {
		out = done
	}
	return w.refused(out)
}

// refused converts an error reply into the results of the write method. The last result asks for a retry if the session
// was closed. Every new view closes the session, because it has no token to renew.
func (w *lostWriteRestorer) refused(out []byte) (atollpb.PutBackResult, string, bool) {
	reason := cmp.Or(strings.TrimPrefix(refusalText(out), execAborted), "the namespace changed during the operation")
	return atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED, reason, w.s.conn.closing
}

// compare reports whether the key exists, and whether it is as the lost write left it: with the same value and expiry
// time, or absent if that write deleted it. The error is that of a refused read, which says nothing about the key.
func (w *lostWriteRestorer) compare() (exists, same bool, err error) {
	out := w.run(words("PEXPIRETIME", w.v.GetKey()))
	if !bytes.HasPrefix(out, []byte(":")) {
		return false, false, errors.New(refusalText(out))
	}
	if exists = !bytes.Equal(out, []byte(":-2\r\n")); w.v.GetRemoved() {
		return exists, !exists, nil
	}
	if !bytes.Equal(out, fmt.Appendf(nil, ":%d\r\n", cmp.Or(w.v.GetExpireMs(), -1))) {
		return exists, false, nil
	}
	out = w.run(words("DUMP", w.v.GetKey()))
	if w.s.conn.closing { // Any other error, as for a value that is too large to dump, leaves the value as different.
		return false, false, errors.New(refusalText(out))
	}
	_, dump, _ := bytes.Cut(out, []byte("\r\n"))
	return exists, bytes.Equal(bytes.TrimSuffix(dump, []byte("\r\n")), w.v.GetDump()), nil
}
