package command

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/position"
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
//   - Only commands whose cost is roughly proportional to the size of their arguments (FlagShort) are added. A command
//     that may wait for another client, another process, a pause or a full socket is executed on its connection's own
//     goroutine.
//   - A session whose keys or members are on disk is added only after a preload has read them in the background. Other
//     disk reads, such as those of a range, can't be predicted. A batch that often waited for the disk is therefore
//     reported as Cold, and package resp moves its connections to goroutines.
//   - A failure affects only the session that caused it. If a command panics, or the disk is too full for some of the
//     commands, nothing is committed, and each session's part is executed separately (errSplit).
//   - A revoked token stays revoked. An iteration uses one store handle, which was acquired before the commands were
//     read. If a newer view has arrived since, a revocation in that view may have been acknowledged before the commands
//     were sent, so Offer refuses them.
//   - A reply is sent when its own batch is done, not at the end of the iteration. If the replies must wait until a
//     write is durable, the caller gets a PendingCommit. The loop continues meanwhile, and its next writes share the
//     next fsync.
//   - A slow batch delays no other namespace. Small batches run first, and while a batch is stuck, another worker of
//     the loop executes the batches that have not started.
//
// Namespaces never share a batch, because each has its own locks, limits and events.

// Batcher combines the commands that have arrived on many connections into few batches. In each iteration, an event
// loop calls Begin, then Offer for each connection, then SortBatches, Execute and End. While the loop is in Execute, other
// goroutines may call Execute too, to share the work.
type Batcher struct {
	ex        *Executor
	handle    StoreHandle
	shared    *sharedHandle // Wraps handle once a PendingCommit needs it too. Guarded by mu.
	mu        sync.Mutex
	nowMS     int64
	candidate candidate
	preloader preloader
	groups    []batchGroup // The groups of this iteration. Elements beyond the length are retained for reuse.
	added     int          // Number of sessions added in this iteration.
	next      atomic.Int32
}

// batcherState is a session's state for batches that it shares with other connections.
type batcherState struct {
	planning bool   // A Batcher is planning the session's commands, so slow planning would delay other connections.
	preloads int    // Number of preloads that were started for the commands that are being offered.
	writes   []bool // For each command of the last cross-connection batch, whether it may have written.
}

// batchGroup holds commands of several sessions that can share a batch. In one iteration of the event loop, each
// namespace has up to two groups: one for the sessions that only read, and one for the sessions that write.
type batchGroup struct {
	BatchResult
	ns    *store.Namespace
	write bool
	parts []batchPart
	// commands is the total number of commands in the parts.
	commands   int
	awaitIndex uint64 // Index of the log entry that the group's replies depend on, or 0.
	level      store.Durability
}

// BatchResult describes an executed batch, whose replies are in the sessions' buffers. The slices have one element for
// each session.
type BatchResult struct {
	Numbers []int              // The sessions' numbers, counted from 0 in the order in which Offer has added them.
	Rests   [][]redcon.Command // The commands that were not executed, for example because the earlier replies must be sent first.
	Replies []int              // The number of commands that were executed.
	// Cold is true if so many commands waited for the disk that they would run faster on separate goroutines, where
	// their reads overlap.
	Cold bool
	// Unsettled is not nil if the replies must wait for a commit. The replies may be sent once PendingCommit.Wait has
	// returned nil.
	Unsettled *PendingCommit
}

// PendingCommit stands for a log entry that a batch's replies depend on, and that is not yet as durable as the
// namespace requires.
type PendingCommit struct {
	handle *sharedHandle
	index  uint64
	level  store.Durability
	// needsLease is true if a batch of write commands changed nothing. Its replies then reflect only this node's data,
	// so the node must still hold the primary's lease when they are sent.
	needsLease bool
	// committed is true if the entry has become durable, so that the replies may be sent. If the wait has failed but
	// the next epoch may still commit the entry, pending describes that entry. Otherwise pending is nil.
	committed bool
	pending   *pendingEntry
	ex        *Executor
}

