package command

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// putBackTries is how often a write is tried that an operator insists on, while clients write the key too.
const putBackTries = 10

// PutBack writes a lost write back on the primary, as a client of its namespace would: by WATCH, MULTI and RESTORE or DEL, under all limits, with the
// namespace's durability, and told to whoever waits for the key. changed says whether somebody has written the key since; it is asked once the key is
// watched, so that no write escapes both.
func (e *Executor) PutBack(ctx context.Context, v *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, string) {
	for range putBackTries {
		w := &lostWriteRestorer{internalSession: e.newInternalSession(ctx, int(v.GetDb())), v: v}
		result, refused, again := w.write(changed)
		w.s.deauthenticate(e.env.Clock()) // and watches nothing more
		if !again {
			return result, refused
		}
	}
	return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, ""
}

// lostWriteRestorer writes one value back, in a session of its own.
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
	if w.same() {
		return atollpb.PutBackResult_PUT_BACK_RESULT_SAME, "", false
	}
	if !w.v.GetOverwrite() {
		was, err := w.v.GetChanged(), error(nil)
		if w.v.GetIfAbsent() {
			was = !w.absent()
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
		if out := w.run(cmd); bytes.HasPrefix(out, []byte("-")) { // EXEC wouldn't say why
			return w.refused(out)
		}
	}
	out := w.run(words("EXEC"))
	if bytes.Equal(out, []byte("*-1\r\n")) { // somebody has written the key just now
		return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, "", w.v.GetOverwrite()
	}
	if done, ok := bytes.CutPrefix(out, []byte("*1\r\n")); ok && done[0] != '-' {
		return atollpb.PutBackResult_PUT_BACK_RESULT_DONE, "", false
	} else if ok {
		out = done
	}
	return w.refused(out)
}

// refused is an error reply. A change of the view ends a session that no token has let in: then it is done again.
func (w *lostWriteRestorer) refused(out []byte) (atollpb.PutBackResult, string, bool) {
	return atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED, strings.TrimPrefix(refusalText(out), execAborted), w.s.conn.closing
}

func (w *lostWriteRestorer) absent() bool {
	return bytes.Equal(w.run(words("EXISTS", w.v.GetKey())), []byte(":0\r\n"))
}

// same reports whether the cluster has what was lost.
func (w *lostWriteRestorer) same() bool {
	if w.v.GetRemoved() {
		return w.absent()
	}
	expires := cmp.Or(w.v.GetExpireMs(), -1)
	if !bytes.Equal(w.run(words("PEXPIRETIME", w.v.GetKey())), fmt.Appendf(nil, ":%d\r\n", expires)) {
		return false
	}
	_, dump, _ := bytes.Cut(w.run(words("DUMP", w.v.GetKey())), []byte("\r\n"))
	return bytes.Equal(bytes.TrimSuffix(dump, []byte("\r\n")), w.v.GetDump())
}
