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
func (t *Target) sendOpenBatch(ctx context.Context) error {
	t.sent = append(t.sent, t.open)
	t.open = nil
	return t.drain(ctx, batchesMax)
}

// drain sends the unsent batches, and waits until at most the given number are unanswered.
func (t *Target) drain(ctx context.Context, most int) error {
	for {
		err := t.writeUnsentBatches(ctx)
		if err == nil && len(t.sent) <= most {
			return nil
		}
		if err == nil {
			err = t.readReply(ctx)
		} else {
			err = t.readClosingError(ctx, err)
		}
		if err == nil {
			continue
		}
		if err := t.reconnect(ctx, err); err != nil {
			return err
		}
	}
}

func (t *Target) writeUnsentBatches(ctx context.Context) error {
	if t.written == len(t.sent) {
		return nil
	}
	defer t.conn.bindToContext(ctx)()
	for ; t.written < len(t.sent); t.written++ {
		b := t.sent[t.written]
		if _, err := t.conn.W.Write(b.commandPrefix(t.Name, t.Replace)); err != nil {
			return err
		}
		if _, err := t.conn.W.Write(b.body); err != nil {
			return err
		}
	}
	return t.conn.W.Flush()
}

// readClosingError returns the error reply that the node sent before closing the connection, if there is one. Such a reply
// explains why writing to the connection failed.
func (t *Target) readClosingError(ctx context.Context, writeErr error) error {
	for len(t.sent) > 0 {
		err := t.readReply(ctx)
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
func (t *Target) readReply(ctx context.Context) error {
	defer t.conn.bindToContext(ctx)()
	if _, err := t.conn.ReadReply(); err != nil {
		return err
	}
	t.written--
	t.removeApplied()
	return nil
}

// removeApplied removes the oldest batch, which the node has applied.
func (t *Target) removeApplied() {
	b := t.sent[0]
	t.retry.Reset()
	if b.kind == loadRedis || b.kind == loadValkey {
		t.Done.Keys += int64(len(b.items) - b.uncounted)
	} else {
		t.Done.Commands += int64(len(b.items) - b.uncounted)
	}
	t.Done.Bytes += int64(len(b.body))
	t.stored = b.to.String()
	t.sent[0], t.sent = nil, t.sent[1:]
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
func (t *Target) reconnect(ctx context.Context, cause error) error {
	t.Close()
	t.retry.Peer, t.retry.Log, t.retry.Patience = "Atoll", t.Log, t.Patience
	reply, _ := errors.AsType[ReplyError](cause)
	item, oversized := t.oversizedItem(reply)
	switch rest, refused := strings.CutPrefix(string(reply), codeRefused); {
	case refused:
		at, text, _ := strings.Cut(rest, " ")
		if item, cause = strconv.Atoi(at); cause != nil {
			return reply
		}
		if err := t.handleRefusal(ctx, item, text); err != nil {
			return err
		}
	case oversized:
		if err := t.handleRefusal(ctx, item, tooLarge+string(reply)); err != nil {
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
			if err := t.retry.Wait(ctx, cause); err != nil {
				return err
			}
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if cause = t.connect(ctx); cause == nil {
			return t.dropAppliedBatches()
		}
	}
}

// connect opens a connection, and asks for the import's state.
func (t *Target) connect(ctx context.Context) error {
	c, err := t.Dial(ctx)
	if err != nil && !t.reached && !busy(err) {
		return unreachable("Atoll", err)
	}
	if err != nil {
		return err
	}
	t.reached = true
	v, err := c.Do(ctx, "IMPORT", "STATE")
	if err == nil && !t.probed {
		t.modules, err = StoresModules(ctx, c)
		t.probed = err == nil
	}
	if err != nil {
		_ = c.Close()
		return err
	}
	t.conn = c
	t.begun, t.stored = false, ""
	for _, one := range listOf(v) {
		if row := listOf(one); len(row) >= 3 && string(textOf(row[0])) == t.Name {
			t.begun, t.stored = true, string(textOf(row[1]))
		}
	}
	return nil
}

// dropAppliedBatches removes the batches that the node has already applied.
func (t *Target) dropAppliedBatches() error {
	if len(t.sent) == 0 || t.begun && t.stored == t.sent[0].from {
		return nil
	}
	for i, b := range t.sent {
		if t.begun && t.stored == b.to.String() {
			for range i + 1 {
				t.removeApplied()
			}
			return nil
		}
	}
	return fmt.Errorf("%w (the stored position is %q, and %q was expected)", ErrElsewhere, t.stored, t.sent[0].from)
}
