package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/redcon"
)

// batchKind is what a batch holds, and how it is to be executed.
type batchKind uint8

const (
	loadRedis batchKind = iota
	loadValkey
	apply
	applyLenient // Commands that may fail, because they may have failed at the source too.
	applyCounted // Like applyLenient, after the failing commands have been found and counted.
)

// batch is a sequence of values or commands that the node applies atomically. It advances the import from one position
// to another.
type batch struct {
	kind      batchKind
	from      string
	to        position
	body      []byte // the RESP-encoded arguments of all items
	words     int    // number of arguments in body
	items     []item // values or commands
	uncounted int    // The items that don't count as imported: pieces of a value, and failed commands.
	whole     *batch // The original batch, saved while shortened versions are sent to find the failing commands.
	reason    string // In a batch that deletes the key of a rejected value, the node's error for that value.

	memoryRetries int
}

// item locates one value or command in a batch's body.
type item struct{ start, words int }

func (b *batch) add(words int, write func(body []byte) []byte) {
	b.items = append(b.items, item{len(b.body), words})
	b.body = write(b.body)
	b.words += words
}

func (b *batch) addValue(v *Value) {
	b.add(4, func(body []byte) []byte {
		body = appendNumber(body, int64(v.DB))
		body = redcon.AppendBulk(body, v.Key)
		body = appendNumber(body, v.ExpireMS)
		// The form and the body make up one bulk string.
		body = strconv.AppendInt(append(body, '$'), int64(1+len(v.Body)), 10)
		body = append(body, '\r', '\n', v.Form)
		return append(append(body, v.Body...), '\r', '\n')
	})
}

func (b *batch) addCommand(c *Command) {
	b.add(2+len(c.Args), func(body []byte) []byte {
		body = appendNumber(body, int64(c.DB))
		body = appendNumber(body, int64(len(c.Args)))
		for _, a := range c.Args {
			body = redcon.AppendBulk(body, a)
		}
		return body
	})
}

func appendNumber(b []byte, n int64) []byte {
	var digits [20]byte
	return redcon.AppendBulk(b, strconv.AppendInt(digits[:0], n, 10))
}

// commandPrefix returns the start of the IMPORT command, which precedes the body.
func (b *batch) commandPrefix(name string, replace bool) []byte {
	args := []string{"IMPORT", "APPLY", name, b.from, b.to.String(), "STRICT"}
	switch b.kind {
	case applyCounted:
		args[5] = "LENIENT"
	case loadRedis, loadValkey:
		args[1], args[5] = "LOAD", "REDIS"
		if b.kind == loadValkey {
			args[5] = "VALKEY"
		}
		if replace {
			args = append(args, "REPLACE")
		} else {
			args = append(args, "NEW")
		}
	}
	return appendWords(redcon.AppendArray(nil, len(args)+b.words), args...)
}

// bulkAt returns the bulk string at an offset of the body, and the offset after it.
func (b *batch) bulkAt(at int) (word []byte, next int) {
	rest := b.body[at+1:]
	end := bytes.IndexByte(rest, '\r')
	n, _ := strconv.Atoi(string(rest[:end]))
	return rest[end+2:][:n], at + 1 + end + 2 + n + 2
}

// item returns the database of item i, and the arguments of the command or the key, expiry and encoding of the value. They
// are valid until the batch is changed.
func (b *batch) item(i int) (db int, args [][]byte) {
	words, at := make([][]byte, b.items[i].words), b.items[i].start
	for k := range words {
		words[k], at = b.bulkAt(at)
	}
	db, _ = strconv.Atoi(string(words[0]))
	if b.kind == loadRedis || b.kind == loadValkey {
		return db, words[1:]
	}
	return db, words[2:]
}

// itemEnd is where an item ends in the body.
func (b *batch) itemEnd(i int) int {
	if i+1 < len(b.items) {
		return b.items[i+1].start
	}
	return len(b.body)
}

// replace replaces item i with a command, or removes it if c is nil.
func (b *batch) replace(i int, c *Command) {
	var with batch
	if c != nil {
		with.addCommand(c)
		with.items[0].start = b.items[i].start
	}
	start, end := b.items[i].start, b.itemEnd(i)
	for k := i + 1; k < len(b.items); k++ {
		b.items[k].start += len(with.body) - (end - start)
	}
	b.body = slices.Replace(b.body, start, end, with.body...)
	b.words += with.words - b.items[i].words
	b.items = slices.Replace(b.items, i, i+1, with.items...)
}

// removeItem removes a value or a command.
func (b *batch) removeItem(i int) {
	b.replace(i, nil)
	if len(b.items) == 0 { // IMPORT LOAD needs at least one value, so advance the position with an empty IMPORT APPLY.
		b.kind = apply
	}
}

// sendOpenBatch sends the batch that is being filled.
func (w *shardWriter) sendOpenBatch(ctx context.Context) error {
	w.sent = append(w.sent, w.open)
	w.open = nil
	return w.drain(ctx, batchesMax)
}