// Levels is the number of durability levels. Replies of different levels wait independently of each other.
const Levels = int(store.Durabilities)

// DurabilityLevel returns the durability level that the replies wait for, from 0 to Levels-1.
func (u *PendingCommit) DurabilityLevel() int { return int(u.level &^ store.Seen) }

// sharedHandle is a reference-counted store handle. Its users can't each acquire their own handle, because that could
// deadlock: Acquire waits for a promotion or demotion in progress, which in turn waits for the first handle.
type sharedHandle struct {
	StoreHandle
	holders atomic.Int32
}

func (h *sharedHandle) Release() {
	if h.holders.Add(-1) == 0 {
		h.StoreHandle.Release()
	}
}

// FailUnconfirmedReplies replaces the session's n buffered replies with errors, because the log entry that they depend on may be lost.
// err is the result of PendingCommit.Wait. FailUnconfirmedReplies returns false if the connection must be closed instead. That is
// the case if the state of the disk is unknown, if push messages may lie between the replies, or if the connection is
// already closing.
func (s *Session) FailUnconfirmedReplies(n int, err error) bool {
	if !errors.Is(err, store.ErrMaybe) || s.PushQueue() != nil || s.conn.closing {
		return false
	}
	s.Out.Truncate(0)
	s.Out.ResetErrorCounts()
	for _, writes := range s.batcher.writes[:n] {
		if writes {
			s.Out.Error(string(errMaybe))
		} else {
			s.Out.Error(string(errReadUnconfirmed))
		}
	}
	return true
}

// Wait waits until the entry is as durable as the replies require, and releases the store handle. The caller must
// call either Wait or Abandon, exactly once.
func (u *PendingCommit) Wait() error {
	defer u.handle.Release()
	err := u.handle.Store().WaitDurable(u.index, u.level)
	if err == nil && u.needsLease {
		err = u.handle.Store().WaitDurable(0, store.Async)
	}
	u.recordResult(err)
	return err
}

// Abandon releases the store handle without waiting. Call it instead of Wait if the replies won't be sent.
func (u *PendingCommit) Abandon() {
	u.recordResult(store.ErrMaybe)
	u.handle.Release()
}

// recordResult records the result of the wait. The store handle must still be held.
func (u *PendingCommit) recordResult(err error) {
	if u.committed = err == nil; endedByEpochChange(u.handle, err) {
		u.pending = &pendingEntry{u.handle.Store(), position.In(u.handle.Store(), u.index), u.level}
	}
}

// SurviveEpochChange reports whether replies may be sent although the wait for their commit has failed. They may be
// sent if this node is also the primary of the next epoch, and that epoch commits their log entries. The call waits for
// the next epoch, which can only begin when all store handles are released. So the caller must not hold a handle, or
// delay another goroutine that does.
func SurviveEpochChange(all []*PendingCommit) bool {
	if len(all) == 0 {
		return true
	}
	e := all[0].ex
	ctx, cancel := context.WithTimeout(context.Background(), waitRules[waitNextEpoch].timeout(e))
	defer cancel()
	for _, u := range all {
		if !u.committed && (u.pending == nil || u.pending.confirmInNextEpoch(ctx, e.node) != nil) {
			return false
		}
	}
	return true
}

// BatchScratch is the working memory that one goroutine reuses across its calls of Batcher.Execute.
type BatchScratch struct{ scratch }

const (
	// sharedBatchCommandsMax limits the commands in a batch that several connections share, because each command's
	// reply waits for the whole batch.
	sharedBatchCommandsMax = 512
	// sharedBatchBytesMax limits the total size of the commands in a batch that several connections share. The rows of
	// a larger batch would be evicted from the CPU's caches before the commit.
	sharedBatchBytesMax = 128 << 10
	// BatchResult.Cold is set if a batch has waited for the disk more than once per coldRatio commands.
	coldRatio = 8
	// Between iterations of the event loop, a Batcher retains memory for at most this many batches, sessions per batch,
	// and commands per session.
	retainGroups   = 16
	retainParts    = 128
	retainCommands = 32
	// scratchRetainBytes is the most transaction memory that a BatchScratch retains for reuse.
	scratchRetainBytes = 4 << 20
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
	b.ex.invalidateIfStoreReplaced(handle)
	b.handle, b.nowMS = handle, b.ex.env.NowMS()
	b.next.Store(0)
	return true
}

