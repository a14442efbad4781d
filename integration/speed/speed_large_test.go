package speed

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
)

// largeWrites returns commands that write large collections. They work on the keys that fillLarge creates with n members.
func largeWrites(n int) [][]string {
	half := strconv.Itoa(n / 2)
	return [][]string{
		{"ZUNIONSTORE", "to", "2", "z", "z2"}, {"ZINTERSTORE", "to", "2", "z", "z2"}, {"ZRANGESTORE", "to", "z", "0", "-1"},
		{"SUNIONSTORE", "to", "s", "s2"}, {"SDIFFSTORE", "to", "s", "absent"},
		{"COPY", "z", "to", "REPLACE"}, {"COPY", "l", "to", "REPLACE"}, {"RENAME", "h", "h2"},
		{"SORT", "s", "ALPHA", "STORE", "to"}, {"LINSERT", "l", "BEFORE", "member:" + fmt.Sprintf("%09d", n/2), "new"}, {"LREM", "l", "1", "new"},
		{"LTRIM", "l", "0", half}, {"ZREMRANGEBYRANK", "z2", "0", half}, {"DEL", "to"},
	}
}

// testSpeedLarge measures the commands of largeWrites: their duration, the server's peak memory, and the latency of another tenant that
// sends a GET every millisecond meanwhile. With -speed.beside it also measures another build in the same run.
func testSpeedLarge(t *testing.T) {
	paths := []string{programtest.Path(t)}
	if *speedBeside != "" {
		paths = append(paths, *speedBeside)
	}
	const row = "%-8s%9v  %-22s%10v%18v%16v%8v%8v\n" // Rows are printed unbuffered, because the test takes many minutes.
	fmt.Fprintf(t.Output(), row, "program", "members", "command", "took, ms", "most memory, MiB", "GETs: p50, ms", "p99", "most")
	for _, n := range []int{*speedBenchKeys / 10, *speedBenchKeys} {
		for i, path := range paths {
			measureLarge(t, path, n, func(command string, took time.Duration, mib float64, gets []time.Duration) {
				slices.Sort(gets)
				ms := func(d time.Duration) float64 { return microseconds(d) / 1000 }
				fmt.Fprintf(t.Output(), row, []string{"this", "beside"}[i], n, command, int(ms(took)), int(mib),
					fmt.Sprintf("%.2f", ms(gets[len(gets)/2])), fmt.Sprintf("%.1f", ms(gets[len(gets)*99/100])), int(ms(gets[len(gets)-1])))
			})
		}
	}
}

func measureLarge(t *testing.T, path string, n int, tell func(command string, took time.Duration, mib float64, gets []time.Duration)) {
	t.Helper()
	p := cluster.NewProcess(t, "server", "--block-cache", "32MiB", "--row-cache", "32MiB", "--write-buffer", "8MiB", "--client-memory", "64MiB") // a limit of 408 MiB
	p.Program = path
	p.Start()
	p.WaitReady()
	defer p.Stop()
	quiet, err := cluster.DialRaw(p.RESPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer quiet.Close()
	expectReply(t, quiet, "AUTH", p.CreateNamespace("quiet"))
	expectReply(t, quiet, "SET", "k", "v")
	conn, err := cluster.DialRaw(p.RESPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fillLarge(t, conn, n)
	for _, args := range append([][]string{{"PING"}}, largeWrites(n)...) {
		resetPeakMemory(p)
		gets, stop := getsBeside(t, quiet)
		time.Sleep(300 * time.Millisecond)
		began := time.Now()
		err := conn.Send(args...)
		_ = conn.Conn.SetDeadline(began.Add(5 * time.Minute))
		got, errRead := conn.Reply()
		took := time.Since(began)
		if err != nil || errRead != nil || strings.HasPrefix(got[0], "-") {
			t.Errorf("%q: %q, %v", args, got, errRead)
		}
		time.Sleep(200 * time.Millisecond)
		stop()
		tell(strings.Join(args[:min(2, len(args))], " "), took, memoryMiB(t, p, "VmHWM:"), *gets)
	}
}

// resetPeakMemory resets the process's VmHWM.
func resetPeakMemory(p *cluster.Process) {
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.PID()), []byte("5"), 0); err != nil {
		p.T.Log(err)
	}
}

// getsBeside sends a GET every millisecond until stop is called. The slice then has each GET's latency, counted from
// when it was due.
func getsBeside(t *testing.T, conn *cluster.RawClient) (took *[]time.Duration, stop func()) {
	t.Helper()
	var stopping atomic.Bool
	var done sync.WaitGroup
	took = new([]time.Duration)
	done.Go(func() {
		for due := time.Now(); !stopping.Load(); due = due.Add(time.Millisecond) {
			began := due
			if wait := time.Until(due); wait > 0 {
				time.Sleep(wait)
				began = time.Now()
			}
			if _, err := conn.Do("GET", "k"); err != nil {
				t.Error(err)
				return
			}
			*took = append(*took, time.Since(began))
		}
	})
	return took, func() {
		stopping.Store(true)
		done.Wait()
	}
}

func fillLarge(t *testing.T, conn *cluster.RawClient, n int) {
	t.Helper()
	for _, c := range collections() {
		keys := map[string][]string{"hash": {"h"}, "set": {"s", "s2"}, "sorted set": {"z", "z2"}, "list": {"l"}}[c.name]
		for i, key := range keys {
			if c.add == nil {
				continue
			}
			c.create = []string{c.create[0], key}
			add := c.add
			c.add = func(a []string, at int) []string { return add(a, at+i*n/2) } // the two keys share half their members
			c.fill(t, conn, n)
			c.add = add
		}
	}
}
