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

// committed holds a log's commit index, both the value in memory and the value stored on disk.
type committed struct {
	// known is the commit index in memory, or wholeLog. Commit raises it without a lock: a primary calls that as
	// acknowledgements arrive, and a replica with the index that its primary sends. On a replica it may therefore be
	// beyond the end of the log.
	//
	// It falls only when the store replays the log, when the node prepares to lead, and before a replica's stream
	// begins.
	known       atomic.Uint64
	fromEntries uint64 // The highest commit index that Open found in an entry.

	mu sync.Mutex // Guards the remaining fields. Taken after watermarkMu.
	// stored is the last record that was written to disk, which may not be fsynced yet. It borrows the type of the sync
	// watermark, with other meanings: offset is the commit index, and seq numbers the writes. The parity of seq selects
	// one of two slots, so a torn write leaves the previous record intact.
	stored watermark
	synced uint64        // The sequence number of the last record that was fsynced.
	file   vfs.File      // The file that stores the commit index. It is nil until this process has created the file.
	grown  chan struct{} // Closed when the commit index advances. It is nil while there is no waiter.
}

// lastWrittenSeq returns the sequence number of the commit index record that was last written to disk. Any fsync that starts
// later makes that record durable.
func (c *committed) lastWrittenSeq() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stored.seq
}

// markSynced notes that an fsync has made the commit index record with sequence number seq durable.
func (c *committed) markSynced(seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.synced = max(c.synced, seq)
}

// CommitIndexGivenLast returns the commit index, given the index of the last entry. It takes no lock.
func (l *Log) CommitIndexGivenLast(last uint64) uint64 {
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

// ResetCommitIndex resets the commit index in memory to the highest commit index that is recorded in a log entry. The store calls
// it during its log replay at startup. The replay restores everything that the previous process had applied, but a
// primary may have applied entries that its group never committed. Those entries must not count as committed until
// Commit says so.
func (l *Log) ResetCommitIndex() {
	if l.committed.known.Load() != wholeLog {
		l.committed.known.Store(l.committed.fromEntries)
	}
}

// LeadWithReplicas prepares the log for a primary that needs acknowledgements from replicas to commit an entry. From then on, only
// Commit advances the commit index. An entry that no replica has is therefore not committed, and won't be applied after
// a restart if another node has become primary. The existing entries count as applied.
//
// After ErrFull nothing has changed. Any other error is a failed fsync, and the process must exit.
func (l *Log) LeadWithReplicas() error {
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

// LeadAlone prepares the log for a primary that commits entries without waiting for any replica. All existing entries count
// as committed, because the node that wrote them didn't need acknowledgements either. After ErrFull nothing has
// changed. Any other error is a failed fsync, and the process must exit.
func (l *Log) LeadAlone() error {
	if l.committed.known.Load() == wholeLog || l.needsAcks.Load() {
		return nil
	}
	if err := fullIfUnwritten(l.storeCommitIndex(wholeLog)); err != nil {
		return err
	}
	l.committed.known.Store(wholeLog)
	return nil
}

// BecomeFollower prepares the log for use on a replica, where only Commit advances the commit index. Call BecomeFollower before the
// first entry of each replication stream, because a commit index from an earlier epoch doesn't apply to entries that
// arrive later. An error is a failed fsync, and the process must exit.
func (l *Log) BecomeFollower() error {
	l.needsAcks.Store(false)
	last := l.State().Last
	if err := l.lowerCommitIndex(last); err != nil {
		return err
	}
	l.committed.known.Store(min(l.committed.known.Load(), last))
	return nil
}

// lowerCommitIndex durably lowers the stored commit index to index.
func (l *Log) lowerCommitIndex(index uint64) error {
	l.committed.mu.Lock()
	stored := l.committed.stored.offset
	l.committed.mu.Unlock()
	if stored <= index {
		return nil
	}
	if err := l.storeCommitIndex(index); !errors.Is(err, diskfile.ErrNoSync) {
		return err
	}
	// The write failed, for example on a full disk. The only harm is that the replica may apply too many entries after
	// a restart.
	return nil
}

// fullIfUnwritten wraps an error in ErrFull unless it is a failed fsync.
func fullIfUnwritten(err error) error {
	if errors.Is(err, diskfile.ErrNoSync) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

// PersistCommitIndex records on a replica's disk that the entries up to index are committed. Call it before applying these
// entries. If it returns ErrFull, don't apply them: Pebble could receive some rows of an entry, and a restart wouldn't
// replay the rest. Any other error is a failed fsync, and the process must exit.
func (l *Log) PersistCommitIndex(index uint64) error {
	l.committed.mu.Lock()
	stored := l.committed.stored.offset
	l.committed.mu.Unlock()
	if index <= stored { // This is always true on a primary that commits without replicas.
		return nil
	}
	return fullIfUnwritten(l.storeCommitIndex(index))
}

var errNoWatermarkFile = errors.New("the watermark file can't be created")

// storeCommitIndex writes the commit index to disk. It fsyncs only if the index is lowered or set to wholeLog.
func (l *Log) storeCommitIndex(index uint64) error {
	c := &l.committed
	c.mu.Lock()
	hasFile := c.file != nil
	c.mu.Unlock()
	if !hasFile { // PersistSyncWatermark creates the file that stores the commit index.
		if err := l.PersistSyncWatermark(); err != nil {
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
		return diskfile.Before(err) // The file's other slot still has the previous commit index.
	}
	mustSync := index < c.stored.offset || index == wholeLog
	c.stored = next
	if !mustSync {
		return nil
	}
	if err := l.syncCommitIndex(c.file); err != nil {
		return err
	}
	c.synced = next.seq
	return nil
}

// SyncStoredCommitIndex fsyncs the commit index that was last written to disk. It must not run concurrently with Close. After an
// error the process must exit.
func (l *Log) SyncStoredCommitIndex() error {
	c := &l.committed
	c.mu.Lock()
	file := c.file
	seq := c.stored.seq
	synced := c.synced
	c.mu.Unlock()
	if seq == synced || file == nil {
		return nil
	}
	if err := l.syncCommitIndex(file); err != nil {
		return err
	}
	c.markSynced(seq)
	return nil
}

func (l *Log) syncCommitIndex(file vfs.File) error {
	if err := file.SyncData(); err != nil {
		return l.fail(fmt.Errorf("record the commit index: %w", err))
	}
	return nil
}

// CommitAdvanced returns a channel that is closed once the commit index exceeds index. It returns nil if this
// node isn't a primary that waits for replicas (see LeadWithReplicas). A primary without replicas commits each entry when it
// appends the entry.
func (l *Log) CommitAdvanced(index uint64) <-chan struct{} {
	if !l.needsAcks.Load() {
		return nil
	}
	c := &l.committed
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.grown == nil {
		c.grown = make(chan struct{})
	}
	if c.known.Load() > index {
		done := make(chan struct{})
		close(done)
		return done
	}
	return c.grown
}
