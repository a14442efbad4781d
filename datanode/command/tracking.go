package command

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// Client-side caching.
//
// A client with CLIENT TRACKING on caches the values that it reads. It relies on two guarantees: every change of a key
// after its read causes an invalidation, and on one connection the invalidation arrives before any reply that may show
// the new value.
//
// The simple way is to record the reader of a key after the reply, and to notify the recorded readers after a write's
// commit. That fails in two ways. If a write commits between a read and its recording, the reader is never notified,
// and keeps the old value forever. And if an invalidation arrives during a client's batch, it is sent after the batch's
// replies, which may already show the new value.
//
// So everything happens under the key's lock, which a batch takes before its first command and holds until its commit
// is over:
//
//   - A batch records its own reads (trackKey). If it got the lock before a writer, the writer finds the record.
//     Otherwise it has read the new value.
//   - A batch sends the invalidations for a write right after the command, before the commit (invalidateChanges). No
//     other batch can read the key until then. If the commit fails, the needless invalidation only costs the client a
//     read.
//   - Once a batch has its locks, it writes the session's queued invalidations before its replies. Invalidations caused
//     by the session's own command follow that command's reply, as in Redis (takeInvalidations). Only those that a read
//     sends before its key is recorded may precede its reply (takeOwnInvalidations). A recorded key may be evicted at
//     once, or change in another database, which has different locks. If that invalidation preceded the value, the
//     client would cache a value that is no longer tracked.
//   - When an error replaces a batch's replies, the invalidations between them are lost too. So all sessions of a
//     failed batch are told to drop their whole cache (invalidateSessions). A batch that is merely restarted, for
//     example because its script accessed an undeclared key, keeps its invalidations instead (keepsInvalidations).
//   - A batch checks whether any client is tracking only after it has its locks. If it checked earlier, a client could
//     turn tracking on and read the old value in between.
//
// The store reports the changed keys (store.Listener): those of each write in a batch and, on a replica, those of each
// log entry before it becomes visible. So scripts, transactions, served blocking commands and forwarded writes need no
// special code. The sweeper reports expired keys. It can be a few hundred milliseconds late, so a read that finds a key
// expired also invalidates it.
//
// tracking_forward.go explains how a replica tracks the keys that its clients read on the primary.
//
// The tracking state is valid for one store. A full sync replaces the store, and any key may have changed. So all
// clients are told to drop their caches before the first read from the new store (trackGeneration), and a client whose
// batch was still reading from the old store is told again.
//
// Namespaces share nothing except the size limit of the tables (tracking_table.go). As in Redis, keys are tracked by
// name, regardless of their database.

// tracking is the client-side caching state of one namespace.
type tracking struct {
	sessions    atomic.Int32 // The number of sessions with tracking on. Most batches only check that it is zero.
	prefixCount atomic.Int32 // The number of distinct BCAST prefixes.
	table       trackingTable
	recent      atomic.Pointer[recentChanges] // Nil until this replica forwards a read of a tracking client.

	mu       sync.RWMutex // Guards the following maps and lengths. Locked before the table's locks.
	trackers map[*tracker]struct{}
	prefixes map[string]map[*tracker]struct{} // The trackers of each BCAST prefix.
	lengths  []int                            // The distinct lengths of the prefixes, ascending.
	ofLength map[int]int                      // The number of prefixes of each length.

	expiredMu sync.Mutex // Serializes the invalidation of keys that reads find expired. Locked before mu.
}

// tracker represents a session that tracks keys in one namespace, or has done so.
type tracker struct {
	session  *Session
	of       *namespaceState
	mode     atomic.Pointer[trackingMode] // Nil after tracking was turned off.
	broken   atomic.Bool                  // The session that invalidations are redirected to is gone.
	deferral atomic.Pointer[deferral]     // Set while a NOLOOP client's forwarded command is in progress.
	// inline lists the byte ranges of Session.Out that hold invalidations between the current batch's replies. Only the
	// session's goroutine accesses it.
	inline [][2]int
}

