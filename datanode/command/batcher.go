package command

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// Cross-connection batches.
//
// The simple way to serve many clients is a goroutine for each connection, which reads a command, executes it as a
// batch of its own, and writes the reply. The overhead then costs more than the GET or SET itself: the goroutine's
// wake-up, the locks, the transaction, the log entry and the commit. A client that sends a pipeline pays this overhead
// once for all its commands. But most clients send one command and wait for its reply.
//
// So the server builds the pipelines itself. In each iteration, an event loop of package resp reads all commands that
// have arrived on its connections, and a Batcher combines them into as few batches as it can: for each namespace, one
// batch for the reads, which take shared locks, and one for the writes. No command is delayed to fill a batch. The next
// commands arrive while an iteration executes, so batches grow with the load.
//
// A client must not notice that it shares a batch. Therefore:
//
//   - Each request has a budget of work. If it uses that up, it is undone and runs again on its connection's own goroutine
//     (batch_interrupt.go). So does a request that must wait for another process, a pause or a full socket.
//   - A namespace's batches have a time slice. The requests that don't fit are offered again in the next iteration.
//   - A session whose keys or members are on disk is added only after a preload has read them in the background. Other
//     disk reads, such as those of a range, can't be predicted. A batch that often waited for the disk is therefore
//     reported as Cold, and package resp moves its connections to goroutines.
//   - A failure affects only the session that caused it. If a command panics, or the disk is too full for some of the
//     commands, nothing is committed, and each session's part is executed separately (errSplit).
//   - A revoked token stays revoked. An iteration uses one store handle, which was acquired before the commands were
//     read. If a newer view has arrived since, a revocation in that view may have been acknowledged before the commands
//     were sent, so Offer refuses them.
//   - A reply is sent soon after its own batch is done, not at the end of the iteration. If the replies must wait until a
//     write is durable, the caller gets a PendingCommit. The loop continues meanwhile, and its next writes share the
//     next fsync.
//   - A slow batch delays no other namespace. Small batches run first, and while a batch is stuck, another worker of
//     the loop executes the batches that have not started.
//
// Namespaces never share a batch, because each has its own locks, limits and events. Their small batches do share a log
// append and a write to the sockets (batcher_round.go).

// Batcher combines the commands that have arrived on many connections into few batches. In each iteration, an event
// loop calls Begin, then Offer for each connection, then SortBatches, Execute and End. While the loop is in Execute, other
// goroutines may call Execute too, to share the work.
type Batcher struct {
	// OneTenant says that the event loop serves a single namespace, whose time slices may then be longer.
	OneTenant bool
	// DeferWrites makes Offer return Deferred for commands that may write.
	DeferWrites bool

	ex        *Executor
	handle    StoreHandle
	nowMS     int64
	candidate candidate
	preloader preloader
	prefetch  store.KeyPrefetch
	queueing  scratch               // For the commands that Offer executes itself.
	groups    []batchGroup          // The groups of this iteration. Elements beyond the length are retained for reuse.
	added     int                   // Number of sessions added in this iteration.
	forwarded []*writestream.Stream // The streams with calls that wait for flushForwarded.
	next      atomic.Int32

	mu     sync.Mutex
	shared *sharedHandle // Wraps handle once a PendingCommit needs it too.
	round  round
	idle   []*partRange // Retained for their buffers.
	// idleMax is the number of ranges in the largest round so far.
	idleMax int
}

// batcherState is a session's state for batches that it shares with other connections.
type batcherState struct {
	planning  bool // A Batcher is planning the session's commands, so slow planning would delay other connections.
	preloads  int  // Number of preloads that were started for the commands that are being offered.
	publishes bool // The offered commands must pass the subscribe barrier.

	// The remaining fields describe the session's last cross-connection batch.
	writes         []bool // For each command, whether it may have written.
	replyStart     int    // The offset of the replies that depend on the batch.
	served         bool   // The reply is that of a blocked command which another client's batch has served.
	repliesMayWait bool   // See Session.RepliesMayWait.
	heavy          bool   // Its commands took more than heavyCommandTime on average.
}

// batchGroup holds commands of several sessions that can share a batch. In one iteration of the event loop, each
// shard has at most one group of each kind.
type batchGroup struct {
	tenant *namespaceState
	ns     *store.Namespace // The shard. It is nil if the parts may be for any of the tenant's shards (batch_shards.go).
	kind   groupKind
	exempt bool // The sessions are exempt (limits_exemption.go).
	parts  []batchPart
	// commands is the total number of commands in the parts.
	commands   int
	awaitIndex uint64 // For groupServed, the index of the log entry that the replies depend on.
	level      store.Durability
}

