package speed

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// timePart is a named share of the server's time, identified by functions on the stack.
type timePart struct {
	name      string
	functions []string // Function names as in a stack trace. A name that ends in a dot stands for all methods of a type.
}

func part(name string, functions ...string) timePart { return timePart{name, functions} }

// has reports whether a function, given by its full name, belongs to the part.
func (p timePart) has(function string) bool {
	return slices.ContainsFunc(p.functions, func(f string) bool {
		return strings.HasSuffix(function, f) || strings.HasSuffix(f, ".") && strings.Contains(function, f)
	})
}

// timeParts returns the stages of a write. A profile sample belongs to the innermost function that is in a part.
func timeParts() []timePart {
	return []timePart{
		part("socket", "resp.transfer", "resp.(*aioBatcher).transfer", "resp.(*loop).epollWait",
			"net.(*conn).Read", "net.(*conn).Write", "net.(*rawConn).Read", "net.(*rawConn).Write"),
		part("parse", "resp.(*Reader).Next"),
		part("gates", "(*Executor).plan"),
		part("locks", "(*scratch).buildTxOptions", "(*Namespace).lock", "(*Namespace).unlock"),
		part("read before write", "(*scratch).prefetchIntoCPUCache", "(*Tx).loadMeta", "(*Tx).loadKeyRow", "(*Tx).readMember", "(*Tx).memberSize"),
		part("command", "(*Executor).callSessionCommands"),
		part("encode", "(*Tx).encode", "(*Store).writeCommitGroup"),
		part("log", "replog.(*Log)."),
		part("write buffer", "(*Buffer).Add"),
		part("row cache and filter", "(*Store).observeBatchRows", "(*Store).buildFilter"),
		part("flush", "(*Store).flushLoop", "(*Store).flushSealed", "(*Store).flushUpToFreezePoint"),
		part("compaction", "(*DB).compact", "drainWriteQueue"),
		part("collector", "runtime.gcBgMarkWorker", "runtime.gcAssistAlloc", "runtime.bgsweep", "runtime.bgscavenge"),
	}
}

// TestProfiledFunctionsExist fails when a function that the measurements name has been renamed or removed. Its time would
// otherwise silently count for another part.
func TestProfiledFunctionsExist(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the event loop exists only on Linux")
	}
	program, err := os.ReadFile(programtest.Path(t))
	cluster.Must(t, err)
	for _, p := range slices.Concat(timeParts(), jobs, stageParts(primaryStages()), stageParts(replicaStages())) {
		for _, f := range p.functions {
			symbol := f
			if !strings.HasSuffix(f, ".") {
				symbol += "\x00" // The binary's table of function names ends each with a zero byte.
			}
			if !bytes.Contains(program, []byte(symbol)) {
				t.Errorf("%s: the program has no function %s", p.name, f)
			}
		}
	}
}

// testSpeedParts splits the processor time of pipelined writes by a profile, and compares it with that of floorServer.
func testSpeedParts(t *testing.T) {
	workloads := []string{"set", "incr", "hset", "sadd", "lpush", "mset"}
	seconds := 5 * max(1, int(speedRun.Seconds()))
	// Build pprof now, or the first profile would begin after its load has ended.
	if out, err := exec.Command("go", "tool", "-n", "pprof").CombinedOutput(); err != nil {
		t.Fatalf("build pprof: %v\n%s", err, out)
	}
	parts := timeParts()
	var rows []string
	for _, p := range parts {
		rows = append(rows, p.name)
	}
	rows = append(rows, "scheduler and the rest", "all", "floor: socket and log alone")
	for _, workload := range workloads {
		profiles := porttest.Addr(t)
		p := cluster.StartServer(t, "--pprof-addr", profiles)
		pipelined(p, p.RESPAddr, workload, true, seconds)
		var shares []float64
		var profile sync.WaitGroup
		profile.Go(func() {
			shares = profileShares(t, fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", profiles, seconds), parts)
		})
		all := pipelined(p, p.RESPAddr, workload, false, seconds)
		profile.Wait()
		p.Kill()
		for i, share := range shares {
			rows[i] += fmt.Sprintf("\t%.2f", share*all)
		}
		floor, stop := startFloor(t)
		rows[len(parts)+1] += fmt.Sprintf("\t%.2f", all)
		rows[len(parts)+2] += fmt.Sprintf("\t%.2f", pipelined(p, floor, workload, false, 2))
		stop()
	}
	fmt.Fprintln(table(t, "microseconds a command at -P 16\t"+strings.Join(workloads, "\t")), strings.Join(rows, "\n"))
}

// pipelined runs a workload with pipelines of 16 commands, and returns the server's CPU time per command in microseconds.
func pipelined(p *cluster.Process, addr, workload string, fill bool, seconds int) float64 {
	return bench(p, "--a", addr, "--workloads", workload, "--pipelines", "16", "--keys", strconv.Itoa(*speedBenchKeys), "--rounds", "1",
		"--duration", fmt.Sprint(seconds, "s"), "--warm=false", "--fill="+strconv.FormatBool(fill))[0].A.CPU
}

// profileShares returns each part's fraction of a CPU profile. An extra last element is the fraction that belongs to no part.
func profileShares(t *testing.T, url string, parts []timePart) []float64 {
	cmd := exec.Command("go", "tool", "pprof", "-traces", "-symbolize=none", url)
	cmd.Env = append(cmd.Environ(), "PPROF_TMPDIR="+t.TempDir())
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("go tool pprof: %v", err)
	}
	shares, all := make([]float64, len(parts)+1), 0.0
	for _, trace := range regexp.MustCompile(`-+\+-+\n`).Split(string(out), -1)[1:] {
		took, part := time.Duration(0), -1
		for word := range strings.FieldsSeq(trace) { // labels, the duration, then the stack from the innermost function
			if took == 0 {
				took, _ = time.ParseDuration(word)
			} else if part < 0 {
				part = slices.IndexFunc(parts, func(p timePart) bool { return p.has(word) })
			}
		}
		if part < 0 {
			part = len(parts)
		}
		shares[part] += took.Seconds()
		all += took.Seconds()
	}
	for i := range shares {
		shares[i] /= all
	}
	return shares
}
