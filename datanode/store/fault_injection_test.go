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

	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// To inject an error at every file operation:
//
//	go test ./datanode/store -run TestErrors -errors.step 1 -v
var (
	errorStep = flag.Int("errors.step", 0, "TestErrors: fail every nth file operation (0: the default of the test tier)")
	errorLife = flag.String("errors.life", "", "TestLives: what TestErrors starts it with")
)

// TestErrors fails one file operation of a store's life, with writes, purges, sweeps, flushes, compactions, log
// rotation, checkpoints and restarts. The error is reported, and then nothing has happened; or the process
// ends, as it must after an fsync. Either way nothing is lost and nothing invented.
func TestErrors(t *testing.T) { everyFault(t, "whole", 211) }

// TestErrorsAtOpen is the same for the opening of a store that has a log to replay, and of a checkpoint that
// was staged. Opened once more, without a fault, it holds what it held.
func TestErrorsAtOpen(t *testing.T) {
	t.Run("store", func(t *testing.T) { everyFault(t, "opened", 97) })
	t.Run("snapshot", func(t *testing.T) { everyFault(t, "staged", 97) })
}

// everyFault runs lives with each fault at one operation after the other, until one comes to no operation.
// They run in processes of their own, since the end of some is that of the process.
func everyFault(t *testing.T, kind string, quickStep int) {
	seed, step := seedtest.Seed(t), cmp.Or(*errorStep, sizetest.Pick(t, quickStep, 9))
	for _, how := range []fault{faultEIO, faultENOSPC, faultShortWrite} {
		t.Run(how.String(), func(t *testing.T) {
			first := int(seed % uint64(step)) // different seeds cover different operations
			ends, at := 0, first
			for {
				cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run", "^TestLives$", "-errors.life",
					fmt.Sprintln(kind, seed, int(how), at, step))
				cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0") // else a second for each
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

// A process says with its last words how far it has come.
const (
	allDone     = "all done"
	processEnds = "the process ends"
)

var exitLine = regexp.MustCompile(`(?m)^(` + allDone + `|` + processEnds + `) at operation (\d+)$`)

// TestLives is a process of TestErrors: life after life, until one of them ends the process.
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
			os.Exit(0) // a process doesn't go on without its store, and Pebble leaves goroutines behind
		}
		if happened, _ := l.fault.failed(); !happened {
			fmt.Printf("\n%s at operation %d\n", allDone, at)
			return
		}
	}
}