// trackingMode holds the options of CLIENT TRACKING. It is immutable.
type trackingMode struct {
	redirect                     int64 // The ID of the session that receives the invalidations; 0 for no redirection.
	bcast, optIn, optOut, noLoop bool
	prefixes                     []string // The BCAST prefixes, sorted.
}

// bytes estimates the memory that the prefixes take. m may be nil.
func (m *trackingMode) bytes() (n int) {
	if m != nil {
		for _, p := range m.prefixes {
			n += len(p) + prefixOverhead
		}
	}
	return n
}

// trackingState is a session's side of client-side caching.
type trackingState struct {
	tracker atomic.Pointer[tracker]
	caching bool // CLIENT CACHING was called for the next command.
	// expiredPushes is the number of queued messages that go before the current read's reply, because the read found a
	// key expired and invalidated it. It is 0 if the read invalidated nothing.
	expiredPushes    int
	isRedirectTarget atomic.Bool // The session has been sent another session's invalidations.
}

// mode returns the session's tracking options, or nil if tracking is off. Any goroutine may call it.
func (s *trackingState) mode() *trackingMode {
	if t := s.tracker.Load(); t != nil {
		return t.mode.Load()
	}
	return nil
}

// track sets the session's tracking options. A nil mode turns tracking off.
func (s *Session) track(mode *trackingMode) {
	t := s.tracking.tracker.Load()
	if t == nil && mode != nil {
		t = &tracker{session: s, of: s.ns.state}
		s.tracking.tracker.Store(t)
	}
	if t != nil && t.mode.Load() != mode {
		t.set(mode, &s.registry.tracked)
	}
}

// set changes a tracker's options, and updates the namespace's and the node's bookkeeping. A nil mode turns tracking
// off.
func (t *tracker) set(mode *trackingMode, account *trackingAccount) {
	tr := &t.of.tracking
	tr.mu.Lock()
	defer tr.mu.Unlock()
	before := t.mode.Load()
	if before != nil {
		tr.enlist(t, before.prefixes, false)
	}
	if mode != nil {
		tr.enlist(t, mode.prefixes, true)
	}
	t.broken.Store(false)
	t.mode.Store(mode)
	switch {
	case before == nil && mode != nil:
		if len(tr.trackers) == 0 {
			tr.table.begin(t.of, account)
			tr.trackers = make(map[*tracker]struct{})
		}
		tr.trackers[t] = struct{}{}
		tr.sessions.Add(1)
		account.clients.Add(1)
	case before != nil && mode == nil:
		account.clients.Add(-1)
		tr.sessions.Add(-1)
		if delete(tr.trackers, t); len(tr.trackers) == 0 {
			tr.table.end()
			tr.recent.Store(nil)
		}
	}
}

// enlist adds a tracker to each of the prefixes or, if add is false, removes it. The caller holds tr.mu.
func (tr *tracking) enlist(t *tracker, prefixes []string, add bool) {
	for _, p := range prefixes {
		of := tr.prefixes[p]
		switch {
		case add && of == nil:
			if tr.prefixes == nil {
				tr.prefixes, tr.ofLength = make(map[string]map[*tracker]struct{}), make(map[int]int)
			}
			tr.prefixes[p] = map[*tracker]struct{}{t: {}}
			tr.countLength(len(p), 1)
		case add:
			of[t] = struct{}{}
		default:
			if delete(of, t); len(of) == 0 {
				delete(tr.prefixes, p)
				tr.countLength(len(p), -1)
			}
		}
	}
	tr.prefixCount.Store(int32(len(tr.prefixes)))
}

// countLength adds by, which is 1 or -1, to the number of prefixes of length n. The caller holds tr.mu.
func (tr *tracking) countLength(n, by int) {
	tr.ofLength[n] += by
	switch at, known := slices.BinarySearch(tr.lengths, n); {
	case !known:
		tr.lengths = slices.Insert(tr.lengths, at, n)
	case tr.ofLength[n] == 0:
		tr.lengths = slices.Delete(tr.lengths, at, at+1)
		delete(tr.ofLength, n)
	}
}

