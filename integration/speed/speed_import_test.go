package speed

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// testSpeedImport times import, restore and clone of the same keys into a namespace, and compares them with a redis-server replica's full
// sync. Each round uses a new server.
func testSpeedImport(t *testing.T) {
	source, _ := cluster.StartRedis(t, *speedRedis, "--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "0")
	load := tenantLoad{t: t, enter: [][]string{{"SELECT", "0"}}}
	load.fill(source)
	var synced, copied, finished, cloned, restored []float64
	for round := range *speedRounds {
		runs := []func(){
			func() { synced = append(synced, load.syncRedis(source)) },
			func() {
				p := cluster.StartServer(t, "--auto-saves-every", "0", "--backup-log-every", "1s") // without saves a restore reads the backup
				defer p.Kill()
				all, end := timeImport(p, source)
				copied, finished = append(copied, all), append(finished, end)
				p.MustCLI("backup", "schedule", "--to", t.TempDir(), "--every", "24h")
				p.MustCLI("backup", "run", "--timeout", "10m")
				restored = append(restored, timeCopy(p, "restored", "restore", "acme", "--at", "1ms", "--into"))
				cloned = append(cloned, timeCopy(p, "cloned", "clone", "acme"))
			},
		}
		if round%2 == 1 {
			slices.Reverse(runs)
		}
		for _, run := range runs {
			run()
		}
	}
	w := table(t, fmt.Sprintf("%d keys\ts (least-most)\tratio (least-most)\ttarget", *speedKeys))
	row := func(name string, took, against []float64, target string) {
		var ratios []float64
		for i := range took {
			ratios = append(ratios, took[i]/against[i])
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", name, spread(slices.Clone(took)), spread(ratios), target)
	}
	row("full sync of a redis-server replica", synced, synced, "")
	row("import, until all is copied", copied, synced, "at most 1 of the full sync")
	row("import --finish, to its end", finished, synced, "")
	row("ns restore from a backup", restored, copied, "at most 1 of the import")
	row("ns clone", cloned, copied, "at most 1 of the import")
}

// timeImport imports into a new namespace acme. It returns the seconds until all keys are copied, and until the import finishes, which
// takes a further second without writes.
func timeImport(p *cluster.Process, source string) (copied, finished float64) {
	token := p.CreateNamespace("acme")
	began := time.Now()
	_, log, err := p.CLI("import", "redis://"+source, "--into", "acme", "--finish", "--resp-addr", p.RESPAddr, "--spool-dir", p.T.TempDir())
	finished = time.Since(began).Seconds()
	before, _, found := strings.Cut(log, "all data is copied")
	if err != nil || !found {
		p.T.Fatalf("atoll import: %v\n%s", err, log)
	}
	times := logTime.FindAllStringSubmatch(before, -1)
	at, err := time.Parse(time.RFC3339Nano, times[len(times)-1][1])
	if err != nil {
		p.T.Fatal(err)
	}
	requireSpeedKeys(p, token)
	return at.Sub(began).Seconds(), finished
}

// timeCopy times an `atoll ns` command that creates a namespace, in seconds. name is appended to args.
func timeCopy(p *cluster.Process, name string, args ...string) float64 {
	secret, began := "the-secret-of-"+name, time.Now()
	if _, stderr, err := p.CLI(slices.Concat([]string{"ns"}, args, []string{name, "--secret", secret, "--timeout", "10m"})...); err != nil {
		p.T.Fatalf("atoll ns %s: %v\n%s", args[0], err, stderr)
	}
	took := time.Since(began)
	requireSpeedKeys(p, secret)
	return took.Seconds()
}

func requireSpeedKeys(p *cluster.Process, token string) {
	p.T.Helper()
	if n, err := p.Do(p.T.Context(), token, "DBSIZE"); err != nil || n != int64(*speedKeys) {
		p.T.Fatalf("the namespace has %v keys of %d: %v", n, *speedKeys, err)
	}
}
