package store_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// To inject an error at every file operation:
//
//	go test ./datanode/store -run TestErrors -errors.step 1 -v
var (
	errorStep = flag.Int("errors.step", 0, "TestErrors: fail every nth file operation (0: the default of the test tier)")
	errorLife = flag.String("errors.life", "", "TestLives: what TestErrors starts it with")
)

// TestErrors fails one file operation in a workload of writes, purges, sweeps, flushes, compactions, log rotation,
// checkpoints and restarts. Either the store returns the error and the operation has no effect, or the process exits, as it
// must after a failed fsync. In both cases no acknowledged write is lost, and no data appears that was never written.
func TestErrors(t *testing.T) { everyFault(t, "whole", 211) }

// TestErrorsAtOpen is like TestErrors, but injects the fault while opening a store that has a log to replay, or a staged
// checkpoint. When the store is opened again without a fault, its contents must be unchanged.
func TestErrorsAtOpen(t *testing.T) {
	t.Run("store", func(t *testing.T) { everyFault(t, "opened", 97) })
	t.Run("snapshot", func(t *testing.T) { everyFault(t, "staged", 97) })
}

// everyFault injects each kind of fault into successive file operations, one per faultRun, until a faultRun finishes before
// it reaches its fault. The runs execute in child processes, because some faults make the process exit.
func everyFault(t *testing.T, kind string, quickStep int) {
	seed, step := seedtest.Seed(t), cmp.Or(*errorStep, sizetest.Pick(t, quickStep, 9))
	for _, how := range sizetest.Sample(t, 1, []fault{faultEIO, faultENOSPC, faultShortWrite}) {
		t.Run(how.String(), func(t *testing.T) {
			first := int(seed % uint64(step)) // different seeds cover different operations
			ends, at := 0, first
			for {
				cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run", "^TestLives$", "-errors.life",
					fmt.Sprintln(kind, seed, int(how), at, step))
				cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0") // Otherwise the race detector sleeps for a second at each exit.
				out, err := cmd.CombinedOutput()
				said := exitLine.FindSubmatch(out)
				if err != nil || said == nil {
					t.Fatalf("%v\n%s", err, out)
				}
				if at, err = strconv.Atoi(string(said[2])); err != nil {
					t.Fatal(err)
				}
				if string(said[1]) != allDone {
					ends, at = ends+1, at+step
					continue
				}
				if at > first {
					break
				}
				// The store made too few operations to reach the first fault, so start earlier.
				if first == 0 {
					t.Fatal("no fault was injected")
				}
				first /= 4
				at = first
			}
			t.Logf("of about %d operations one in %d has failed; %d times the process ended", at, step, ends)
		})
	}
}

// A child process's last line of output gives its outcome, as one of these texts, and the operation that it has reached.
const (
	allDone     = "all done"
	processEnds = "the process ends"
)

var exitLine = regexp.MustCompile(`(?m)^(` + allDone + `|` + processEnds + `) at operation (\d+)$`)

// TestLives is the child process of TestErrors. It executes one faultRun after another, until a fault ends the process or no
// operation is left to fail.
func TestLives(t *testing.T) {
	if *errorLife == "" {
		t.Skip("a part of TestErrors")
	}
	var kind string
	var seed uint64
	var how, at, step int
	if _, err := fmt.Sscan(*errorLife, &kind, &seed, &how, &at, &step); err != nil {
		t.Fatal(err)
	}
	var b *crashedStore
	if kind != "whole" {
		b = newCrashedStore(t, seed, kind == "staged")
	}
	for ; !t.Failed(); at += step {
		l := newFaultRun(t, seed, fault(how), at)
		if b == nil {
			l.run()
		} else {
			l.runOpen(b)
		}
		l.finish()
		if l.exited && !t.Failed() {
			fmt.Printf("\n%s at operation %d\n", processEnds, at)
			os.Exit(0) // A real node exits without its store, and Pebble leaks goroutines here.
		}
		if happened, _ := l.fault.failed(); !happened {
			fmt.Printf("\n%s at operation %d\n", allDone, at)
			return
		}
	}
}
