package command

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// Cross-connection batches.
//
// The simple way to serve many clients is a goroutine for each connection, which reads a command, executes it as a run of its own, and
// writes the reply. A GET or a SET then costs more around it than in it: the wake-up of the goroutine, the locks, the transaction, the
// entry of the log, the commit. A client that sends a pipeline pays for these once for all its commands. But most clients send one
// command and wait for its reply, and there are many of them.
//
// So the server makes the pipelines itself. An event loop of package resp takes all that has arrived on its connections in one turn, and
// a Batcher makes as few runs of it as it can: one for the reads of each namespace, which share their locks, and one for its writes.
// Nothing is held back to wait for company. While one turn is executed the next commands arrive, so the runs grow with the load.
//
// A client must not notice that it shares a run. Therefore:
//
//   - Only commands that take hardly longer than their arguments are long (FlagShort) join. Whatever may wait, for another client,
//     another process, a pause or a full socket, goes back to a goroutine of its own. Rows that aren't in memory are found out too late
//     for that: a run that has waited for the disk often is Cold, and resp gives its connections goroutines, which wait at the same time.
//   - A mistake stays with its session. If a command panics, or the disk is too full for a part of the run, nothing of the run is
//     committed, and each session's share is executed alone (errSplit).
//   - A revoked token stays revoked. The batch works on one lease, which was taken before the commands were read. If a newer view has
//     come since, the commands may have been sent after somebody was told of a revocation in it, so Add refuses them.
//   - A reply is sent when its own run is done, and not when the batch is. What must be durable first is handed on as a PendingCommit, so that
//     the loop goes on, and what it writes meanwhile shares the next fsync.
//   - One slow run delays no other namespace. Short runs come first, and while one is stuck another worker of the loop executes those
//     that nobody has begun.
//
// Namespaces never share a run: locks, limits and events are a namespace's own.

// Batcher executes what has arrived on many connections as few runs. Its owner calls Begin, Add for each connection, Order, Execute and
// End, and then begins again. Other goroutines may call Execute too, while the owner does.
type Batcher struct {
	ex        *Executor
	handle    StoreHandle
	shared    *sharedHandle // the same one, once replies have to wait; mu guards it
	mu        sync.Mutex
	nowMS     int64
	candidate candidate
	groups    []batchGroup // that make runs; the rest of the slice is kept for reuse
	added     int          // sessions
	next      atomic.Int32
}

// batcherState is a session's part in cross-connection batches.
type batcherState struct {
	planning bool   // A Batcher is planning the session's commands, so other connections wait for that.
	writes   []bool // For each command of the last cross-connection batch, whether it may have written.
}

// batchGroup is the shares of a batch that one run can take.
type batchGroup struct {
	BatchResult
	ns    *store.Namespace
	write bool
	parts []batchPart
	// commands are there altogether.
	commands   int
	awaitIndex uint64 // the entry that its replies rest on, or 0
	level      store.Durability
}

// BatchResult is a run whose replies are there.
type BatchResult struct {
	Numbers []int              // of its sessions, in the order of Add, from 0
	Rests   [][]redcon.Command // of each, the commands that were not executed, since its replies have to be sent first
	Replies []int              // of each, how many commands were
	// Cold says that so many of its commands have waited for the disk that they had better done so at the same time.
	Cold bool
	// Unsettled, if not nil, has to be settled before its replies are sent.
	Unsettled *PendingCommit
}

// PendingCommit is what a run's replies rest on, and isn't as durable yet as they say.
type PendingCommit struct {
	handle *sharedHandle
	index  uint64
	level  store.Durability
	// needsLease says that some of the replies, though of writes, rest on nothing but what this node has: it must still be the one to answer.
	needsLease bool
	// committed says that the replies may be sent. Else pending is their entry if the next epoch may commit it, and nil if none will.
	committed bool
	pending   *pendingEntry
	ex        *Executor
}

// Levels is how many durabilities there are, each of which is one thing to wait for.
const Levels = int(store.Durabilities)

