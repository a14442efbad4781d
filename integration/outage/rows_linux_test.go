package outage

import (
	"flag"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/sandbox"
	"github.com/atolldb/atoll/internal/testkit/programtest"
)

var (
	outages  = flag.Bool("outages", false, "run TestOutages, which asserts real times and needs an idle machine")
	trials   = flag.Int("trials", 3, "kills in each row that measures a write pause")
	keepLogs = flag.String("logs", "", "directory that gets a copy of the nodes' logs")
)

func TestMain(m *testing.M) { cluster.Main(m) }

type layout string

const (
	separateNodes  layout = "nodes"   // Three metadata nodes and three data nodes.
	servers        layout = "servers" // Three servers. A replica leads the metadata service.
	leadingPrimary layout = "leading" // Three servers. The primary leads the metadata service.
)

// row is a case that gets a new cluster in each of its layouts.
type row struct {
	name     string
	layouts  []layout
	run      func(*bed)
	volumes  bool     // Each data directory is on a file system that can be frozen.
	metaArgs []string // More flags for the metadata nodes.
	dataArgs []string // More flags for the data nodes.
}

func rows() []row {
	nodesOnly := []layout{separateNodes}
	both := []layout{separateNodes, servers}
	all := []layout{separateNodes, servers, leadingPrimary}
	return []row{
		{name: "older-primary-killed", layouts: both, run: oneOlderDisk(primaryFirst, killed)},
		{name: "older-primary-stopped", layouts: both, run: oneOlderDisk(primaryFirst, stoppedReplicasFirst)},
		{name: "older-primary-stopped-at-once", layouts: both, run: oneOlderDisk(primaryFirst, stoppedAtOnce)},
		{name: "older-replica-killed", layouts: both, run: oneOlderDisk(primaryLast, killed)},
		{name: "older-replica-stopped", layouts: both, run: oneOlderDisk(primaryLast, stoppedReplicasFirst)},
		{name: "older-replica-stopped-at-once", layouts: both, run: oneOlderDisk(primaryLast, stoppedAtOnce)},
		{name: "older-primary-and-replica", layouts: both, run: twoOlderDisks(primaryFirst)},
		{name: "older-replicas", layouts: both, run: twoOlderDisks(primaryLast)},
		{name: "return-primary-and-replica", layouts: both, run: twoReturn(primaryFirst)},
		{name: "return-replicas", layouts: both, run: twoReturn(primaryLast)},
		{name: "return-primary", layouts: both, run: oneReturns(primaryFirst)},
		{name: "return-replica", layouts: both, run: oneReturns(primaryLast)},

		{name: "lasting-frozen-primary", layouts: all, run: lasting(primaryFirst, frozenDisk, 25*time.Second), volumes: true},
		{name: "lasting-slow-replica", layouts: all, run: lasting(primaryLast, narrowLink, 6*time.Second)},
		// A leading primary needs no network to call the metadata service.
		{name: "lasting-no-calls-to-metadata", layouts: both, run: lasting(primaryFirst, noCallsToMetadata, 15*time.Second)},
		// A server has one port for Raft and for replication, so a firewall can't cut only the latter.
		{name: "lasting-cut-from-replicas", layouts: nodesOnly, run: lasting(primaryFirst, cutFromReplicas, 15*time.Second)},

		{name: "full-disks", layouts: both, run: fullDisks, volumes: true},

		{name: "reject-with-reset", layouts: all, run: rejectedPrimary("reject with tcp reset")},
		{name: "reject-with-icmp", layouts: both, run: rejectedPrimary("reject with icmp type port-unreachable")},
		{name: "pause-killed", layouts: all, run: writePause((*node).Kill)},
		{name: "pause-restarted", layouts: all, run: writePause((*node).killAndStart)},
		{name: "pause-failover-on-refusal", layouts: all, run: writePause((*node).Kill), metaArgs: []string{"--failover-on-refusal=true"}},
	}
}

func TestOutages(t *testing.T) {
	if !*outages {
		t.Skip("-outages runs it")
	}
	for _, r := range rows() {
		t.Run(r.name, r.test)
	}
}

func (r row) test(t *testing.T) {
	for _, tool := range []string{"ip", "tc", "nft"} {
		cluster.NeedProgram(t, tool)
	}
	if r.volumes {
		needVolumes(t)
	}
	for _, l := range r.layouts {
		t.Run(string(l), func(t *testing.T) {
			if sandbox.Enter(t, func() string { return programtest.Path(t) }) {
				b := newBed(t, r, l)
				defer b.copyLogs() // A cleanup could run after the files are removed.
				r.run(b)
			}
		})
	}
}