// Verdict is a Batcher's answer to a session's commands.
type Verdict uint8

const (
	// Refused means that the commands can't share a batch. The caller must pass them to Executor.Execute.
	Refused Verdict = iota
	// Added means that the commands will be executed in this iteration.
	Added
	// OnDisk means that the commands need rows that aren't in memory. The caller must call Batcher.Preload next.
	OnDisk
)

// Offer adds a session's commands to the iteration, if all of them are short and none has to wait for the disk, another
// process or another client. Otherwise none of the commands is executed.
func (b *Batcher) Offer(s *Session, cmds []redcon.Command) Verdict {
	round := s.batcher.preloads
	s.batcher.preloads = 0
	return b.offer(s, cmds, round)
}

// Preload reads, in the background, the rows for which Offer has just returned OnDisk. It then calls done from another
// goroutine, possibly before it returns. done must not block. The caller offers the commands again in a later iteration.
func (b *Batcher) Preload(done func()) {
	b.preloader.Start(done)
	b.preloader.Reset(nil)
}

// offer implements Offer. round is the number of preloads that were started for the commands.
func (b *Batcher) offer(s *Session, cmds []redcon.Command, round int) Verdict {
	if !b.mayShareBatch(s) {
		return Refused
	}
	n := len(b.groups)
	part := b.nextPart(n) // Plan into a new group for now. The right group depends on the plan.
	s.batcher.planning, s.writes.sharedKnown = true, false
	part.plan = b.ex.plan(slices.Grow(part.plan[:0], len(cmds)), &b.candidate, s, b.handle, cmds, len(cmds))
	write, ok := areShort(part.plan, len(cmds))
	ok = ok && b.ex.countRunnableOrDelay(s, b.handle, part.plan, cmds) == len(cmds)
	if s.batcher.planning = false; !ok {
		s.stopAttempt(proceed) // Executor.Execute admits the commands again.
		part.trimPlan()
		return Refused
	}
	if b.preloader.collect(b.ex, &batchPart{session: s, cmds: cmds, plan: part.plan}, b.handle.Store(), round) {
		s.batcher.preloads = round + 1
		part.trimPlan()
		return OnDisk
	}
	s.activity.commands.Add(uint64(len(cmds)))
	s.batcher.writes = s.batcher.writes[:0]
	for i := range part.plan {
		s.batcher.writes = append(s.batcher.writes, part.plan[i].flags&family.FlagWrite != 0)
	}
	ns := s.namespaceIn(b.handle.Store())
	to := part
	for i := n - 1; i >= 0; i-- {
		if g := &b.groups[i]; g.ns == ns && g.write == write {
			to = b.nextPart(i)
			to.plan, part.plan = part.plan, to.plan
			n = i
			break
		}
	}
	to.session, to.cmds = s, cmds
	if n == len(b.groups) {
		b.groups = b.groups[:n+1]
		b.groups[n].ns, b.groups[n].write = ns, write
	}
	g := &b.groups[n]
	g.parts = g.parts[:len(g.parts)+1]
	g.Numbers = append(g.Numbers, b.added)
	g.Replies = append(g.Replies, len(cmds))
	g.commands += len(cmds)
	g.level = max(g.level, s.ns.durability)
	b.added++
	return Added
}

