package importer

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// handleRefusal handles the node's refusal of item i of the oldest batch. It returns nil if the import continues without that
// item. A key that is counted as left out is deleted, since the namespace may have an outdated value of it.
func (w *shardWriter) handleRefusal(ctx context.Context, i int, text string) error {
	if len(w.sent) == 0 || i < 0 || i >= len(w.sent[0].items) {
		return fmt.Errorf("%w: the node refused item %d, which was never sent, with %q", respclient.ErrProtocol, i, text)
	}
	b := w.sent[0]
	r := b.refusal(i, text)
	switch {
	case b.reason != "" && b.reason == text: // The key can't exist, for example because the namespace lacks its database.
		w.sent = w.sent[1:]
		return nil
	case w.skipRefusedIndexCommand(ctx, i, r):
		return nil
	// Limit and size errors are specific to Atoll, so the command didn't fail this way at the source.
	case b.kind == applyLenient && !strings.HasPrefix(text, "LIMIT") && !strings.HasPrefix(text, tooLarge):
		w.handleCommandFailure(i, r)
		return nil
	case w.splitting || w.target.Refused == nil:
		return r
	}
	db, args := b.item(i)
	if r.Command != "" && !sharedLimit(text) {
		r.keys = new(w.writtenKeys(ctx, args))
	}
	switch {
	case !w.target.Refused(r):
		return r
	case len(r.Keys()) > 0:
		b.replace(i, deletion(db, r.Keys()...))
		b.uncounted++
		for _, key := range r.Keys() {
			w.reportRejected(&Refusal{Key: key, Text: text})
		}
		return nil
	}
	b.removeItem(i)
	w.reportRejected(r)
	if r.Command == "" && w.target.Replace {
		for i--; i >= 0; i-- { // The batch itself may have older values.
			if other, args := b.item(i); other == db && string(args[0]) == r.Key {
				b.removeItem(i)
			}
		}
		w.prependKeyDeletion(db, r)
	}
	return nil
}

// prependKeyDeletion deletes the key of a rejected value before all unanswered batches. A batch of values can't hold a command, so
// the DEL gets its own batch. That batch doesn't advance the position, and is safe to repeat.
func (w *shardWriter) prependKeyDeletion(db int, r *Refusal) {
	b := &batch{kind: apply, from: w.stored, to: parsePosition(w.stored), uncounted: 1, reason: r.Text}
	b.addCommand(deletion(db, r.Key))
	if len(w.sent) > 0 {
		w.sent[0].from = b.to.String()
	}
	w.sent = slices.Insert(w.sent, 0, b)
}

func deletion(db int, keys ...string) *Command { return new(newCommand(db, "DEL", keys...)) }

// sharedLimit reports whether a refusal is about a limit of the whole namespace or node, and not about one key. The import
// then stops, and can resume without loss once the limit is raised.
func sharedLimit(text string) bool {
	return isReply(ReplyError(text), "LIMIT", "OOM") && !strings.HasPrefix(text, "LIMIT value bytes")
}

// writtenKeys asks the node which keys a command writes. It returns nil if the node doesn't answer, or if deleting these keys
// wouldn't make up for the command: a script may write any key, and MOVE and COPY may write in another database.
func (w *shardWriter) writtenKeys(ctx context.Context, args [][]byte) (keys []string) {
	if slices.Contains([]string{"DEL", "MOVE", "COPY", "EVAL", "EVALSHA", "FCALL"}, nameOf(args)) {
		return nil
	}
	c, err := w.Dial(ctx)
	if err != nil {
		return nil
	}
	defer func() { _ = c.Close() }()
	words := []string{"COMMAND", "GETKEYSANDFLAGS"}
	for _, arg := range args { // The command may be too large for the node, but no key of a namespace is longer than this.
		words = append(words, string(arg[:min(len(arg), datatype.NameMax+1)]))
	}
	v, _ := c.Do(ctx, words...)
	for _, one := range listOf(v) {
		if pair := listOf(one); len(pair) == 2 && !slices.Contains(listOf(pair[1]), any("RO")) {
			keys = append(keys, string(textOf(pair[0])))
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// refusal returns the Refusal for item i, which the node rejected with the given error text.
func (b *batch) refusal(i int, text string) *Refusal {
	_, args := b.item(i)
	if b.kind == loadRedis || b.kind == loadValkey {
		return &Refusal{Key: string(args[0]), Text: text}
	}
	r := &Refusal{Command: string(args[0]), Text: text}
	if len(args) > 1 {
		r.Command += " " + string(args[1][:min(len(args[1]), 100)])
	}
	if code := args[len(args)-1]; strings.EqualFold(r.Command, "FUNCTION LOAD") { // the first line of the code names the library
		line, _, _ := bytes.Cut(code[:min(len(code), 100)], []byte("\n"))
		r.Command += " " + string(line)
	}
	return r
}
