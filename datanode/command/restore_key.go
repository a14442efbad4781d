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

// CopyIn writes a key of another store over the key of that name in a namespace, or says why not. It acts as a client's RESTORE with REPLACE does:
// atomically, under the namespace's limits and durability, and visible to blocked clients, WATCH and tracking. But it copies rows instead of taking
// a dump, so the value needn't fit into memory. A key that from doesn't have is left alone.
func (e *Executor) CopyIn(ctx context.Context, namespace uint64, from datatype.Space, key []byte) (refused string) {
	row, ok := from.Row(key)
	if !ok {
		return ""
	}
	restore := *e.table.byName["restore"]
	restore.Unsent = func(*store.Tx, int, [][]byte) (keys, bytes int64) { return 0, int64(row.Bytes) + int64(len(row.Data)) }
	restore.Run = func(c *family.Ctx) {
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
				refused = cmp.Or(refusalText(out), "the namespace has changed meanwhile")
			}
		}
		again := refused != "" && i.s.conn.closing // a change of the view ends a session without a token
		i.s.deauthenticate(e.env.Clock())
		if !again || try == putBackTries {
			return refused
		}
	}
}
