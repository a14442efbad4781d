package simtest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestClockAdvancesDuringMutexWaits(t *testing.T) {
	Run(t, func(t *testing.T) {
		var mutex sync.Mutex
		var written, read sync.RWMutex
		for _, c := range []struct{ held, awaited sync.Locker }{{&mutex, &mutex}, {&written, written.RLocker()}, {read.RLocker(), &read}} {
			began := time.Now()
			c.held.Lock()
			time.AfterFunc(time.Minute, c.held.Unlock)
			c.awaited.Lock()
			if waited := time.Since(began); waited != time.Minute {
				t.Errorf("waited %v for a %T", waited, c.awaited)
			}
		}
	})
}

func TestSkip(t *testing.T) {
	Run(t, func(t *testing.T) {
		const year = 365 * 24 * time.Hour
		began := time.Now()
		var ticks atomic.Int64
		go func() {
			for range time.Tick(time.Second) {
				ticks.Add(1)
			}
		}()
		firedAfter := make(chan time.Duration, 3)
		report := func() { firedAfter <- time.Since(began) }
		time.AfterFunc(time.Hour, report)
		time.AfterFunc(2*year, report).Reset(time.Minute)
		time.AfterFunc(year+time.Minute, report)

		Skip(t, year)
		synctest.Wait()
		if passed := time.Since(began); passed != year || ticks.Load() != 1 {
			t.Errorf("%v have passed, with %d ticks", passed, ticks.Load())
		}
		for _, want := range []time.Duration{year, year, year + time.Minute} {
			if got := <-firedAfter; got != want {
				t.Errorf("a timer fired after %v, want %v", got, want)
			}
		}
		if ticks.Load() < 60 {
			t.Errorf("%d ticks in the minute after the skip", ticks.Load())
		}
	})
}

var runBodies = flag.Bool("bodies", false, "make the tests of failures run their failing bodies themselves")

func runWithBodies(t *testing.T, flags ...string) (output []byte, err error) {
	t.Helper()
	binary, err := childBinary()
	if err != nil {
		t.Fatal(err)
	}
	return exec.Command(binary, append([]string{"-bodies", "-test.run=" + t.Name()}, flags...)...).CombinedOutput()
}

func TestNoBodyPassesFalsely(t *testing.T) {
	pass := func(*testing.T) {}
	fail := func(t *testing.T) { t.Error("wrong value") }
	for _, c := range []struct {
		name, want string
		test       func(*testing.T)
	}{
		{"outer T", "wrong value", func(t *testing.T) { Run(t, func(*testing.T) { fail(t) }) }},
		{"second call", "only once", func(t *testing.T) {
			Run(t, pass)
			Run(t, fail)
		}},
		{"after its parent", "wrong value", func(t *testing.T) {
			Run(t, pass)
			t.Run("sub", func(t *testing.T) { Run(t, fail) })
		}},
		{"after its subtest", "wrong value", func(t *testing.T) {
			t.Run("sub", func(t *testing.T) { Run(t, pass) })
			Run(t, fail)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if *runBodies {
				c.test(t)
				return
			}
			output, err := runWithBodies(t)
			if err == nil || !strings.Contains(string(output), c.want) {
				t.Errorf("the test ended with %v, and printed:\n%s", err, output)
			}
		})
	}
}

func TestFailuresAreReported(t *testing.T) {
	for _, c := range []struct {
		name, flag, want string
		body             func(*testing.T)
	}{
		{"error", "", "wrong value", func(t *testing.T) { t.Error("wrong value") }},
		{"parallel subtest", "", "wrong value", func(t *testing.T) {
			t.Run("sub", func(t *testing.T) {
				t.Parallel()
				t.Fatal("wrong value")
			})
		}},
		{"parallel body", "", "must not call Parallel", (*testing.T).Parallel},
		{"panic", "", "broken invariant", func(*testing.T) { panic("broken invariant") }},
		{"exit", "", `the result ""`, func(*testing.T) { os.Exit(0) }},
		{"deadlock", "", "30m0s of simulated time", func(*testing.T) { select {} }},
		{"deadlock after a skip", "", "30m0s of simulated time", func(t *testing.T) {
			Skip(t, time.Hour)
			select {}
		}},
		{"spin", "-simulation.freeze=100ms", "has stood still", func(*testing.T) {
			for {
				runtime.Gosched()
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if *runBodies {
				Run(t, func(t *testing.T) {
					fmt.Fprintln(Log(t), "a node's last words")
					c.body(t)
				})
				return
			}
			output, err := runWithBodies(t, c.flag)
			hasLog := strings.Contains(string(output), "a node's last words") || c.flag != "" // The short limit may end before the body begins.
			if err == nil || !hasLog || !strings.Contains(string(output), c.want) {
				t.Errorf("the test ended with %v, and printed:\n%s", err, output)
			}
		})
	}
}
