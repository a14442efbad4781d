package command_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"golang.org/x/sys/unix"
)

var loopTimes = flag.Int("loop-times", 0, "measure how long requests occupy an event loop, and list this many of the longest")

// loopTime is the processor time of the iteration in which a request ran.
type loopTime struct {
	spent   time.Duration
	request string
	size    int
	reply   string // Empty if the request has left the loop.
}

// TestLoopTimes finds work that isn't charged to a request's budget. It only reports times, and never fails because of them:
//
//	go test ./datanode/command -run 'TestLoopTimes$' -v -loop-times 40
func TestLoopTimes(t *testing.T) {
	if *loopTimes == 0 {
		t.Skip("needs -loop-times")
	}
	longest := map[string]loopTime{}
	for _, fixture := range loopFixtures() {
		// The worst size is often the largest that the estimates still admit.
		for _, size := range []int{100, 1000, 5000, 25000} {
			t.Run(fmt.Sprint(fixture.name, "/", size), func(t *testing.T) {
				for _, m := range fixture.measure(t, size) {
					if m.spent > longest[m.request].spent {
						longest[m.request] = m
					}
				}
			})
		}
	}
	sorted := slices.SortedFunc(maps.Values(longest), func(a, b loopTime) int { return cmp.Compare(b.spent, a.spent) })
	for _, m := range sorted[:min(*loopTimes, len(sorted))] {
		fmt.Fprintf(t.Output(), "%7d µs  $n=%-5d %s -> %.16q\n", m.spent.Microseconds(), m.size, m.request, cmp.Or(m.reply, "left"))
	}
}

// TestLoopTimesCoverTheTable: a new data command needs a request in loopFixtures.
func TestLoopTimesCoverTheTable(t *testing.T) {
	measured := map[string]bool{}
	for _, fixture := range loopFixtures() {
		for _, request := range fixture.eachRequest() {
			name, _, _ := strings.Cut(request, " ")
			measured[strings.ToLower(name)] = true
		}
	}
	for _, spec := range family.Specs() {
		beginsOnLoop := spec.Flags&(family.FlagExclusive|family.FlagUninterruptible) == 0
		if beginsOnLoop && !measured[spec.Name] {
			t.Errorf("no request measures %s", spec.Name)
		}
	}
}

func (f *loopFixture) measure(t *testing.T, size int) (times []loopTime) {
	b := commandtest.New(t)
	b.Env.Data.Limits = datatype.DefaultLimits
	b.Env.BudgetClock = b.Env.Elapsed
	s := b.Session(t, commandtest.AWriteSecret)
	var fill [][]string
	for line := range strings.SplitSeq(expandRequest(f.fill, size), ";") {
		fill = append(fill, strings.Fields(line))
	}
	if _, failure, failed := strings.Cut("\n"+b.Pipeline(t, s, fill...), "\n-"); failed {
		t.Fatalf("fill: %.100q", failure)
	}
	b.Do(t, s, "COPY", "k", "same")
	batcher := b.Executor.NewBatcher()
	for _, request := range f.eachRequest() {
		best := loopTime{spent: time.Hour, request: f.name + ": " + request, size: size}
		for try := 0; try < 3 && best.spent > time.Millisecond; try++ { // A single long time may be the garbage collector's.
			c := newMeasuredClient(t, b, expandRequest(request, size))
			before := lastIndex(b)
			best.spent = min(best.spent, timeIteration(t, batcher, c))
			best.reply = c.Take()
			b.Executor.BeginClose(c.Session)
			if lastIndex(b) != before {
				b.Do(t, s, "COPY", "same", "k", "REPLACE")
				b.Do(t, s, "DEL", "new")
			}
		}
		if strings.HasPrefix(best.reply, "-") {
			t.Logf("%s: %.80q", request, best.reply)
		}
		times = append(times, best)
	}
	return times
}

// newMeasuredClient returns a client that is about to send the request. Its script, if any, is already compiled.
func newMeasuredClient(t *testing.T, b *commandtest.Bench, request string) *exectest.LoopClient {
	c := newLoopClient(t, b, commandtest.AWriteSecret, request)
	cmd := &c.Pending[0]
	if source, ok := strings.CutPrefix(request, "EVAL "); ok {
		b.Do(t, c.Session, "SCRIPT", "LOAD", source)
		cmd.Args = [][]byte{[]byte("EVAL"), []byte(source), []byte("1"), []byte("k")}
	}
	if strings.HasSuffix(request, "$dump") {
		dumper := newLoopClient(t, b, commandtest.AWriteSecret, "DUMP k")
		_, dump, _ := strings.Cut(dumper.FinishAlone(t, b), "\r\n")
		cmd.Args[len(cmd.Args)-1] = []byte(strings.TrimSuffix(dump, "\r\n"))
	}
	if strings.HasSuffix(request, "$compressed") {
		cmd.Args[len(cmd.Args)-1] = compressedListDump(1500)
	}
	cmd.Raw = slices.Concat(cmd.Args...)
	if len(cmd.Raw) > 64<<10 { // Only small requests are of interest, since the budget grows with the arguments.
		c.Pending = nil
	}
	c.Out.Reset(0)
	return c
}

func timeIteration(t *testing.T, batcher *command.Batcher, c *exectest.LoopClient) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before := threadTime(t)
	exectest.Iterate(t, batcher, c)
	return threadTime(t) - before
}

func threadTime(t *testing.T) time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now); err != nil {
		t.Fatal(err)
	}
	return time.Duration(now.Nano())
}
