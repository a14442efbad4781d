package command

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// Batches over several shards.
//
// A node may own several shards of a namespace, and a pipeline then alternates between them. The simple way is to end the batch at
// each change of the shard. But then nearly every command pays for its own locks, its log append and its wait for the replicas. So
// such a batch has one store transaction for each shard. They are all open while the commands run in their order, and are committed
// with one log append (store.CommitSet).
//
// What must hold:
//
//   - The batch waits for the locks of one shard only while it holds no other's, so it can't deadlock.
//   - If anything fails before a transaction is committed, all are discarded, and the commands run again in batches of one shard.
//     So these batches alone deal with seals, retries and a command's failure.
//   - If only some of the transactions are committed, the commands of the others get the error.
//   - Transactions, scripts and blocking commands never take part, because they may restart their batch or outlast it.

const (
	// lockAttemptsMax limits how often a batch starts over to wait for a shard whose locks were taken.
	lockAttemptsMax = 4
	// A batch ends when a transaction that writes has reached this size, so that it still fits into a store.CommitSet.
	shardTxBytesMax = store.SetTxBytesMax * 3 / 4
)

// multiShardBatch is the working state of a batch over several shards.
type multiShardBatch struct {
	batch                  // The whole batch, which has no transaction of its own.
	shards   []*shardBatch // Elements beyond the length are retained for reuse.
	segments []segment     // In the order of their execution.
	commits  store.CommitSet
	// byIndex finds the elements of shards by activeShard.index. All commands of a batch were planned with the same view.
	byIndex [placement.ShardsMax]*shardBatch
}

// shardBatch is one shard's share of a multiShardBatch. Its parts are segments.
type shardBatch struct {
	batch
	own        scratch
	shard      *activeShard
	open       bool // The transaction holds its locks.
	writes     bool
	prefetched int // The number of parts.
	calls      int
}

// segment is consecutive commands of one session for one shard.
type segment struct {
	of    *batchPart
	part  int // The index of that part in the whole batch.
	in    *shardBatch
	index int // In in.parts.
}

// mayJoinOtherShards reports whether a Batcher may put the part into a batch over several shards.
func (part *batchPart) mayJoinOtherShards() bool {
	joins := part.session.ns.sharded && !part.isMulti
	for i := 0; joins && i < len(part.plan); i++ {
		joins = part.plan[i].mayJoinOtherShards()
	}
	return joins
}

// nextSegment returns the shard of the planned command at index from, and the index of the next command for another shard.
func (part *batchPart) nextSegment(from int) (shard *activeShard, to int) {
	for to = from; to < len(part.plan); to++ {
		if next := part.plan[to].shard; next != nil && next != shard {
			if shard != nil {
				break
			}
			shard = next
		}
	}
	return cmp.Or(shard, part.session.ns.shard), to
}

// bindToOneShard reports whether all commands of a batch are for the same shard, and if so makes that its sessions' current shard.
func bindToOneShard(parts []batchPart) bool {
	for i := 0; i < len(parts) && parts[0].session.ns.sharded; i++ {
		shard, to := parts[i].nextSegment(0)
		parts[i].session.bindShard(shard)
		if to < len(parts[i].plan) || shard.ID != parts[0].session.ns.shard.ID {
			return false
		}
	}
	return true
}

// runOnShards executes a batch whose commands are for several shards. began is its start.
func (b *batch) runOnShards(began time.Duration) {
	e, sc := b.ex, b.sc
	m, _ := e.multiShard.Get().(*multiShardBatch)
	if m == nil {
		m = new(multiShardBatch)
	}
	m.batch = *b
	e.beginBatch(sc, b.parts, b.handle)
	done := m.divide() && m.lock() && m.call() && m.commit()
	m.discard()
	if done && !sc.crossConnection && sc.hasCostlyMessages() {
		part := &b.parts[0]
		part.session.turn.EndWithReplies(part.session.Out.Len() - part.replyStart)
	}
	sc.ctx = Ctx{}
	switch {
	case done:
		m.answer()
		e.showEffects(sc)
		e.stats.recordBatch(b.parts, e.elapsed()-began)
	case errors.Is(m.err, errInterrupted):
		e.rerunBeforeInterruption(sc, b.parts, b.handle)
	default:
		sc.discardEffects()
		for i := range b.parts {
			b.parts[i].undo()
			b.runSegments(&b.parts[i])
		}
	}
	failed := !done || m.err != nil
	if failed && m.dropsCaches || slices.ContainsFunc(m.shards, func(sb *shardBatch) bool { return sb.dropsCaches }) {
		invalidateSessions(b.parts)
	}
	m.release()
}

// runSegments executes a part's commands in batches of one shard, until one of them ends early.
func (b *batch) runSegments(part *batchPart) {
	s, one := part.session, make([]batchPart, 1)
	for part.done = 0; part.done < len(part.plan); {
		_, to := part.nextSegment(part.done)
		one[0] = batchPart{session: s, cmds: part.cmds[part.done:to], plan: part.plan[part.done:to]}
		b.ex.runBatchTx(b.sc, one, b.handle, true)
		part.done += one[0].done
		if part.done < to || s.unconfirmed != nil {
			return
		}
		if s.conn.ending() || s.Out.Len()-part.replyStart > b.ex.limits.RunBytes {
			return
		}
	}
}