// endTracking turns tracking off when a session leaves its namespace or ends. It returns the previous options.
func (s *Session) endTracking() *trackingMode {
	mode := s.tracking.mode()
	s.track(nil)
	s.tracking.tracker.Store(nil)
	s.tracking.caching = false
	return mode
}

// moveTracking resumes tracking after a session has entered another namespace. The client is told to drop its cache,
// which holds keys of the old namespace.
func (e *Executor) moveTracking(s *Session, mode *trackingMode) {
	if mode != nil {
		s.track(mode)
		e.invalidateSession(s)
	}
}

// changes lists the keys that a command or a log entry has changed, in order.
type changes struct {
	names  []byte
	list   []keyChange
	all    bool       // Any key may have changed.
	index  uint64     // The log entry that a replica is applying; 0 for the changes of a local batch.
	report *keyReport // Set only for a forwarded command of a tracking client.
}

type keyChange struct {
	end  int // The offset in changes.names at which the key's name ends.
	what store.Change
}

// add records a changed key. It is a store.Listener.
func (c *changes) add(key []byte, what store.Change) {
	if what == store.Everything {
		c.all = true
		return
	}
	if n := len(c.list); n > 0 && c.list[n-1].what == what && string(c.at(n-1)) == string(key) {
		return // One change of a collection can write many rows, each of which reports the key.
	}
	c.names = append(c.names, key...)
	c.list = append(c.list, keyChange{len(c.names), what})
}

func (c *changes) at(i int) []byte {
	from := 0
	if i > 0 {
		from = c.list[i-1].end
	}
	return c.names[from:c.list[i].end]
}

// reset empties the list, and frees the buffers if they have grown large.
func (c *changes) reset() {
	if cap(c.names) > changesRetainBytes || cap(c.list) > changesRetainBytes/16 {
		c.names, c.list = nil, nil
	}
	c.names, c.list, c.all = c.names[:0], c.list[:0], false
}

// changesRetainBytes is the largest buffer of changed keys that is kept for the next command, in bytes.
const changesRetainBytes = 64 << 10

// listen makes the batch's transaction report the keys that it changes. That is only needed if a client of the
// namespace has CLIENT TRACKING on, either on this node or on the replica that forwarded the command. The caller holds
// the batch's locks.
func (sc *scratch) listen(st *namespaceState) {
	if sc.changes.report != nil {
		sc.changes.report.restart()
	} else if st.tracking.sessions.Load() == 0 {
		return
	}
	if sc.listener == nil {
		sc.listener = sc.changes.add
	}
	sc.changes.reset() // A call that panicked may have left keys behind, even of another namespace.
	sc.ctx.changes = &sc.changes
	sc.tx.Listen(sc.listener)
}

// trackCommand does the client-side caching work after a command. It sends invalidations for the keys that the command
// has changed or found expired, and records the keys that the command has read.
func (e *Executor) trackCommand(sc *scratch, c *Ctx, cmd *command) {
	s, ch := c.Session, c.changes
	if ch.report != nil {
		ch.report.record(sc, c, cmd)
	}
	if (len(ch.list) > 0 || ch.all) && s.ns.state.tracking.sessions.Load() > 0 {
		if c.Flags&family.FlagWrite != 0 {
			e.invalidateChanges(s.ns.state, ch, s)
		} else {
			e.invalidateExpired(s.ns.state, ch)
			if c.waiter == nil && !s.script.running && s.tracking.tracker.Load() != nil {
				s.tracking.expiredPushes = s.push.Len()
			}
		}
	}
	if cmd.readsKeys() && s.tracking.mode().remembers(s.tracking.caching) {
		t := s.tracking.tracker.Load()
		sc.positions = cmd.Keys.Positions(c.Args, sc.positions[:0])
		for _, at := range sc.positions {
			e.trackKey(t, c.Args[at], len(ch.list) > 0 && ch.expired(c.Args[at]))
		}
	}
	ch.reset()
}

// scripting is the group of the commands that run scripts. Their key arguments are only declarations; the reads of the
// commands that a script calls are tracked instead.
const scripting = "scripting"

