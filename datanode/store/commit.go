package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/base/broadcast"
	"github.com/atolldb/atoll/internal/base/fairshare"
)

const (
	groupBytes = 1 << 20  // Size limit of a commit group. A single transaction may exceed it.
	largeBytes = 64 << 10 // Transactions of at least this size commit one at a time, and wait while the disk is behind.
	// MaxTxBytes is the limit on the encoded size of one transaction's writes.
	MaxTxBytes = 768 << 20
	// MaxRanges is the limit on range deletions in one transaction. It is small because each of them slows down
	// later reads until it is compacted away. Trims have a budget of their own (package trim).
	MaxRanges   = 1000
	batchHeader = 12
	// An entry's header takes at most entryMax bytes, plus deltaMax for each keyspace whose counters the entry changes.
	entryMax = 256
	deltaMax = 6 * binary.MaxVarintLen64
)

// committer implements group commit: it combines the writes of concurrent transactions into one log entry.
//
// The simple way would be for each transaction to take a mutex, append its own entry to the log and apply its rows.
// That is correct but slow. An append is a system call that costs about the same for one small transaction as for
// fifty, and every transaction would pay for it while all others wait. A dedicated writer goroutine would share the
// system call, but would add two goroutine switches to every commit, even without contention.
//
// So transactions join a queue. A transaction that finds no commit in progress becomes the leader. It takes up to
// groupBytes from the queue as one group, writes one entry for the group, applies the entry, and wakes the group's
// members. Transactions that arrive in the meantime form the next group, and the first of them is woken as the next
// leader before the finished group is woken. Without contention a transaction leads its own group and needs no
// goroutine switch. It yields once before it leads, so that other runnable goroutines can join. Group size adapts to
// the load: the longer an entry takes, the more transactions queue for the next one.
//
// Invariants:
//
//   - An entry is in the log before any reader sees its writes, because a write that is only in memory would be lost in
//     a crash.
//   - Entries are applied in log order, by one goroutine at a time. The order within a group doesn't matter: each
//     transaction holds the locks of its keys until its commit returns, so no two members write the same row.
//   - Every waiting transaction is woken, even after a panic. If a failure leaves the outcome unknown, all members of
//     the group get ErrMaybe, and the process exits.
//   - The leader does nothing slow, because all tenants wait for it. The fsync happens later, without locks (WaitDurable).
//     Large transactions wait for the disk and for flushes before they join the queue (commit_admission.go), and commit
//     the sub rows of large values in earlier entries (tx_spill.go).
//   - A role change or Close sets a field under the mutex and then waits until there is no leader. After that, no
//     transaction can append to the log.
//
// The entry is encoded directly into the write buffer's memory, so the log append and the buffer share one copy.
type committer struct {
	mu   sync.Mutex // Guards epoch, queue, spare, busy and closed. A leader doesn't hold it while it appends or applies.
	idle sync.Cond  // Signaled when the last group has finished and busy becomes false.

	// role is the store's Role. It is written under mu, and is atomic so that Store.Role needs no lock. A transaction
	// checks it under mu when it joins the queue, and not again later. A role change therefore has to wait for the
	// transactions that are already queued.
	role        atomic.Int32
	roleChanged broadcast.Signal
	epoch       uint64 // The epoch of new entries. It is set when the store becomes a primary.

	// queue holds the transactions that no leader has taken yet. A leader takes its group from the front, and is always
	// the first transaction itself.
	queue []*Tx
	spare []*Tx // The empty slice of a finished group, which the next group reuses. It may be nil.

	// busy is true while there is a leader. A transaction that finds it false sets it, and leads. It stays true while
	// one leader wakes the next, so that no newcomer leads in between, and is cleared by the leader that finds the
	// queue empty.
	//
	// The queue may hold transactions while busy is false. Those are yielding in commitInOrder, and one of them will
	// lead.
	busy   bool
	closed bool

	admission    *fairshare.Pool[uint64] // Lets only one large transaction commit at a time.
	backpressure backpressure

	// Only the current leader accesses the fields below.
	entry         replog.Entry
	deltas        []replog.Delta
	unsyncedBytes int // Bytes appended to the log since the committer last requested an fsync.
	// clock keeps running while the next leader is being woken, because no other transaction can commit then.
	clock busyClock
}

