package resp

import (
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
)

// commitWaiter sends the replies that have to wait for an fsync, or for the members of the group. Its loop goes on meanwhile, and what that executes shares the
// next one. It has a goroutine while there is something to send. A loop has one for each durability, so that nobody waits for what another namespace was
// promised.
type commitWaiter struct {
	mu      sync.Mutex
	replies []reply
	entries []*command.Unsettled // what they wait for
	running bool

	io ioBatch // of the goroutine that runs
}

// send sends replies as soon as what they wait for is on the disk.
func (s *commitWaiter) send(l *loop, replies []reply, u *command.Unsettled) {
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
	var entries []*command.Unsettled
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
		for _, u := range slices.Backward(entries) { // the last one's fsync is the others', too
			if failed != nil { // each would wait as long again
				u.GiveUp()
				continue
			}
			failed = u.Settled()
		}
		if failed != nil { // the entries that are queued meanwhile hold leases, which the next epoch waits for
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

// answerInDoubt sends replies whose wait has failed if the next epoch commits their entries, and errors otherwise.
func (l *loop) answerInDoubt(replies []reply, entries []*command.Unsettled, failed error) {
	if !command.Survive(entries) {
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
