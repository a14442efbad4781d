package importer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/rdb"
)

// shardWriter sends a Target's data for one shard, and tracks the import's position there.
type shardWriter struct {
	Shard
	target    *Target
	absent    bool // Open has found the import only in other shards, and it has not begun here since.
	conn      *Conn
	begun     bool     // The node has a stored position for this import.
	stored    string   // The position that is stored on the node.
	given     position // The position after the last value or command that was added to a batch.
	skip      int      // After a resume, the number of Load and Apply calls to skip because the node already has their data.
	skipNotes int      // After a resume, the number of Note calls to skip because the report already counts them.
	open      *batch
	sent      []*batch // Batches without a reply, oldest first.
	written   int      // How many batches of sent were written to the current connection.
	retry     Retry
	splitting bool // the batches are pieces of one value
	// droppedRules has the databases and destinations of the compaction rules that the report lists as left out.
	droppedRules map[string]bool
}

// attach connects, reads the stored position, and fences off earlier importers, as Target.Open describes.
func (w *shardWriter) attach(ctx context.Context) error {
	err := w.fenceEarlierImporters(ctx)
	// Retry if a delayed batch of an earlier importer moved the position before the fencing token was stored.
	for late := 0; late < LateMax && errors.Is(err, ErrElsewhere); late++ {
		err = w.fenceEarlierImporters(ctx)
	}
	return err
}

// fenceLength is the length of a fencing token in characters. Each character has five random bits.
const fenceLength = 10

func (w *shardWriter) fenceEarlierImporters(ctx context.Context) error {
	w.close()
	w.retry.Reset()
	w.open, w.sent = nil, nil
	if err := w.reconnect(ctx, nil); err != nil {
		return err
	}
	at := parsePosition(w.stored)
	at.fence = rand.Text()[:fenceLength]
	if w.begun {
		fenced := at.String()
		if err := w.callWithRetry(ctx, []string{"IMPORT", "APPLY", w.target.Name, w.stored, fenced, "STRICT"}, func() bool { return w.stored == fenced }); err != nil {
			return err
		}
		w.stored = fenced
	}
	w.skip, w.skipNotes, at.units = at.units, at.notes, 0
	w.given = at
	clear(w.droppedRules) // The stored report may lack their notes.
	return nil
}

// close closes the connection. Data that the node hasn't acknowledged may be lost.
func (w *shardWriter) close() {
	if w.conn != nil {
		_ = w.conn.Close()
		w.conn, w.written = nil, 0
	}
}

func (w *shardWriter) begin(ctx context.Context, mode Mode, mark string) error {
	err := w.tryBegin(ctx, mode, mark)
	for late := 0; late < LateMax && mode == Hold && errors.Is(err, ErrElsewhere); late++ {
		if err = w.attach(ctx); err == nil {
			err = w.tryBegin(ctx, mode, mark)
		}
	}
	return err
}

func (w *shardWriter) tryBegin(ctx context.Context, mode Mode, mark string) error {
	to := position{fence: w.given.fence, mark: mark}
	if mode != Hold { // The existing data is kept, so keep its report too.
		to.report = parsePosition(w.stored).report
	}
	clear(w.droppedRules)
	position := to.String()
	args := []string{"IMPORT", "BEGIN", w.target.Name, w.stored, position}
	switch mode {
	case Hold:
		args = append(args, "HOLD")
	case Beside:
		args = append(args, "BESIDE")
	}
	if w.target.Replace {
		args = append(args, "REPLACE")
	}
	if err := w.callWithRetry(ctx, args, func() bool { return w.begun && w.stored == position }); err != nil {
		return err
	}
	w.begun, w.stored, w.given, w.skip, w.skipNotes, w.open, w.sent = true, position, to, 0, 0, nil, nil
	w.absent = false
	return nil
}

func (w *shardWriter) end(ctx context.Context) error {
	return w.callWithRetry(ctx, []string{"IMPORT", "END", w.target.Name, w.stored}, func() bool { return !w.begun })
}

// checkPosition checks that the node is at the expected position. It is like flush, but sends at least one batch, which a
// node at another position rejects. IMPORT END alone can't check this: after a reconnect, an import that was lost
// entirely in a failover looks the same as an import that has ended.
func (w *shardWriter) checkPosition(ctx context.Context) error {
	if w.open == nil {
		w.open = &batch{kind: apply, from: w.lastPosition(), to: w.given}
	}
	return w.flush(ctx)
}

// callWithRetry sends a command, and retries until the node replies. If it is unknown whether the command ran, the callback done
// decides that from the import's state.
func (w *shardWriter) callWithRetry(ctx context.Context, args []string, done func() bool) error {
	for {
		_, err := w.conn.Do(ctx, args...)
		if err == nil {
			w.retry.Reset()
			return nil
		}
		if isReply(err, codeMoved) {
			return ErrElsewhere
		}
		if err := w.reconnect(ctx, err); err != nil || done() {
			return err
		}
	}
}

