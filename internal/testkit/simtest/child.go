package simtest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	subtestName = "simulated"

	resultPassed  = "passed"
	resultSkipped = "skipped"
	resultFailed  = "failed"

	// tickEvery is the simulated time between two signs that the clock advances.
	tickEvery = 50 * time.Millisecond
)

var (
	freezeAfter = flag.Duration("simulation.freeze", 3*time.Minute, "real time after which a simulation whose clock stands still fails")
	timeout     = flag.Duration("simulation.timeout", 30*time.Minute, "simulated time, from the start or the last Skip, after which a simulation fails")
)

// watchdog ends a simulation that has exceeded its timeout. It is global because a simulation has a process to itself.
var watchdog *time.Timer

// runInBubble is Run in the child process. It doesn't return.
func runInBubble(t *testing.T, dir string, body func(*testing.T)) {
	if err := treatMutexWaitsAsIdle(); err != nil {
		t.Fatal(err)
	}
	startProfile(t)
	// The two goroutines outside the bubble must take no global mutex, as the first use of a sync.Pool or a timer does.
	// The clock would race ahead while a goroutine inside waited for it.
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1)) // The parent writes nothing, so any result means that it is gone.
		os.Exit(1)
	}()
	var ticks atomic.Int64
	results := make(chan string)
	go supervise(dir, &ticks, time.Tick(*freezeAfter), results)

	now := time.Now()
	synctest.Test(t, func(*testing.T) {
		time.Sleep(time.Until(now)) // A bubble begins in the year 2000, before the times of files and of global variables.
		watchdog = time.AfterFunc(*timeout, func() { abort(fmt.Sprintf("the test hasn't ended after %v of simulated time", *timeout)) })
		go func() {
			for range time.Tick(tickEvery) {
				ticks.Add(1)
			}
		}()
		results <- runBody(t, body)
		<-results // The channel is from outside the bubble, so the clock stops until the exit.
	})
}

// runBody takes the test's own T, because the T of a bubble allows no subtests.
func runBody(t *testing.T, body func(*testing.T)) (result string) {
	var subtest *testing.T
	t.Run(subtestName, func(t *testing.T) {
		subtest = t
		t.Cleanup(func() { result = resultPassed })
		body(t)
	})
	switch {
	case t.Failed(): // The body may also have reported an error to t itself, through a closure.
		return resultFailed
	case subtest == nil || subtest.Skipped():
		return resultSkipped
	case result == "":
		abort("the body of a simulation must not call Parallel: call it before Run")
	}
	return result
}

// supervise runs outside the bubble. It ends the process when the result arrives, or when the clock has frozen.
func supervise(dir string, ticks *atomic.Int64, checks <-chan time.Time, results <-chan string) {
	for {
		before := ticks.Load()
		select {
		case result := <-results:
			pprof.StopCPUProfile()
			if err := os.WriteFile(filepath.Join(dir, resultFile), []byte(result), 0o600); err != nil {
				abort(err.Error())
			}
			os.Exit(0)
		case <-checks:
			if ticks.Load() == before {
				abort(fmt.Sprintf("the simulated clock has stood still for %v: a goroutine spins, or waits for something real", *freezeAfter))
			}
		}
	}
}

// abort ends the process with the stacks of all goroutines.
func abort(reason string) {
	_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1) // There is no other place to report an error.
	fmt.Fprintln(os.Stderr, reason)
	os.Exit(1)
}

func startProfile(t *testing.T) {
	name := os.Getenv(profileVariable)
	if name == "" {
		return
	}
	f, err := os.Create(name)
	if err == nil {
		err = pprof.StartCPUProfile(f)
	}
	if err != nil {
		t.Fatalf("%s: %v", profileVariable, err)
	}
}
