package histories

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

const outdated = "metadata_outdated"

var oneVoter = cluster.Shape{Groups: []int{3}}

// rollback is a way in which the metadata service loses a revocation and some tenants.
type rollback struct {
	name      string
	shape     cluster.Shape
	older     string // The nodes that get an older copy.
	folder    string // If it isn't empty, only this folder is replaced.
	down      string // They are down while the changes are made, and return with the older ones.
	late      string // They have the changes, and return last.
	elections int    // The number of further terms that are lost.
	overtakes bool   // The service creates other tenants before the late nodes return.
	writes    bool   // Those tenants write too.
	joins     bool   // A new data node joins meanwhile.
	noKeys    bool   // No data node is running while the changes are made.
	processes bool   // The case also runs with real processes.
}

var rollbacks = []rollback{
	{name: "running witnesses", shape: oneVoter, older: "meta-1"},
	{name: "restarted witnesses", shape: oneVoter, older: "meta-1", late: "data-1 data-2 data-3"},
	{name: "new replica", shape: cluster.Shape{Groups: []int{1}}, older: "meta-1", late: "data-1", overtakes: true, joins: true, processes: true},
	{name: "late witness", shape: oneVoter, older: "meta-1 data-1", down: "data-2", late: "data-3", overtakes: true, writes: true},
	{name: "two groups", shape: cluster.Shape{Groups: []int{2, 2}}, older: "meta-1", late: "data-1 data-2 data-3 data-4", overtakes: true},
	{name: "folder of a single server", shape: cluster.Shape{Groups: []int{1}, Servers: true}, older: "meta-1", folder: "meta"},
}

// fork is a cluster after a rollback, whose late nodes are still down.
type fork struct {
	*testbed
	lost, others []string // The tenants of the original branch, and those of the other one.
}

func (r rollback) perform(t *testing.T) *fork {
	f := &fork{testbed: start(t, r.shape)}
	durability := "durable"
	if r.shape.Groups[0] == 1 {
		durability = "local"
	}
	f.writeOwners(f.createTenants("common", 1, durability))
	first := f.admin.CreateToken("common0", secretOf("revoked"))
	second := f.admin.CreateToken("common0", secretOf("revoked-later"))
	f.copyFiles(r.older)
	f.kill(r.down)
	f.lost = f.createTenants("lost", 16, durability)
	f.command("token revoke common0 "+first, 0, 4)
	if !r.noKeys {
		f.writeOwners(f.lost)
		await(f.runningDataNodes()[0], "common0", "SET durable yes", "OK")
	}
	for i := range r.elections {
		f.command("meta transfer "+[]string{"meta-3", "meta-1"}[i%2], 0)
	}
	for _, p := range f.nodes(r.late) {
		if p.Kind != "data" {
			p.MustCLI("ns", "list") // It has applied all changes.
		}
	}
	if cluster.Simulated() {
		time.Sleep(time.Millisecond)
	}
	f.kill(r.older + " " + r.late)
	f.putBack(r.older, r.folder)
	f.start(r.older + " " + r.down)
	f.admin.RetryUntil("having a leader", func(ctx context.Context) error { return cluster.GetReady(ctx, f.admin.HTTPAddr) })
	if r.overtakes {
		f.others = f.createTenants("other", 24, "async")
		f.command("token revoke common0 "+second, 0, 4)
	}
	if r.writes {
		f.writeOwners(f.others)
	}
	if r.joins {
		replica := f.AddDataNode()
		replica.Start()
		replica.WaitLog("joined the cluster")
	}
	return f
}

func TestRollback(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, r := range rollbacks {
		run(t, r.name, r.processes, r.test)
	}
}

func (r rollback) test(t *testing.T) {
	f := r.perform(t)
	f.start(r.late)
	f.checkStopped()
	f.kill(r.late + " meta-1") // The service remembers without its witnesses.
	f.start("meta-1")
	f.checkStopped()
	f.start(r.late)
	for _, p := range f.nodes(r.late) {
		p.WaitLog("atoll runs")
	}
	f.command("meta recover --dry-run", 0)
	f.checkStopped()
	refused := []string{"revoked"}
	if r.overtakes {
		f.requireExit("meta recover", 5, "namespace other0 ", "namespace other23 ", "stays revoked")
		refused = append(refused, "revoked-later", "other0")
	} else {
		f.requireExit("meta recover", 0)
	}
	f.checkIsolation(f.lost)
	if r.noKeys {
		for _, name := range f.lost {
			await(f.runningDataNodes()[0], name, "GET owner", noValue)
		}
		f.writeOwners(f.lost)
		await(f.runningDataNodes()[0], "common0", "SET durable yes", "OK")
		f.command("ns undelete other1 --secret "+secretOf("other1"), 0)
		f.checkOwners([]string{"other1"})
	}
	f.checkRecovered(refused)
	f.requireExit("meta recover", 1, "nothing to recover")
	f.requireExit("audit list", 0, "recover-metadata")
	for _, p := range f.All() {
		p.Kill()
		if found := p.VerifyDataDir().Findings; len(found) > 0 {
			t.Errorf("debug verify finds %+v on %s", found, idOf(p))
		}
	}
	f.StartAll()
	f.checkRecovered(refused)
}