// advanceTo records a new mark: a point in the source, after all data passed so far, from which the import can resume.
func (w *shardWriter) advanceTo(ctx context.Context, mark string) error {
	if mark == w.given.mark && w.given.units == 0 && w.given.notes == 0 { // Nothing has happened since this mark.
		return nil
	}
	if w.skip > 0 {
		return fmt.Errorf("the source has %d fewer values or transactions after the resume point %q than in the earlier run", w.skip, w.given.mark)
	}
	if w.setResumePoint(mark); w.open != nil {
		w.open.to = w.given
		return w.sendIfFull(ctx)
	}
	return nil
}

// setResumePoint sets a new mark (the source's resume point), and resets the counters that are relative to the mark.
func (w *shardWriter) setResumePoint(mark string) {
	// In the middle of a split value or transaction, keep the note counters, since the source will repeat that item.
	if w.given.mark, w.given.units = mark, 0; w.given.pieces == 0 {
		w.given.notes, w.skipNotes = 0, 0
	}
}

// load imports a value. It doesn't retain v.
func (w *shardWriter) load(ctx context.Context, v *Value) error {
	if v.Form == rdb.TypeModule && w.target.sharded() {
		v = w.dropCrossSlotRules(*v)
	}
	if w.skipIfImported() {
		return nil
	}
	kind := loadRedis
	if v.Valkey {
		kind = loadValkey
	}
	if d, large := v.parseIfLarge(); large {
		return w.loadInPieces(ctx, kind, v, d)
	}
	b, err := w.currentBatch(ctx, kind)
	if err != nil {
		return err
	}
	b.addValue(v)
	return w.finishItem(ctx, b)
}

// apply imports commands as one transaction, and records mark after them unless it is empty.
func (w *shardWriter) apply(ctx context.Context, mark string, lenient bool, commands ...Command) error {
	if w.skipIfImported() {
		return nil
	}
	kind := apply
	if lenient {
		kind = applyLenient
	}
	if w.given.pieces > 0 || len(commands) > 1 && encodedSize(commands) > transactionBytes {
		var err error
		if commands, err = w.applyInPieces(ctx, kind, commands); err != nil {
			return err
		}
	}
	b, err := w.currentBatch(ctx, kind)
	if err != nil {
		return err
	}
	for i := range commands {
		b.addCommand(&commands[i])
	}
	if mark != "" {
		w.given.pieces = 0
		w.setResumePoint(mark)
		w.given.units = -1
	}
	return w.finishItem(ctx, b)
}

// skipIfImported reports whether the node already has the next value or transaction from an earlier run. If so, it advances
// the position past that item.
func (w *shardWriter) skipIfImported() bool {
	if w.skip == 0 {
		return false
	}
	w.skip--
	w.given.units++
	return true
}

// currentBatch returns the batch that is being filled. A batch holds items of only one kind, so a batch of another kind is
// sent first.
func (w *shardWriter) currentBatch(ctx context.Context, kind batchKind) (*batch, error) {
	if w.open != nil && w.open.kind != kind {
		if err := w.sendOpenBatch(ctx); err != nil {
			return nil, err
		}
	}
	if w.open == nil {
		w.open = &batch{kind: kind, from: w.lastPosition()}
	}
	return w.open, nil
}

func (w *shardWriter) finishItem(ctx context.Context, b *batch) error {
	w.given.units++
	w.given.pieces, w.given.of = 0, 0
	b.to = w.given
	return w.sendIfFull(ctx)
}

const (
	batchBytes = 64 << 10 // Small, because the namespace's other clients wait while a batch executes.
	batchesMax = 8        // maximum batches in flight
)

func (w *shardWriter) sendIfFull(ctx context.Context) error {
	if len(w.open.body) < batchBytes {
		return nil
	}
	return w.sendOpenBatch(ctx)
}

// sendAll sends all buffered data and the current position.
func (w *shardWriter) sendAll(ctx context.Context) error {
	if w.open == nil && w.given.String() != w.lastPosition() {
		w.open = &batch{kind: apply, from: w.lastPosition()} // An empty batch only advances the position.
	}
	if w.open == nil {
		return nil
	}
	w.open.to = w.given // Include what was added to the report since the last value or command.
	return w.sendOpenBatch(ctx)
}

// flush is like sendAll, and waits until the node has applied everything.
func (w *shardWriter) flush(ctx context.Context) error {
	if err := w.sendAll(ctx); err != nil {
		return err
	}
	return w.drain(ctx, 0)
}

// lastPosition returns the position after the last batch.
func (w *shardWriter) lastPosition() string {
	if n := len(w.sent); n > 0 {
		return w.sent[n-1].to.String()
	}
	return w.stored
}
