package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// The sizes of values are unknown until they are read. So batches start small, and double until they have about batchBytes.
// A batch that exceeds batchBytesMax before its last value is abandoned, and repeated with fewer keys.
const (
	batchKeysFirst = 32
	batchKeysMax   = 1000
	batchBytes     = 4 << 20
	batchBytesMax  = 16 << 20
	keyOverhead    = 128 // About the memory that a buffered key needs beside its name and value.
)

var errBatchFull = errors.New("the batch is too large")

// batch holds the results of reads in one database until they are known to be committed. It implements scan.Target.
type batch struct {
	db      int
	keys    int // How many keys were read.
	values  []*importer.Value
	deleted []string
	left    []scan.Left
	bytes   int
}

func (b *batch) Load(_ context.Context, v *importer.Value) error {
	if b.bytes > batchBytesMax {
		return errBatchFull
	}
	b.values = append(b.values, v)
	b.bytes += keyOverhead + len(v.Key) + len(v.Body)
	return nil
}

func (b *batch) Apply(_ context.Context, _ bool, deletions ...importer.Command) error {
	for _, command := range deletions {
		b.addDeletion(string(command.Args[1]))
	}
	return nil
}

func (b *batch) addDeletion(key string) {
	b.deleted = append(b.deleted, key)
	b.bytes += keyOverhead + len(key)
}

func (b *batch) addLeft(l scan.Left) error {
	b.left = append(b.left, l)
	return nil
}

// output is the state of the writes to the target since it was opened.
type output struct {
	session  string
	sequence uint64
	// staged holds confirmed batches, so that those of many shards can share a checkpoint.
	staged      []batch
	stagedBytes int
	needsHeads  bool // The stored heads don't cover the staged batches.
	uncommitted bool // The target has received writes since the last checkpoint.
	committedAt time.Time
}

// readFunc is scan.Reader.CopyKeys or scan.Reader.CopyUnlessPersistent.
type readFunc func(*scan.Reader, context.Context, []string) error

func (f *Follower) reader(s *shard, db int) *scan.Reader {
	if s.readers[db] == nil {
		r := scan.NewAtollReader(db, f.Now)
		if f.Stores != nil {
			r.Modules = f.Stores(keytype.JSON)
			r.Series = f.Stores(keytype.TimeSeries)
			r.SortedInts = f.Stores(keytype.SortedInt)
		}
		s.readers[db] = r
	}
	return s.readers[db]
}

// transfer reads keys in batches, and stages the results for the target.
func (f *Follower) transfer(ctx context.Context, s *shard, db int, keys []string, read readFunc) error {
	keys = slices.DeleteFunc(keys, importer.IsExportKey)
	for len(keys) > 0 {
		began := f.Now()
		b, err := s.readBatch(ctx, f.reader(s, db), keys, read)
		if errors.Is(err, errBatchFull) {
			s.batchKeys = max(1, len(b.values)/2)
			continue
		}
		if err != nil {
			return err
		}
		keys = keys[b.keys:]
		keysThatFit := batchBytes / (1 + b.bytes/b.keys)
		s.batchKeys = max(1, min(keysThatFit, 2*s.batchKeys, batchKeysMax))
		if err := f.stage(ctx, s, b); err != nil {
			return err
		}
		if err := f.timeLargeValues(ctx, b, began); err != nil {
			return err
		}
	}
	return nil
}

// readBatch reads the first of the keys.
func (s *shard) readBatch(ctx context.Context, r *scan.Reader, keys []string, read readFunc) (batch, error) {
	b := new(batch)
	r.Target, r.Left = b, b.addLeft
	defer func() { r.Target, r.Left = nil, nil }() // Otherwise every reader would retain its last batch.
	err := s.read(ctx, func(c *importer.Conn) error {
		keys = keys[:min(len(keys), s.batchKeys)]
		*b = batch{db: r.DB, keys: len(keys)}
		selected, err := s.selectDB(ctx, c, r.DB)
		if err != nil {
			return err
		}
		if selected {
			r.Conn = c
			return read(r, ctx, keys)
		}
		for _, key := range keys {
			b.addDeletion(key)
		}
		return nil
	})
	return *b, err
}

func (f *Follower) stage(ctx context.Context, s *shard, b batch) error {
	f.out.staged = append(f.out.staged, b)
	f.out.stagedBytes += b.bytes
	if !s.storedIncomplete.has(b.db) { // A resumed run copies an incomplete database anyway.
		f.out.needsHeads = true
	}
	if f.out.stagedBytes < batchBytes {
		return nil
	}
	return f.flush(ctx)
}

// flush passes the staged batches to the target, after the heads that cover them.
func (f *Follower) flush(ctx context.Context) error {
	if f.out.needsHeads {
		if err := f.commit(ctx); err != nil {
			return err
		}
	}
	for _, b := range f.out.staged {
		if err := f.write(ctx, b); err != nil {
			return err
		}
	}
	f.out.staged, f.out.stagedBytes = nil, 0
	for _, s := range f.shards {
		s.written = s.cursorBeforePostponed()
	}
	return nil
}

func (f *Follower) write(ctx context.Context, b batch) error {
	f.out.uncommitted = true
	for _, key := range b.deleted {
		if err := f.Target.Delete(ctx, b.db, key); err != nil {
			return err
		}
	}
	bytes := 0
	for _, v := range b.values {
		bytes += len(v.Body)
		if err := f.Target.Load(ctx, v); err != nil {
			return err
		}
	}
	for _, l := range b.left {
		if f.Left == nil {
			return fmt.Errorf("can't copy %.200q (%s)", l.Key, l.Kind())
		}
		if err := f.Left(l); err != nil {
			return err
		}
	}
	f.meter.update(func(p *Progress) {
		p.Values += int64(len(b.values))
		p.Deletions += int64(len(b.deleted))
		p.Bytes += int64(bytes)
	})
	return nil
}

// commit stores a checkpoint for what has been flushed.
func (f *Follower) commit(ctx context.Context) error {
	f.out.sequence++
	c := checkpoint{source: f.source, session: f.out.session, sequence: f.out.sequence}
	for _, s := range f.shards {
		s.storedIncomplete = s.incomplete()
		c.positions = append(c.positions, position{slots: s.slots, incomplete: s.storedIncomplete, cursor: s.written, head: s.head})
	}
	f.out.needsHeads, f.out.uncommitted = false, false
	f.out.committedAt = f.Now()
	return f.Target.Commit(ctx, c.String())
}

// settle returns when the target has applied everything that has been read.
func (f *Follower) settle(ctx context.Context) error {
	if err := f.flush(ctx); err != nil {
		return err
	}
	if f.out.uncommitted || f.Now().Sub(f.out.committedAt) >= commitEvery {
		return f.commit(ctx)
	}
	return nil
}
