package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// refusalOf converts the error reply to an internal session's command. A closed session may have no reply.
func refusalOf(reply []byte) error {
	reason := cmp.Or(strings.TrimPrefix(refusalText(reply), execAborted), "the namespace changed during the operation")
	tooLarge := strings.TrimPrefix(ErrorText(store.ErrTooLarge), "ERR ") // EXECABORT omits the code ERR.
	return &job.Refusal{
		Reason:  reason,
		KeyOnly: strings.HasPrefix(reason, "LIMIT ") || strings.HasPrefix(strings.TrimPrefix(reason, "ERR "), tooLarge),
	}
}

// RestoreLostWrite restores, on the primary, a write that a failover has lost. It acts as a client of the namespace, with
// WATCH, MULTI and RESTORE or DEL, so limits and durability apply and blocked clients are served. The callback changed
// reports whether the key was written since the failover. It is called after WATCH, so that either the callback or WATCH
// detects every newer write. An error comes with the result PUT_BACK_RESULT_REFUSED, and is a *job.Refusal unless it is
// that of the callback.
func (e *Executor) RestoreLostWrite(ctx context.Context, v *atollpb.LostValue, changed func() (bool, error)) (result atollpb.PutBackResult, err error) {
	err = e.withInternalSession(ctx, v.GetNamespaceId(), int(v.GetDb()), func(i *internalSession) (again bool, err error) {
		result, err = i.writeLostValue(v, changed)
		return result == atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED && v.GetOverwrite(), err
	})
	if err != nil {
		return atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED, err
	}
	return result, nil
}

// CopyKeyFromStore copies a key from another store into a namespace, and replaces any key of that name. It behaves like a
// client's RESTORE with REPLACE: it is atomic, obeys the namespace's limits and durability level, and is noticed by blocked
// clients, WATCH and CLIENT TRACKING. But it copies rows instead of a dump, so the value needn't fit into memory. If the
// other store doesn't have the key, nothing changes. The error is a *job.Refusal.
func (e *Executor) CopyKeyFromStore(ctx context.Context, namespace uint64, from datatype.Space, key []byte) error {
	row, ok := from.Row(key)
	if !ok {
		return nil
	}
	restore := *e.table.byName["restore"]
	restore.Unsent = func(*store.Tx, int, [][]byte) (keys, bytes int64) { return 0, int64(row.Bytes) + int64(len(row.Data)) }
	restore.Run = func(c *family.Ctx) {
		if err := c.CheckTypeSupported(row.Type); err != nil {
			c.Fail(err)
			return
		}
		to := datatype.Space{Tx: c.Tx, DB: c.DB, Buf: new(datatype.Buffers), Events: c.Events, Longest: c.Longest, AllSlots: c.AllSlots}
		switch err := to.RestoreFrom(from, key, row); {
		case errors.Is(err, datatype.ErrSource):
			c.Out.Error("ERR " + err.Error())
		case err != nil:
			c.Fail(err)
		default:
			c.Out.OK()
		}
	}
	return e.withInternalSession(ctx, namespace, from.DB.Index(), func(i *internalSession) (again bool, err error) {
		i.s.fixedCommand = &restore
		if out := i.run(words("RESTORE", key, []byte("0"), nil)); !bytes.Equal(out, []byte("+OK\r\n")) {
			return false, refusalOf(out)
		}
		return false, nil
	})
}

// writeLostValue makes one attempt to restore v. The callback changed reports whether the key was written since the failover. It is called
// after WATCH, so that either the callback or WATCH detects every newer write.
func (i *internalSession) writeLostValue(v *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, error) {
	if out := i.run(words("WATCH", v.GetKey())); !bytes.Equal(out, []byte("+OK\r\n")) {
		return 0, refusalOf(out)
	}
	exists, same, err := i.compareLostValue(v)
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
			was, err = changed()
			if err != nil {
				return 0, err
			}
		}
		if was {
			return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, nil
		}
	}
	out := i.run(words("MULTI"))
	switch {
	case bytes.HasPrefix(out, []byte("-")):
	case v.GetRemoved():
		out = i.run(words("DEL", v.GetKey()))
	default:
		out = i.run(words("RESTORE", v.GetKey(), strconv.AppendInt(nil, v.GetExpireMs(), 10), v.GetDump(), []byte("REPLACE"), []byte("ABSTTL")))
	}
	if bytes.HasPrefix(out, []byte("-")) { // EXEC's error would not include the reason.
		return 0, refusalOf(out)
	}
	out = i.run(words("EXEC"))
	if bytes.Equal(out, []byte("*-1\r\n")) { // A client has written the key since WATCH.
		return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, nil
	}
	out, executed := bytes.CutPrefix(out, []byte("*1\r\n"))
	if !executed || out[0] == '-' {
		return 0, refusalOf(out)
	}
	return atollpb.PutBackResult_PUT_BACK_RESULT_DONE, nil
}

// compareLostValue reports whether the key exists, and whether it is as the lost write left it: with the same value
// and expiry time, or absent if that write deleted it. The error is that of a refused read, which says nothing about the key.
func (i *internalSession) compareLostValue(v *atollpb.LostValue) (exists, same bool, err error) {
	out := i.run(words("PEXPIRETIME", v.GetKey()))
	if !bytes.HasPrefix(out, []byte(":")) {
		return false, false, refusalOf(out)
	}
	exists = !bytes.Equal(out, []byte(":-2\r\n"))
	if v.GetRemoved() {
		return exists, !exists, nil
	}
	if !bytes.Equal(out, fmt.Appendf(nil, ":%d\r\n", cmp.Or(v.GetExpireMs(), -1))) {
		return exists, false, nil
	}
	out = i.run(words("DUMP", v.GetKey()))
	if i.s.conn.closing { // Any other error, as for a value that is too large to dump, leaves the value as different.
		return false, false, refusalOf(out)
	}
	_, dump, _ := bytes.Cut(out, []byte("\r\n"))
	return exists, bytes.Equal(bytes.TrimSuffix(dump, []byte("\r\n")), v.GetDump()), nil
}
