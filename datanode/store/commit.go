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
	mu          sync.Mutex
	idle        sync.Cond    // Signaled when the last group has finished and busy becomes false.
	role        atomic.Int32 // The Role. It is written under mu.
	roleChanged broadcast.Signal
	epoch       uint64
	queue       []*Tx
	spare       []*Tx
	busy        bool
	closed      bool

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
	wake   chan bool // Receives true to lead the next group, or false when another leader has committed.
	err    error     // The result of the group's commit.
	queued bool      // Guarded by committer.mu.
	inSet  bool      // A CommitSet has taken care of the log append, and err is the result.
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
	switch role := Role(c.role.Load()); {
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
		tx.queue.err, tx.queue.queued = nil, true
		c.queue = append(c.queue, tx)
		c.backpressure.enqueued(tx)
	}
	first := txs[0]
	if !c.busy && len(txs) == 1 && !first.opts.Gathered && !first.isLarge() {
		// Yield once, so that other runnable connections can join this group instead of each paying for a log append.
		// One of them may become the leader in the meantime.
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	if c.busy || !first.queue.queued {
		c.mu.Unlock()
	} else {
		c.busy = true
		// Move the transaction to the front, because a leader must be in its own group. Transactions that are still
		// yielding may be queued ahead of it.
		i := slices.Index(c.queue, first)
		c.queue[0], c.queue[i] = first, c.queue[0]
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
	err, began := ErrMaybe, time.Now()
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
	size, n := 0, 0
	for _, tx := range c.queue {
		if n > 0 && (size+len(tx.entry.records) > groupBytes || tx.entry.needsOwnEntry() || c.queue[0].entry.needsOwnEntry()) {
			break
		}
		size += len(tx.entry.records)
		tx.queue.queued = false
		n++
	}
	group := append(c.spare[:0], c.queue[:n]...)
	c.spare = nil
	c.backpressure.dequeued(group)
	c.queue = append(c.queue[:0], c.queue[n:]...)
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
	_ = s.awaitBufferRoom(s.life.ctx, &c.clock) // This fails only if the store is closing. A commit that has started still completes then.
	e := &c.entry
	st := s.applied.Load()
	*e = replog.Entry{
		Kind: group[0].entry.kind, Subject: group[0].entry.subject, Epoch: epoch, Index: st.Index + 1,
		CommitIndex: s.log.CommitIndexGivenLast(st.Index), Versions: s.versions.Load(), Deltas: c.deltas[:0],
	}
	count, size, durable, guaranteed := uint32(0), entryMax, false, false
	for _, tx := range group {
		durable = durable || tx.durability == Durable
		guaranteed = guaranteed || tx.durability >= Replicated
		count += tx.entry.count
		size += len(tx.entry.records)
		e.MinRevision = max(e.MinRevision, tx.opts.Revision)
		e.TimeMS = max(e.TimeMS, tx.clock) // A restore to an earlier time must have none of the later writes.
		e.Deltas = mergeDeltas(e.Deltas, tx.entry.deltas)
	}
	c.deltas = e.Deltas
	top := s.buffers.pinActive()
	defer top.Release()
	buf := replog.AppendHeader(top.Alloc(size+deltaMax*len(e.Deltas)), e)
	at := len(buf)
	buf = append(buf, make([]byte, batchHeader)...)
	binary.LittleEndian.PutUint32(buf[at+8:], count)
	for _, tx := range group {
		buf = append(buf, tx.entry.records...)
	}
	e.Payload = buf[at:]
	if k := s.waiter.current.Load(); durable && k != nil {
		(*k).Appending(e.Index)
	}
	if err := s.appendAsPrimary(buf, guaranteed); err != nil {
		return s.handleAppendError(err)
	}
	applied := timeApply(group, len(buf))
	if err := s.apply(e, buf, top); err != nil {
		return s.fatal(err)
	}
	applied()
	e.Payload = nil // Drop the reference to the write buffer's memory, which may be freed before the next entry.
	for _, tx := range group {
		tx.index = e.Index
		s.pace.settle(tx, len(tx.entry.records))
	}
	if c.unsyncedBytes += len(buf); c.unsyncedBytes >= syncBytes {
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

func mergeDeltas(sum, add []replog.Delta) []replog.Delta {
next:
	for _, d := range add {
		for i := range sum {
			if s := &sum[i]; s.Keyspace == d.Keyspace && s.Namespace == d.Namespace {
				s.Keys += d.Keys
				s.Bytes += d.Bytes
				s.Expires += d.Expires
				s.Garbage += d.Garbage
				s.Timed += d.Timed
				continue next
			}
		}
		sum = append(sum, d)
	}
	return sum
}
