package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// BatchResult describes executed batches, whose replies are in the sessions' buffers. The slices have one element for
// each session, and are only valid during the call that receives them.
type BatchResult struct {
	Numbers []int // The sessions' numbers, counted from 0 in the order in which Offer has added them.
	// Rests are the commands that were not answered. The caller first sends the earlier replies, and then offers them again
	// or passes them to Executor.Execute.
	Rests   [][]redcon.Command
	Replies []int  // The number of replies that depend on the batch.
	Heavy   []bool // Whether the session's commands took far longer than commands usually do.
	// Cold is true if so many commands waited for the disk that they would run faster on separate goroutines, where
	// their reads overlap.
	Cold bool
	// Unsettled is not nil if the replies must wait for a commit. The replies may be sent once PendingCommit.Wait has
	// returned nil.
	Unsettled *PendingCommit
}

// addResult adds the sessions of a range to the next BatchResult, after which they belong to the caller. If the range is cold, or must
// wait for its commit, the sessions with replies get a result of their own.
func (sc *BatchScratch) addResult(r *partRange) {
	answered := false
	for i := range r.parts {
		if part := &r.parts[i]; part.answered > 0 {
			answered = true
		} else {
			sc.addSession(part)
		}
	}
	if answered {
		cold := r.diskReads*coldRatio > r.commands
		pending := sc.batcher.pendingCommit(r)
		if cold || pending != nil {
			sc.deliver()
			defer sc.deliver()
		}
		sc.result.Cold = cold
		sc.result.Unsettled = pending
		for i := range r.parts {
			if part := &r.parts[i]; part.answered > 0 {
				sc.addSession(part)
			}
		}
	}
	r.step = stepNone
	r.parts = nil
}

func (sc *BatchScratch) addSession(part *batchPart) {
	s := part.session
	rest := part.offered[part.answered:]
	to := &sc.result
	sc.batcher.ex.logOverflowed(s)
	if s.streamed != nil {
		s.endFrame(part.answered, nil)
	}
	s.activity.commands.Add(-uint64(len(rest))) // Unanswered commands are counted when they run.
	if s.block.waiter.Load() != nil {
		s.stopAttempt(waitKeys) // A failure of the batch may have set another outcome.
	}
	if len(rest) == 0 || s.conn.ending() || s.Out.Overflowed() {
		rest = nil
		s.pubsub.synced = false
		s.batcher.publishes = false
	}
	s.batcher.repliesMayWait = sc.batcher.mayAnswerTogether(s, rest)
	to.Numbers = append(to.Numbers, part.number)
	to.Rests = append(to.Rests, rest)
	to.Replies = append(to.Replies, part.answered)
	to.Heavy = append(to.Heavy, s.batcher.heavy)
}

// RepliesMayWait reports whether the replies of the session's last BatchResult may stay in the buffer while its other commands are
// offered again. That saves a write to the socket.
func (s *Session) RepliesMayWait() bool { return s.batcher.repliesMayWait }

// waitingReplyBytesMax limits the replies for which RepliesMayWait is true.
const waitingReplyBytesMax = 16 << 10

// mayAnswerTogether reports whether the session's buffered replies may wait for those of the rest of its pipeline.
func (b *Batcher) mayAnswerTogether(s *Session, rest []redcon.Command) bool {
	if len(rest) == 0 || s.PushQueue() != nil || s.streamed != nil || s.Out.Len() > waitingReplyBytesMax {
		return false
	}
	next := find(b.ex.table.byName, rest[0].Args[0])
	return next != nil && next.Flags&family.FlagBlocking == 0
}

// pendingCommit returns what the replies of a partRange must wait for, or nil.
func (b *Batcher) pendingCommit(r *partRange) *PendingCommit {
	g := r.group
	st := b.handle.Store()
	level := g.level
	needsLease := g.kind == groupWrites && r.hadNoWrite
	if g.kind == groupReads {
		level |= store.Seen
	}
	if g.kind == groupAnswered || g.kind == groupPublishes {
		return nil
	}
	if mayReply(st, r.awaitIndex, level, needsLease) {
		return nil
	}
	return &PendingCommit{handle: b.retainHandle(), index: r.awaitIndex, level: level, needsLease: needsLease, ex: b.ex}
}

// deliver passes the collected result to the caller of Execute.
func (sc *BatchScratch) deliver() {
	if r := &sc.result; len(r.Numbers) > 0 {
		sc.done(*r)
		clear(r.Rests)
		*r = BatchResult{Numbers: r.Numbers[:0], Rests: r.Rests[:0], Replies: r.Replies[:0], Heavy: r.Heavy[:0]}
	}
}
