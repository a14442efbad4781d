package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/store/internal/disk/compaction"
	"github.com/atolldb/atoll/datanode/store/writebuffer"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// writeBackBytes is the interval at which write-back of a new sstable is started, so that the final fsync is short.
	// Each write-back first waits for the previous one.
	writeBackBytes = 512 << 10
	// writeBackLargeBytes is that interval for large rows (see writeBackInterval).
	writeBackLargeBytes = 4 << 20
	// recentFsyncWaitSeconds is how long flushes use writeBackBytes after a caller has waited for an fsync of the log. It is well
	// below the default interval of the log's backups, each of which waits for one too.
	recentFsyncWaitSeconds = 10
	// closingMax is the number of sstables whose fsyncs a flush may leave running while it writes the next one.
	closingMax = 2
	// yieldEvery is the number of rows that a long loop processes between two checks for cancellation.
	yieldEvery = 256
)

// ingest writes a write buffer as sstables and has Pebble ingest them atomically. If it returns nil, the rows are
// durable.
//
// If whole is set, ingest writes a single sstable, which works even if existing sstables are corrupt. To choose a level
// for a new sstable, Pebble reads the existing sstables that enclose its key range, and fails if they are corrupt. But
// the single sstable includes the row with the flushed log position. That row has the smallest key of the store, so no
// existing sstable encloses the new sstable.
func (s *Store) ingest(ctx context.Context, b *writebuffer.Buffer, whole bool) error {
	t := &tableWriter{s: s, ctx: ctx, writeBackBytes: s.writeBackInterval(b)}
	if !whole {
		levels, err := s.db.SSTables()
		if err != nil {
			return err
		}
		if b.Size() >= s.opts.WriteBufferBytes/singleTableShare || s.flusher.splitSmall.Load() {
			t.splitter = newTableSplitter(b.SampleKeys(), levels)
		}
		tree := compaction.NewTree(levels)
		step := s.disk.stepBytes()
		if step < stepBuffers*uint64(s.opts.WriteBufferBytes) {
			t.gaps = new(compaction.GapFinder)
		}
		if t.splitter.splitsByKey() {
			step = min(step, max(stepBuffers*uint64(s.opts.WriteBufferBytes), tree.BytesBelowL0()/splitsMax))
		}
		t.steps = tree.NewSplitter(step, uint64(b.Size()), s.flusher.boundaries)
	}
	err := b.All(t.deleteRange, t.set)
	if err == nil {
		err = t.openTablesForRangeDeletes(nil)
	}
	if err == nil {
		err = t.finishTable(nil)
	}
	err = errors.Join(err, t.awaitClosed(0))
	if err == nil {
		err = s.db.Ingest(context.WithoutCancel(ctx), t.paths)
	}
	if err != nil {
		t.discard()
		return err
	}
	s.flusher.boundaries = t.steps.Finish()
	s.allowMergeWithinL0()
	return nil
}

// writeBackInterval returns the bytes between two write-backs in the flush of b. Rows that average a block or more take so
// little CPU time that the waits for the disk limit their flush, so they get a longer interval. But the log's fsyncs then queue
// behind more data, which is only acceptable while no client waits for them.
func (s *Store) writeBackInterval(b *writebuffer.Buffer) int {
	if b.Size() >= b.Len()*blockBytes && s.opts.Now().Unix()-s.flusher.lastFsyncWait.Load() >= recentFsyncWaitSeconds {
		return writeBackLargeBytes
	}
	return writeBackBytes
}

// noteFsyncWait records that a caller is about to wait for an fsync of the log.
func (s *Store) noteFsyncWait() {
	s.flusher.lastFsyncWait.Store(s.opts.Now().Unix())
}

// tableWriter writes the rows of one write buffer as sstables that don't overlap.
type tableWriter struct {
	s              *Store
	ctx            context.Context
	splitter       tableSplitter         // Splits to save compactions.
	steps          compaction.Splitter   // Splits to make compactions fit on the disk.
	gaps           *compaction.GapFinder // Nil while the disk has room for large compactions.
	rangeDeletes   []span                // Range deletions that aren't written to an sstable yet, in key order.
	starts         [][]byte              // Start keys of the range deletions that the writer hasn't reached yet.
	paths          []string
	current        sstableWriter // Writes the last file in paths. It is nil between two sstables.
	closing        []chan error  // The results of the sstables that are being closed, oldest first.
	rows           int
	writeBackBytes int // The interval of write-backs.
}

func (t *tableWriter) deleteRange(from, to []byte) error {
	t.rangeDeletes = append(t.rangeDeletes, span{from, to})
	t.starts = append(t.starts, from)
	return nil
}

