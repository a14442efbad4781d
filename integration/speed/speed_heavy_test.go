package speed

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// testSpeedHeavy measures single expensive calls by a client or an operator: their duration, the server's CPU time, and the latency of
// another tenant that sends a GET every millisecond meanwhile.
func testSpeedHeavy(t *testing.T) {
	p := cluster.StartServer(t)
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
	large := strings.Repeat("v", 100_000_000)
	apply := func(n int, label string) func() error {
		return func() error {
			var b strings.Builder
			b.WriteString("namespaces:\n")
			for i := range n {
				fmt.Fprintf(&b, "- {name: tenant-%d, labels: {is: %s}}\n", i, label)
			}
			file := filepath.Join(t.TempDir(), "tenants.yaml")
			if err := os.WriteFile(file, []byte(b.String()), 0o600); err != nil {
				return err
			}
			_, stderr, err := p.CLI("ns", "apply", "--yes", "-f", file)
			if err != nil {
				return fmt.Errorf("%w: %s", err, stderr)
			}
			return nil
		}
	}
	const row = "%-40s%10v%16v%18v%10v%10v\n"
	fmt.Fprintf(t.Output(), row, "call", "took, ms", "processor, ms", "GETs: p50, ms", "p99", "most")
	for _, c := range []struct {
		name string
		call func() error
	}{
		{"nothing for a second", func() error { time.Sleep(time.Second); return nil }},
		{"SET of 100 MB", func() error { _, err := conn.Do("SET", "large", large); return err }},
		{"SET of 100 MB in its place", func() error { _, err := conn.Do("SET", "large", large); return err }},
		{"GET of 100 MB", func() error { _, err := conn.Do("GET", "large"); return err }},
		{"ns apply that makes 1,000", apply(1000, "new")},
		{"ns apply that changes 1,000", apply(1000, "old")},
		{"ns apply that makes 9,000 and changes 1,000", apply(10_000, "new")},
		{"ns apply that changes 10,000", apply(10_000, "old")},
	} {
		gets, stop := getsBeside(t, quiet)
		used, began := processorTime(t, p.PID()), time.Now()
		err := c.call()
		took, used := time.Since(began), processorTime(t, p.PID())-used
		stop()
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		slices.Sort(*gets)
		ms := func(d time.Duration) string { return fmt.Sprintf("%.1f", microseconds(d)/1000) }
		fmt.Fprintf(t.Output(), row, c.name, took.Milliseconds(), used.Milliseconds(), ms((*gets)[len(*gets)/2]), ms((*gets)[len(*gets)*99/100]), ms((*gets)[len(*gets)-1]))
	}
}

// processorTime returns the CPU time that a process has used since its start.
func processorTime(t *testing.T, pid int) time.Duration {
	t.Helper()
	stat := cluster.ReadText(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]) // begins at the third field, the state
	var user, system int
	if _, err := fmt.Sscan(fields[11]+" "+fields[12], &user, &system); err != nil {
		t.Fatal(err)
	}
	// Linux reports these times in hundredths of a second, whatever its tick is.
	return time.Duration(user+system) * (time.Second / 100)
}