// divide cuts the parts into segments. It returns false if they are so large that a transaction might wait for more than its locks.
func (m *multiShardBatch) divide() bool {
	bytes := 0
	for i := range m.parts {
		for part, from := &m.parts[i], 0; from < len(part.plan); {
			shard, to := part.nextSegment(from)
			sb := m.batchOf(shard)
			m.segments = append(m.segments, segment{of: part, part: i, in: sb, index: len(sb.parts)})
			sb.parts = append(sb.parts, batchPart{session: part.session, cmds: part.cmds[from:to], plan: part.plan[from:to]})
			for ; from < to; from++ {
				bytes += len(part.cmds[from].Raw)
				sb.writes = sb.writes || part.plan[from].flags&family.FlagWrite != 0
			}
		}
	}
	return bytes < store.HeavyBytes
}

// batchOf returns the batch of a shard, and adds it on first use.
func (m *multiShardBatch) batchOf(shard *activeShard) *shardBatch {
	if sb := m.byIndex[shard.index]; sb != nil {
		return sb
	}
	n := len(m.shards)
	m.shards = slices.Grow(m.shards, 1)[:n+1]
	if m.shards[n] == nil {
		m.shards[n] = new(shardBatch)
	}
	sb := m.shards[n]
	m.byIndex[shard.index] = sb
	sb.batch = batch{ex: m.ex, sc: &sb.own, parts: sb.parts[:0], handle: m.handle, data: true}
	sb.shard = shard
	sb.writes = false
	sb.prefetched = 0
	sb.calls = 0
	// As in an event loop, the commit doesn't wait until the writes are durable.
	sb.own.crossConnection = true
	sb.own.inShardBatch = true
	sb.own.onWait = m.sc.onWait
	sb.own.awaitIndex = 0
	sb.own.diskReads = 0
	sb.own.effects.outer = m.sc.journal()
	sb.own.work = m.sc.work
	sb.own.timeSlice = m.sc.timeSlice
	return sb
}

// lock begins all transactions, and reports whether that has worked.
func (m *multiShardBatch) lock() bool {
	slices.SortFunc(m.shards, func(a, b *shardBatch) int { return cmp.Compare(a.shard.ID, b.shard.ID) }) // Concurrent batches queue at one shard.
	for range lockAttemptsMax {
		taken := slices.IndexFunc(m.shards, func(sb *shardBatch) bool {
			sb.parts[0].session.bindShard(sb.shard)
			sb.err = nil
			sb.open = sb.begin(sb == m.shards[0])
			return !sb.open
		})
		if taken <= 0 {
			return taken < 0
		}
		m.discard()
		m.shards[0], m.shards[taken] = m.shards[taken], m.shards[0]
	}
	return false
}

// call calls the commands, and reports whether the batch may be committed.
func (m *multiShardBatch) call() bool {
	m.sc.multiShard = m
	m.err = m.sc.callAndMeasure(m.parts)
	m.sc.multiShard = nil
	return m.err == nil
}

// callSegments takes the place of callBatchCommands.
func (m *multiShardBatch) callSegments() (err error) {
	var seg segment
	defer func() {
		m.sc.work.Stop()
		r := recover()
		cause, _ := r.(error)
		switch {
		case errors.Is(cause, work.ErrSpent):
			seg.of.done += seg.in.parts[seg.index].done
			m.sc.currentPart = seg.part
			err = errInterrupted
		case r != nil: // The command panics again in its next batch, which reports that.
			err = errSplit
		}
	}()
	outer := m.sc
	replyRoom := m.ex.limits.RunBytes
	rowRoom := m.ex.limits.RunBytes
	for _, seg = range m.segments {
		sb := seg.in
		sc, part := &sb.own, &sb.parts[seg.index]
		if seg.index == sb.prefetched {
			sb.prefetched += sc.prefetchIntoCPUCache(sb.parts[seg.index:])
			m.dropsCaches = m.dropsCaches || sc.ctx.changes != nil // If replies are discarded, invalidations go with them.
		}
		part.session.bindShard(sb.shard)
		part.replyStart = part.session.Out.Len()
		rowRoom += sc.tx.Size()
		sc.ctx.slowThreshold = outer.ctx.slowThreshold
		sc.ctx.since = outer.ctx.since
		sc.timing = outer.timing
		messagesBefore := sc.messages.total
		more, err := m.ex.callSessionCommands(sc, part, replyRoom, true)
		outer.messages.total += sc.messages.total - messagesBefore
		outer.ctx.since = sc.ctx.since
		outer.timing = sc.timing
		seg.of.done += part.done
		sb.calls += part.done
		replyRoom -= part.session.Out.Len() - part.replyStart
		rowRoom -= sc.tx.Size()
		if err != nil || !more || rowRoom < 0 {
			return err
		}
		if sc.tx.HasLargeValue() || sb.writes && sc.tx.SizeExceeds(shardTxBytesMax) {
			return nil
		}
		if outer.messagesFillBatch() {
			return nil
		}
	}
	return nil
}