// Level is the number of the one that the replies wait for.
func (u *PendingCommit) Level() int { return int(u.level &^ store.Seen) }

// sharedHandle is released by the last of its holders. To acquire another one could mean to wait for a change of role, which waits for
// the first.
type sharedHandle struct {
	StoreHandle
	holders atomic.Int32
}

func (l *sharedHandle) Release() {
	if l.holders.Add(-1) == 0 {
		l.StoreHandle.Release()
	}
}

// Unsure puts an error in the place of the last n replies of a session, since what they rest on may be lost. It reports false where the connection has to end
// instead: nobody knows any more what the disk holds, or others have sent something between the replies.
func (s *Session) Unsure(n int, err error) bool {
	if !errors.Is(err, store.ErrMaybe) || s.Pushes() != nil || s.conn.closing {
		return false
	}
	s.Out.Truncate(0)
	s.Out.Forget()
	for _, writes := range s.batcher.writes[:n] {
		if writes {
			s.Out.Error(string(errMaybe))
		} else {
			s.Out.Error(string(errReadUnconfirmed))
		}
	}
	return true
}

// Settled is the store's, and must be called once.
func (u *PendingCommit) Settled() error {
	defer u.handle.Release()
	err := u.handle.Store().Settled(u.index, u.level)
	if err == nil && u.needsLease {
		err = u.handle.Store().Settled(0, store.Async)
	}
	u.end(err)
	return err
}

// GiveUp is called instead of Settled where the replies aren't sent.
func (u *PendingCommit) GiveUp() {
	u.end(store.ErrMaybe)
	u.handle.Release()
}

// end notes how the wait has ended. The lease is held.
func (u *PendingCommit) end(err error) {
	if u.committed = err == nil; endedByEpochChange(u.handle, err) {
		u.pending = &pendingEntry{u.handle.Store(), positionIn(u.handle.Store(), u.index), u.level}
	}
}

// SurviveEpochChange reports whether replies whose Settled has failed may be sent after all, because this node leads the next epoch too (primary_change_unconfirmed.go). It waits for
// that epoch, so the caller must not hold up the release of any lease.
func SurviveEpochChange(all []*PendingCommit) bool {
	var deadline time.Time
	for _, u := range all {
		if u.committed {
			continue
		}
		if u.pending == nil {
			return false
		}
		if deadline.IsZero() {
			deadline = u.ex.env.Clock().Add(u.ex.limits.HoldTimeout)
		}
		if !u.ex.survivesEpochChange(context.Background(), *u.pending, deadline) {
			return false
		}
	}
	return true
}

// BatchScratch is what one goroutine in Execute reuses.
type BatchScratch struct{ scratch }

const (
	// sharedBatchCommandsMax ends a common run. What it holds waits for all of it.
	sharedBatchCommandsMax = 512
	// sharedBatchBytesMax of commands end it too: the rows of a larger run would leave the processor's caches before its commit.
	sharedBatchBytesMax = 128 << 10
	// coldRatio: a run of which one command in so many has waited for the disk is cold.
	coldRatio = 8
	// A Batcher keeps room for so many groups, shares of one, and commands of one.
	retainGroups   = 16
	retainParts    = 128
	retainCommands = 32
	// scratchRetainBytes is the most that a BatchScratch keeps, in bytes.
	scratchRetainBytes = 4 << 20
)

// NewJoint returns a Batcher of the executor's.
func (e *Executor) NewJoint() *Batcher { return &Batcher{ex: e} }

// Begin starts a batch. It reports false while the node serves nothing; then Execute of the Executor says so.
func (j *Batcher) Begin() bool {
	handle, err := j.ex.node.Acquire(0)
	if err != nil {
		return false
	}
	j.ex.trackGeneration(handle)
	j.handle, j.nowMS = handle, j.ex.env.NowMS()
	j.next.Store(0)
	return true
}