// mayShareBatch reports whether the session's next commands may run in a batch with other connections' commands, as far as
// that depends on the session. If not, Executor.Execute must take them.
func (b *Batcher) mayShareBatch(s *Session) bool {
	switch {
	case b.handle.Newest() != b.handle.View(): // The newer view may have revoked the token before the commands were sent.
		return false
	case !b.ex.renewGrant(s, b.handle.View(), b.nowMS) || !s.auth.grant.Valid() || s.mayBeOnWrongNode(b.handle):
		return false
	case s.conn.ending() || s.conn.closed.Load():
		return false
	}
	return !s.attemptStopped() && !s.request.ownBatch && s.handoff.requeue == 0 && !s.RepliesSuppressed()
}

// trimPlan frees the memory of a plan that is too large to retain.
func (part *batchPart) trimPlan() {
	if cap(part.plan) > retainCommands {
		part.plan = nil
	}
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
	return &g.parts[:n+1][n]
}

// areShort reports whether a session's commands are all short enough for a batch with other connections' commands, and
// whether any of them writes. all is the number of commands that the session has sent. If the plan covers fewer, ok is
// false.
func areShort(plan []planned, all int) (write, ok bool) {
	if len(plan) < all {
		return false, false
	}
	for i := range plan {
		p := &plan[i]
		switch {
		case p.kind == kindRefused || p.kind == kindPlain:
		case p.kind == kindData && p.flags&family.FlagExclusive == 0 && (p.flags&family.FlagShort != 0 || p.scriptCanShareBatch()):
			write = write || p.flags&family.FlagWrite != 0
		default:
			return false, false
		}
	}
	return write, true
}

// SortBatches sorts the iteration's batches so that those with fewer commands run first. Call it before Execute.
func (b *Batcher) SortBatches() {
	if len(b.groups) > 1 {
		slices.SortStableFunc(b.groups, func(x, y batchGroup) int { return x.commands - y.commands })
	}
}

// Execute executes the iteration's batches, except those that another goroutine has started. After each batch it calls
// done, at which point the replies are in the sessions' buffers. If waits is not nil, it is called before a batch has
// to wait in the store (see store.TxOptions).
func (b *Batcher) Execute(sc *BatchScratch, waits func(), done func(r BatchResult)) {
	for {
		i := int(b.next.Add(1)) - 1
		if i >= len(b.groups) {
			return
		}
		g := &b.groups[i]
		if !g.write {
			g.level |= store.Seen
		}
		for from := 0; from < len(g.parts); {
			to := g.nextReplyFlushIndex(from)
			done(b.executeRange(sc, g, from, to, waits))
			from = to
		}
	}
}

// nextReplyFlushIndex returns the end of the range g.parts[from:end] that is executed before any replies are sent. For reads, the
// range ends after a session whose last replies were large. That session's next replies are likely to be large too, and
// should be sent while they are still in the CPU's cache.
func (g *batchGroup) nextReplyFlushIndex(from int) int {
	for k := from; k < len(g.parts) && !g.write; k++ {
		if g.parts[k].session.Out.RecentlyLarge() {
			return k + 1
		}
	}
	return len(g.parts)
}

// executeRange executes g.parts[from:to].
func (b *Batcher) executeRange(sc *BatchScratch, g *batchGroup, from, to int, waits func()) BatchResult {
	sc.diskReads, sc.awaitIndex, sc.hadNoWrite, sc.onWait = 0, &g.awaitIndex, false, waits
	b.executeSharedRecovering(&sc.scratch, g.parts[from:to])
	commands := 0
	for k := from; k < to; k++ {
		part := &g.parts[k]
		b.ex.logOverflowed(part.session)
		commands += g.Replies[k]
		g.Rests = append(g.Rests, part.rest)
		g.Replies[k] -= len(part.rest)
		part.session.activity.commands.Add(-uint64(len(part.rest))) // Unexecuted commands are counted when they run.
	}
	r := BatchResult{Numbers: g.Numbers[from:to], Rests: g.Rests[from:to], Replies: g.Replies[from:to], Cold: sc.diskReads*coldRatio > commands}
	st, needsLease := b.handle.Store(), g.write && sc.hadNoWrite
	if !st.IsDurable(g.awaitIndex, g.level) || needsLease && !st.IsDurable(0, store.Async) {
		r.Unsettled = &PendingCommit{handle: b.retainHandle(), index: g.awaitIndex, level: g.level, needsLease: needsLease, ex: b.ex}
	}
	if sc.tx.RetainedBytes() > scratchRetainBytes {
		sc.scratch = scratch{}
	}
	sc.awaitIndex, sc.onWait = nil, nil
	return r
}

