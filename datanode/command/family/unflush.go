package family

import (
	"errors"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	errNotFlushed = Error("ERR there is no flush to undo: no flushed data is retained")
	errFlushGone  = Error("ERR no flush with this number can be undone: UNFLUSH LIST shows the flushes that can")
)

// unflushCommand implements UNFLUSH, which undoes a FLUSHDB or FLUSHALL. UNFLUSH LIST replies with an array for each
// flush that can be undone. The array has the flush's number, its time, the time until which its data is retained, and
// each database's number, key count and size. Without LIST, the command undoes one flush, and replies with that flush's
// array.
func unflushCommand(c *Ctx, w *dataCall) {
	if len(c.Args) == 2 && is(c.Args[1], "LIST") {
		list := w.Tx.UndoableFlushDBs()
		c.Out.Array(len(list))
		for i := range list {
			replyDetached(c, &list[i])
		}
		return
	}
	chosen, refusal := chooseFlush(w.Tx, c.Args)
	if refusal != "" {
		c.fail(refusal)
		return
	}
	switch err := w.Tx.AttachKeyspaces(chosen.Databases); {
	case errors.Is(err, store.ErrNotDetached): // An earlier command of the same transaction has already restored it.
		c.fail(errFlushGone)
	default:
		replyDetached(c, chosen)
	}
}

// chooseFlush returns the flush that a call of UNFLUSH names, or the newest one.
func chooseFlush(tx *store.Tx, args [][]byte) (*store.DetachedFlush, Error) {
	list := tx.UndoableFlushDBs()
	switch {
	case len(args) > 2:
		return nil, ErrSyntax
	case len(list) == 0:
		return nil, errNotFlushed
	case len(args) == 1:
		return &list[0], ""
	}
	number, ok := datatype.ParseInt(args[1])
	if !ok || number <= 0 {
		return nil, ErrNotInteger
	}
	for i := range list {
		if list[i].Flush == uint64(number) {
			return &list[i], ""
		}
	}
	return nil, errFlushGone
}

// unflushExchange returns the keys and bytes that UNFLUSH restores, minus those that the same databases hold now.
func unflushExchange(tx *store.Tx, args [][]byte) (keys, bytes int64, ok bool) {
	chosen, refusal := chooseFlush(tx, args)
	if refusal != "" {
		return 0, 0, false
	}
	for _, d := range chosen.Databases {
		now := tx.Counters(tx.DB(d.DB))
		keys, bytes = keys+d.Keys-now.Keys, bytes+d.Bytes-now.Bytes
	}
	return keys, bytes, true
}

func replyDetached(c *Ctx, a *store.DetachedFlush) {
	c.Out.Array(3 + len(a.Databases))
	c.Out.Int(int64(a.Flush))
	c.Out.Int(a.SinceMS)
	c.Out.Int(a.UntilMS)
	for _, d := range a.Databases {
		c.Out.Array(3)
		c.Out.Int(int64(d.DB))
		c.Out.Int(d.Keys)
		c.Out.Int(d.Bytes)
	}
}