// Add takes a session's commands into the batch, if all of them are short, and need nothing but rows at hand: no wait
// for a disk, for another process or for another client. Otherwise nothing has happened.
func (j *Batcher) Add(s *Session, cmds []redcon.Command) bool {
	// What was read after a newer view had come, which may have been told, is not executed by an older one.
	if j.handle.Newest() != j.handle.View() || s.output.mode != replyOn || s.writes.awaited.index != 0 || s.script.needsOwnBatch ||
		s.conn.closed.Load() || !j.ex.renewGrant(s, j.handle.View(), j.nowMS) ||
		!s.auth.grant.Valid() || s.ns.state.long.count.Load() > 0 || j.ex.pauses.active.Load() && j.ex.pauses.sessionPaused(s, j.nowMS) {
		return false
	}
	n := len(j.groups)
	part := j.nextPart(n) // decided upon once the commands are known
	s.batcher.planning = true
	part.plan = j.ex.plan(slices.Grow(part.plan[:0], len(cmds)), &j.candidate, s, j.handle, cmds, len(cmds))
	s.batcher.planning = false
	write, ok := canShareBatch(part.plan, len(cmds))
	if !ok {
		part.trimPlan()
		return false
	}
	s.activity.commands.Add(uint64(len(cmds)))
	s.batcher.writes = s.batcher.writes[:0]
	for i := range part.plan {
		s.batcher.writes = append(s.batcher.writes, part.plan[i].flags&family.FlagWrite != 0)
	}
	ns := s.namespaceIn(j.handle.Store())
	to := part
	for i := n - 1; i >= 0; i-- {
		if g := &j.groups[i]; g.ns == ns && g.write == write {
			to = j.nextPart(i)
			to.plan, part.plan = part.plan, to.plan
			n = i
			break
		}
	}
	to.session, to.cmds = s, cmds
	if n == len(j.groups) {
		j.groups = j.groups[:n+1]
		j.groups[n].ns, j.groups[n].write = ns, write
	}
	g := &j.groups[n]
	g.parts = g.parts[:len(g.parts)+1]
	g.Numbers = append(g.Numbers, j.added)
	g.Replies = append(g.Replies, len(cmds))
	g.commands += len(cmds)
	g.level = max(g.level, s.ns.durability)
	j.added++
	return true
}

// trimPlan lets go of a long plan.
func (part *batchPart) trimPlan() {
	if cap(part.plan) > retainCommands {
		part.plan = nil
	}
}

// nextPart returns the next free share of group i, which may be the first one that isn't in use.
func (j *Batcher) nextPart(i int) *batchPart {
	if i == cap(j.groups) {
		j.groups = append(j.groups, batchGroup{})[:i]
	}
	g := &j.groups[:i+1][i]
	n := len(g.parts)
	if n == cap(g.parts) {
		g.parts = append(g.parts, batchPart{})[:n]
	}
	return &g.parts[:n+1][n]
}

