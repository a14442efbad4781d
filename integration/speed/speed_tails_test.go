package speed

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/porttest"
)

// States of the goroutines that serve clients. If several goroutines are in different states, the state listed first counts.
const (
	appending = "appends to the log"
	working   = "works, or waits for the kernel's scheduler"
	queued    = "waits for Go's scheduler"
	blocked   = "waits for the store"
	idle      = "waits for clients"
)

var loopStates = []string{appending, working, queued, blocked, idle}

const serving = "loop"

// jobs classifies goroutines by a function on any of their stacks. The first job is the event loop.
var jobs = []timePart{
	part(serving, "resp.(*worker)."),
	part("beside it: flush", "(*Store).flushLoop"),
	part("beside it: compaction", "(*DB).compact"),
	part("beside it: the filter's scan", "(*Store).filterLoop"),
	part("beside it: fsync of the log", "(*Store).syncLoop"),
	part("beside it: collector", "runtime.gcBgMarkWorker", "runtime.bgsweep", "runtime.bgscavenge"),
}

// transition is a goroutine's state change in a Go execution trace.
type transition struct {
	at                      time.Duration
	goroutine, state, stack string
}

var transitionLine = regexp.MustCompile(`^.* StateTransition Time=(\d+) GoID=(\d+) \w+->(\w+) `)

// transitions parses the output of `go tool trace -d=parsed`. It also returns the job of each goroutine.
func transitions(text string) (list []transition, jobOf map[string]string) {
	jobOf = map[string]string{}
	for event := range strings.SplitSeq(text, "\nM=") {
		m := transitionLine.FindStringSubmatch(event)
		if m == nil {
			continue
		}
		at, _ := strconv.ParseInt(m[1], 10, 64)
		own, _, _ := strings.Cut(event, "\nStack=") // the rest may be the stack of the goroutine that woke this one
		list = append(list, transition{time.Duration(at), m[2], m[3], own})
		for _, job := range jobs {
			if jobOf[m[2]] == "" && slices.ContainsFunc(strings.Fields(own), job.has) {
				jobOf[m[2]] = job.name
			}
		}
	}
	return list, jobOf
}

// doing returns the table row that the goroutine's time counts towards after the transition, or "" for none.
func (x transition) doing(job string) string {
	busy := x.state == "Running" || x.state == "Syscall"
	switch {
	case job != serving && busy:
		return job
	case job != serving, x.state == "Syscall" && strings.Contains(x.stack, "(*loop).epollWait"):
		return ""
	case x.state == "Syscall" && strings.Contains(x.stack, "(*Log).Append"):
		return appending
	case busy:
		return working
	case x.state == "Runnable":
		return queued
	case x.state == "Waiting" && strings.Contains(x.stack, "datanode/store"):
		return blocked
	}
	return ""
}

// gap is the time between two appends to the log, which is how long a client may wait for the next loop iteration.
type gap struct {
	took  time.Duration
	spent map[string]time.Duration
}

// gaps returns the gaps of a trace, shortest first.
func gaps(list []transition, jobOf map[string]string) (all []gap) {
	does, doers := map[string]string{}, map[string]int{idle: 1}
	for i, x := range list {
		if len(all) > 0 {
			g, d := &all[len(all)-1], x.at-list[i-1].at
			g.took += d
			g.spent[loopStates[slices.IndexFunc(loopStates, func(s string) bool { return doers[s] > 0 })]] += d
			for _, job := range jobs[1:] {
				if doers[job.name] > 0 {
					g.spent[job.name] += d
				}
			}
		}
		row := x.doing(jobOf[x.goroutine])
		if row == appending && does[x.goroutine] != appending {
			all = append(all, gap{spent: map[string]time.Duration{}})
		}
		doers[does[x.goroutine]]--
		doers[row]++
		does[x.goroutine] = row
	}
	slices.SortFunc(all, func(a, b gap) int { return cmp.Compare(a.took, b.took) })
	return all
}

// percent returns a row's percentage of the gaps' total time.
func percent(list []gap, row string) int {
	var spent, took time.Duration
	for _, g := range list {
		spent, took = spent+g.spent[row], took+g.took
	}
	return int((100*spent + took/2) / took)
}

// testSpeedTails traces a server under pipelined writes, and compares the longest 1% of the gaps with all gaps. A row with a larger share
// in the long gaps is a cause of tail latency.
//
// A trace can't tell a goroutine's work from its wait for the kernel's scheduler, so both count for the same row.
func testSpeedTails(t *testing.T) {
	cluster.NeedProgram(t, "curl")
	workloads, rows := []string{"set", "incr", "hset", "lpush", "mset"}, slices.Clone(loopStates)
	for _, job := range jobs[1:] {
		rows = append(rows, job.name)
	}
	lines := append([]string{"a gap in ms: p99 (p50)"}, rows...)
	for _, workload := range workloads {
		all := gaps(transitions(traceOf(t, workload)))
		if len(all) < 100 {
			t.Fatalf("the trace of %s has %d appends to the log", workload, len(all))
		}
		long := all[len(all)*99/100:]
		lines[0] += fmt.Sprintf("\t%.1f (%.1f)", long[0].took.Seconds()*1e3, all[len(all)/2].took.Seconds()*1e3)
		for i, row := range rows {
			lines[i+1] += fmt.Sprintf("\t%d (%d)", percent(long, row), percent(all, row))
		}
	}
	fmt.Fprintln(table(t, "percent of the long gaps (of all)\t"+strings.Join(workloads, "\t")), strings.Join(lines, "\n"))
}

// traceOf returns the text of a trace of a warm server under a workload. The trace ends before the load does.
func traceOf(t *testing.T, workload string) string {
	seconds, profiles, file := 5*max(1, int(speedRun.Seconds())), porttest.Addr(t), filepath.Join(t.TempDir(), "trace")
	p := cluster.StartServer(t, "--pprof-addr", profiles)
	pipelined(p, p.RESPAddr, workload, true, seconds)
	var tracing sync.WaitGroup
	defer tracing.Wait()
	tracing.Go(func() {
		if out, err := exec.Command("curl", "-fsSo", file, fmt.Sprintf("http://%s/debug/pprof/trace?seconds=%d", profiles, seconds)).CombinedOutput(); err != nil {
			t.Errorf("curl: %v: %s", err, out)
		}
	})
	pipelined(p, p.RESPAddr, workload, false, seconds+1)
	tracing.Wait()
	p.Kill()
	text, err := exec.Command("go", "tool", "trace", "-d=parsed", file).Output()
	if err != nil {
		t.Fatalf("go tool trace: %v", err)
	}
	return string(text)
}
