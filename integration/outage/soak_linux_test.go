package outage

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var (
	soakFor     = flag.Duration("soak", 0, "how long the load of TestClusterSoak runs")
	soakTenants = flag.Int("soak.tenants", 1000, "the number of its tenants")
	soakRate    = flag.Int("soak.rate", 200, "its applications' jobs per second; the default takes most of two cores")
)

const (
	// soakCycleUsual is the length of a cycle, unless the run is too short for soakCyclesMin of them.
	soakCycleUsual = 10 * time.Minute
	// soakCyclesMin leaves two cycles for the events that restart every process, and two for a comparison.
	soakCyclesMin = 4
	// soakWait bounds the test's retries. A node's start and a single reply have cluster.ReadyWait. The soak asserts no recovery times,
	// so only a cluster that is stuck exceeds these.
	soakWait = 3 * time.Minute
)

// TestClusterSoak looks for what only time shows: leaks, files that pile up, latency that creeps, and rare losses.
//
//	go test ./integration/outage -v -timeout 0 -run '^TestClusterSoak$' -soak 2h
//
// The cluster has two groups of three nodes, three metadata nodes, and a standby region. Its 1,000 tenants get two loads at fixed rates.
// Applications run the jobs of soakJobs on data of a steady size, and measure the latency. The clients of package workload record each
// request for the ledger, and send a burst across each change of a primary.
//
// The run is a series of equal cycles. Each has the same kills, switchovers, moves and live exports at the same offsets, while backups run on
// their schedule. It ends with a check of every tenant's ledger on every copy. The ledger's keys and history are then deleted, which keeps the
// data and the test's own memory from growing. A failover or an election that no event has caused fails the test.
//
// A restart hides a process's leaks. So only the first two cycles restart every process, and the kills of each cycle always hit the same
// four. The other nine live through the last half, and include the metadata leader, a primary, replicas and standbys. Each cycle is one
// window, in which the samples of a gauge are reduced to one figure. The figures of the last half must be level: see soakGauge. The
// caches, the log's retention and the number of saves are small, so that they reach their bounds in the first half. A run of a few
// minutes tries the events and the checks, but ends before that, and so fails as not level.
//
// The size of the backup destination is only printed. Atoll keeps the objects of a pruned backup for two days, so it can't be level in
// hours. The number of backups is checked instead.
//
// In the end `status` must be healthy, all copies must be equal, and a new cluster from the last backup must have the same data. After a
// failure, the directory that the test names has the nodes' logs, all samples, and profiles from the start and the end of the last half.
func TestClusterSoak(t *testing.T) {
	if *soakFor == 0 {
		t.Skip("needs -soak: it runs for that long")
	}
	if *soakTenants < 2*soakLargeTenants || *soakRate < 1 {
		t.Fatalf("-soak.tenants must be at least %d, and -soak.rate at least 1", 2*soakLargeTenants)
	}
	cluster.NeedProgram(t, "redis-server")
	s := startSoak(t)
	s.createTenants()
	s.prepareExports()
	s.scheduleBackups()
	s.runCycles()
	s.checkLevels()
	s.checkAtRest()
	s.checkCounters()
	digests := s.checkCopies()
	s.checkStoredKeys()
	s.makeLastBackup()
	s.checkStatusAndStop()
	s.checkRestore(digests)
	s.logf("done")
}

// soak is the state of TestClusterSoak. Only the test's own goroutine changes it.
type soak struct {
	t       *testing.T
	seed    uint64
	began   time.Time
	cycles  int
	cycle   time.Duration
	results string // The directory that is kept after a failure.

	nodes  []*soakNode
	groups []*soakGroup // groups[i] has the id i+1.

	// Requests and commands all go to the metadata node that leads between events. A node that serves one keeps connections to the data
	// nodes afterwards, which would look like a leak in a follower.
	cli   *cluster.Process
	admin workload.Admin
	term  uint64 // The last Raft term that the test has seen, or 0 after a planned change of the leader.

	tenants []*soakTenant // The most popular first.
	backups soakBackups
	exports []*soakExport
	ledger  *soakLedger // Nil while no recorded load runs.
	windows []soakWindow
}

// soakNode is a process. The sampler reads only the fields that never change.
type soakNode struct {
	*cluster.Process
	id             string
	metrics, pprof string // Addresses.
}

type soakGroup struct {
	id       uint32
	active   []*soakNode // The first is the primary between events.
	standbys []*soakNode

	epoch   uint64 // The last one that the test has seen.
	epochAt time.Time
}

func (g *soakGroup) members() []*soakNode { return slices.Concat(g.active, g.standbys) }

func (g *soakGroup) arg() string { return strconv.Itoa(int(g.id)) }

