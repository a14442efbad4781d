package migration

import (
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// watchedExport is a namespace, and another cluster to export it to.
type watchedExport struct {
	*limitedTenant
	groups      []*cluster.Group
	target      *cluster.Process
	targetToken string
	metricsAddr string
	addr        string // Of a relay to the target.
	// commandDelay is how long the relay holds each command.
	commandDelay atomic.Int64
}

func newWatchedExport(t *testing.T) *watchedExport {
	w := &watchedExport{target: cluster.StartServer(t), metricsAddr: porttest.Addr(t)}
	home := cluster.StartGroup(t, 3, "--metrics-addr", w.metricsAddr)
	w.groups = []*cluster.Group{home, home.Meta.AddGroup(t, 3, nil)}
	w.groups[0].AwaitInSync()
	w.limitedTenant = newLimitedTenant(t, w.groups[0].Meta, w.groups[1].Nodes[0], adminapi.CreateNamespace{Name: "acme", Group: 1})
	w.fill("key", 10)
	w.targetToken = w.target.CreateNamespace("copy")
	w.addr = relayCommands(t, w.target.RESPAddr, func(redcon.Command) bool {
		time.Sleep(time.Duration(w.commandDelay.Load()))
		return true
	})
	return w
}

func (w *watchedExport) export(flags ...string) *backgroundImport {
	return startExport(w.T, w.meta, append([]string{w.name, "--to", "redis://:" + w.targetToken + "@" + w.addr, "--resp-addr", w.entry.RESPAddr}, flags...)...)
}

func (w *watchedExport) follow(flags ...string) *backgroundImport {
	run := w.export(flags...)
	run.await(exportFollows)
	return run
}

// problems returns the problems of exports, each with its action.
func (w *watchedExport) problems() []string {
	status, _, _ := w.meta.CLI("status")
	if !strings.Contains(status, "CLUSTER") || strings.Contains(status, w.targetToken) {
		w.Fatalf("status is incomplete, or shows the target's password:\n%s", status)
	}
	return regexp.MustCompile(`import_stalled.*\n.*`).FindAllString(status, -1)
}

func (w *watchedExport) staysHealthy(d time.Duration) {
	w.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Second) {
		if problems := w.problems(); len(problems) > 0 {
			w.Fatalf("status reports %q", problems)
		}
	}
}

// requireProblem waits for d, and returns the only problem of an export.
func (w *watchedExport) requireProblem(d time.Duration, text string) string {
	w.Helper()
	time.Sleep(d)
	problems := w.problems()
	if len(problems) != 1 || !strings.Contains(problems[0], w.name+": has a live export to "+w.addr+" that has "+text) {
		w.Fatalf("status reports %q, want an export that has %s", problems, text)
	}
	return problems[0]
}

func TestStalledExport(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for name, run := range map[string]func(*watchedExport){
		"killed": (*watchedExport).killed, "on purpose": (*watchedExport).onPurpose, "target down": (*watchedExport).targetDown,
		"slow target": (*watchedExport).slowTarget, "faults": (*watchedExport).faults, "tenant": (*watchedExport).tenantTokens,
		"long comparison": (*watchedExport).longComparison,
	} {
		t.Run(name, func(t *testing.T) {
			cluster.LongOnlyExcept(t, "killed")
			simulation.Run(t, func(t *testing.T) { run(newWatchedExport(t)) })
		})
	}
}

func (w *watchedExport) killed() {
	w.follow().kill()
	w.requireProblem(15*time.Second, "stopped")
	w.meta.WantMetric(w.metricsAddr, `atoll_problems\{code="import_stalled".*\} 1`)
	if manifest := w.meta.MustCLI("ns", "list", "-o", "yaml"); strings.Contains(manifest, w.addr) {
		w.Errorf("the manifest has the export's token:\n%s", manifest)
	}
	w.export("--dry-run").expect(0)
	w.export("--verify").expect(0)
	w.requireProblem(0, "stopped")

	resumed := w.follow()
	w.staysHealthy(15 * time.Second)
	resumed.kill()
	_, giveUp, _ := strings.Cut(w.requireProblem(15*time.Second, "stopped"), "give it up with atoll ")
	w.meta.MustCLI(strings.Fields(giveUp)...)
	w.staysHealthy(time.Second)
}

