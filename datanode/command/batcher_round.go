package command

import (
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// Rounds of batches.
//
// The simple way is to execute an iteration's batches one by one: lock, call the commands, commit, send the replies. But with
// many tenants most batches have one command, which then pays for a log append and a write to its socket by itself. So small
// batches form a round. Each runs its commands and keeps its locks. When the round ends, one log append commits them all
// (store.CommitSet), and their replies are sent together. Each batch still has its own result and its own durability.
//
// What must hold:
//
//   - No goroutine waits for a lock while a round that it has added to is open, or two event loops could deadlock. A batch
//     that finds a lock taken ends the round first. Whatever may take locks after a commit, such as a retry or eviction, runs
//     when all of the round's batches have released theirs.
//   - A tenant doesn't wait for another's long batch. A batch that isn't small ends the round before it starts.
//   - The round belongs to the Batcher. If a batch stalls, the worker that takes over ends the round, and sends its replies.

const (
	// sharedBatchCommandsMax limits the commands in a batch that several connections share, because each command's
	// reply waits for the whole batch. A long command has many rows, and counts once for every argsPerCommand arguments.
	sharedBatchCommandsMax = 512
	argsPerCommand         = 4
	// sharedBatchBytesMax limits the total size of the commands in a batch that several connections share. The rows of
	// a larger batch would be evicted from the CPU's caches before the commit.
	sharedBatchBytesMax = 128 << 10
	// BatchResult.Cold is set if a batch has waited for the disk more than once per coldRatio commands.
	coldRatio = 8
	// scratchRetainBytes is the most transaction memory that a Batcher retains for reuse by one batch, and
	// scratchRetainSmallBytes the most for each of the further batches of a round.
	scratchRetainBytes      = 4 << 20
	scratchRetainSmallBytes = 128 << 10

	// A round ends at roundCostMax, and a batch that costs more than half of that doesn't join others. The unit is about a
	// microsecond: one for each command and for each costBytes of arguments, more for a script, and sessionCost for each reply.
	roundCostMax = 80
	sessionCost  = 4
	scriptCost   = 8
	costBytes    = 512
	// A session whose last commands took more than heavyCommandTime each is expected to cost a whole round.
	heavyCommandTime = 20 * time.Microsecond
	// roundTxBytesMax is the size of the largest transaction that leaves its commit to the end of the round.
	roundTxBytesMax = 16 << 10

	// timeSlice limits the work of a group in one iteration, beyond what the size of its commands accounts for. A loop with a single
	// tenant has longer slices, because each slice costs a commit, and another offer of the requests that didn't fit.
	timeSlice          = 300 * time.Microsecond
	timeSliceOneTenant = 2 * time.Millisecond
)

// BatchScratch is the working memory that one goroutine reuses across its calls of Batcher.Execute.
type BatchScratch struct {
	batcher *Batcher
	waits   func()
	done    func(BatchResult)

	ending  []*partRange // The round that is being ended.
	commits store.CommitSet
	result  BatchResult
}

// round holds the ranges whose first batch has run, and whose replies have not been sent.
type round struct {
	ranges []*partRange
	cost   int
}

// partRange is the execution of consecutive parts of a group. It normally needs one batch.
type partRange struct {
	scratch
	group    *batchGroup
	parts    []batchPart
	commands int
	step     rangeStep
	first    batch
	took     time.Duration // The duration of first.
}

// assign prepares an unused range for some of a group's parts.
func (r *partRange) assign(g *batchGroup, parts []batchPart, onWait func()) {
	r.group = g
	r.parts = parts
	r.commands = 0
	r.step = stepAnswer
	for i := range parts {
		r.commands += len(parts[i].plan)
	}
	r.crossConnection = true
	r.diskReads = 0
	r.awaitIndex = g.awaitIndex
	r.hadNoWrite = false
	r.onWait = onWait
}

// rangeStep is the next step of a partRange.
type rangeStep uint8

const (
	stepAnswer rangeStep = iota // Execute any commands that are left, and hand over the replies.
	stepCommit                  // Commit the first batch, which still holds its locks.
	stepFinish                  // Finish the first batch.
	stepNone                    // The sessions belong to the caller again.
)

// nextRange returns how many of the parts are executed before any of their replies is sent, and their cost. For reads, the
// range ends after a session whose last replies were large. That session's next replies are likely to be large too, and
// should be sent while they are still in the CPU's cache.
func (g *batchGroup) nextRange(parts []batchPart) (n, cost int) {
	for i := range parts {
		part := &parts[i]
		if g.kind == groupReads && part.session.Out.RecentlyLarge() {
			return i + 1, roundCostMax
		}
		cost += sessionCost
		if part.session.batcher.heavy {
			cost += roundCostMax
		}
		for k := 0; k < len(part.plan) && cost < roundCostMax; k++ {
			cost += 1 + len(part.cmds[k].Raw)/costBytes
			if part.plan[k].script != nil {
				cost += scriptCost
			}
		}
	}
	return len(parts), cost
}

// addToRound adds a range whose first batch has run to the open round. Another worker may end the round at once.
func (b *Batcher) addToRound(r *partRange, cost int) (full bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.round.ranges = append(b.round.ranges, r)
	b.round.cost += cost
	return b.round.cost >= roundCostMax
}

// countPartsInBatch returns how many of the parts fit into one batch.
func countPartsInBatch(parts []batchPart, bytesMax int) (n int) {
	for commands, bytes := 0, 0; n < len(parts) && commands < sharedBatchCommandsMax && bytes < min(sharedBatchBytesMax, bytesMax); n++ {
		part := &parts[n]
		for i := range part.cmds {
			commands += max(1, len(part.cmds[i].Args)/argsPerCommand)
			bytes += len(part.cmds[i].Raw)
		}
	}
	return n
}

// endRound commits the batches of the open round, and hands over their replies.
func (sc *BatchScratch) endRound() {
	b, e := sc.batcher, sc.batcher.ex
	// The other ranges stay in the round during the commit, so that another worker can answer them if it stalls.
	sc.takeFromRound(func(r *partRange) bool { return r.step == stepCommit })
	if len(sc.ending) > 0 {
		sc.commitTogether(sc.ending)
	}
	sc.takeFromRound(func(r *partRange) bool { return r.step != stepCommit })
	if len(sc.ending) == 0 {
		return
	}
	for _, r := range sc.ending {
		if r.step == stepFinish && r.first.err != nil { // A retry may wait for locks.
			continue
		}
		e.runRecovering(r, r.finishFirstBatch)
		if !r.hasCommandsLeft() {
			sc.addResult(r)
		}
	}
	sc.deliver()
	for _, r := range sc.ending {
		e.runRecovering(r, func() { b.executeRemaining(r) })
		if r.step != stepNone {
			sc.addResult(r)
			sc.deliver()
		}
	}
	b.keepRanges(sc.ending)
	clear(sc.ending)
	sc.ending = sc.ending[:0]
}

// takeFromRound moves the selected ranges from the open round to sc.ending.
func (sc *BatchScratch) takeFromRound(selected func(*partRange) bool) {
	b := sc.batcher
	b.mu.Lock()
	defer b.mu.Unlock()
	b.round.cost = 0
	b.round.ranges = slices.DeleteFunc(b.round.ranges, func(r *partRange) bool {
		if !selected(r) {
			return false
		}
		sc.ending = append(sc.ending, r)
		r.onWait = sc.waits
		return true
	})
}

// commitTogether commits the first batches of the ranges with one log append, and releases their locks.
func (sc *BatchScratch) commitTogether(ranges []*partRange) {
	e := sc.batcher.ex
	began := e.elapsed()
	for _, r := range ranges {
		sc.commits.Add(&r.tx, sc.waits)
	}
	sc.commits.Append()
	share := (e.elapsed() - began) / time.Duration(len(ranges))
	for _, r := range ranges {
		r.step = stepFinish
		r.took += share
		e.runRecovering(r, r.first.commitAndUnlock)
	}
}

// finishFirstBatch finishes the first batch, if that is the next step.
func (r *partRange) finishFirstBatch() {
	if r.step == stepFinish {
		r.step = stepAnswer
		r.first.finish(r.took)
		r.first.ex.advanceParts(r.first.parts)
	}
}

func (r *partRange) hasCommandsLeft() bool {
	for i := range r.parts {
		if r.parts[i].hasCommandsLeft() {
			return true
		}
	}
	return false
}

// executeRemaining does the work that may need locks: it retries a failed batch, evicts, and runs the commands that didn't fit into
// the first batch.
func (b *Batcher) executeRemaining(r *partRange) {
	r.finishFirstBatch()
	r.evictAfterSharedBatch(b.handle)
	for parts, n := r.parts, len(r.first.parts); len(parts) > 0; {
		b.withdrawStoppedParts(&r.scratch, parts[:n])
		if r.timeSliceIsUp() {
			for i := range parts {
				parts[i].withdraw()
			}
			return
		}
		// Skip sessions with no commands left, or the next batch would wait for the same lock again.
		for len(parts) > 0 && !parts[0].hasCommandsLeft() {
			parts = parts[1:]
		}
		n = countPartsInBatch(parts, b.ex.limits.RunBytes)
		if n > 0 {
			b.ex.runBatchTx(&r.scratch, parts[:n], b.handle, true)
			b.ex.advanceParts(parts[:n])
			r.evictAfterSharedBatch(b.handle)
		}
	}
}

// advanceParts removes the commands that a batch has executed from its parts.
func (e *Executor) advanceParts(parts []batchPart) {
	for i := range parts {
		switch part := &parts[i]; {
		case part.isMulti:
			if part.done > 0 {
				part.finishTransaction(&e.stats)
			}
		case part.session.block.waiter.Load() != nil: // The command has no reply yet.
			part.withdraw()
		case part.done == len(part.plan):
			part.answered += part.done
			part.cmds = nil
			part.plan = part.plan[:0]
		default:
			part.answered += part.done
			part.cmds = part.cmds[part.done:]
			part.plan = part.plan[part.done:]
		}
		parts[i].done = 0
	}
}

// withdrawStoppedParts is called after a batch that has ended early. It withdraws the commands that can't run in the next one.
func (b *Batcher) withdrawStoppedParts(sc *scratch, parts []batchPart) {
	busy := false
	for i := range parts {
		part, s := &parts[i], parts[i].session
		if !part.hasCommandsLeft() {
			continue
		}
		if s.outcome.reason == waitRoom && !busy {
			busy = sc.evictInEventLoop(s, b.handle)
		}
		if s.Out.Overflowed() || !b.mayShareBatch(s) || s.Out.Len() > b.ex.limits.RunBytes/16 {
			s.request.ownBatch = true // The next offer is refused.
			part.withdraw()
		}
	}
}

// runRecovering calls step, and recovers from a panic outside of any command, so that the process and the worker's other connections
// survive. It is unknown how far the batch got, so its connections are dropped without replies.
func (e *Executor) runRecovering(r *partRange, step func()) {
	defer func() {
		if cause := recover(); cause != nil {
			e.log.Error("batch panicked", "panic", fmt.Sprint(cause), "stack", string(debug.Stack()))
			for i := range r.parts {
				r.parts[i].session.conn.drop = true
				r.parts[i].withdraw()
			}
			r.reserved.release()
			*r = partRange{group: r.group, parts: r.parts}
			if r.parts == nil {
				r.step = stepNone
			}
		}
	}()
	step()
}

// takeRange returns an unused partRange.
func (b *Batcher) takeRange() *partRange {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := len(b.idle)
	if n == 0 {
		return new(partRange)
	}
	r := b.idle[n-1]
	b.idle[n-1] = nil
	b.idle = b.idle[:n-1]
	return r
}

// keepRanges keeps the ranges of an ended round for reuse. The first of them is used first again, so it gets the large batches,
// and only it may keep large buffers. Hundreds of workers may help with a stalled iteration, so the Batcher keeps no more than one
// round needs.
func (b *Batcher) keepRanges(ended []*partRange) {
	b.mu.Lock()
	defer b.mu.Unlock()
	large := func(r *partRange) bool { return r.tx.RetainedBytes() > scratchRetainSmallBytes }
	b.idleMax = min(max(b.idleMax, len(ended)), roundCostMax/sessionCost)
	for i, r := range slices.Backward(ended) {
		if len(b.idle) == b.idleMax {
			return
		}
		keep := !large(r)
		if !keep && i == 0 {
			keep = r.tx.RetainedBytes() <= scratchRetainBytes && !slices.ContainsFunc(b.idle, large)
		}
		if keep {
			r.first = batch{}
			r.group = nil
			r.onWait = nil
			b.idle = append(b.idle, r)
		}
	}
}