func (g *batchGroup) isFor(s *Session, ns *store.Namespace, kind groupKind) bool {
	return g.tenant == s.ns.state && g.ns == ns && g.kind == kind && g.exempt == s.isExempt()
}

type groupKind uint8

const (
	groupReads     groupKind = iota // The sessions only read, and share their locks.
	groupWrites                     // Each session has a command that writes.
	groupPublishes                  // The sessions' next commands are plain PUBLISH commands.
	groupServed                     // The sessions have their replies, which depend on an earlier batch's commit.
	groupAnswered                   // The sessions have their replies, which may be sent at once.
)

const (
	// Between iterations of the event loop, a Batcher retains memory for at most this many sessions, and commands per session.
	retainParts    = 2048
	retainCommands = 32
)

// NewBatcher returns a new Batcher, which combines the commands of many connections into shared batches.
func (e *Executor) NewBatcher() *Batcher { return &Batcher{ex: e} }

// Begin starts an iteration of the event loop, and acquires a store handle for the iteration. It returns false while
// the node can't serve commands. The caller must then use Executor.Execute, which replies with the reason.
func (b *Batcher) Begin() bool {
	handle, err := b.ex.node.Acquire(0)
	if err != nil {
		return false
	}
	b.ex.sessions.invalidateIfStoreReplaced(handle)
	b.handle = handle
	b.nowMS = b.ex.env.NowMS()
	b.next.Store(0)
	return true
}

// Verdict is a Batcher's answer to a session's commands.
type Verdict uint8

const (
	// Refused means that the commands can't share a batch. The caller must pass them to Executor.Execute.
	Refused Verdict = iota
	// Added means that the commands, or the first of them, will be answered in this iteration.
	Added
	// OnDisk means that the commands need rows that aren't in memory. The caller must call Batcher.Preload next.
	OnDisk
	// Blocked means that the first command waits for keys. The caller offers the commands again after a call of
	// Session.Suspension.Wake, or passes them to Executor.Execute.
	Blocked
	// Routed means that the commands have been sent to other shards, or to the primary. The caller must call Batcher.AwaitShards next.
	Routed
	// Deferred means that DeferWrites is set. The commands must be offered again later.
	Deferred
)

// Preload reads, in the background, the rows for which Offer has just returned OnDisk. It then calls done, possibly before it
// returns. done must not block. The caller offers the commands again in a later iteration.
func (b *Batcher) Preload(done func()) {
	b.preloader.Start(done)
	b.preloader.Reset(nil)
}

// chooseGroup returns the kind of group for the part's planned commands. ok is false if they need a goroutine.
func (b *Batcher) chooseGroup(part *batchPart) (kind groupKind, ok bool) {
	first := &part.plan[0]
	if first.isPlainPublish() {
		return groupPublishes, true
	}
	if first.kind == kindStandalone && part.session.isExec(first) && !b.planTransaction(part) {
		return 0, false
	}
	kind = groupReads
	for i := range part.plan {
		p := &part.plan[i]
		if !p.mayShareBatch() {
			return 0, false
		}
		if p.kind == kindData && p.flags&family.FlagWrite != 0 {
			kind = groupWrites
		}
	}
	return kind, true
}

// mayShareBatch reports whether the planned command may be in a batch with other connections' commands.
func (p *planned) mayShareBatch() bool {
	switch p.kind {
	case kindRefused:
		return true
	case kindPlain:
		return p.cmd.isInterruptible()
	case kindData:
		if p.flags&family.FlagScript != 0 && p.script == nil { // It may have to be loaded or compiled first.
			return false
		}
		return p.isInterruptible()
	default:
		return false
	}
}

// addPlanned adds a part whose plan is for the first of the offered commands.
func (b *Batcher) addPlanned(part *batchPart, offered []redcon.Command, kind groupKind) {
	s := part.session
	if part.isMulti {
		s.multi.running = true
		s.multi.before = s.settings()
		s.batcher.writes = append(s.batcher.writes, kind == groupWrites || s.multi.publishes)
	} else {
		for i := range part.plan {
			s.batcher.writes = append(s.batcher.writes, part.plan[i].flags&family.FlagWrite != 0)
		}
	}
	if s.streamed != nil {
		b.ex.beginFrame(s)
	}
	s.batcher.replyStart = s.Out.Len()
	part.offered = offered
	part.cmds = part.cmds[:len(part.plan)]
	part.done = 0
	b.add(part, kind)
}