func (w *watchedExport) onPurpose() {
	w.target.Answers(w.targetToken, "SET theirs 1", "OK")
	w.export().expect(1, "already has keys")
	w.staysHealthy(20 * time.Second)

	older := w.follow("--replace")
	w.staysHealthy(90 * time.Second) // Nobody writes.
	newer := w.follow()
	older.expect(0, "has taken over")
	w.staysHealthy(20 * time.Second)
	newer.kill()
	w.requireProblem(15*time.Second, "stopped")

	interrupted := w.follow()
	interrupted.interrupt()
	interrupted.expect(0, "!atoll status")
	w.staysHealthy(20 * time.Second)

	w.follow().kill()
	w.export("--finish").expect(0, "Nothing is missing")
	w.staysHealthy(20 * time.Second)

	// This is what a run leaves behind if it is killed after its last write.
	w.meta.MustCLI("token", "create", w.name, "--role", "read-only", "--rules=-@all", "--label", "atoll export to "+w.addr)
	w.requireProblem(15*time.Second, "stopped")
	w.export("--finish").expect(0, "finished already")
	w.staysHealthy(time.Second)
}

func (w *watchedExport) targetDown() {
	run := w.follow()
	w.target.Kill()
	w.requireProblem(70*time.Second, "")
	run.expect(1)
	w.requireProblem(15*time.Second, "stopped")
}

// slowTarget lets the target answer so rarely that the export neither advances nor gives up.
func (w *watchedExport) slowTarget() {
	w.follow()
	w.commandDelay.Store(int64(40 * time.Second))
	w.fill("more", 100)
	w.requireProblem(80*time.Second, "not advanced for 1m")
	w.commandDelay.Store(0)
	time.Sleep(50 * time.Second)
	w.staysHealthy(10 * time.Second)
}

func killAndRestart(p *cluster.Process) {
	p.Kill()
	p.Restart()
}

func (w *watchedExport) faults() {
	home := w.groups[0]
	faults := []func(){
		func() {
			primary := home.AwaitInSync()
			home.KillPrimary(primary)
			home.Nodes[primary].Restart()
			home.AwaitInSync()
		},
		func() { killAndRestart(w.meta) },
		func() { w.meta.MoveAndWait(w.name, 2) },
		func() { killAndRestart(w.entry) },
		func() {
			w.meta.MustCLI("ns", "rename", w.name, w.name+"x")
			w.name += "x"
		},
		func() { w.meta.MoveAndWait(w.name, 1) },
	}
	run := w.follow()
	for _, fault := range faults {
		fault()
		time.Sleep(10 * time.Second)
		w.staysHealthy(15 * time.Second)
	}
	run.kill()
	for _, fault := range faults {
		fault()
		w.requireProblem(15*time.Second, "stopped")
	}
	run = w.follow()
	w.meta.MustCLI("ns", "rename", w.name, "renamed")
	run.interrupt()
	run.expect(0)
	w.staysHealthy(20 * time.Second)
}

func (w *watchedExport) tenantTokens() {
	w.follow("--token", w.token).kill()
	run := w.follow("--token", w.token)
	run.interrupt()
	run.expect(0, "atoll status won't report it if the export of acme stalls")
	w.staysHealthy(20 * time.Second)

	owner := w.meta.CLIPrints(`owner +(\S+)`, "token", "create", w.name, "--role", "owner")[1]
	run = w.follow("--token", owner)
	w.staysHealthy(20 * time.Second)
	run.kill()
	w.requireProblem(15*time.Second, "stopped")
}

// longComparison lets --verify read keys, and not the feed, for minutes.
func (w *watchedExport) longComparison() {
	w.fill("key", 3000)
	w.follow().kill()
	w.commandDelay.Store(int64(20 * time.Millisecond))
	began, run := time.Now(), w.export("--finish", "--verify")
	run.await(exportFollows)
	for !run.ended() {
		w.staysHealthy(time.Second)
	}
	run.expect(0, "3000 keys are compared")
	if took := time.Since(began); took < 2*time.Minute {
		w.Errorf("the comparison took only %s", took)
	}
}
