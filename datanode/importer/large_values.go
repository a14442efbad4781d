package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
)

// A value or a transaction that is too large for one batch is sent in pieces. A value is sent as its first part,
// followed by commands that add the rest. A transaction is sent as separate commands. Readers may see a partial result,
// but no client can write in between, since the namespace is read-only during the import. The import's position counts
// pieces separately from whole values and transactions, so the import can resume in the middle of either.

// transactionBytes is the size of the largest transaction that is sent whole. This limit also keeps a batch below the
// node's maximum of 1,048,576 arguments.
const transactionBytes = 4 << 20

// encodedSize is about how many bytes commands take in a batch.
func encodedSize(commands []Command) (n int) {
	const wordOverhead = 8
	for _, c := range commands {
		n += (2 + len(c.Args)) * wordOverhead
		for _, a := range c.Args {
			n += len(a)
		}
	}
	return n
}

// addPiece adds piece i of a large value or transaction to a batch, unless the node already has that piece.
func (w *shardWriter) addPiece(ctx context.Context, i int, kind batchKind, add func(*batch)) error {
	if i < w.given.pieces {
		return nil
	}
	b, err := w.currentBatch(ctx, kind)
	if err != nil {
		return err
	}
	add(b)
	w.given.pieces++
	b.to = w.given
	return w.sendIfFull(ctx)
}

// applyInPieces sends the commands of a large transaction one by one, except for the last command, which it returns for
// the caller to send.
func (w *shardWriter) applyInPieces(ctx context.Context, kind batchKind, commands []Command) (rest []Command, err error) {
	if w.given.pieces > 0 && w.given.of != len(commands) {
		return nil, fmt.Errorf("%w: an earlier run stopped within a transaction of %d commands, which has %d commands in this run. Give the same --skip as before, or start over with --replace",
			errCommand, w.given.of, len(commands))
	}
	w.given.of = len(commands)
	last := max(len(commands)-1, 0)
	for i := range commands[:last] {
		if err := w.addPiece(ctx, i, kind, func(b *batch) { b.addCommand(&commands[i]) }); err != nil {
			return nil, err
		}
	}
	return commands[last:], nil
}

// parseIfLarge returns the parsed value if it is too large for one batch. ok is false otherwise.
func (v *Value) parseIfLarge() (d datatype.Dump, ok bool) {
	flavour := rdb.Redis
	if v.Valkey {
		flavour = rdb.Valkey
	}
	d, err := datatype.OpenValue(v.Form, v.Body, flavour)
	return d, err == nil && d.NeedsSplit()
}

// loadInPieces sends a large value. If the node rejects a piece, the whole key counts as rejected. If the key is then
// skipped, the pieces already written are deleted.
func (w *shardWriter) loadInPieces(ctx context.Context, kind batchKind, v *Value, d datatype.Dump) error {
	if err := w.flush(ctx); err != nil { // Flush first, so that any later rejection is about this value.
		return err
	}
	w.splitting = true
	err := w.sendPieces(ctx, kind, v, &d)
	w.splitting = false
	partial := false // The node has some pieces of a key that is skipped.
	if r, refused := errors.AsType[*Refusal](err); refused {
		if r = (&Refusal{Key: string(v.Key), Text: r.Text}); w.target.Refused == nil || !w.target.Refused(r) {
			return r
		}
		w.open, w.sent = nil, nil
		partial = parsePosition(w.stored).pieces > 0
		w.reportRejected(r)
		if err = w.reconnect(ctx, nil); w.target.Replace && !partial {
			w.prependKeyDeletion(v.DB, r)
		}
	} else if err == nil {
		w.target.Done.Keys++
	}
	if err != nil {
		return err
	}
	b, err := w.currentBatch(ctx, apply)
	if err != nil {
		return err
	}
	if partial {
		b.addCommand(deletion(v.DB, string(v.Key)))
		b.uncounted++
	}
	return w.finishItem(ctx, b)
}

// sendPieces sends the pieces of a value, and waits until the node has them.
func (w *shardWriter) sendPieces(ctx context.Context, kind batchKind, v *Value, d *datatype.Dump) error {
	n := 0
	next := func(kind batchKind, add func(*batch)) error {
		n++
		return w.addPiece(ctx, n-1, kind, func(b *batch) {
			add(b)
			b.uncounted++
		})
	}
	err := d.Split(v.Key, v.ExpireMS, func(form byte, body []byte) error {
		return next(kind, func(b *batch) { b.addValue(&Value{DB: v.DB, Key: v.Key, Form: form, Body: body}) })
	}, func(args [][]byte) error {
		return next(apply, func(b *batch) { b.addCommand(&Command{v.DB, args}) })
	})
	switch {
	case err != nil && n == 0: // the value is invalid
		return &Refusal{Text: err.Error()}
	case err != nil:
		return err
	}
	return w.flush(ctx)
}

// memoryRetriesMax is how often a batch is resent after the node ran out of client memory, before the batch is
// considered too large. A retry can succeed because other clients share that memory.
const memoryRetriesMax = 5

// oversizedItem returns the largest item of the oldest batch, if the reply means that the batch was too large for the node
// to read.
func (w *shardWriter) oversizedItem(reply ReplyError) (item int, ok bool) {
	noMemory := isReply(reply, codeMemory)
	if len(w.sent) == 0 || !noMemory && !isReply(reply, "ERR Protocol error") {
		return 0, false
	}
	b := w.sent[0]
	if noMemory && b.memoryRetries < memoryRetriesMax {
		b.memoryRetries++
		return 0, false
	}
	largest := batchBytes
	for i := range b.items {
		if size := b.itemEnd(i) - b.items[i].start; size > largest {
			item, largest, ok = i, size, true
		}
	}
	return item, ok
}