// add moves part, which nextPart has returned for the first unused group, to its namespace's group of the given kind.
func (b *Batcher) add(part *batchPart, kind groupKind) *batchGroup {
	s := part.session
	s.activity.commands.Add(uint64(len(part.offered)))
	part.number = b.added
	b.added++
	var ns *store.Namespace
	if !part.mayJoinOtherShards() {
		ns = s.namespaceIn(b.handle.Store())
	}
	i := len(b.groups) - 1
	for i >= 0 && !b.groups[i].isFor(s, ns, kind) {
		i--
	}
	if i >= 0 {
		to := b.nextPart(i)
		*to, *part = *part, *to
	} else {
		i = len(b.groups)
		b.groups = b.groups[:i+1]
		b.groups[i].tenant = s.ns.state
		b.groups[i].ns = ns
		b.groups[i].kind = kind
		b.groups[i].exempt = s.isExempt()
	}
	g := &b.groups[i]
	g.parts = g.parts[:len(g.parts)+1]
	g.commands += len(g.parts[len(g.parts)-1].plan)
	g.level = max(g.level, s.ns.durability)
	return g
}

// mayShareBatch reports whether the session's next commands may run in a batch with other connections' commands, as far as
// that depends on the session. If not, Executor.Execute must take them.
func (b *Batcher) mayShareBatch(s *Session) bool {
	switch {
	case b.handle.Newest() != b.handle.View(): // The newer view may have revoked the token before the commands were sent.
		return false
	case s.kind.has(servesRouter) && s.needsRoutedAdmission(b.handle):
		return false
	case s.streamed != nil && !s.streamed.mayShareBatch(b.handle):
		return false
	case !b.ex.renewGrant(s, b.handle.View(), b.nowMS) || !s.auth.grant.Valid() || s.mayBeOnWrongNode(b.handle):
		return false
	case s.conn.ending() || s.conn.closed.Load():
		return false
	case s.attemptStopped() || s.request.ownBatch:
		return false
	}
	return s.handoff.requeue == 0 && !s.RepliesSuppressed()
}

// nextPart returns the next free slot for a session's commands in group i, without extending the group. i may be
// len(b.groups), which stands for the first unused group.
func (b *Batcher) nextPart(i int) *batchPart {
	if i == cap(b.groups) {
		b.groups = append(b.groups, batchGroup{})[:i]
	}
	g := &b.groups[:i+1][i]
	n := len(g.parts)
	if n == cap(g.parts) {
		g.parts = append(g.parts, batchPart{})[:n]
	}
	part := &g.parts[:n+1][n]
	if part.session != nil { // An offer was answered without its plan, or a panic has interrupted it.
		part.reset()
	}
	return part
}

// SortBatches sorts the iteration's batches so that those with fewer commands run first, and prefetches their keys. Among equals, reads
// come before writes, so that fewer rounds need a log append. Call it before Execute.
func (b *Batcher) SortBatches() {
	b.flushForwarded() // The primary works while the batches run.
	if len(b.groups) > 1 {
		slices.SortStableFunc(b.groups, func(x, y batchGroup) int { return cmp.Or(x.commands-y.commands, int(x.kind)-int(y.kind)) })
	}
	if len(b.groups) >= prefetchKeysMin {
		b.prefetchSmallGroups()
	}
}

// End ends the iteration and releases its store handle. All calls of Execute must have returned.
func (b *Batcher) End() {
	b.flushForwarded()
	if b.shared != nil {
		b.shared.Release()
	} else {
		b.handle.Release()
	}
	b.handle = nil
	b.shared = nil
	retained := 0
	for i := range b.groups {
		g := &b.groups[i]
		for k := range g.parts {
			g.parts[k].reset()
		}
		*g = batchGroup{parts: g.parts[:0]}
	}
	for i := range b.groups[:cap(b.groups)] {
		g := &b.groups[:i+1][i]
		retained += cap(g.parts)
		if retained > retainParts {
			g.parts = nil
		}
	}
	b.groups = b.groups[:0]
	b.added = 0
}
