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
// A client that has switched CLIENT TRACKING on keeps copies of values. What it relies on: any change of a key after it has read that key
// reaches it as an invalidation, and on one connection the invalidation comes before any reply that may show the new value.
//
// The simple way is to remember who has read a key once the reply is there, and to tell those who are remembered once a write is committed.
// Two things go wrong. A client reads the old value, the write is committed and told, and only then is the client remembered: its copy stays
// for ever. And a client whose run has begun when the invalidation comes gets it behind the replies, of which one has the new value already.
//
// So everything happens under the locks of the key, which a run takes before its first command and holds until its commit is over:
//
//   - A read is remembered by its own run (remember). Either its lock came before the writer's, who then finds it, or after it, and it has
//     read the new value.
//   - A write is told by its own run, behind the command that has made it, and before the commit (changed). Nobody can read the key until the
//     run has ended. Should the commit fail, an invalidation too many was sent, which costs a read.
//   - What has come for a session is written in front of its replies once the run has its locks, and what its own commands cause
//     behind the reply of each, as Redis does (takeInvalidations). Only what a read tells before it is remembered may stand in front of its
//     reply (takeOwnInvalidations). The key that was read may make room for another at once, or change in another database, whose locks are others: in
//     front of the value, that invalidation would leave a copy of which nobody knows.
//   - Replies that give way to an error take the invalidations between them along. So all sessions of a run that fails are told to forget
//     everything (invalidateSessions). A run that is only executed again, such as one whose script touches an undeclared key, keeps them (keepsInvalidations).
//   - Whether anybody tracks is asked once a run has its locks. Asked before, a client could begin to track and read the old value in between.
//
// The store tells what changes (store.Listener): each write of a run, and on a replica the rows of each entry before they are shown. So
// scripts, transactions, waiters that are served and forwarded writes need nothing of their own. The sweeper tells of what has run out. It
// comes up to some hundred milliseconds late, so a read that finds a key run out tells that, too.
//
// tracking_forward.go explains how a replica tracks what its clients read on the primary.
//
// Everything that is known is for one generation of the store. After a full sync the rows are others, and nobody knows which: all clients
// forget everything before anybody reads of the new generation (follow), and one that was still reading of the old one does so again.
//
// Namespaces share nothing but the bound of the table (tracking_table.go). Databases share their names, as in Redis.

// tracking is who tracks the keys of a namespace.
type tracking struct {
	sessions    atomic.Int32 // sessions that do; 0 is all that most runs look at
	prefixCount atomic.Int32 // prefixes
	table       trackingTable
	recent      atomic.Pointer[recentChanges] // nil until a tracking client of this replica has a read forwarded

	mu       sync.RWMutex // of what follows; taken before the table's
	trackers map[*tracker]struct{}
	prefixes map[string]map[*tracker]struct{} // of BCAST
	lengths  []int                            // of the prefixes, ascending
	ofLength map[int]int                      // how many prefixes have each of these lengths

	expiredMu sync.Mutex // See invalidateExpired. It is locked before mu.
}

// tracker is a session that tracks, or did, in one namespace.
type tracker struct {
	session  *Session
	of       *namespaceState
	mode     atomic.Pointer[trackingMode] // nil: it doesn't any more
	broken   atomic.Bool                  // the session that is told instead has gone
	deferral atomic.Pointer[deferral]     // nil unless it has NOLOOP and a forwarded command under way
	// inline are the spans of Out that hold invalidations between the replies of the current run. They belong to the session's goroutine.
	inline [][2]int
}

// mode is what CLIENT TRACKING was asked for. It doesn't change.
type trackingMode struct {
	redirect                     int64 // the id of the session that is told instead; 0: none
	bcast, optIn, optOut, noLoop bool
	prefixes                     []string // sorted; of BCAST
}

// bytes is what the prefixes take in memory, about.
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

// track has the session track as how says, or, if that is nil, no more.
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

// set switches a tracker on, off, or to another mode.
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

// enlist adds a tracker to those of prefixes, or removes it. The lock is held.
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

// countLength counts a prefix of n bytes in, or with by -1 out. The lock is held.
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

// endTracking is for a session that leaves its namespace, or ends. It returns how the session has tracked.
func (s *Session) endTracking() *trackingMode {
	mode := s.tracking.mode()
	s.track(nil)
	s.tracking.tracker.Store(nil)
	s.tracking.caching = false
	return mode
}

// moveTracking has a session go on tracking that has entered another namespace, whose keys it knows nothing of.
func (e *Executor) moveTracking(s *Session, mode *trackingMode) {
	if mode != nil {
		s.track(mode)
		e.invalidateSession(s)
	}
}

// changes are the keys that a command has changed, in their order.
type changes struct {
	names  []byte
	list   []keyChange
	all    bool       // every key may have changed
	index  uint64     // of the entry that a replica is applying; 0 for the changes of a run
	report *keyReport // nil unless the run is a forwarded command of a tracking client
}

type keyChange struct {
	end  int // of the name in names
	what store.Change
}