// canShareBatch says whether a session's planned commands may share a run, and whether it is a writing one.
func canShareBatch(plan []planned, all int) (write, ok bool) {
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

// Order puts the batch's short runs before its long ones. It comes before any Execute.
func (j *Batcher) Order() {
	if len(j.groups) > 1 {
		slices.SortStableFunc(j.groups, func(a, b batchGroup) int { return a.commands - b.commands })
	}
}

// Execute executes the batch's runs, but for those that another goroutine in Execute has begun. After each it calls
// done with the run and the numbers of its sessions, in the order of Add from 0: their replies are there. Before a run waits,
// as store.Run says, it calls waits, unless that is nil.
func (j *Batcher) Execute(sc *BatchScratch, waits func(), done func(r BatchResult)) {
	for {
		i := int(j.next.Add(1)) - 1
		if i >= len(j.groups) {
			return
		}
		g := &j.groups[i]
		if !g.write {
			g.level |= store.Seen
		}
		for from := 0; from < len(g.parts); {
			to := g.rangeEnd(from)
			done(j.executeRange(sc, g, from, to, waits))
			from = to
		}
	}
}

// rangeEnd returns up to which share a group is executed before replies are sent. Reads end behind a session whose last replies were large: those it gets now are
// likely to be, and are sent while the processor still has them in its cache.
func (g *batchGroup) rangeEnd(from int) int {
	for k := from; k < len(g.parts) && !g.write; k++ {
		if g.parts[k].session.Out.Large() {
			return k + 1
		}
	}
	return len(g.parts)
}

// executeRange executes the shares of a group from one on to before another.
func (j *Batcher) executeRange(sc *BatchScratch, g *batchGroup, from, to int, waits func()) BatchResult {
	sc.diskReads, sc.awaitIndex, sc.hadNoWrite, sc.onWait = 0, &g.awaitIndex, false, waits
	j.ex.executeSharedRecovering(&sc.scratch, g.parts[from:to], j.handle)
	commands := 0
	for k := from; k < to; k++ {
		part := &g.parts[k]
		j.ex.logOverflowed(part.session)
		commands += g.Replies[k]
		g.Rests = append(g.Rests, part.rest)
		g.Replies[k] -= len(part.rest)
		part.session.activity.commands.Add(-uint64(len(part.rest))) // they are counted again
	}
	r := BatchResult{Numbers: g.Numbers[from:to], Rests: g.Rests[from:to], Replies: g.Replies[from:to], Cold: sc.diskReads*coldRatio > commands}
	st, looked := j.handle.Store(), g.write && sc.hadNoWrite
	if !st.IsSettled(g.awaitIndex, g.level) || looked && !st.IsSettled(0, store.Async) {
		r.Unsettled = &PendingCommit{handle: j.retainHandle(), index: g.awaitIndex, level: g.level, needsLease: looked, ex: j.ex}
	}
	if sc.tx.Held() > scratchRetainBytes {
		sc.scratch = scratch{}
	}
	sc.awaitIndex, sc.onWait = nil, nil
	return r
}

// retainHandle returns the batch's lease for one more holder.
func (j *Batcher) retainHandle() *sharedHandle {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.shared == nil {
		j.shared = &sharedHandle{StoreHandle: j.handle}
		j.shared.holders.Store(1)
	}
	j.shared.holders.Add(1)
	return j.shared
}

// End ends the batch. No goroutine may be in Execute any more.
func (j *Batcher) End() {
	if j.shared != nil {
		j.shared.Release()
	} else {
		j.handle.Release()
	}
	j.handle, j.shared = nil, nil
	for i := range j.groups {
		g := &j.groups[i]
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
	j.groups, j.added = j.groups[:0], 0
}

// executeSharedRecovering is joint, but for what panics outside of a command: nobody knows how far the run came, so its connections
// end without replies. A worker serves many, and the process all.
func (e *Executor) executeSharedRecovering(sc *scratch, parts []batchPart, handle StoreHandle) {
	defer func() {
		if r := recover(); r != nil {
			e.log.Error("run panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
			for i := range parts {
				parts[i].session.conn.drop = true
			}
			sc.reserved.release()
			*sc = scratch{}
		}
	}()
	e.executeShared(sc, parts, handle)
}

// executeShared executes all commands of a group.
func (e *Executor) executeShared(sc *scratch, parts []batchPart, handle StoreHandle) {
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
		e.transact(sc, parts[:n], handle, true)
		for len(parts) > 0 && n > 0 && parts[0].done == len(parts[0].plan) {
			parts, n = parts[1:], n-1
		}
		for i := range parts[:n] { // a large run has ended early
			part := &parts[i]
			part.cmds, part.plan = part.cmds[part.done:], part.plan[part.done:]
			s := part.session
			ends := s.conn.closing || s.conn.drop || s.Out.Overflowed()
			if len(part.cmds) > 0 && (ends || s.script.needsOwnBatch || s.retry.pending || s.Out.Len() > e.limits.RunBytes/16) {
				if !ends {
					part.rest = part.cmds
				}
				part.cmds, part.plan = nil, nil
			}
		}
		for len(parts) > 0 && len(parts[0].plan) == 0 { // else a run of nothing would wait for the same lock
			parts = parts[1:]
		}
	}
}
