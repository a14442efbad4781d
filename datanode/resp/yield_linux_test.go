package resp

import (
	"io"
	"strings"
	"testing"
	"time"
)

// The loop in this test has no workers except those that Yield starts.
func TestYieldServesALoop(t *testing.T) {
	r := start(t, true, Limits{})
	l, err := newLoop(r.server)
	if err != nil {
		t.Fatal(err)
	}
	r.server.startLoops.Do(func() { r.server.loops.Store(&[]*loop{l}) })
	// The alarm of a slow iteration would start a polling worker. So every stand-in (an extra worker that Yield starts) reuses
	// one worker, whose alarm does nothing.
	standIn := newWorker(l)
	standIn.alarm = time.AfterFunc(0, func() {})
	l.keepSpareWorker(standIn)
	yield := func() {
		r.server.Yield()
		l.workers.Wait()
	}
	state := func(polling, waits bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.polling, l.blocked = polling, waits
	}
	c := r.dial(t)
	c.say("PING\r\n", 1)
	r.parked(t, 1)
	for _, polling := range []bool{false, true} { // true simulates a polling worker that has been woken, but has no processor yet.
		state(polling, polling)
		got := make(chan string)
		for range 100 {
			go func() { got <- c.say("PING\r\n", 1) }()
			for answered := false; !answered; yield() {
				select {
				case <-got:
					answered = true
				default:
				}
			}
		}
	}
	state(true, false) // A polling worker is running, and would serve the connection itself.
	got := make(chan string, 1)
	go func() { got <- c.say("PING\r\n", 1) }()
	for end := time.Now().Add(20 * time.Millisecond); time.Now().Before(end); {
		r.server.Yield()
	}
	if len(got) > 0 {
		t.Error("a loop was served beside the worker that polls")
	}
	state(false, false)
	l.workers.Add(1)
	go newWorker(l).run(nil)
	if reply := <-got; reply != "+PONG\r\n" {
		t.Errorf("got %q", reply)
	}
}

// Connections with much to read yield to a loop that has no processor.
func TestLongReadsYield(t *testing.T) {
	for name, text := range map[string]string{
		// These are no commands, so the connection keeps its goroutine.
		"many bytes":                strings.Repeat("*0\r\n", yieldBytes/4),
		"a part of a large command": "*2\r\n$4\r\nECHO\r\n$1000000\r\n" + strings.Repeat("v", yieldBytes*3/4),
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, true, Limits{})
			l, err := newLoop(r.server)
			if err != nil {
				t.Fatal(err)
			}
			r.server.startLoops.Do(func() { r.server.loops.Store(&[]*loop{l}) })
			quiet := r.dial(t)
			quiet.say("PING\r\n", 1)
			r.parked(t, 1)
			got := make(chan string, 1)
			go func() { got <- quiet.say("PING\r\n", 1) }()
			for sent := 0; len(got) == 0 && sent < 200; sent++ {
				r.dial(t).say(text, 0)
				time.Sleep(time.Duration(sent) * time.Millisecond)
			}
			if len(got) == 0 {
				t.Error("the loop wasn't served")
			}
			l.workers.Add(1)
			go newWorker(l).run(nil)
			if reply := <-got; reply != "+PONG\r\n" {
				t.Errorf("got %q", reply)
			}
		})
	}
}

// If a stand-in consumes the wake event, the blocked poller can still be woken afterwards.
func TestYieldKeepsWakeupWorking(t *testing.T) {
	r := start(t, true, Limits{})
	r.dial(t).say("PING\r\n", 1)
	r.parked(t, 1)
	l := (*r.server.loops.Load())[0]
	for range 2000 {
		c := r.held(t)[0]
		c.state.Store(stateIdle)
		l.postEvent(c)
		r.server.Yield()
	}
	c := r.held(t)[0]
	c.state.Store(stateIdle)
	l.postEvent(c)
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		l.mu.Lock()
		left := len(l.posted)
		l.mu.Unlock()
		if left == 0 {
			return
		}
		if time.Now().After(end) {
			t.Fatal("the loop sleeps, and a connection was posted")
		}
	}
}

// When a stand-in stalls, the connections that it has requeued go to the polling worker, and Yield may start another.
func TestStuckStandInIsReplaced(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("PING\r\n", 1)
	r.parked(t, 1)
	held := r.held(t)[0]
	l := held.loop
	stuck := newWorker(l)
	_, _ = io.WriteString(c, "PING\r\n")
	// Wait until the polling worker has seen the input, and has blocked again.
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		l.mu.Lock()
		waits := l.blocked && !l.signaled && held.state.Load() == stateAgain
		if waits {
			l.standIn, l.requeued = stuck, append(l.requeued, held)
		}
		l.mu.Unlock()
		if waits {
			break
		}
		if time.Now().After(end) {
			t.Fatal("nobody polls")
		}
	}
	stuck.startReplacement()
	if got := c.say("", 1); got != "+PONG\r\n" {
		t.Errorf("got %q", got)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.standIn == stuck {
		t.Error("the stuck standIn keeps others away")
	}
}