// commitRequest is a transaction's state in the commit queue.
type commitRequest struct {
	// wake receives true if the transaction must lead the next group, and false if another leader has committed it. A
	// transaction gets at most one value for each commit, and the channel has room for it, so a leader never blocks on
	// it.
	wake chan bool
	// err is the result of the commit. While the transaction is queued or in a group, only that group's leader writes
	// it, before it sends on wake.
	err error
	// queued is true from joining the queue until a leader takes the transaction into its group. A transaction that has
	// yielded needs it to tell whether its writes are still waiting: another leader may have committed them and gone
	// idle in the meantime. It is guarded by committer.mu.
	queued bool
	// inSet means that PrepareForSet has encoded the transaction. Commit then appends nothing, and takes its result
	// from err.
	inSet bool
	// deadline limits how long admission control may delay this commit. It is set only for a commit that writes part of
	// a large value ahead of the rest of its transaction.
	deadline      time.Time
	blockedOthers time.Duration // How long a large transaction kept other namespaces waiting.
	reservation   reservation
	prepaidBytes  int // What the pacer has charged before the transaction began.
}

// setRole changes the store's role and wakes the goroutines that watch it. The caller holds c.mu.
func (c *committer) setRole(role Role) {
	if Role(c.role.Swap(int32(role))) == role {
		return
	}
	c.roleChanged.Wake()
}

func (c *committer) checkPrimaryLocked() error {
	role := Role(c.role.Load())
	switch {
	case c.closed:
		return ErrClosed
	case role == Quiesced:
		return ErrQuiesced
	case role != Primary:
		return ErrNotPrimary
	}
	return nil
}

// checkPrimary returns the error that a commit would get because the store is closed or isn't an active primary, or
// else nil.
func (c *committer) checkPrimary() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checkPrimaryLocked()
}

// CheckWritable returns the error that Commit would now return for a transaction that adds data, or nil if the store accepts
// writes. It doesn't write anything.
func (s *Store) CheckWritable() error { return s.checkWritable(s.disk.full.Load()) }

// CheckWritable is like Store.CheckWritable, but a full disk only counts if it refuses this namespace.
func (n *Namespace) CheckWritable() error {
	return n.store.checkWritable(n.store.disk.refusesGrowth(n, 0))
}

func (s *Store) checkWritable(diskFull bool) error {
	if s.dirs.lost.Load() != nil {
		return ErrLost
	}
	if diskFull {
		return ErrDiskFull
	}
	if err := s.health.checkWritable(); err != nil {
		return err
	}
	if !s.IsDurable(0, Async) {
		return ErrPrimaryUnconfirmed
	}
	return s.committer.checkPrimary()
}

// commit appends an encoded transaction to the log, and applies it.
func (s *Store) commit(tx *Tx) error {
	tx.timer.Pause()
	defer tx.timer.Resume()
	throttle(tx)
	if err := s.checkCommit(tx); err != nil {
		return err
	}
	if tx.isLarge() {
		if slot := s.admitLargeTx(tx); slot != nil {
			defer s.releaseAdmission(tx, slot)
		}
	}
	s.commitInOrder([]*Tx{tx})
	return tx.queue.err
}

// checkCommit returns an error if the store must refuse an encoded transaction.
func (s *Store) checkCommit(tx *Tx) error {
	if len(tx.entry.records) > MaxTxBytes {
		return fmt.Errorf("%w: it has %d bytes, and the limit is %d", ErrTooLarge, len(tx.entry.records), MaxTxBytes)
	}
	if err := tx.checkCopyWritable(); err != nil {
		return err
	}
	if s.dirs.lost.Load() != nil {
		return ErrLost
	}
	if !s.disk.admit(tx) {
		return ErrDiskFull
	}
	if err := s.health.checkWritable(); err != nil {
		return err
	}
	// Refuse the write if the primary's lease isn't valid, or if it hasn't yet heard from enough replicas. Another node
	// may be primary by now, and would never see the write.
	if !s.IsDurable(0, Async) || s.AwaitingReplicas(tx.durability) {
		return ErrPrimaryUnconfirmed
	}
	return nil
}

