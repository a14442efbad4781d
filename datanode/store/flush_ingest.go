package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/store/writebuffer"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// writeBackBytes of a table are sent to the disk while the rest is written, so that its fsync is short.
	writeBackBytes = 512 << 10
	// yieldEvery so many rows a long piece of work looks whether it is still wanted.
	yieldEvery = 256
)

// ingest writes a buffer as tables, and has Pebble take all of them or none. When it returns nil they are durable.
//
// To place a table, Pebble reads older tables that enclose it, and fails where these are damaged. No table encloses one that begins with the position row, so a
// buffer that is written whole, as one table, gets in beside any damage.
func (s *Store) ingest(ctx context.Context, b *writebuffer.Buffer, whole bool) error {
	t := &tableWriter{s: s, ctx: ctx}
	if !whole && b.Size() >= s.opts.WriteBufferBytes/singleTableShare {
		levels, err := s.db.SSTables()
		if err != nil {
			return err
		}
		t.splitter = newTableSplitter(b.Samples(), levels)
	}
	err := b.All(t.deleteRange, t.set)
	if err == nil {
		err = t.advanceRanges(nil)
	}
	if err == nil {
		err = t.finishTable(nil)
	}
	if err == nil {
		err = s.db.Ingest(context.WithoutCancel(ctx), t.paths)
	}
	if err != nil {
		t.discard()
	}
	return err
}

// tableWriter writes the rows of one write buffer as sstables that don't overlap.
type tableWriter struct {
	s            *Store
	ctx          context.Context
	splitter     tableSplitter
	rangeDeletes []span   // that no table has yet, ascending
	starts       [][]byte // of those among them that the writing hasn't come to
	paths        []string
	current      *sstable.Writer // of the last path
	rows         int
}

func (t *tableWriter) deleteRange(from, to []byte) error {
	t.rangeDeletes, t.starts = append(t.rangeDeletes, span{from, to}), append(t.starts, from)
	return nil
}

func (t *tableWriter) set(r writebuffer.Row) error {
	if err := t.advanceRanges(r.Key); err != nil {
		return err
	}
	full := false
	if t.rows++; t.rows%yieldEvery == 0 || len(r.Value) >= blockBytes {
		if err := t.ctx.Err(); err != nil {
			return err
		}
		full = t.splitter.targetBytes > 0 && t.current != nil && t.current.Raw().EstimatedSize() >= t.splitter.targetBytes
	}
	if err := t.advanceTo(r.Key, full); err != nil {
		return err
	}
	if !r.Here {
		return t.current.Delete(r.Key)
	}
	return t.current.Set(r.Key, r.Value)
}

// advanceRanges goes on to the ranges that begin at or before a key; nil: to all.
func (t *tableWriter) advanceRanges(key []byte) error {
	for ; len(t.starts) > 0 && (key == nil || bytes.Compare(t.starts[0], key) <= 0); t.starts = t.starts[1:] {
		if err := t.advanceTo(t.starts[0], false); err != nil {
			return err
		}
	}
	return nil
}

// advanceTo sees to it that the open table is the one for a key.
func (t *tableWriter) advanceTo(key []byte, full bool) error {
	if cut := t.splitter.splitBefore(key); t.current != nil && (cut || full) {
		if err := t.finishTable(key); err != nil {
			return err
		}
	}
	if t.current != nil {
		return nil
	}
	return t.openTable()
}

// newTableSuffix is that of Pebble's temporary files, so Pebble removes at its next open what a crash leaves.
const newTableSuffix = ".dbtmp"

func isNewTable(path string) bool { return strings.HasSuffix(path, newTableSuffix) }

// openTable makes the next file.
func (t *tableWriter) openTable() error {
	fs := t.s.lsm.fs
	t.s.flusher.tablesWritten++
	path := fs.PathJoin(fs.dir, fmt.Sprintf("temporary.%06d%s", t.s.flusher.tablesWritten, newTableSuffix))
	f, err := fs.wrap(fs.FS.Create(path, vfs.WriteCategoryUnspecified)) // without the pause that is for Pebble's retries
	if err != nil {
		return err
	}
	t.paths = append(t.paths, path)
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: writeBackBytes})
	t.current = sstable.NewWriter(objstorageprovider.NewFileWritable(f), t.s.lsm.tableOptions)
	return nil
}

// finishTable gives the open table what was removed before a key, nil: all that is left, and fsyncs it. A range removes only rows of older tables: Pebble gives all of a
// table one sequence number.
func (t *tableWriter) finishTable(before []byte) error {
	for len(t.rangeDeletes) > 0 && (before == nil || bytes.Compare(t.rangeDeletes[0].from, before) < 0) {
		r := t.rangeDeletes[0]
		if before != nil && bytes.Compare(r.to, before) > 0 {
			r.to, t.rangeDeletes[0].from = before, before
		} else {
			t.rangeDeletes = t.rangeDeletes[1:]
		}
		if err := t.current.DeleteRange(r.from, r.to); err != nil {
			return err
		}
	}
	w := t.current
	t.current = nil
	return w.Close()
}

// discard removes the files after a failure: the next attempt may need their room.
func (t *tableWriter) discard() {
	var err error
	if t.current != nil {
		_ = t.current.Close() // fails as a rule, for the reason that is known
	}
	for _, path := range t.paths {
		err = errors.Join(err, t.s.lsm.fs.Remove(path))
	}
	if err != nil {
		t.s.opts.Logger.Debug("remove tables that Pebble hasn't taken; they go at the next start", "err", err)
	}
}
