package speed

import (
	"flag"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var speedDiskKeys = flag.Int("speed.disk-keys", 50_000_000, "the most keys of a server that has 1 GiB of memory")

// testSpeedDisk fills a server in a 1 GiB container with more and more keys, and reports the disk reads and writes per
// command. The container's limit includes the page cache.
func testSpeedDisk(t *testing.T) {
	name, p := cluster.BuildImage(t), cluster.NewProcess(t, "server")
	cluster.MustDocker(t, "run", "-d", "--name", name, "--memory", "1g", "--memory-swap", "1g", "--network", "host", name+":test",
		"server", "--memory", "1GiB", "--resp-addr", p.RESPAddr, "--http-addr", p.HTTPAddr, "--cluster-addr", p.ClusterAddr)
	client := p.Redis("")
	cluster.WaitFor(t, func() bool { return client.Do(t.Context(), "WRITABLE").Err() == nil })
	pid := strings.TrimSpace(cluster.MustDocker(t, "inspect", "--format", "{{.State.Pid}}", name))
	w := table(t, "keys of 200 bytes\tcommand\tcommands/s\tp99 us\tbytes read from the disk\tbytes written to it\tmost memory, MiB")
	for _, keys := range []int{*speedDiskKeys / 50, *speedDiskKeys / 5, *speedDiskKeys} {
		load := []string{"--a", p.RESPAddr, "--keys", strconv.Itoa(keys), "--size", "200", "--distinct", "--pipelines", "1", "--rounds", "1", "--warm=false"}
		bench(p, append(load, "--workloads", "get", "--duration", speedRun.String())...)
		for _, workload := range []string{"get", "set"} {
			const commands = 400_000 // enough to overflow a write buffer
			read, written := kernelCount(t, pid, "io", "read_bytes:"), kernelCount(t, pid, "io", "write_bytes:")
			l := bench(p, append(load, "--workloads", workload, "--fill=false", "--requests", strconv.Itoa(commands))...)[0]
			read, written = kernelCount(t, pid, "io", "read_bytes:")-read, kernelCount(t, pid, "io", "write_bytes:")-written
			fmt.Fprintf(w, "%d\t%s\t%.0f\t%.0f\t%d\t%d\t%d\n", keys, workload, l.A.Rate, l.A.P99, read/commands, written/commands, kernelCount(t, pid, "status", "VmHWM:")>>10)
		}
	}
}

// kernelCount returns the number that follows a field name in /proc/PID/FILE.
func kernelCount(t testing.TB, pid, file, field string) (n int64) {
	t.Helper()
	_, rest, _ := strings.Cut("\n"+cluster.ReadText("/proc/"+pid+"/"+file), "\n"+field)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		t.Fatalf("%s in %s of process %s, which the kernel may have killed: %v", field, file, pid, err)
	}
	return n
}