// commitInOrder puts transactions into the commit queue, and returns when each has its result in queue.err. They stay in order
// in the queue, so the next leader among them is always the one that this goroutine is waiting for.
func (s *Store) commitInOrder(txs []*Tx) {
	c := &s.committer
	c.mu.Lock()
	if err := c.checkPrimaryLocked(); err != nil {
		c.mu.Unlock()
		for _, tx := range txs {
			tx.queue.err = err
		}
		return
	}
	for _, tx := range txs {
		if tx.queue.wake == nil {
			tx.queue.wake = make(chan bool, 1)
		}
		tx.queue.err = nil
		tx.queue.queued = true
		c.queue = append(c.queue, tx)
		c.backpressure.enqueued(tx)
	}
	first := txs[0]
	mayWaitForOthers := len(txs) == 1 && !first.opts.Gathered && !first.isLarge()
	if !c.busy && mayWaitForOthers {
		// Yield once, so that other runnable connections can join this group instead of each paying for a log append.
		// One of them may become the leader in the meantime.
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	if c.busy || !first.queue.queued {
		c.mu.Unlock() // Another leader commits the transaction, or wakes it to lead.
	} else {
		c.busy = true
		// Move the transaction to the front, because a leader must be in its own group. Transactions that are still
		// yielding may be queued ahead of it.
		i := slices.Index(c.queue, first)
		c.queue[i] = c.queue[0]
		c.queue[0] = first
		c.mu.Unlock()
		s.leadCommitGroup(first)
		txs = txs[1:]
	}
	for _, tx := range txs {
		if len(tx.queue.wake) == 0 {
			tx.opts.beforeWait()
		}
		if lead := <-tx.queue.wake; lead {
			s.leadCommitGroup(tx)
		}
	}
}

// leadCommitGroup commits one group, which contains self, and then wakes the next leader.
func (s *Store) leadCommitGroup(self *Tx) {
	c := &s.committer
	c.mu.Lock()
	group := c.takeGroup()
	epoch := c.epoch
	c.mu.Unlock()

	c.clock.start()
	if !s.buffers.hasRoom() {
		self.opts.beforeWait()
	}
	err := ErrMaybe // The result if writeCommitGroup never returns.
	began := time.Now()
	// Deferred, so that the waiting transactions are woken even after a panic.
	defer func() { c.finishGroup(self, group, err, time.Since(began)) }()
	err = s.writeCommitGroup(group, epoch)
}

// finishGroup wakes the next leader, and then passes err to the members of the finished group and wakes them. took is
// the duration of the group's commit.
func (c *committer) finishGroup(self *Tx, group []*Tx, err error, took time.Duration) {
	c.mu.Lock()
	c.recordTimeBlockingOthers(group, took)
	var next *Tx
	if len(c.queue) > 0 {
		next = c.queue[0]
		c.clock.lap()
	} else {
		c.clock.stop()
		c.busy = false
		c.idle.Broadcast()
	}
	c.mu.Unlock()
	if next != nil {
		next.queue.wake <- true
	}
	for i, tx := range group {
		tx.queue.err = err
		if tx != self {
			tx.queue.wake <- false
		}
		group[i] = nil
	}
	c.mu.Lock()
	if c.spare == nil {
		c.spare = group[:0]
	}
	c.mu.Unlock()
}

// takeGroup removes from the queue the transactions that will share the next log entry. A transaction that needs a
// special kind of entry, such as the deletion of a namespace, is returned alone. The caller holds c.mu.
func (c *committer) takeGroup() []*Tx {
	size := 0
	taken := 0
	for _, tx := range c.queue {
		fits := size+len(tx.entry.records) <= groupBytes
		mayShare := !tx.entry.needsOwnEntry() && !c.queue[0].entry.needsOwnEntry()
		if taken > 0 && (!fits || !mayShare) {
			break
		}
		size += len(tx.entry.records)
		tx.queue.queued = false
		taken++
	}
	group := append(c.spare[:0], c.queue[:taken]...)
	c.spare = nil
	c.backpressure.dequeued(group)
	c.queue = append(c.queue[:0], c.queue[taken:]...)
	return group
}

// writeCommitGroup encodes the group as one entry, appends the entry to the log, and then applies it.
func (s *Store) writeCommitGroup(group []*Tx, epoch uint64) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = s.fatal(fmt.Errorf("panic in a commit: %v\n%s", r, debug.Stack()))
		}
	}()
	if s.health.failed.Load() {
		return ErrClosed
	}
	c := &s.committer
	// The wait fails only if the store is closing. A commit that has started still completes then.
	_ = s.awaitBufferRoom(s.life.ctx, &c.clock)
	entry := &c.entry
	previous := s.applied.Load()
	*entry = replog.Entry{
		Kind: group[0].entry.kind, Subject: group[0].entry.subject, Epoch: epoch, Index: previous.Index + 1,
		CommitIndex: s.log.CommitIndexGivenLast(previous.Index), Versions: s.versions.Load(), Deltas: c.deltas[:0],
	}
	size := entryMax
	var count uint32
	var durable, guaranteed bool
	for _, tx := range group {
		durable = durable || tx.durability == Durable
		guaranteed = guaranteed || tx.durability >= Replicated
		count += tx.entry.count
		size += len(tx.entry.records)
		entry.MinRevision = max(entry.MinRevision, tx.opts.Revision)
		entry.TimeMS = max(entry.TimeMS, tx.clock) // A restore to an earlier time must have none of the later writes.
		entry.Deltas = mergeDeltas(entry.Deltas, tx.entry.deltas)
	}
	c.deltas = entry.Deltas
	buffer := s.buffers.pinActive()
	defer buffer.Release()
	rec := replog.AppendHeader(buffer.Alloc(size+deltaMax*len(entry.Deltas)), entry)
	payloadAt := len(rec)
	rec = append(rec, make([]byte, batchHeader)...)
	binary.LittleEndian.PutUint32(rec[payloadAt+8:], count)
	for _, tx := range group {
		rec = append(rec, tx.entry.records...)
	}
	entry.Payload = rec[payloadAt:]
	waiter := s.waiter.current.Load()
	if durable && waiter != nil {
		// This comes before the append, or the replicas' acknowledgements could commit the entry without an fsync.
		(*waiter).Appending(entry.Index)
	}
	if err := s.appendAsPrimary(rec, guaranteed); err != nil {
		return s.handleAppendError(err)
	}
	stopTiming := timeApply(group, len(rec))
	if err := s.apply(entry, rec, buffer); err != nil {
		return s.fatal(err)
	}
	stopTiming()
	entry.Payload = nil // Drop the reference to the write buffer's memory, which may be freed before the next entry.
	for _, tx := range group {
		tx.index = entry.Index
		s.pace.settle(tx, len(tx.entry.records))
	}
	c.unsyncedBytes += len(rec)
	if c.unsyncedBytes >= syncBytes {
		c.unsyncedBytes = 0
		s.syncSoon()
	}
	return nil
}

