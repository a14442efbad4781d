package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// CopyKeyFromStore copies a key from another store into a namespace, and replaces any key of that name. It returns the reason if
// the write is refused. It behaves like a client's RESTORE with REPLACE: it is atomic, obeys the namespace's limits and
// durability level, and is noticed by blocked clients, WATCH and CLIENT TRACKING. But it copies rows instead of a dump,
// so the value needn't fit into memory. If the other store doesn't have the key, nothing changes.
func (e *Executor) CopyKeyFromStore(ctx context.Context, namespace uint64, from datatype.Space, key []byte) (refused string) {
	row, ok := from.Row(key)
	if !ok {
		return ""
	}
	restore := *e.table.byName["restore"]
	restore.Unsent = func(*store.Tx, int, [][]byte) (keys, bytes int64) { return 0, int64(row.Bytes) + int64(len(row.Data)) }
	restore.Run = func(c *family.Ctx) {
		if err := c.MayStore(row.Type); err != nil {
			c.Fail(err)
			return
		}
		to := datatype.Space{Tx: c.Tx, DB: c.DB, Buf: new(datatype.Buffers), Events: c.Events, Longest: c.Longest}
		switch err := to.RestoreFrom(from, key, row); {
		case errors.Is(err, datatype.ErrSource):
			c.Out.Error("ERR " + err.Error())
		case err != nil:
			c.Fail(err)
		default:
			c.Out.OK()
		}
	}
	for try := 1; ; try++ {
		i := e.newInternalSession(ctx, from.DB.Index())
		i.s.fixedCommand = &restore
		if refused = i.enter(namespace); refused == "" {
			if out := i.run(words("RESTORE", key, []byte("0"), nil)); !bytes.Equal(out, []byte("+OK\r\n")) {
				refused = cmp.Or(refusalText(out), "the namespace changed during the operation")
			}
		}
		again := refused != "" && i.s.conn.closing // Retry if a new view has closed the session, which has no token to renew.
		i.s.deauthenticate(e.env.Clock())
		if !again || try == restoreAttemptsMax {
			return refused
		}
	}
}
