package outage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/workload"
)

// lateAfter is the latency above which an acknowledged write still counts as part of an outage.
const lateAfter = 2 * time.Second

type write struct {
	member       string
	began, ended time.Time
	err          error
}

// writer adds new members to a set at a fixed rate, and records each attempt. Read its results only after stop.
type writer struct {
	key     string
	clients []*redis.Client
	stop    func()

	mu     sync.Mutex
	writes []write // In the order of their ends.
}

func (b *bed) startWriter(token string, via []*node, interval time.Duration) *writer {
	w := &writer{key: rand.Text()}
	for _, n := range via {
		client := n.client(token)
		b.must(client.SAdd(b.t.Context(), w.key, n.id).Err())
		w.clients = append(w.clients, client)
	}
	w.stop = b.every(interval, func(number int) {
		attempt := write{member: strconv.Itoa(number), began: time.Now()}
		attempt.err = w.clients[number%len(via)].SAdd(b.t.Context(), w.key, attempt.member).Err()
		w.mu.Lock()
		defer w.mu.Unlock()
		attempt.ended = time.Now()
		w.writes = append(w.writes, attempt)
	})
	return w
}

// firstSuccess returns the first acknowledgement of a write that began after a time. It may be called while the writer runs.
func (w *writer) firstSuccess(after time.Time) (at time.Time, found bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, attempt := range w.writes {
		if attempt.err == nil && attempt.began.After(after) {
			return attempt.ended, true
		}
	}
	return time.Time{}, false
}

// recovery returns the first acknowledgement after the fault from which on no write failed or was late.
func (w *writer) recovery(fault time.Time) (at time.Time, found bool) {
	lastBad := fault
	for _, attempt := range w.writes {
		bad := attempt.err != nil || attempt.ended.Sub(attempt.began) > lateAfter
		if bad && attempt.began.After(lastBad) {
			lastBad = attempt.began
		}
	}
	return w.firstSuccess(lastBad)
}

// outcomes counts the writes by the first word of their reply.
func (w *writer) outcomes() map[string]int {
	counts := map[string]int{}
	for _, attempt := range w.writes {
		outcome := "OK"
		if reply, ok := errors.AsType[redis.Error](attempt.err); ok {
			outcome, _, _ = strings.Cut(reply.Error(), " ")
		} else if attempt.err != nil {
			outcome = "unanswered"
		}
		counts[outcome]++
	}
	return counts
}

// checkNoLoss returns an error if an acknowledged write is missing. It retries, because a replica's reads may lag.
func (w *writer) checkNoLoss(ctx context.Context) error {
	return workload.Within(replyWait, func() error {
		members, err := w.clients[0].SMembersMap(ctx, w.key).Result()
		if err != nil {
			return err
		}
		for _, attempt := range w.writes {
			if _, found := members[attempt.member]; attempt.err == nil && !found {
				return fmt.Errorf("write %s is lost, which was acknowledged at %v", attempt.member, attempt.ended)
			}
		}
		return nil
	})
}
