package leadership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/base/broadcast"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

const ms = time.Millisecond

// rig is a fake Node that records what a loop does, and when.
type rig struct {
	t     *testing.T
	began time.Time

	leaderChanged, stateChanged, signal broadcast.Signal

	mu      sync.Mutex
	term    uint64 // The term in which the node is elected, or 0.
	ready   bool
	readErr error
	onCheck func() // Runs after ReadyLeaderTerm has determined its result.
	events  []string
}

func (r *rig) NodeID() string                 { return "self" }
func (r *rig) LeaderChanged() <-chan struct{} { return r.leaderChanged.Next() }

func (r *rig) Leader() (id, addr string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.term == 0 {
		return "other", "", true
	}
	return "self", "", true
}

func (r *rig) ReadyLeaderTerm() (term uint64, leads bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	term = r.term
	leads = term != 0 && r.ready
	if r.onCheck != nil {
		r.onCheck()
	}
	return term, leads
}

// Read takes 10 ms, in which the node applies the entries of earlier terms.
func (r *rig) Read(context.Context) (*raftfsm.State, error) {
	r.record("read")
	time.Sleep(10 * ms)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ready = true
	return nil, r.readErr
}

func (r *rig) set(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
}

// elect makes the node a ready leader in a term, or a follower if term is 0.
func (r *rig) elect(term uint64) {
	r.set(func() {
		r.term = term
		r.ready = true
	})
	r.leaderChanged.Wake()
}

func (r *rig) record(format string, args ...any) {
	r.set(func() { r.events = append(r.events, time.Since(r.began).String()+" "+fmt.Sprintf(format, args...)) })
}

// lead records each step as "term.step", and the end of the term.
func (r *rig) lead(term *Term) {
	for step := 1; term.Next(); step++ {
		r.record("%d.%d", term.Number, step)
	}
	r.record("%d ends", term.Number)
}

// start runs a loop with an interval of one second, until stop is called or the test ends.
func (r *rig) start(loop Loop, lead func(*Term)) (stop func()) {
	loop.Node = r
	loop.Interval = time.Second
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() { loop.Run(ctx, lead) })
	stop = func() {
		cancel()
		running.Wait()
	}
	r.t.Cleanup(stop)
	bubbletest.Wait()
	return stop
}

// until lets the loop run up to a time since the start of the test.
func (r *rig) until(at time.Duration) {
	time.Sleep(at - time.Since(r.began))
	bubbletest.Wait()
}

func (r *rig) expect(want ...string) {
	r.t.Helper()
	bubbletest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.events, want) {
		r.t.Errorf("got  %q\nwant %q", r.events, want)
	}
}

func simulate(t *testing.T, test func(*rig)) {
	bubbletest.Run(t, func(t *testing.T) { test(&rig{t: t, began: time.Now()}) })
}

func TestStepsOnlyWhileLeading(t *testing.T) {
	simulate(t, func(r *rig) {
		stop := r.start(Loop{Follow: func() { r.record("follow") }}, r.lead)
		r.until(1200 * ms)
		r.elect(3)
		r.until(2500 * ms)
		r.elect(0)
		r.until(2600 * ms)
		r.elect(5)
		r.until(2700 * ms)
		stop()
		r.expect("0s follow", "1s follow", "1.2s 3.1", "2.2s 3.2", "2.5s 3 ends", "2.5s follow", "2.6s 5.1", "2.7s 5 ends")
	})
}

func TestReelectionBetweenStepsBeginsANewTerm(t *testing.T) {
	simulate(t, func(r *rig) {
		r.elect(3)
		r.start(Loop{}, r.lead)
		r.elect(5)
		r.expect("0s 3.1", "0s 3 ends", "0s 5.1")
	})
}