// add is a store.Listener.
func (c *changes) add(key []byte, what store.Change) {
	if what == store.Everything {
		c.all = true
		return
	}
	if n := len(c.list); n > 0 && c.list[n-1].what == what && string(c.at(n-1)) == string(key) {
		return // a collection changes by many rows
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

// reset forgets them, and lets go of what many have taken.
func (c *changes) reset() {
	if cap(c.names) > changesRetainBytes || cap(c.list) > changesRetainBytes/16 {
		c.names, c.list = nil, nil
	}
	c.names, c.list, c.all = c.names[:0], c.list[:0], false
}

// changesRetainBytes is how much of the names of changed keys is kept from one command to the next, in bytes.
const changesRetainBytes = 64 << 10

// listen has the run of a transaction tell what it changes, if somebody tracks keys of its namespace, here or on the replica that has forwarded it. Its locks are held.
func (sc *scratch) listen(st *namespaceState) {
	if sc.changes.report != nil {
		sc.changes.report.restart()
	} else if st.tracking.sessions.Load() == 0 {
		return
	}
	if sc.listener == nil {
		sc.listener = sc.changes.add
	}
	sc.changes.reset() // a call that has panicked may have left some, of another namespace
	sc.ctx.changes = &sc.changes
	sc.tx.Listen(sc.listener)
}

// trackCommand tells of what a call has changed, and remembers what it has read.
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
				s.tracking.expiredPushes = s.Pushes().count()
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

// scripting is the group of commands that run scripts. Their keys are only declared: what a script reads is tracked by itself.
const scripting = "scripting"

// readsKeys reports whether clients may cache what the command reads of its keys.
func (c *command) readsKeys() bool { return c.Flags&family.FlagReadOnly != 0 && c.Group != scripting }

// remembers reports whether a read is to be remembered, given whether CLIENT CACHING was called for it. A nil mode remembers nothing.
func (m *trackingMode) remembers(caching bool) bool {
	return m != nil && !m.bcast && (!m.optIn || caching) && !(m.optOut && caching)
}

// trackKey notes that a session has a copy of a key. Where there is no room for that, others' copies go.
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
		e.invalidate(to, &invalidation{of: &from.of.hub.account, keys: [][]byte{[]byte(name)}})
	}
}

// expired reports whether a key was found run out.
func (c *changes) expired(key []byte) bool {
	for i := range c.list {
		if c.list[i].what == store.Ended && string(c.at(i)) == string(key) {
			return true
		}
	}
	return false
}

// resetCaching ends what CLIENT CACHING has said of the next command, which may be a transaction.
func (s *Session) resetCaching(cmd *command) {
	if s.tracking.caching && !s.multi.open && !s.block.waiting && !s.retry.pending && (cmd == nil || !strings.HasPrefix(cmd.full, "client|")) {
		s.tracking.caching = false
	}
}

// Watches reports whether the session is sent all that others do, as a subscriber or a monitor. Any goroutine may ask.
func (s *Session) Watches() bool { return s.Subscribed() || s.push.monitoring.Load() }

// takeInvalidations writes what has come for the session to its replies. The locks of what its commands read are held: nothing of that can change
// any more. First says that the session has none of this run's replies yet: from then on what comes is held back.
func (s *Session) takeInvalidations(first bool) {
	p, t := s.Pushes(), s.tracking.tracker.Load()
	if p == nil || t == nil {
		return
	}
	if first {
		t.inline = t.inline[:0]
	}
	if from := s.Out.Len(); (first || p.Held() > 0) && s.output.mode == replyOn {
		if p.hold(s.Out); !first {
			t.inline = append(t.inline, [2]int{from, s.Out.Len()})
		}
	}
}

// takeOwnInvalidations writes what has come since the session's last command began to its replies: behind the reply, as Redis does, except that a key which a
// read has found run out is told in front of it, where the reply began at at.
func (s *Session) takeOwnInvalidations(at int) {
	if s.tracking.expiredPushes > 0 && s.output.mode == replyOn {
		end := s.Out.Len()
		s.Pushes().write(s.Out, s.tracking.expiredPushes)
		s.Out.PutBefore(at, end)
		if t := s.tracking.tracker.Load(); t != nil {
			t.inline = append(t.inline, [2]int{at, at + s.Out.Len() - end})
		}
	}
	s.tracking.expiredPushes = 0
	s.takeInvalidations(false)
}

// keepsInvalidations reports whether the sessions of a run that has ended with err may keep their caches. A run that is about to be executed again loses
// its replies, so the invalidations between them are moved in front of the run.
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

// invalidateSession has a session forget everything that it has copies of.
func (e *Executor) invalidateSession(s *Session) {
	if t := s.tracking.tracker.Load(); t != nil {
		e.invalidate([]*tracker{t}, &invalidation{of: &t.of.hub.account})
	}
}

// invalidateSessions is distrust for the sessions of a run that has failed, or has read of another generation than the node serves: an invalidation may
// have been among the replies that are gone, or have come too early.
func (e *Executor) invalidateSessions(parts []batchPart) {
	for i := range parts {
		e.invalidateSession(parts[i].session)
	}
}

// trackGeneration has all clients that track forget everything where the node serves another generation, before anybody reads of that. While they are told,
// none is the one that is served, so that each run which ends meanwhile tells its own sessions again.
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
	e.stats.namespaces.Range(func(_, st any) bool {
		e.invalidateAll(st.(*namespaceState))
		return true
	})
	e.trackedStore.Store(handle.Store())
}

// Follow has clients that track learn of another generation also while nobody sends commands.
func (e *Executor) Follow() {
	if e.sessions.tracked.clients.Load() == 0 {
		return
	}
	if handle, err := e.node.Acquire(0); err == nil {
		e.trackGeneration(handle)
		handle.Release()
	}
}

// trackingListeners is the part of Listeners that sends invalidations.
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
				ch.index = data.Applied().Index + 1 // entries are applied one by one, and this one is about to be
			}
			e.invalidateChanges(st, ch, nil)
		}
	}
}

// sweptTracked tells of what the sweeper has deleted. The keys' locks are held.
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
