package replog

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The commit index is the index of the last entry that the group is certain to keep. The log owns it. The replication
// source, the applier, the store at open and a new primary all read it from here.
//
// A replica applies entries only up to the commit index, so that it never has to undo a write that a client has read.
// The simple approach at open would be to apply the whole log, but its tail may hold entries that a primary sent and
// the group never committed. So a replica writes the index to disk before it applies entries up to it, and after a
// restart it applies up to that index. The cases are:
//
//   - The process is killed. The page cache has the stored index, which covers everything that was applied, and perhaps
//     a few more entries, which are committed too.
//   - Power fails. The stored index may be stale, because it is fsynced once a second. Each entry also carries the
//     commit index at the time it was written, so only the last few entries have to wait for the primary. If the stored
//     index is beyond the end of the log, the end of the log counts. The index is also fsynced before each of the
//     store's own fsyncs. Otherwise the store's files could hold some rows of an entry that is then not applied.
//   - The index is lowered: after a truncation, after a power failure that lost entries, or when a former primary
//     becomes a replica. The lower index is fsynced before the next append. Otherwise different entries with the same
//     indexes would count as committed.
//
// A primary that commits alone stores wholeLog, and fsyncs it before the first entry of its epoch. A log without a
// stored index also counts as wholeLog, because the first release doesn't write one. That release recreates the file
// when it opens a store, so everything that it has applied is applied again after an upgrade.
//
// The three numbers of a slot are the log's salt, a sequence number, and the commit index. The slots have a page of
// their own, so that writing them doesn't wait for an fsync of the sync watermark in the same file.
var commitSlots = diskfile.Slots{Name: watermarkSlots.Name, Magic: "ATOLCOMM", Numbers: 3, At: 4096}

// wholeLog is a commit index that means that every entry is committed, wherever the log ends.
const wholeLog = math.MaxUint64

// committed is a log's commit index, in memory and on disk.
type committed struct {
	known       atomic.Uint64 // The commit index, or wholeLog. On a replica it may be beyond the end of the log.
	fromEntries uint64        // The highest commit index that Open found in an entry.

	mu     sync.Mutex    // Guards the remaining fields. Taken after watermarkMu.
	stored watermark     // The last slot written: its sequence number, and the commit index as its offset.
	synced uint64        // The sequence number of the last slot that was fsynced.
	file   vfs.File      // It is nil until this process has created the watermark file.
	grown  chan struct{} // Closed when the commit index advances. It is nil while there is no waiter.
}

// last returns the sequence number of the last slot written. Any fsync that starts later covers that slot.
func (c *committed) last() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stored.seq
}

// covered records that an fsync has covered the slot with that sequence number.
func (c *committed) covered(seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.synced = max(c.synced, seq)
}

// CommittedOf returns the commit index, given the index of the last entry. It takes no lock.
func (l *Log) CommittedOf(last uint64) uint64 {
	if c := l.committed.known.Load(); c != wholeLog {
		return c
	}
	return last // The primary is the only in-sync member, so everything that it wrote is committed.
}

// Committed returns the commit index. On a replica that is behind, it is beyond the end of the log.
func (l *Log) Committed() uint64 { return l.State().Committed }

// Commit advances the commit index. A lower index is ignored.
func (l *Log) Commit(index uint64) {
	for {
		known := l.committed.known.Load()
		if known >= index {
			return
		}
		if l.committed.known.CompareAndSwap(known, index) {
			break
		}
	}
	if !l.needsAcks.Load() {
		return
	}
	l.committed.mu.Lock()
	defer l.committed.mu.Unlock()
	if l.committed.grown != nil {
		close(l.committed.grown)
		l.committed.grown = nil
	}
}

// Opened is called after the replay at open, which applies everything that the previous process had applied. A primary
// may have applied more than its group had committed. So the commit index falls back to the highest one recorded in an
// entry, until Commit advances it.
func (l *Log) Opened() {
	if l.committed.known.Load() != wholeLog {
		l.committed.known.Store(l.committed.fromEntries)
	}
}

// Reign prepares the log for a primary whose group has an in-sync set. From then on only Commit advances the commit
// index: an entry that only this log has is not committed, and is not applied after a restart if the primary was
// replaced meanwhile. All existing entries count as applied. The errors are those of Lead.
func (l *Log) Reign() error {
	last := l.State().Last
	if known := l.committed.known.Load(); known != wholeLog {
		l.committed.known.Store(min(known, last)) // The previous primary's log may have been longer.
		l.needsAcks.Store(true)
		return nil
	}
	if err := fullIfUnwritten(l.storeCommitIndex(last)); err != nil {
		return err
	}
	l.committed.known.Store(last)
	l.needsAcks.Store(true)
	return nil
}