// readsKeys reports whether clients may cache what the command reads of its keys.
func (c *command) readsKeys() bool { return c.Flags&family.FlagReadOnly != 0 && c.Group != scripting }

// remembers reports whether a read must be recorded in the tracking table, given whether CLIENT CACHING preceded it. It
// returns false for a nil mode.
func (m *trackingMode) remembers(caching bool) bool {
	return m != nil && !m.bcast && (!m.optIn || caching) && !(m.optOut && caching)
}

// trackKey records that a session has cached a key; ended is true if the read found the key expired. If the node's
// tables are then too large, it evicts keys and invalidates them.
func (e *Executor) trackKey(t *tracker, key []byte, ended bool) {
	if !t.of.tracking.table.add(t, key, ended) {
		return
	}
	a := &e.sessions.tracked
	for evicted, freed := 0, 0; a.full() && (evicted < trackingEvicts || freed < len(key)); evicted++ {
		from := a.largest()
		if from == nil {
			return
		}
		name, to, ok := from.evict()
		if !ok {
			return
		}
		a.evicted.Add(1)
		freed += len(name) + trackedKeyOverhead
		e.invalidate(to, &invalidation{of: from.of.hub.Account(), keys: [][]byte{[]byte(name)}})
	}
}

// expired reports whether the command found key expired.
func (c *changes) expired(key []byte) bool {
	for i := range c.list {
		if c.list[i].what == store.Ended && string(c.at(i)) == string(key) {
			return true
		}
	}
	return false
}

// resetCaching clears the effect of CLIENT CACHING after the command or transaction that it applied to.
func (s *Session) resetCaching(cmd *command) {
	if s.tracking.caching && !s.multi.open && !s.stopped() && (cmd == nil || !strings.HasPrefix(cmd.full, "client|")) {
		s.tracking.caching = false
	}
}

// IsSubscriberOrMonitor reports whether the session is a subscriber or a monitor. Any goroutine may call it.
func (s *Session) IsSubscriberOrMonitor() bool { return s.Subscribed() || s.monitoring.Load() }

// takeInvalidations moves the queued messages of a session with CLIENT TRACKING into its reply buffer. The caller holds
// the locks of the keys that the session's commands read, so these keys can't change any more. first is true before the
// session's first reply in this batch. That first call also holds back later messages until the replies are sent.
func (s *Session) takeInvalidations(first bool) {
	p, t := s.Pushes(), s.tracking.tracker.Load()
	if p == nil || t == nil {
		return
	}
	if first {
		t.inline = t.inline[:0]
	}
	if from := s.Out.Len(); (first || p.Held() > 0) && s.output.mode == replyOn {
		if s.push.Hold(s.Out); !first {
			t.inline = append(t.inline, [2]int{from, s.Out.Len()})
		}
	}
}

// takeOwnInvalidations writes the messages that were queued during the session's last command. at is the offset at
// which that command's reply begins. As in Redis, the messages follow the reply. But if the command was a read that
// found a key expired, the invalidation of that key precedes the reply.
func (s *Session) takeOwnInvalidations(at int) {
	if s.tracking.expiredPushes > 0 && s.output.mode == replyOn {
		end := s.Out.Len()
		s.push.HoldAfter(s.Out, s.tracking.expiredPushes)
		s.Out.MoveTailBefore(at, end)
		if t := s.tracking.tracker.Load(); t != nil {
			t.inline = append(t.inline, [2]int{at, at + s.Out.Len() - end})
		}
	}
	s.tracking.expiredPushes = 0
	s.takeInvalidations(false)
}

// keepsInvalidations reports whether the clients of a batch that ended with err may keep their caches. A batch that is
// about to be restarted discards its replies, but must not lose the invalidation messages between them. So
// keepsInvalidations moves these messages in front of the batch's first reply.
func (e *Executor) keepsInvalidations(parts []batchPart, handle StoreHandle, err error) bool {
	switch {
	case e.trackedStore.Load() != handle.Store():
		return false
	case err == nil || errors.Is(err, errChanged):
		return true
	case !errors.Is(err, errRestartBatch) && !errors.Is(err, errSplit):
		return false
	}
	for i := range parts {
		part := &parts[i]
		out, t := part.session.Out, part.session.tracking.tracker.Load()
		if t == nil || part.done == 0 || len(t.inline) == 0 {
			continue
		}
		if out.Overflowed() {
			return false
		}
		for _, span := range t.inline {
			part.replyStart += copy(out.Bytes()[part.replyStart:], out.Bytes()[span[0]:span[1]])
		}
		t.inline = t.inline[:0]
	}
	return true
}