// commit commits the transactions. It returns false if one has failed and none has had an effect.
func (m *multiShardBatch) commit() bool {
	for _, sb := range m.shards {
		inSet := false
		inSet, sb.err = prepareForSet(&sb.batch, store.SetTxBytesMax)
		if !inSet {
			sb.end()
			if sb.err != nil && !m.mayHaveWritten() {
				return false
			}
		}
	}
	for _, sb := range m.shards {
		if sb.open {
			m.commits.Add(&sb.own.tx, m.sc.onWait)
		}
	}
	m.commits.Append()
	for _, sb := range slices.Backward(m.shards) { // A batch that waits for the first shard then finds the others free.
		sb.end()
		m.err = cmp.Or(m.err, sb.err)
	}
	return m.err == nil || m.mayHaveWritten()
}

func (m *multiShardBatch) mayHaveWritten() bool {
	return slices.ContainsFunc(m.shards, func(sb *shardBatch) bool {
		return sb.own.tx.LogIndex() > 0 || errors.Is(sb.err, store.ErrMaybe) || errors.Is(sb.err, errMaybe)
	})
}

// end commits an open transaction unless it has failed, and releases its locks.
func (sb *shardBatch) end() {
	if sb.open {
		sb.open = false
		sb.commitAndUnlock()
	}
}

// discard ends the open transactions without a commit.
func (m *multiShardBatch) discard() {
	for _, sb := range slices.Backward(m.shards) {
		for i := 0; sb.open && i < len(sb.parts); i++ {
			sb.parts[i].done = 0
			sb.err = errSplit
		}
		sb.end()
	}
}

// answer waits until the writes are durable, or leaves that to the event loop, and replaces the replies of the commands that have failed.
func (m *multiShardBatch) answer() {
	sc, st := m.sc, m.handle.Store()
	var written, awaited uint64
	for _, sb := range m.shards {
		written = max(written, sb.own.tx.LogIndex())
		awaited = max(awaited, sb.own.awaitIndex)
		sc.diskReads += sb.own.diskReads
	}
	var unconfirmed error
	if sc.crossConnection {
		sc.awaitIndex = max(sc.awaitIndex, awaited)
		sc.hadNoWrite = sc.hadNoWrite || written == 0
	} else {
		unconfirmed = m.waitDurable(written, awaited)
	}
	m.err = cmp.Or(m.err, unconfirmed)
	if written > 0 && m.err == nil {
		m.ex.outage.End()
	}
	for i := range m.parts {
		if written > 0 {
			m.parts[i].session.recordWrite(position.In(st, written))
		}
		if m.err != nil {
			m.ex.replaceFailedReplies(sc, &m.parts[i], func(p *planned) error { return cmp.Or(m.batchOf(p.shard).err, unconfirmed) })
		}
	}
}

// waitDurable waits as the commit of a single session's batch does. It returns the error for the replies, unless the commands are
// tried again or the next epoch decides.
func (m *multiShardBatch) waitDurable(written, awaited uint64) error {
	s, st := m.parts[0].session, m.handle.Store()
	level := s.ns.durability
	if written == 0 {
		level |= store.Seen
	}
	err := st.WaitDurable(awaited, level)
	switch {
	case m.err != nil:
	case written == 0 && errors.Is(err, store.ErrMaybe):
		return errReadUnconfirmed
	case written == 0 && isPrimaryChange(err):
		m.ex.scheduleBatchRetry(m.parts, m.handle, err) // If so, no reply is left to replace.
	case endedByEpochChange(m.handle, err):
		s.unconfirmed = &unconfirmedBatch{pendingEntry: pendingEntry{st, position.In(st, written), level}, part: m.parts[0]}
		return nil
	}
	return err
}

// release does the work that follows a batch, and keeps the memory for the next.
func (m *multiShardBatch) release() {
	e, retained := m.ex, 0
	for _, sb := range m.shards {
		sb.own.evictAfterSharedBatch(m.handle)
		clear(sb.parts)
		m.byIndex[sb.shard.index] = nil
		sb.handle = nil
		sb.own.ctx = Ctx{}
		sb.own.effects.outer = nil
		retained += sb.own.tx.RetainedBytes()
	}
	m.batch = batch{}
	m.shards = m.shards[:0]
	m.segments = m.segments[:0]
	if retained <= scratchRetainBytes {
		e.multiShard.Put(m)
	}
}

// countShardLoad adds a batch's commands and execution time to the load of its shards.
func (sc *scratch) countShardLoad(s *Session, calls int, took time.Duration) {
	if sc.ctx.Tx != nil {
		s.ns.shard.usage.CountWork(calls, took)
	} else if sc.multiShard != nil && calls > 0 {
		for _, sb := range sc.multiShard.shards {
			sb.shard.usage.CountWork(sb.calls, took*time.Duration(sb.calls)/time.Duration(calls))
		}
	}
}
