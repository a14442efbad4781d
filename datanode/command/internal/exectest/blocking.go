package exectest

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// Waiters tracks sessions that are blocked in a command.
type Waiters struct {
	T        *testing.T
	Bench    *commandtest.Bench
	Count    int
	Replies  []chan string
	Sessions []*command.Session
}

// Wait sends a command on a new session with the given token, and returns once the command's batch has ended and CLIENT UNBLOCK can
// end its wait. The session counts as blocked earlier, while that batch may still hold claims on other waiters.
func (w *Waiters) Wait(secret string, line string) {
	w.T.Helper()
	s := w.Bench.Session(w.T, secret)
	var asleep atomic.Bool
	s.OnBlockingWait(func() func() {
		asleep.Store(true)
		return func() {}
	})
	reply := make(chan string, 1)
	var call sync.WaitGroup
	call.Go(func() { reply <- w.Bench.Do(w.T, s, strings.Fields(line)...) })
	w.T.Cleanup(func() {
		if !w.T.Failed() { // the test's context cancels blocked commands; a failure may mean that it doesn't
			call.Wait()
		}
	})
	w.Count++
	w.Blocked(w.Count)
	for (!asleep.Load() || !s.Waiting()) && len(reply) == 0 {
		time.Sleep(100 * time.Microsecond)
	}
	w.Replies, w.Sessions = append(w.Replies, reply), append(w.Sessions, s)
}

// Blocked waits until exactly n sessions are blocked.
func (w *Waiters) Blocked(n int) {
	w.T.Helper()
	admin := w.Bench.Session(w.T, commandtest.AdminSecret)
	defer w.Bench.Registry.Remove(admin)
	want := fmt.Sprintf("blocked_clients:%d\r\n", n)
	for end := time.Now().Add(time.Minute); !strings.Contains(w.Bench.Do(w.T, admin, "INFO", "clients"), want); time.Sleep(100 * time.Microsecond) {
		if time.Now().After(end) {
			w.T.Fatalf("there are no %d waiters", n)
		}
	}
}

// Answered waits for the reply of waiter i and compares it with want.
func (w *Waiters) Answered(i int, want string) {
	w.T.Helper()
	select {
	case got := <-w.Replies[i]:
		w.Count--
		if got != want {
			w.T.Errorf("waiter %d got %q, want %q", i, got, want)
		}
	case <-time.After(time.Minute):
		w.T.Fatalf("waiter %d was not answered", i)
	}
}

// NewWaiters returns waiters on a new node, and another session of namespace A.
func NewWaiters(t *testing.T) (*Waiters, *command.Session) {
	b := commandtest.New(t)
	return &Waiters{T: t, Bench: b}, b.Session(t, commandtest.AWriteSecret)
}