// invalidateSession tells a tracking client to drop its whole cache.
func (e *Executor) invalidateSession(s *Session) {
	if t := s.tracking.tracker.Load(); t != nil {
		e.invalidate([]*tracker{t}, &invalidation{of: t.of.hub.Account()})
	}
}

// invalidateSessions tells all clients of a batch to drop their caches. This is needed in two cases. If the batch
// failed, invalidations may have been discarded with its replies. If a full sync replaced the store during the batch,
// the replies may show old values that a client would cache after it has dropped its cache.
func (e *Executor) invalidateSessions(parts []batchPart) {
	for i := range parts {
		e.invalidateSession(parts[i].session)
	}
}

// trackGeneration tells all clients with CLIENT TRACKING to drop their caches if a full sync has replaced the node's
// store. It must be called before any read from the new store. While the clients are being notified, trackedStore is
// nil, so that each batch that ends in the meantime notifies its own clients again.
func (e *Executor) trackGeneration(handle StoreHandle) {
	if e.sessions.tracked.clients.Load() > 0 && e.trackedStore.Load() != handle.Store() {
		e.switchTrackedStore(handle)
	}
}

func (e *Executor) switchTrackedStore(handle StoreHandle) {
	e.trackedStoreMu.Lock()
	defer e.trackedStoreMu.Unlock()
	if e.trackedStore.Load() == handle.Store() {
		return
	}
	e.trackedStore.Store(nil)
	for st := range e.namespaceStates {
		e.invalidateAll(st)
	}
	e.trackedStore.Store(handle.Store())
}

// InvalidateAfterFullSync tells clients with CLIENT TRACKING to drop their caches if a full sync has replaced the node's store. Every
// batch makes the same check, so InvalidateAfterFullSync only matters while no commands arrive.
func (e *Executor) InvalidateAfterFullSync() {
	if e.sessions.tracked.clients.Load() == 0 {
		return
	}
	if handle, err := e.node.Acquire(0); err == nil {
		e.trackGeneration(handle)
		handle.Release()
	}
}

// trackingListeners returns store listeners that invalidate clients' cached keys after changes that no session makes,
// such as log entries that a replica applies. The results are as for Listeners.
func (e *Executor) trackingListeners() (of func(namespace uint64) store.Listener, done func()) {
	if e.sessions.tracked.clients.Load() == 0 {
		return nil, nil
	}
	all := map[*namespaceState]*changes{}
	of = func(namespace uint64) store.Listener {
		found, ok := e.stats.namespaces.Load(namespace)
		if !ok || found.(*namespaceState).tracking.sessions.Load() == 0 {
			return func([]byte, store.Change) {}
		}
		st := found.(*namespaceState)
		if all[st] == nil {
			all[st] = new(changes)
		}
		return all[st].add
	}
	return of, func() {
		for st, ch := range all {
			if data := e.trackedStore.Load(); data != nil {
				ch.index = data.Applied().Index + 1 // Entries are applied one at a time, and this entry is the next.
			}
			e.invalidateChanges(st, ch, nil)
		}
	}
}

// sweptTracked sends invalidations for the keys and hash fields that the background expiry has deleted. The caller
// holds the keys' locks.
func (e *Executor) sweptTracked(st *namespaceState, swept *store.Swept) {
	if st.tracking.sessions.Load() == 0 {
		return
	}
	var ch changes
	for i := range swept.Keys {
		what := store.Written
		if swept.Keys[i].Gone {
			what = store.Deleted
		}
		ch.add(swept.Keys[i].Key, what)
	}
	e.invalidateChanges(st, &ch, nil)
}
