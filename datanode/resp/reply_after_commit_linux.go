package resp

import (
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
)

// commitWaiter holds back replies until their log entries are fsynced or replicated, and then sends the replies. The
// event loop keeps executing commands in the meantime, and those commands share the next fsync. The waiter's goroutine
// runs only while replies are pending.
//
// Each event loop has one commitWaiter per durability level, so that no namespace waits for another's stricter level.
type commitWaiter struct {
	mu      sync.Mutex
	replies []reply
	entries []*command.PendingCommit // The log entries that the replies wait for.
	running bool

	io ioBatch // Used only by the running goroutine.
}

// sendAfterCommit queues replies, to be sent as soon as the entry u is durable.
func (s *commitWaiter) sendAfterCommit(l *loop, replies []reply, u *command.PendingCommit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replies = append(s.replies, replies...)
	s.entries = append(s.entries, u)
	if !s.running {
		s.running = true
		l.workers.Add(1)
		go s.run(l)
	}
}

func (s *commitWaiter) run(l *loop) {
	defer l.workers.Done()
	var replies []reply
	var entries []*command.PendingCommit
	for {
		s.mu.Lock()
		s.replies, replies = replies, s.replies
		s.entries, entries = entries, s.entries
		s.running = len(entries) > 0
		s.mu.Unlock()
		if len(entries) == 0 {
			return
		}
		var failed error
		for _, u := range slices.Backward(entries) { // Wait for the newest entry first: its fsync covers the older ones.
			if failed != nil { // Each of the other entries would wait for the same timeout again.
				u.Abandon()
				continue
			}
			failed = u.Wait()
		}
		// failUnconfirmedReplies needs its own goroutine to avoid a deadlock. It waits for the next epoch, which can't begin
		// until this goroutine has processed the entries that are queued later, and so released the store.
		if failed != nil {
			doubted, all := slices.Clone(replies), slices.Clone(entries)
			l.workers.Go(func() { l.failUnconfirmedReplies(doubted, all, failed) })
		} else {
			l.writeReplies(replies, &s.io, time.Now())
		}
		clear(replies)
		clear(entries)
		replies, entries = replies[:0], entries[:0]
	}
}

// failUnconfirmedReplies handles replies whose log entries could not be confirmed as committed. If the next epoch commits the
// entries, the replies are sent unchanged. Otherwise each client gets errors instead, or is disconnected if its replies
// can't be replaced.
func (l *loop) failUnconfirmedReplies(replies []reply, entries []*command.PendingCommit, failed error) {
	if !command.SurviveEpochChange(entries) {
		replies = slices.DeleteFunc(replies, func(r reply) bool {
			ends := !r.conn.session.FailUnconfirmedReplies(r.n, failed)
			if ends {
				r.conn.closeInLoop()
			}
			return ends
		})
	}
	l.writeReplies(replies, new(ioBatch), time.Now())
}
