package resp

import (
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
)

// commitWaiter holds back replies until their log entries are fsynced or replicated, and then sends them. Its loop
// keeps executing in the meantime, and those writes share the next fsync. It runs a goroutine only while it has
// replies. A loop has one per durability level, so that no namespace waits for another's stricter level.
type commitWaiter struct {
	mu      sync.Mutex
	replies []reply
	entries []*command.PendingCommit // The log entries that the replies wait for.
	running bool

	io ioBatch // Used only by the running goroutine.
}

// send queues replies, to be sent as soon as the entry u is durable.
func (s *commitWaiter) send(l *loop, replies []reply, u *command.PendingCommit) {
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
				u.GiveUp()
				continue
			}
			failed = u.Settled()
		}
		// answerInDoubt waits for the next epoch, and that epoch waits for the store handles of the entries that are
		// queued here in the meantime. So it needs its own goroutine.
		if failed != nil {
			doubted, all := slices.Clone(replies), slices.Clone(entries)
			l.workers.Go(func() { l.answerInDoubt(doubted, all, failed) })
		} else {
			l.answer(replies, &s.io, time.Now())
		}
		clear(replies)
		clear(entries)
		replies, entries = replies[:0], entries[:0]
	}
}

// answerInDoubt handles replies whose commit has failed. It sends them after all if the next epoch commits their
// entries. Otherwise it replaces them with errors, or closes the connection where that isn't possible.
func (l *loop) answerInDoubt(replies []reply, entries []*command.PendingCommit, failed error) {
	if !command.SurviveEpochChange(entries) {
		replies = slices.DeleteFunc(replies, func(r reply) bool {
			ends := !r.conn.session.Unsure(r.n, failed)
			if ends {
				r.conn.drop()
			}
			return ends
		})
	}
	l.answer(replies, new(ioBatch), time.Now())
}
