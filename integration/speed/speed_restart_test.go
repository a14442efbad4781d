package speed

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// testSpeedRestart measures the time from a server's start to its first GET, with many keys, after a clean stop and after SIGKILL under
// load. It also reports memory and disk use.
func testSpeedRestart(t *testing.T) {
	p := cluster.StartServer(t)
	keys := *speedRestartKeys
	fill := func() {
		bench(p, "--a", p.RESPAddr, "--keys", strconv.Itoa(keys), "--workloads", "get", "--pipelines", "16", "--rounds", "1", "--duration", "1s", "--warm=false")
	}
	fill()
	first := func() float64 {
		began := time.Now()
		p.Start()
		p.RetryUntil("the first GET", func(ctx context.Context) error {
			got, err := p.Do(ctx, "", "GET", fmt.Sprintf("key:%012d", keys-1))
			if err == nil && len(fmt.Sprint(got)) != 100 {
				t.Fatalf("GET: %q", got)
			}
			return err
		})
		return time.Since(began).Seconds()
	}
	var stopped, killed []float64
	for range *speedRounds {
		p.Stop()
		stopped = append(stopped, first())
		var wg sync.WaitGroup
		wg.Go(func() { // Write load for the SIGKILL to interrupt. It ends when the server dies.
			_, _, _ = p.CLI("bench", "--a", p.RESPAddr, "--keys", strconv.Itoa(keys), "--workloads", "set", "--pipelines", "16",
				"--rounds", "1", "--duration", "1m", "--fill=false", "--warm=false")
		})
		time.Sleep(2 * time.Second) // not for ordering: the kill may come at any point of the load
		p.Kill()
		wg.Wait()
		killed = append(killed, first())
	}
	fill()
	w := table(t, "restart\tmeasured\ttarget")
	fmt.Fprintf(w, "first GET of %d keys after a stop, s\t%s\tbelow 2\n", keys, spread(stopped))
	fmt.Fprintf(w, "after SIGKILL under load, s\t%s\tbelow 2\n", spread(killed))
	fmt.Fprintf(w, "resident memory under load, MiB\t%.0f\t\n", residentMiB(t, p))
	log, rows := diskBytes(t, p.Dir, ".log"), diskBytes(t, p.Dir, ".sst")
	fmt.Fprintf(w, "disk bytes a key: sstables, log\t%.0f, %.0f\t\n", float64(rows)/float64(keys), float64(log)/float64(keys))
}

// speedSyncRate is the rate limit at which a full sync should leave the primary most of its write throughput.
const speedSyncRate = "32MiB"

// filledForCopy starts a server with many keys, and returns a function that measures its SETs per second.
func filledForCopy(t *testing.T, args ...string) (p *cluster.Process, rate func() float64) {
	p = cluster.StartServer(t, args...)
	load := []string{"--a", p.RESPAddr, "--keys", strconv.Itoa(*speedRestartKeys), "--distinct", "--workloads", "set", "--pipelines", "1", "--rounds", "1", "--warm=false"}
	bench(p, append(load, "--duration", "1s")...)
	return p, func() float64 { return bench(p, append(load, "--fill=false", "--duration", "5s")...)[0].A.Rate }
}

// testSpeedRateLimited measures how much a rate-limited full sync slows the primary's writes. With the default keys it lasts longer than the measurement.
func testSpeedRateLimited(t *testing.T) {
	p, rate := filledForCopy(t, "--sync-rate", speedSyncRate)
	var ratios []float64
	for range *speedRounds {
		alone := rate()
		follower := cluster.NewProcess(t, "data", "--join", p.ClusterAddr)
		follower.Start()
		ratios = append(ratios, rate()/alone)
		follower.WaitReady()
		follower.Stop()
		removeNode(t, p.Admin(), follower.ClusterAddr)
	}
	fmt.Fprintf(table(t, "full sync\tmeasured\ttarget"), "the primary's SETs while it sends %s a second, of those alone\t%s\tat least 0.80\n", speedSyncRate, spread(ratios))
}

// testSpeedCopy measures a full sync of many keys against cp and sync of the same files on the same disk.
func testSpeedCopy(t *testing.T) {
	p, _ := filledForCopy(t)
	var synced, copied []float64
	for range *speedRounds {
		time.Sleep(checkpointShared) // not for ordering: keeps the next follower from reusing a checkpoint
		follower := cluster.NewProcess(t, "data", "--join", p.ClusterAddr)
		began := time.Now()
		follower.Start()
		follower.WaitReady()
		synced = append(synced, time.Since(began).Seconds())
		follower.Stop()
		removeNode(t, p.Admin(), follower.ClusterAddr)

		to := t.TempDir()
		files, err := filepath.Glob(filepath.Join(p.Dir, "data", "generations", "*", "pebble"))
		if err != nil || len(files) != 1 {
			t.Fatalf("the primary's sstables are in %q: %v", files, err)
		}
		began = time.Now()
		// A compaction may delete a file while cp runs. That hardly changes the amount of data copied.
		if out, err := exec.Command("cp", "-r", files[0], to).CombinedOutput(); err != nil && !strings.Contains(string(out), "No such file") {
			t.Fatalf("%v: %s", err, out)
		}
		if out, err := exec.Command("sync", "-f", to).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		copied = append(copied, time.Since(began).Seconds())
		if err := os.RemoveAll(to); err != nil {
			t.Fatal(err)
		}
	}
	w := table(t, "full sync\tmeasured\ttarget")
	fmt.Fprintf(w, "%d keys, from the start of the follower's process, s\t%s\t\n", *speedRestartKeys, spread(synced))
	fmt.Fprintf(w, "cp -r and sync -f of its sstables, s\t%s\tat least a third of that\n", spread(copied))
}

// diskBytes returns the total size of the files below dir whose names end in suffix.
func diskBytes(t *testing.T, dir, suffix string) (sum int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, suffix) {
			return nil // files may be deleted during the walk
		}
		if info, err := d.Info(); err == nil {
			sum += info.Size()
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum
}
