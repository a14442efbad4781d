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

// Role is what a node may do with its store.
type Role uint8

// The roles. Only a primary's Commit succeeds; only a replica's Append does.
const (
	Replica Role = iota
	Primary
	Quiesced // a primary that has stopped acknowledging writes for a planned promotion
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

	// Only the leader touches what follows.
	entry         replog.Entry
	deltas        []replog.Delta
	unsyncedBytes int // bytes since an fsync was asked for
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
func (s *Store) checkPrimary() error {
	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	return s.committer.checkRole()
}

// checkHealthy says what keeps the store from writing anything, also what frees space.
func (s *Store) checkHealthy() error {
	switch {
	case s.damage.Load() != nil:
		return ErrReadOnly
	case s.failed.Load():
		return ErrClosed
	}
	return nil
}

// Writable returns the error that a transaction which adds something would get from Commit, nil if none. It writes nothing.
func (s *Store) Writable() error {
	if s.lost.Load() != nil {
		return ErrLost
	}
	if s.diskFull.Load() {
		return ErrDiskFull
	}
	if err := s.checkHealthy(); err != nil {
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
	if len(tx.records) > MaxTxBytes {
		return fmt.Errorf("%w: %d bytes, the bound is %d", ErrTooLarge, len(tx.records), MaxTxBytes)
	}
	if s.lost.Load() != nil {
		return ErrLost
	}
	if s.diskFull.Load() && !(tx.opts.Frees && s.takes(len(tx.records))) {
		return ErrDiskFull
	}
	if err := s.checkHealthy(); err != nil {
		return err
	}
	if !s.IsSettled(0, Async) || s.Gathers(tx.durability) { // else another primary would know nothing of what is written here
		return ErrPrimaryUnconfirmed
	}
	if tx.wake == nil {
		tx.wake = make(chan bool, 1)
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
	tx.err, tx.queued = nil, true
	c.queue = append(c.queue, tx)
	if !c.busy && !tx.opts.Gathered && !tx.isLarge() {
		// Connections that could run already do so first: what they have to commit joins the group, where each would have
		// cost a write to the log and a batch of its own. Who is ready takes the lead meanwhile.
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	if c.busy || !tx.queued {
		c.mu.Unlock()
		tx.opts.beforeWait()
		if lead := <-tx.wake; !lead {
			return tx.err
		}
	} else {
		c.busy = true
		i := slices.Index(c.queue, tx)
		c.queue[0], c.queue[i] = tx, c.queue[0] // a leader's group has its own run; others may have yielded before it
		c.mu.Unlock()
	}
	s.leadGroup(tx)
	return tx.err
}

// leadGroup commits one group, which contains self, and passes the lead on.
func (s *Store) leadGroup(self *Tx) {
	c := &s.committer
	c.mu.Lock()
	group := c.takeGroup()
	epoch := c.epoch
	c.mu.Unlock()

	if !s.roomy() {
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
		next.wake <- true
	}
	for i, tx := range group {
		tx.err = err
		if tx != self {
			tx.wake <- false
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
		if n > 0 && (size+len(tx.records) > groupBytes || tx.needsOwnEntry() || c.queue[0].needsOwnEntry()) {
			break
		}
		size += len(tx.records)
		tx.queued = false
		n++
	}
	group := append(c.spare[:0], c.queue[:n]...)
	c.spare = nil
	c.queue = append(c.queue[:0], c.queue[n:]...)
	return group
}

// needsOwnEntry says that the run can't share an entry with others.
func (tx *Tx) needsOwnEntry() bool { return tx.kind != replog.KindData }

// writeGroup makes one entry of the group: in the log first, then in the write buffer.
func (s *Store) writeGroup(group []*Tx, epoch uint64) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = s.fatal(fmt.Errorf("panic in a commit: %v\n%s", r, debug.Stack()))
		}
	}()
	if s.failed.Load() {
		return ErrClosed
	}
	_ = s.awaitRoom(s.ended) // a store that closes takes what is under way
	c := &s.committer
	e := &c.entry
	st := s.applied.Load()
	*e = replog.Entry{
		Kind: group[0].kind, Subject: group[0].subject, Epoch: epoch, Index: st.Index + 1,
		CommitIndex: s.log.CommittedOf(st.Index), TimeMS: group[0].clock, Versions: s.versions.Load(), Deltas: c.deltas[:0],
	}
	count, size, durable := uint32(0), entryMax, false
	for _, tx := range group {
		durable = durable || tx.durability == Durable
		count += tx.count
		size += len(tx.records)
		e.MinRevision = max(e.MinRevision, tx.opts.Revision)
		e.Deltas = mergeDeltas(e.Deltas, tx.deltas)
	}
	c.deltas = e.Deltas
	top := s.holdTop()
	defer top.Release()
	buf := replog.AppendHeader(top.Room(size+deltaMax*len(e.Deltas)), e)
	at := len(buf)
	buf = append(buf, make([]byte, batchHeader)...)
	binary.LittleEndian.PutUint32(buf[at+8:], count)
	for _, tx := range group {
		buf = append(buf, tx.records...)
	}
	e.Payload = buf[at:]
	if k := s.keeper.Load(); durable && k != nil {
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
		if lost := s.checkPlaces(); lost != nil {
			return lost
		}
		s.opts.Logger.Error("the log can't be written; refusing writes", "err", err)
		s.noteFull()
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return s.fatal(err)
}

// fatal asks for the end of the process. Until then nothing is committed any more.
func (s *Store) fatal(err error) error {
	s.failed.Store(true)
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

// BeginEpoch makes the store a primary's: the first entry of the epoch goes into the log, and Commit
// is open. The log's end must be the position that the epoch was given for.
func (s *Store) BeginEpoch(epoch uint64, history string, revision uint64) error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.stopping.Add(1)
	defer s.stopping.Add(-1)
	s.gate.Lock() // no run that began on a replica goes on
	defer s.gate.Unlock()
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.role == Primary {
		return errors.New("begin epoch: the store is a primary's already")
	}
	if s.closed || s.failed.Load() {
		return ErrClosed
	}
	st := s.applied.Load()
	if last := s.log.State().Last; last != st.Index {
		return fmt.Errorf("begin epoch: the log ends at entry %d, applied is %d", last, st.Index)
	}
	if epoch <= st.Epoch {
		return fmt.Errorf("begin epoch: epoch %d is not above %d", epoch, st.Epoch)
	}
	if err := s.log.Lead(); err != nil {
		return s.appendFailed(err)
	}
	e := &replog.Entry{
		Kind: replog.KindEpoch, Epoch: epoch, Index: st.Index + 1, CommitIndex: s.log.CommittedOf(st.Index),
		MinRevision: revision, TimeMS: s.opts.Now().UnixMilli(), Versions: s.versions.Load(), Note: []byte(history),
	}
	rec := replog.AppendHeader(nil, e)
	if err := new(replog.Entry).Decode(rec[replog.RecordHeader:]); err != nil {
		return fmt.Errorf("begin epoch: %w", err)
	}
	if err := s.log.Append(rec); err != nil {
		return s.appendFailed(err)
	}
	if err := s.log.Sync(); err != nil {
		return s.fatal(err)
	}
	if err := s.apply(e, nil, nil); err != nil {
		return s.fatal(err)
	}
	s.beginLeading(st.Index)
	c.epoch = epoch
	c.setRole(Primary)
	return nil
}

// Resume makes the store a primary's again in the epoch of its log's end: after a planned promotion
// was given up, or after a restart of the process on the same boot.
func (s *Store) Resume() {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.stopping.Add(1)
	defer s.stopping.Add(-1)
	s.gate.Lock()
	defer s.gate.Unlock()
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	st := s.applied.Load()
	s.beginLeading(st.Index)
	c.epoch = st.Epoch
	c.setRole(Primary)
}

// Stop ends acknowledging writes: for good as a replica, or until Resume as Quiesced. When it returns,
// no write is under way, and the log's end is final.
func (s *Store) Stop(to Role) {
	s.stopping.Add(1)
	defer s.stopping.Add(-1)
	s.gate.Lock()
	defer s.gate.Unlock()
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setRole(to)
	for c.busy {
		c.idle.Wait()
	}
}

// Awaited reports whether everybody waits for the runs that are under way: the store's role changes, or it closes. A run that can be given up
// should be.
func (s *Store) Awaited() bool { return s.stopping.Load() > 0 || s.closing.Load() }

// Role returns what the store's node may do.
func (s *Store) Role() Role {
	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	return s.committer.role
}

// Duty returns what the store's node may do, and what is closed once that is something else.
func (s *Store) Duty() (Role, <-chan struct{}) {
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.roleChanged == nil {
		c.roleChanged = make(chan struct{})
	}
	return c.role, c.roleChanged
}