// Lead prepares the log for a primary that commits alone. All existing entries count as committed, because their writer
// was the only in-sync member. After ErrFull nothing has changed. Any other error is a failed fsync, and the process
// must exit.
func (l *Log) Lead() error {
	if l.committed.known.Load() == wholeLog || l.needsAcks.Load() {
		return nil
	}
	if err := fullIfUnwritten(l.storeCommitIndex(wholeLog)); err != nil {
		return err
	}
	l.committed.known.Store(wholeLog)
	return nil
}

// Follow prepares the log for a replica, whose commit index is advanced by Commit. It must be called before the first
// entry of each stream, because a commit index from an earlier epoch doesn't apply to entries that arrive later. An
// error is a failed fsync, and the process must exit.
func (l *Log) Follow() error {
	l.needsAcks.Store(false)
	last := l.State().Last
	if err := l.lower(last); err != nil {
		return err
	}
	l.committed.known.Store(min(l.committed.known.Load(), last))
	return nil
}

// lower durably lowers the stored commit index to index.
func (l *Log) lower(index uint64) error {
	l.committed.mu.Lock()
	noted := l.committed.stored.offset
	l.committed.mu.Unlock()
	if noted <= index {
		return nil
	}
	if err := l.storeCommitIndex(index); !errors.Is(err, diskfile.ErrNoSync) {
		return err
	}
	return nil // The write failed, as on a full disk. This is tolerated: after a restart the replica applies more than it had to.
}

// fullIfUnwritten wraps an error in ErrFull unless it is a failed fsync.
func fullIfUnwritten(err error) error {
	if errors.Is(err, diskfile.ErrNoSync) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

// NoteShown records on a replica's disk that the entries up to index are committed and are about to be applied. After
// ErrFull they must not be applied: the store's files could receive some rows of an entry, and after a restart the rest
// would be missing. Any other error is a failed fsync, and the process must exit.
func (l *Log) NoteShown(index uint64) error {
	l.committed.mu.Lock()
	noted := l.committed.stored.offset
	l.committed.mu.Unlock()
	if index <= noted { // This always holds on a primary that commits alone.
		return nil
	}
	return fullIfUnwritten(l.storeCommitIndex(index))
}

var errNoWatermarkFile = errors.New("the watermark file can't be created")

// storeCommitIndex writes the commit index to disk. It fsyncs only if the index is lowered or set to wholeLog.
func (l *Log) storeCommitIndex(index uint64) error {
	c := &l.committed
	c.mu.Lock()
	begun := c.file != nil
	c.mu.Unlock()
	if !begun { // NoteSynced creates the file, with the last stored index in it.
		if err := l.NoteSynced(); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.file == nil {
		return diskfile.Before(errNoWatermarkFile)
	}
	next := watermark{c.stored.seq + 1, index}
	at := commitSlots.At + int(next.seq%2)*diskfile.SlotSector
	if _, err := c.file.WriteAt(commitSlots.Encode(uint64(l.salt), next.seq, next.offset), int64(at)); err != nil {
		return diskfile.Before(err) // The other slot still has the previous index.
	}
	lasting := index < c.stored.offset || index == wholeLog
	c.stored = next
	if !lasting {
		return nil
	}
	if err := l.syncCommitIndex(c.file); err != nil {
		return err
	}
	c.synced = next.seq
	return nil
}

// SyncShown fsyncs the index that NoteShown last wrote. It must not run concurrently with Close. After an error the
// process must exit.
func (l *Log) SyncShown() error {
	c := &l.committed
	c.mu.Lock()
	file, seq, synced := c.file, c.stored.seq, c.synced
	c.mu.Unlock()
	if seq == synced || file == nil {
		return nil
	}
	if err := l.syncCommitIndex(file); err != nil {
		return err
	}
	c.covered(seq)
	return nil
}

func (l *Log) syncCommitIndex(file vfs.File) error {
	if err := file.SyncData(); err != nil {
		return l.fail(fmt.Errorf("note the commit index: %w", err))
	}
	return nil
}

// CommitGrown returns a channel that is closed once the commit index exceeds told. It returns nil unless Reign was
// called, because a primary that commits alone commits each entry as it is appended.
func (l *Log) CommitGrown(told uint64) <-chan struct{} {
	if !l.needsAcks.Load() {
		return nil
	}
	c := &l.committed
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.grown == nil {
		c.grown = make(chan struct{})
	}
	if c.known.Load() > told {
		done := make(chan struct{})
		close(done)
		return done
	}
	return c.grown
}
