package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
)

const (
	groupBytes = 1 << 20  // a group stops growing above it; one run may be larger
	largeBytes = 64 << 10 // what makes a run large
	// MaxTxBytes bounds the effects of one run.
	MaxTxBytes = 768 << 20
	// MaxRanges is how many ranges of rows a run may remove: each read looks at all of them.
	MaxRanges   = 1000
	batchHeader = 12
	// entryMax is more than an entry has in front of its payload, but for deltaMax of each keyspace that it changes.
	entryMax = 256
	deltaMax = 6 * binary.MaxVarintLen64
)

// committer is the group commit: it makes entries of the log out of what runs have written.
//
// The simple way would be that each run takes a lock, appends an entry of its own to the log, applies its rows, and lets go of the lock. That is
// right, and slow: an append is a system call, whose cost is nearly the same for one small run and for fifty, and every run would pay for it while
// all others wait. Handing entries to a goroutine that does nothing else would share the call, but cost two switches of goroutines for every commit,
// also where nobody else commits.
//
// So runs queue. The first one that finds nobody at work becomes the leader: it takes what the queue holds by then, up to groupBytes, as one group,
// writes one entry for all, applies that, and wakes the others. Who comes meanwhile makes the next group, whose first run is told to lead before the
// group that is done is woken. A run that is alone pays for no switch: it leads itself. Before it does, it lets those go first that could run already, so
// that they join. A group grows with the load by itself: the longer an entry takes, the more runs wait for the next one.
//
// What must hold:
//
//   - An entry is in the log before anybody sees its effects. The log is the truth, and what only memory had would be gone after a crash.
//   - Entries are applied in the order of the log, by one goroutine at a time. Within a group no order is needed: each run holds the locks of its keys
//     until its commit returns, so that two runs of a group never write the same row.
//   - Whoever waits is woken, also after a panic. After a failure of which nobody knows how much has happened, all runs of the group get ErrMaybe, and
//     the process ends.
//   - Nothing that takes long happens here, since all tenants wait with it. An fsync comes later, without locks (Settled). Large runs wait for disk and
//     Pebble before they queue (commit_admission.go), and write what nobody can see yet ahead of their entry (tx_spill.go).
//   - A change of role, or Close, sets a field under the mutex and waits until nobody leads. From then on the log's end is final.
//
// The entry is encoded into the memory of the write buffer, which finds the rows there later: the log and the buffer share one copy.
type committer struct {
	mu          sync.Mutex
	idle        sync.Cond // a group has ended
	role        Role
	roleChanged chan struct{} // closed when the role becomes another one; nil: nobody has asked
	epoch       uint64
	queue       []*Tx
	spare       []*Tx
	busy        bool
	closed      bool

	admission chan struct{} // Held by the large transaction that is being committed: see admit.

	// Only the leader touches what follows.
	entry         replog.Entry
	deltas        []replog.Delta
	unsyncedBytes int // bytes since an fsync was asked for
}

// commitRequest is a transaction's state in the commit queue.
type commitRequest struct {
	wake          chan bool     // Receives true to lead the next group, or false when another leader has committed.
	err           error         // The result of the group's commit.
	queued        bool          // Guarded by committer.mu.
	deadline      time.Time     // For a spill step: how long it may wait for admission.
	blockedOthers time.Duration // How long a large transaction kept other namespaces waiting.
}

// setRole gives the store its role. The lock is held.
func (c *committer) setRole(role Role) {
	if c.role == role {
		return
	}
	c.role = role
	if c.roleChanged != nil {
		close(c.roleChanged)
		c.roleChanged = nil
	}
}

func (c *committer) checkRole() error {
	switch {
	case c.closed:
		return ErrClosed
	case c.role == Quiesced:
		return ErrQuiesced
	case c.role != Primary:
		return ErrNotPrimary
	}
	return nil
}

// checkPrimary returns the error of a commit where the store isn't a primary's.
func (c *committer) checkPrimary() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checkRole()
}

// Writable returns the error that a transaction which adds something would get from Commit, nil if none. It writes nothing.
func (s *Store) Writable() error {
	if s.dirs.lost.Load() != nil {
		return ErrLost
	}
	if s.disk.full.Load() {
		return ErrDiskFull
	}
	if err := s.health.check(); err != nil {
		return err
	}
	if !s.IsSettled(0, Async) {
		return ErrPrimaryUnconfirmed
	}
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checkRole()
}

