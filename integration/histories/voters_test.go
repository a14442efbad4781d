package histories

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var (
	threeVoters  = cluster.Shape{Groups: []int{1}, Metas: 3}
	threeServers = cluster.Shape{Groups: []int{3}, Metas: 3, Servers: true}
)

func TestRollbackOfAMajority(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, r := range []rollback{
		{name: "all voters", shape: threeVoters, older: "meta-1 meta-2 meta-3"},
		{name: "current server last", shape: threeServers, older: "meta-1", down: "meta-2", late: "meta-3", processes: true},
		{name: "overtaken server", shape: threeServers, older: "meta-1", down: "meta-2", late: "meta-3", overtakes: true, writes: true},
		{name: "server with a higher term", shape: threeServers, older: "meta-1 meta-2", late: "meta-3", elections: 20, overtakes: true},
		{name: "only a voter knows", shape: threeVoters, older: "meta-1", down: "meta-2 data-1", late: "meta-3", noKeys: true, overtakes: true, writes: true},
	} {
		run(t, r.name, r.processes, r.test)
	}
}

// A recovery that is interrupted at any step can be repeated.
func TestInterruptedRecovery(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	steps := map[string]time.Duration{"planned": 0, "installing": time.Microsecond, "sending": 2 * time.Millisecond, "adopting": 200 * time.Millisecond}
	for name, delay := range steps {
		run(t, name, false, func(t *testing.T) {
			r := rollback{shape: threeServers, older: "meta-1 meta-2 meta-3", folder: "meta"}
			var once sync.Once
			leaders := make(chan *cluster.Process, 1)
			r.shape.Prepare = func(p *cluster.Process) {
				p.OnLog = func(line string) {
					if strings.Contains(line, "recovering the metadata") {
						once.Do(func() { leaders <- p })
					}
				}
			}
			f := r.perform(t)
			f.checkStopped()
			var crash sync.WaitGroup
			crash.Go(func() {
				leader := <-leaders
				time.Sleep(delay)
				leader.CutPower()
				time.Sleep(5 * time.Second)
				leader.Start()
			})
			_, _, _ = f.admin.CLI("meta", "recover") // Any outcome is possible, here and below.
			crash.Wait()
			time.Sleep(10 * time.Second)
			_, _, _ = f.admin.CLI("meta", "recover")
			f.checkRecovered([]string{"revoked"})
		})
	}
}

// isolate breaks a node's links with some others.
func isolate(p *cluster.Process, others []*cluster.Process) (repair func()) {
	var links []*machinetest.Part
	for _, other := range others {
		links = append(links, p.LinkTo(other), other.LinkTo(p))
	}
	for _, link := range links {
		link.Set(machinetest.Fails)
	}
	return func() {
		for _, link := range links {
			link.Set(machinetest.Works)
		}
	}
}

func TestNoFalseAlarm(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	// Each case harms meta-3, which is the leader, and returns its repair.
	cases := map[string]func(*testbed) func(){
		"one older disk": func(b *testbed) func() {
			b.copyFiles("meta-3")
			return func() {
				b.kill("meta-3")
				b.putBack("meta-3", "")
				b.start("meta-3")
			}
		},
		"an uncommitted tail": func(b *testbed) func() {
			repair := isolate(b.Metas[2], b.Metas[:2])
			b.Metas[2].Stop() // Its data node asks it for changes, which it can't commit.
			return func() {
				repair()
				b.start("meta-3")
			}
		},
		"many missed terms": func(b *testbed) func() {
			repair := isolate(b.Metas[2], b.Metas[:2])
			for range 12 {
				b.command("meta transfer meta-1", 0)
				b.command("meta transfer meta-2", 0)
			}
			return repair
		},
	}
	for name, harm := range cases {
		run(t, name, false, func(t *testing.T) {
			b := start(t, threeServers)
			b.admin.SwitchOverWithRetries("meta-3")
			b.command("meta transfer meta-3", 0)
			repair := harm(b)
			tenants := b.createTenants("before", 3, "durable")
			b.writeOwners(tenants)
			repair()
			b.checkOwners(tenants)
			b.awaitProblems()
			b.admin = b.Metas[2]
			b.writeOwners(b.createTenants("after", 1, "durable"))
		})
	}
}

