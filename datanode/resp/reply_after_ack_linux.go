package resp

import (
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
)

// ackCheckEvery is how often a busy ackQueue is checked. If it has sent nothing since the last check, its replies go to the commitWaiter.
const ackCheckEvery = 5 * time.Millisecond

// ackQueue holds the replies that wait only for replicas to write their log entries.
//
// The simple way is the commitWaiter's, whose goroutine waits for the entries. But its wake-up would add to the latency of each such
// write. Here the goroutine that has read a replica's acknowledgement sends the replies itself (Server.SendReplicated).
//
// The queue decides nothing: a reply leaves only when PendingCommit.TryFinish allows it. Whatever else can end a wait, such as a
// timeout, a new epoch or a smaller in-sync set, is left to the commitWaiter, which takes over when the queue stalls.
type ackQueue struct {
	mu      sync.Mutex
	batches []heldBatch
	replies []reply // The replies of all batches, in their order.

	timer      *time.Timer
	armed      bool
	progressed bool // Replies have been sent since the timer was armed.
}

// heldBatch stands for some consecutive replies of an ackQueue. It counts as one of the loop's workers.
type heldBatch struct {
	commit  *command.PendingCommit
	replies int
}

// ackedReplies is the working memory for sending the replies that have left an ackQueue.
type ackedReplies struct {
	replies []reply
	io      ioBatch
}

var ackedRepliesPool = sync.Pool{New: func() any { return new(ackedReplies) }}

// sendAfterCommit sends replies as soon as the entry u is durable.
func (l *loop) sendAfterCommit(replies []reply, u *command.PendingCommit) {
	if !u.AwaitsOnlyReplicas() {
		l.commitWaiters[u.DurabilityLevel()].sendAfterCommit(l, replies, u)
		return
	}
	l.workers.Add(1)
	q := &l.acks
	q.mu.Lock()
	q.batches = append(q.batches, heldBatch{u, len(replies)})
	q.replies = append(q.replies, replies...)
	if !q.armed {
		l.scheduleAckCheck()
	}
	q.mu.Unlock()
	l.sendAcknowledged() // The acknowledgement may have arrived since the batch has ended.
}

// SendReplicated sends the replies whose log entries the replicas have acknowledged. Call it after each acknowledgement that may
// have committed an entry. It doesn't block, and reports whether any reply was waiting.
func (s *Server) SendReplicated() (awaited bool) {
	loops := s.loops.Load()
	if loops == nil {
		return false
	}
	var own *loop // The caller serves one loop. Serving all of them would limit a node to one processor's rate of replies.
	for _, l := range *loops {
		l.acks.mu.Lock()
		switch {
		case len(l.acks.batches) == 0:
		case own == nil:
			own = l
		default:
			l.workers.Go(l.sendAcknowledged) // The queued batch keeps the loop open.
		}
		l.acks.mu.Unlock()
	}
	if own != nil {
		own.sendAcknowledged()
	}
	return own != nil
}

// sendAcknowledged sends the replies at the front of the queue that need no further wait.
func (l *loop) sendAcknowledged() {
	q := &l.acks
	q.mu.Lock()
	batches, replies := 0, 0
	for batches < len(q.batches) && q.batches[batches].commit.TryFinish() {
		replies += q.batches[batches].replies
		batches++
	}
	if batches == 0 {
		q.mu.Unlock()
		return
	}
	acked := ackedRepliesPool.Get().(*ackedReplies)
	acked.replies = append(acked.replies[:0], q.replies[:replies]...)
	q.batches = slices.Delete(q.batches, 0, batches)
	q.replies = slices.Delete(q.replies, 0, replies)
	q.progressed = true
	q.mu.Unlock()

	l.writeReplies(acked.replies, &acked.io, time.Now())
	clear(acked.replies)
	ackedRepliesPool.Put(acked)
	l.workers.Add(-batches)
}

// scheduleAckCheck starts the queue's timer. The caller holds the queue's mutex.
func (l *loop) scheduleAckCheck() {
	q := &l.acks
	q.armed = true
	q.progressed = false
	if q.timer == nil {
		q.timer = time.AfterFunc(ackCheckEvery, l.checkAckQueue)
		return
	}
	q.timer.Reset(ackCheckEvery)
}

// checkAckQueue passes the queue to the commitWaiter, unless it has made progress.
func (l *loop) checkAckQueue() {
	q := &l.acks
	q.mu.Lock()
	defer q.mu.Unlock()
	q.armed = false
	if len(q.batches) == 0 {
		return
	}
	if q.progressed {
		l.scheduleAckCheck()
		return
	}
	rest := q.replies
	for _, b := range q.batches {
		l.commitWaiters[b.commit.DurabilityLevel()].sendAfterCommit(l, rest[:b.replies], b.commit)
		rest = rest[b.replies:]
		l.workers.Done()
	}
	q.batches = nil
	q.replies = nil
}