func (s *Store) commit(tx *Tx) error {
	if len(tx.entry.records) > MaxTxBytes {
		return fmt.Errorf("%w: %d bytes, the bound is %d", ErrTooLarge, len(tx.entry.records), MaxTxBytes)
	}
	if s.dirs.lost.Load() != nil {
		return ErrLost
	}
	if s.disk.full.Load() && !(tx.opts.Frees && s.disk.reserve(len(tx.entry.records))) {
		return ErrDiskFull
	}
	if err := s.health.check(); err != nil {
		return err
	}
	if !s.IsSettled(0, Async) || s.Gathers(tx.durability) { // else another primary would know nothing of what is written here
		return ErrPrimaryUnconfirmed
	}
	if tx.queue.wake == nil {
		tx.queue.wake = make(chan bool, 1)
	}
	if tx.isLarge() && s.admit(tx) {
		defer s.releaseAdmission(tx)
	}
	c := &s.committer
	c.mu.Lock()
	if err := c.checkRole(); err != nil {
		c.mu.Unlock()
		return err
	}
	tx.queue.err, tx.queue.queued = nil, true
	c.queue = append(c.queue, tx)
	if !c.busy && !tx.opts.Gathered && !tx.isLarge() {
		// Connections that could run already do so first: what they have to commit joins the group, where each would have
		// cost a write to the log and a batch of its own. Who is ready takes the lead meanwhile.
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	if c.busy || !tx.queue.queued {
		c.mu.Unlock()
		tx.opts.beforeWait()
		if lead := <-tx.queue.wake; !lead {
			return tx.queue.err
		}
	} else {
		c.busy = true
		i := slices.Index(c.queue, tx)
		c.queue[0], c.queue[i] = tx, c.queue[0] // a leader's group has its own run; others may have yielded before it
		c.mu.Unlock()
	}
	s.leadGroup(tx)
	return tx.queue.err
}

// leadGroup commits one group, which contains self, and passes the lead on.
func (s *Store) leadGroup(self *Tx) {
	c := &s.committer
	c.mu.Lock()
	group := c.takeGroup()
	epoch := c.epoch
	c.mu.Unlock()

	if !s.buffers.hasRoom() {
		self.opts.beforeWait()
	}
	err, began := ErrMaybe, time.Now()
	defer func() { c.finishGroup(self, group, err, time.Since(began)) }() // whatever happens, or writers would wait for ever
	err = s.writeGroup(group, epoch)
}

// flushSealed wakes the next leader, then the writers of the group that is done, which took so long.
func (c *committer) finishGroup(self *Tx, group []*Tx, err error, took time.Duration) {
	c.mu.Lock()
	c.recordBlocking(group, took)
	var next *Tx
	if len(c.queue) > 0 {
		next = c.queue[0]
	} else {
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

// takeGroup removes the next group from the queue. A run that isn't data is alone in its entry.
func (c *committer) takeGroup() []*Tx {
	size, n := 0, 0
	for _, tx := range c.queue {
		if n > 0 && (size+len(tx.entry.records) > groupBytes || tx.entry.standsAlone() || c.queue[0].entry.standsAlone()) {
			break
		}
		size += len(tx.entry.records)
		tx.queue.queued = false
		n++
	}
	group := append(c.spare[:0], c.queue[:n]...)
	c.spare = nil
	c.queue = append(c.queue[:0], c.queue[n:]...)
	return group
}

// writeGroup makes one entry of the group: in the log first, then in the write buffer.
func (s *Store) writeGroup(group []*Tx, epoch uint64) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = s.fatal(fmt.Errorf("panic in a commit: %v\n%s", r, debug.Stack()))
		}
	}()
	if s.health.failed.Load() {
		return ErrClosed
	}
	_ = s.awaitBufferRoom(s.life.ctx) // a store that closes takes what is under way
	c := &s.committer
	e := &c.entry
	st := s.applied.Load()
	*e = replog.Entry{
		Kind: group[0].entry.kind, Subject: group[0].entry.subject, Epoch: epoch, Index: st.Index + 1,
		CommitIndex: s.log.CommittedOf(st.Index), TimeMS: group[0].clock, Versions: s.versions.Load(), Deltas: c.deltas[:0],
	}
	count, size, durable := uint32(0), entryMax, false
	for _, tx := range group {
		durable = durable || tx.durability == Durable
		count += tx.entry.count
		size += len(tx.entry.records)
		e.MinRevision = max(e.MinRevision, tx.opts.Revision)
		e.Deltas = mergeDeltas(e.Deltas, tx.entry.deltas)
	}
	c.deltas = e.Deltas
	top := s.buffers.pinActive()
	defer top.Release()
	buf := replog.AppendHeader(top.Room(size+deltaMax*len(e.Deltas)), e)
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
	if err := s.log.Append(buf); err != nil {
		return s.appendFailed(err)
	}
	if err := s.apply(e, buf, top); err != nil {
		return s.fatal(err)
	}
	e.Payload = nil // the write buffer's, which may go before the next entry comes
	for _, tx := range group {
		tx.index = e.Index
	}
	if c.unsyncedBytes += len(buf); c.unsyncedBytes >= syncBytes {
		c.unsyncedBytes = 0
		s.syncSoon()
	}
	return nil
}

// appendFailed says what an append's error means for the writers.
func (s *Store) appendFailed(err error) error {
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

// fatal asks for the end of the process. Until then nothing is committed any more.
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