func (f *fork) checkStopped() {
	f.t.Helper()
	f.awaitProblems(outdated)
	if status := f.command("status", 0, 1); !strings.Contains(status, "atoll meta recover") {
		f.t.Errorf("atoll status names no remedy:\n%s", status)
	}
	f.requireExit("ns delete common0 --now", 1, "atoll meta recover")
	for _, p := range f.runningDataNodes() {
		p.RetryUntil("refusing the revoked token on "+idOf(p), func(context.Context) error {
			if _, err := do(p, "revoked", "PING"); err == nil {
				return errors.New("it is accepted")
			}
			return nil
		})
	}
	f.checkIsolation(slices.Concat(f.lost, f.others))
}

func (f *fork) checkRecovered(refused []string) {
	f.t.Helper()
	f.checkOwners(f.lost)
	for _, p := range f.runningDataNodes() {
		await(p, "common0", "GET durable", "yes")
		for _, token := range refused {
			await(p, token, "PING", "WRONGPASS")
		}
	}
	f.writeOwners(f.lost)
	f.awaitProblems()
	for _, p := range f.Metas {
		operator := &testbed{t: f.t, admin: p}
		operator.command("ns show lost7", 0)
	}
}

// lateWitness leaves data-1 and data-2 on the service's branch, with rows under the ids of the lost tenants.
var lateWitness = rollback{shape: oneVoter, older: "meta-1 data-1", down: "data-2", late: "data-3", overtakes: true, writes: true}

func TestRecoveryChoices(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cases := map[string]func(*fork){
		"keep the service's branch": func(f *fork) {
			f.requireExit("meta recover --from-node nobody", 1, "unknown")
			f.requireExit("meta recover --from-node meta-1", 5, "namespace lost0 ")
			f.checkOwners(f.others)
			await(f.Data[0], "revoked", "PING", "WRONGPASS")
		},
		"the witness is gone": func(f *fork) {
			f.kill("data-3")
			f.requireExit("meta recover", 1, "data-3", "--accept-loss")
			f.requireExit("meta recover --accept-loss", 5, "is not recovered")
			f.start("data-3")
			f.checkOwners(f.others)
		},
		"a node of the other branch returns without a primary": func(f *fork) {
			f.kill("data-2")
			f.requireExit("meta recover", 5, "didn't answer: data node data-2")
			f.kill("data-1 data-3")
			for range 2 {
				f.start("data-2")
				time.Sleep(10 * time.Second)
				f.checkIsolation(f.lost)
				f.kill("data-2")
			}
			f.StartAll()
			f.checkOwners(f.lost)
		},
		"the other branch's keys are saved under their own names": func(f *fork) {
			f.requireExit("meta recover", 5)
			f.checkOwners(f.lost)
			saves, _ := filepath.Glob(filepath.Join(f.Data[0].Dir, "data", "saves", "diverged-*"))
			if len(saves) != 1 {
				f.t.Fatalf("the saves are %q", saves)
			}
			server := cluster.StartServer(f.t, "--from", saves[0])
			for _, name := range f.others {
				await(server, name, "GET owner", name)
			}
		},
		"a full disk": func(f *fork) {
			f.admin.Computer.Disk.SetUsedPercent(100)
			f.requireExit("meta recover", 1, "no space")
			f.admin.Computer.Disk.SetUsedPercent(0)
			f.checkStopped()
			f.requireExit("meta recover", 5)
			f.checkOwners(f.lost)
		},
		"the same copy is put back again": func(f *fork) {
			f.requireExit("meta recover", 5)
			f.checkOwners(f.lost)
			f.kill("meta-1")
			f.putBack("meta-1", "")
			f.start("meta-1")
			f.checkStopped()
			f.requireExit("meta recover", 0)
			f.checkRecovered([]string{"revoked", "revoked-later"})
		},
	}
	for name, body := range cases {
		run(t, name, false, func(t *testing.T) {
			f := lateWitness.perform(t)
			f.start(lateWitness.late)
			f.checkStopped()
			body(f)
			f.awaitProblems()
		})
	}
}

func TestBlockedClientSurvivesARecovery(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	run(t, "on every node", false, func(t *testing.T) {
		f := rollback{shape: oneVoter, older: "meta-1"}.perform(t)
		var workers []*cluster.RawClient
		for _, p := range f.Data {
			worker, err := cluster.DialRaw(p.RESPAddr)
			cluster.Must(t, err)
			t.Cleanup(worker.Close)
			_, err = worker.Do("AUTH", secretOf("common0"))
			cluster.Must(t, err)
			cluster.Must(t, worker.Send("BLPOP", "jobs", "0"))
			workers = append(workers, worker)
		}
		f.checkStopped()
		f.requireExit("meta recover", 0)
		f.checkRecovered(nil)
		await(f.Data[0], "common0", "RPUSH jobs job job job", "3")
		for i, worker := range workers {
			if reply, err := worker.Reply(); !slices.Equal(reply, []string{"jobs", "job"}) {
				t.Errorf("the worker on %s gets %q; error: %v", idOf(f.Data[i]), reply, err)
			}
		}
	})
}