// A data node with an older disk reaches only a metadata node that lags. It must stop as soon as it hears of newer metadata.
func TestOlderViewIsNotServed(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	run(t, "lagging follower", false, func(t *testing.T) {
		b := start(t, cluster.Shape{Groups: []int{2}, Metas: 3})
		b.admin = b.Metas[1]
		b.command("meta transfer meta-2", 0)
		replica := b.Data[1-b.Groups[0].AwaitInSync()]
		b.createTenants("common", 1, "async")
		token := b.admin.CreateToken("common0", secretOf("revoked"))
		b.copyFiles(idOf(replica))
		b.Metas[0].Computer.Disk.Syncs.Set(machinetest.Hangs)
		b.command("token revoke common0 "+token+" --wait 10s", 0)
		replica.Kill()
		b.putBack(idOf(replica), "")
		repair := isolate(replica, append(b.nodes("meta-2 meta-3"), b.Data...))
		replica.Start()
		for range 200 {
			time.Sleep(100 * time.Millisecond)
			if _, err := do(replica, "revoked", "PING"); err == nil {
				t.Fatal("the revoked token works")
			}
		}
		repair()
		b.Metas[0].Computer.Disk.Syncs.Set(machinetest.Works)
		await(replica, "revoked", "PING", "WRONGPASS")
	})
}

// The other branch has changed no metadata, and has only taken a write of a tenant that both branches know.
func TestRecoveryReportsWritesOfTheOtherBranch(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	run(t, "one write", false, func(t *testing.T) {
		r := rollback{shape: threeServers, older: "meta-1", down: "meta-2", late: "meta-3"}
		f := r.perform(t)
		await(f.Metas[0], "common0", "SET other yes", "OK")
		f.start(r.late)
		f.checkStopped()
		f.requireExit("meta recover", 5, "node meta-1 may have taken writes")
		f.checkRecovered([]string{"revoked"})
	})
}

// A leader stops with an entry that it can't commit, and the others continue without that entry. Then one of them gets an older
// disk, and commits it with the former leader. That branch continues the common segment, although it is not the original.
// The recovery can't tell, and must leave the choice to the operator.
func TestOlderDiskCommitsADiscardedEntry(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	run(t, "a token", false, func(t *testing.T) {
		b := start(t, threeVoters)
		b.writeOwners(b.createTenants("common", 1, "local"))
		b.command("meta transfer meta-3", 0)
		b.createTenants("settled", 1, "local")
		b.copyFiles("meta-2")

		followers := b.nodes("meta-1 meta-2")
		for _, p := range followers {
			p.Computer.Disk.Writes.Set(machinetest.Fails)
		}
		_, stderr, _ := b.Metas[2].CLI("token", "create", "common0", "--secret", secretOf("revoked"))
		if !strings.Contains(stderr, "may or may not") {
			t.Fatalf("a leader without a majority answers the token's creation with %q", stderr)
		}
		b.kill("meta-1 meta-2 meta-3")
		for _, p := range followers {
			p.Computer.Disk.Writes.Set(machinetest.Works)
			p.Start()
		}

		lost := b.createTenants("lost", 8, "local")
		b.writeOwners(lost)
		await(b.Data[0], "common0", "SET durable yes", "OK")
		token := b.admin.CreateToken("common0", secretOf("revoked"))
		b.command("token revoke common0 "+token+" --wait 10s", 0)
		b.command("ns list", 0) // meta-1 has applied all changes.
		// The simulated clock advances only when all goroutines wait, so meta-1 has then noted its committed revision.
		time.Sleep(time.Millisecond)

		b.kill("meta-1 meta-2 data-1")
		b.putBack("meta-2", "")
		b.start("meta-2 meta-3")
		b.admin = b.Metas[2]
		b.createTenants("other", 1, "local")
		b.start("data-1")
		b.awaitProblems(outdated)
		b.requireExit("meta recover", 1, "it is unknown which", "data node data-1 has revision")
		b.start("meta-1")
		b.Metas[0].WaitLog("atoll runs")
		b.requireExit("meta recover", 1, "it is unknown which", "the running service has revision")
		b.requireExit("meta recover --dry-run --from-node service", 0, "namespace lost0 ", "exit with 5")
		b.requireExit("meta recover --from-node meta-1", 5, "namespace other0 ", "of namespace common0 is dropped")
		f := &fork{testbed: b, lost: lost}
		f.checkRecovered([]string{"revoked", "other0"})
	})
}