// retainHandle returns a new reference to the iteration's store handle.
func (b *Batcher) retainHandle() *sharedHandle {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.shared == nil {
		b.shared = &sharedHandle{StoreHandle: b.handle}
		b.shared.holders.Store(1)
	}
	b.shared.holders.Add(1)
	return b.shared
}

// End ends the iteration and releases its store handle. All calls of Execute must have returned.
func (b *Batcher) End() {
	if b.shared != nil {
		b.shared.Release()
	} else {
		b.handle.Release()
	}
	b.handle, b.shared = nil, nil
	for i := range b.groups {
		g := &b.groups[i]
		for k := range g.parts {
			part := &g.parts[k]
			*part = batchPart{plan: part.plan[:0]}
			part.trimPlan()
		}
		g.ns, g.commands, g.awaitIndex, g.level = nil, 0, 0, store.Async
		clear(g.Rests)
		g.parts, g.BatchResult = g.parts[:0], BatchResult{Numbers: g.Numbers[:0], Rests: g.Rests[:0], Replies: g.Replies[:0]}
		if cap(g.parts) > retainParts || i >= retainGroups {
			*g = batchGroup{}
		}
	}
	b.groups, b.added = b.groups[:0], 0
}

// executeSharedRecovering calls executeShared and recovers from a panic outside of any command, so that the process and
// the worker's other connections survive. It is unknown how far the batch got, so its connections are dropped without
// replies.
func (b *Batcher) executeSharedRecovering(sc *scratch, parts []batchPart) {
	defer func() {
		if r := recover(); r != nil {
			b.ex.log.Error("batch panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
			for i := range parts {
				parts[i].session.conn.drop = true
			}
			sc.reserved.release()
			*sc = scratch{}
		}
	}()
	b.executeShared(sc, parts)
}

// executeShared executes the commands of several sessions, in as many batches as the size limits require. Commands that
// must run on their connection's own goroutine are left in batchPart.rest.
func (b *Batcher) executeShared(sc *scratch, parts []batchPart) {
	e, handle := b.ex, b.handle
	for len(parts) > 0 {
		n, commands, bytes := 0, 0, 0
		for n < len(parts) && commands < sharedBatchCommandsMax && bytes < min(sharedBatchBytesMax, e.limits.RunBytes) {
			part := &parts[n]
			commands += len(part.cmds)
			for i := range part.cmds {
				bytes += len(part.cmds[i].Raw)
			}
			n++
		}
		e.runBatchTx(sc, parts[:n], handle, true)
		sc.evictAfterSharedBatch(handle)
		for len(parts) > 0 && n > 0 && parts[0].done == len(parts[0].plan) {
			parts, n = parts[1:], n-1
		}
		busy := false
		for i := range parts[:n] { // The batch may have ended before all commands of these sessions were executed.
			part := &parts[i]
			part.cmds, part.plan = part.cmds[part.done:], part.plan[part.done:]
			s := part.session
			if s.outcome.reason == waitRoom && !busy {
				busy = sc.evictInEventLoop(s, handle)
			}
			ends := s.conn.ending() || s.Out.Overflowed()
			if len(part.cmds) > 0 && (ends || !b.mayShareBatch(s) || s.Out.Len() > e.limits.RunBytes/16) {
				if !ends {
					part.rest = part.cmds
				}
				part.cmds, part.plan = nil, nil
			}
		}
		// Skip sessions with no commands left, or the next batch would wait for the same lock again.
		for len(parts) > 0 && len(parts[0].plan) == 0 {
			parts = parts[1:]
		}
	}
}