func TestEventDuringAStepCausesOneMore(t *testing.T) {
	for name, event := range map[string]func(*rig) *broadcast.Signal{
		"leader": func(r *rig) *broadcast.Signal { return &r.leaderChanged },
		"state":  func(r *rig) *broadcast.Signal { return &r.stateChanged },
		"signal": func(r *rig) *broadcast.Signal { return &r.signal },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(r *rig) {
				r.elect(3)
				r.start(Loop{StateChanged: r.stateChanged.Next, Signal: r.signal.Next}, func(term *Term) {
					for term.Next() {
						r.record("step")
						time.Sleep(100 * ms)
					}
				})
				for _, at := range []time.Duration{20 * ms, 40 * ms, 500 * ms, 550 * ms} {
					r.until(at)
					event(r).Wake()
				}
				r.until(1750 * ms)
				r.expect("0s step", "100ms step", "500ms step", "600ms step", "1.7s step")
			})
		})
	}
}

func TestLeaderChangeRightAfterTheCheckIsNotLost(t *testing.T) {
	changeAfterNextCheck := func(r *rig, term uint64) {
		r.set(func() {
			r.onCheck = func() {
				r.onCheck = nil
				r.term = term
				r.ready = true
				r.leaderChanged.Wake()
			}
		})
	}
	simulate(t, func(r *rig) {
		changeAfterNextCheck(r, 3)
		r.start(Loop{}, r.lead)
		changeAfterNextCheck(r, 0)
		r.until(1100 * ms)
		r.expect("0s 3.1", "1s 3.2", "1s 3 ends")
	})
}

func TestWakeAfterAppliesToOneWait(t *testing.T) {
	simulate(t, func(r *rig) {
		r.elect(3)
		r.start(Loop{}, func(term *Term) {
			for step := 1; term.Next(); step++ {
				r.record("step")
				if step == 1 {
					term.WakeAfter(250 * ms)
				}
			}
		})
		r.until(1300 * ms)
		r.expect("0s step", "250ms step", "1.25s step")
	})
}

func TestPeriodicLoopKeepsToItsTicks(t *testing.T) {
	simulate(t, func(r *rig) {
		r.elect(3)
		r.start(Loop{Periodic: true}, func(term *Term) {
			for term.Next() {
				r.record("%d", term.Number)
				time.Sleep(300 * ms)
			}
		})
		r.until(2500 * ms)
		r.elect(5)
		r.until(3500 * ms)
		r.elect(0)
		r.until(4500 * ms)
		r.elect(7)
		r.until(5500 * ms)
		r.expect("1s 3", "2s 3", "3s 5", "5s 7")
	})
}

func TestStepsOnlyWhileReady(t *testing.T) {
	simulate(t, func(r *rig) {
		r.term = 3
		r.start(Loop{StateChanged: r.stateChanged.Next}, r.lead)
		r.until(1500 * ms)
		r.set(func() { r.ready = true })
		r.stateChanged.Wake()
		r.until(2000 * ms)
		r.set(func() { r.ready = false }) // A node that has withdrawn still reports its last term.
		r.leaderChanged.Wake()
		r.expect("1.5s 3.1", "2s 3 ends")
	})
}

func TestReadFirst(t *testing.T) {
	simulate(t, func(r *rig) {
		r.start(Loop{ReadFirst: true}, r.lead)
		r.until(1500 * ms)
		r.set(func() {
			r.term = 3
			r.readErr = errors.New("no majority")
		})
		r.leaderChanged.Wake()
		r.until(2000 * ms)
		r.set(func() { r.readErr = nil })
		r.until(3600 * ms)
		r.expect("1.5s read", "2.51s read", "2.52s 3.1", "3.52s 3.2")
	})
}

func TestEarlyReturnIsRetriedAfterTheInterval(t *testing.T) {
	simulate(t, func(r *rig) {
		r.elect(3)
		r.start(Loop{StateChanged: r.stateChanged.Next, Signal: r.signal.Next}, func(term *Term) {
			term.Next()
			r.record("%d", term.Number)
		})
		r.until(500 * ms)
		r.stateChanged.Wake()
		r.signal.Wake()
		r.until(1500 * ms)
		r.elect(5)
		r.expect("0s 3", "1s 3", "1.5s 5")
	})
}