// drain sends the unsent batches, and waits until at most the given number are unanswered.
func (w *shardWriter) drain(ctx context.Context, most int) error {
	for {
		err := w.writeUnsentBatches(ctx)
		if err == nil && len(w.sent) <= most {
			return nil
		}
		if err == nil {
			err = w.readReply(ctx)
		} else {
			err = w.readClosingError(ctx, err)
		}
		if err == nil {
			continue
		}
		if err := w.reconnect(ctx, err); err != nil {
			return err
		}
	}
}

func (w *shardWriter) writeUnsentBatches(ctx context.Context) error {
	if w.written == len(w.sent) {
		return nil
	}
	defer w.conn.bindToContext(ctx)()
	for ; w.written < len(w.sent); w.written++ {
		b := w.sent[w.written]
		if _, err := w.conn.W.Write(b.commandPrefix(w.target.Name, w.target.Replace)); err != nil {
			return err
		}
		if _, err := w.conn.W.Write(b.body); err != nil {
			return err
		}
	}
	return w.conn.W.Flush()
}

// readClosingError returns the error reply that the node sent before closing the connection, if there is one. Such a reply
// explains why writing to the connection failed.
func (w *shardWriter) readClosingError(ctx context.Context, writeErr error) error {
	for len(w.sent) > 0 {
		err := w.readReply(ctx)
		if _, replied := errors.AsType[ReplyError](err); replied {
			return err
		}
		if err != nil {
			break
		}
	}
	return writeErr
}

// readReply reads the reply to the oldest batch. After an error the connection is useless: the node rejects all later
// batches too, because each starts at the position where the previous batch ends.
func (w *shardWriter) readReply(ctx context.Context) error {
	defer w.conn.bindToContext(ctx)()
	if _, err := w.conn.ReadReply(); err != nil {
		return err
	}
	w.written--
	w.removeApplied()
	return nil
}

// removeApplied removes the oldest batch, which the node has applied.
func (w *shardWriter) removeApplied() {
	b := w.sent[0]
	w.retry.Reset()
	if b.kind == loadRedis || b.kind == loadValkey {
		w.target.Done.Keys += int64(len(b.items) - b.uncounted)
	} else {
		w.target.Done.Commands += int64(len(b.items) - b.uncounted)
	}
	w.target.Done.Bytes += int64(len(b.body))
	w.stored = b.to.String()
	w.sent[0], w.sent = nil, w.sent[1:]
}

// tooLarge is the prefix of Refusal.Text for an item so large that the node closed the connection.
const tooLarge = "too large for the node: "

// The error codes that the importer handles.
const (
	codeRefused = "IMPORTAT "
	codeMoved   = "IMPORTPOS "
	codeMemory  = "LIMIT client-memory"
)

// reconnect reconnects after an error, unless the error is fatal, and finds out which batches the node has applied.
func (w *shardWriter) reconnect(ctx context.Context, cause error) error {
	w.close()
	w.retry.Peer, w.retry.Log, w.retry.Patience = "Atoll", w.target.Log, w.target.Patience
	reply, _ := errors.AsType[ReplyError](cause)
	item, oversized := w.oversizedItem(reply)
	switch rest, refused := strings.CutPrefix(string(reply), codeRefused); {
	case refused:
		at, text, _ := strings.Cut(rest, " ")
		if item, cause = strconv.Atoi(at); cause != nil {
			return reply
		}
		if err := w.handleRefusal(ctx, item, text); err != nil {
			return err
		}
	case oversized:
		if err := w.handleRefusal(ctx, item, tooLarge+string(reply)); err != nil {
			return err
		}
		cause = nil
	case isReply(reply, codeMoved, codeMemory):
		// Retry after a position mismatch or a lack of memory. One of our own batches may have moved the position,
		// which resume detects. Other clients may free their memory.
		cause = errors.New(string(reply))
	}
	for {
		if cause != nil {
			if err := w.retry.Wait(ctx, w.target.explainConnectionLimit(cause)); err != nil {
				return err
			}
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if cause = w.connect(ctx); cause == nil {
			return w.dropAppliedBatches()
		}
	}
}

// connect opens a connection, and asks for the import's state.
func (w *shardWriter) connect(ctx context.Context) error {
	c, err := w.Dial(ctx)
	if err != nil {
		return err
	}
	v, err := c.Do(ctx, "IMPORT", "STATE")
	if err != nil {
		_ = c.Close()
		return err
	}
	w.conn = c
	w.begun, w.stored = false, ""
	for _, one := range listOf(v) {
		if row := listOf(one); len(row) >= 3 && string(textOf(row[0])) == w.target.Name {
			w.begun, w.stored = true, string(textOf(row[1]))
		}
	}
	return nil
}

// dropAppliedBatches removes the batches that the node has already applied.
func (w *shardWriter) dropAppliedBatches() error {
	if len(w.sent) == 0 || w.begun && w.stored == w.sent[0].from {
		return nil
	}
	for i, b := range w.sent {
		if w.begun && w.stored == b.to.String() {
			for range i + 1 {
				w.removeApplied()
			}
			return nil
		}
	}
	return fmt.Errorf("%w (the stored position is %q, and %q was expected)", ErrElsewhere, w.stored, w.sent[0].from)
}