func (t *tableWriter) set(r writebuffer.Row) error {
	if err := t.openTablesForRangeDeletes(r.Key); err != nil {
		return err
	}
	full := false
	t.rows++
	if t.rows%yieldEvery == 0 || len(r.Value) >= blockBytes {
		if err := t.ctx.Err(); err != nil {
			return err
		}
		full = t.splitter.targetBytes > 0 && t.current != nil && t.current.EstimatedSize() >= t.splitter.targetBytes
	}
	if t.gaps != nil && t.gaps.GapBefore(r.Key, len(r.Key)+len(r.Value)) {
		full = true
	}
	if err := t.openTableForKey(r.Key, full); err != nil {
		return err
	}
	t.steps.AddRow(len(r.Key) + len(r.Value))
	if !r.Here {
		return t.current.Delete(r.Key)
	}
	return t.current.Set(r.Key, r.Value)
}

// openTablesForRangeDeletes advances the writer to the start of each range deletion that begins at or before key, so that an
// sstable is open for it. A nil key stands for the end of the key space.
func (t *tableWriter) openTablesForRangeDeletes(key []byte) error {
	for ; len(t.starts) > 0 && (key == nil || bytes.Compare(t.starts[0], key) <= 0); t.starts = t.starts[1:] {
		if err := t.openTableForKey(t.starts[0], false); err != nil {
			return err
		}
	}
	return nil
}

// openTableForKey makes sure that the sstable that key belongs in is open. It first finishes the current sstable if that is
// full, or if a splitter ends it before key.
func (t *tableWriter) openTableForKey(key []byte, full bool) error {
	split := t.splitter.splitBefore(key)
	tooWide := t.steps.SplitBefore(key)
	if t.current != nil && (split || tooWide || full) {
		if err := t.finishTable(key); err != nil {
			return err
		}
	}
	if t.current != nil {
		return nil
	}
	return t.openTable()
}

// newTableSuffix is the suffix of sstables that Pebble hasn't ingested yet. Pebble uses the same suffix for its
// temporary files, so it removes any leftovers from a crash when it opens.
const newTableSuffix = ".dbtmp"

func isNewTable(path string) bool { return strings.HasSuffix(path, newTableSuffix) }

// openTable creates the next temporary sstable.
func (t *tableWriter) openTable() error {
	fs := t.s.lsm.fs
	t.s.flusher.tablesWritten++
	path := fs.PathJoin(fs.dir, fmt.Sprintf("temporary.%06d%s", t.s.flusher.tablesWritten, newTableSuffix))
	// Bypass logFirstFS.Create, whose pause after a failure is meant for Pebble's own retries.
	f, err := fs.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	t.paths = append(t.paths, path)
	f = vfs.NewSyncingFile(fs.wrapTable(f, path), vfs.SyncingFileOptions{BytesPerSync: t.writeBackBytes})
	t.current = t.s.db.NewTableWriter(f)
	return nil
}

// finishTable adds the pending range deletions to the current sstable, and begins to close and fsync the file. It adds
// only the parts that sort below the parameter before, or everything if that parameter is nil. A range deletion doesn't
// affect rows in the same sstable, because Pebble gives everything in an ingested sstable the same sequence number.
func (t *tableWriter) finishTable(before []byte) error {
	for len(t.rangeDeletes) > 0 && (before == nil || bytes.Compare(t.rangeDeletes[0].from, before) < 0) {
		r := t.rangeDeletes[0]
		if before != nil && bytes.Compare(r.to, before) > 0 {
			r.to = before
			t.rangeDeletes[0].from = before
		} else {
			t.rangeDeletes = t.rangeDeletes[1:]
		}
		if err := t.current.DeleteRange(r.from, r.to); err != nil {
			return err
		}
	}
	w := t.current
	t.current = nil
	closed := make(chan error, 1)
	go func() { closed <- w.Close() }()
	t.closing = append(t.closing, closed)
	return t.awaitClosed(closingMax)
}

// awaitClosed waits until at most the given number of sstables are still being closed.
func (t *tableWriter) awaitClosed(left int) (err error) {
	for ; len(t.closing) > left; t.closing = t.closing[1:] {
		err = errors.Join(err, <-t.closing[0])
	}
	return err
}

// discard removes the sstables of a failed flush, because the next attempt may need their space.
func (t *tableWriter) discard() {
	var err error
	if t.current != nil {
		_ = t.current.Close() // This usually fails with the same error that the caller already has.
	}
	for _, path := range t.paths {
		err = errors.Join(err, t.s.lsm.fs.Remove(path))
	}
	if err != nil {
		t.s.opts.Logger.Debug("remove the sstables of a failed flush; the next start will remove them", "err", err)
	}
}