// handleAppendError handles an error from a log append, and returns the error to give to the writers. A full disk or a lost
// data directory only rejects writes. Any other error is fatal.
func (s *Store) handleAppendError(err error) error {
	if errors.Is(err, replog.ErrFull) {
		if lost := s.checkDirs(); lost != nil {
			return lost
		}
		s.opts.Logger.Error("the log can't be written; refusing writes", "err", err)
		s.disk.markFull()
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return s.fatal(err)
}

// fatal calls Options.Fatal to end the process, and makes all later commits fail. It returns err wrapped in ErrMaybe.
func (s *Store) fatal(err error) error {
	s.health.failed.Store(true)
	s.opts.Fatal(err)
	return fmt.Errorf("%w: %w", ErrMaybe, err)
}

// mergeDeltas adds changes of counters to sum, which has one element for each keyspace.
func mergeDeltas(sum, add []replog.Delta) []replog.Delta {
next:
	for _, d := range add {
		for i := range sum {
			total := &sum[i]
			if total.Keyspace == d.Keyspace && total.Namespace == d.Namespace {
				total.Keys += d.Keys
				total.Bytes += d.Bytes
				total.Expires += d.Expires
				total.Garbage += d.Garbage
				total.Timed += d.Timed
				continue next
			}
		}
		sum = append(sum, d)
	}
	return sum
}