func startSoak(t *testing.T) *soak {
	s := &soak{t: t, seed: seedtest.Seed(t), began: time.Now()}
	s.cycles = max(soakCyclesMin, 2*int(*soakFor/soakCycleUsual/2))
	s.cycle = *soakFor / time.Duration(s.cycles)
	results, err := os.MkdirTemp("", "atoll-soak-")
	cluster.Must(t, err)
	s.results = results
	s.logf("%d cycles of %v; the samples and profiles go to %s", s.cycles, s.cycle, s.results)

	flags := []string{
		"--block-cache", "8MiB", "--row-cache", "4MiB", "--write-buffer", "4MiB", "--log-segment", "2MiB", "--log-retain", "16MiB",
		"--auto-saves-every", "30s", "--auto-saves-kept", "2", "--flush-grace", "1m", "--backup-log-every", "10s",
		"--metrics-namespaces", "20", // With all of them, the scrapes would be a large part of the load.
	}
	prepare := func(p *cluster.Process) {
		n := &soakNode{Process: p, id: cluster.FlagValue(p.Args, "--node-id"), metrics: porttest.Addr(t), pprof: porttest.Addr(t)}
		p.Args = append(p.Args, "--metrics-addr", n.metrics, "--pprof-addr", n.pprof)
		if p.Kind == "meta" {
			p.Args = append(p.Args, "--delete-grace", "1m") // The source of a move drops its copy within the cycle.
		}
		s.nodes = append(s.nodes, n)
	}
	east := cluster.Start(t, cluster.Shape{Metas: 3, Groups: []int{3, 3}, Args: flags, Prepare: prepare})
	west := east.DeclareRegion("west", cluster.Shape{Metas: 1, Groups: []int{2, 1}, Args: flags, Prepare: prepare})
	t.Cleanup(s.keepResults)
	west.Start()
	west.WaitReady()

	s.cli = east.Metas[0]
	s.admin.Clients = []*adminapi.Client{s.cli.Admin()}
	for i, g := range east.Groups {
		s.groups = append(s.groups, &soakGroup{id: g.ID, active: s.nodesOf(g.Nodes), standbys: s.nodesOf(west.Groups[i])})
	}
	s.restoreRoles()
	return s
}

func (s *soak) otherGroup(g *soakGroup) *soakGroup { return s.groups[int(g.id)%len(s.groups)] }

func (s *soak) nodesOf(processes []*cluster.Process) (nodes []*soakNode) {
	for _, p := range processes {
		nodes = append(nodes, s.node(cluster.FlagValue(p.Args, "--node-id")))
	}
	return nodes
}

func (s *soak) node(id string) *soakNode {
	return s.nodes[slices.IndexFunc(s.nodes, func(n *soakNode) bool { return n.id == id })]
}

// logf prints the time of day in UTC, as the nodes' logs have it, and the time since the test's start.
func (s *soak) logf(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("%s %7v  %s", time.Now().UTC().Format(time.TimeOnly), time.Since(s.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// failf is like logf, and also fails the test.
func (s *soak) failf(format string, args ...any) {
	s.t.Helper()
	s.logf("FAILURE: "+format, args...)
	s.t.Fail()
}

// runCycles runs the applications and the sampler from the first cycle to the last.
func (s *soak) runCycles() {
	ctx, stop := context.WithCancel(s.t.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	apps := newSoakApps(s)
	background.Go(func() { apps.run(ctx) })
	sampler := newSoakSampler(s, apps)
	background.Go(func() { sampler.run(ctx) })

	for number := range s.cycles {
		if number == s.cycles/2 {
			s.saveProfiles("start")
		}
		s.runCycle(number)
		s.windows = append(s.windows, sampler.takeWindow())
		s.logf("after cycle %d of %d:\n%s", number+1, s.cycles, s.table(number))
		s.checkJobs(apps.takeOutcomes())
	}
	s.saveProfiles("end")
}

// runCycle gives each event an equal slot, and the checks the last one. An event that takes longer delays the following ones.
func (s *soak) runCycle(number int) {
	began := time.Now()
	events := soakEvents(number)
	slot := s.cycle / time.Duration(len(events)+1)
	ledger := s.startLedger(number)
	defer ledger.stop()
	s.ledger = ledger
	for i, event := range events {
		time.Sleep(time.Until(began.Add(time.Duration(i) * slot)))
		s.awaitSteady()
		ledger.checkEndpoints()
		start := time.Now()
		event.run(s)
		s.logf("%s: %v", event.name, time.Since(start).Round(100*time.Millisecond))
	}
	time.Sleep(time.Until(began.Add(s.cycle - slot)))
	ledger.checkEndpoints()
	ledger.awaitWrites()
	ledger.stop()
	s.ledger = nil
	s.restoreRoles()
	for _, export := range s.exports {
		s.finishExport(export)
	}
	s.checkLedgers(number+1 < s.cycles)
	s.removeLostWrites()
	s.checkBackups()
	s.logProblems()
	if late := time.Since(began) - s.cycle; late > 0 {
		s.logf("the cycle has ended %v late", late.Round(time.Second))
	}
	time.Sleep(time.Until(began.Add(s.cycle)))
}

// checkCounters requires that the jobs have caused the work that they are meant to cause.
func (s *soak) checkCounters() {
	primary, replica := s.groups[0].active[0], s.groups[0].active[1]
	for counter, n := range map[string]*soakNode{
		"atoll_namespace_evicted_keys_total": primary, "atoll_namespace_expired_keys_total": primary,
		"atoll_namespace_limited_total": primary, "atoll_namespace_quota_refusals_total": primary,
		"atoll_pebble_compactions_total": primary, "atoll_replication_compared_ranges_total": replica,
	} {
		metrics, err := n.scrape(s.t.Context())
		cluster.Must(s.t, err)
		if metrics[counter] == 0 {
			s.t.Errorf("%s is 0 on %s", counter, n.id)
		}
	}
}
