package speed

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// testSpeedSizing measures the costs of a large cluster (see README.md) that need real processes: what a data node costs the metadata
// leader, and what a namespace and a change of the metadata cost a node.
func testSpeedSizing(t *testing.T) {
	t.Run("idle", testSpeedIdleNodes)
	t.Run("heap", testSpeedNamespaceHeap)
}

// testSpeedIdleNodes measures the metadata leader's work for the heartbeats, leases and reports of two groups of three.
func testSpeedIdleNodes(t *testing.T) {
	const nodes = 6
	groups := cluster.StartGroups(t, nodes/2, nodes/2)
	for _, g := range groups {
		g.AwaitInSync()
	}
	pid := groups[0].Meta.PID()
	read := func() (time.Duration, int64) {
		return processorTime(t, pid), kernelCount(t, strconv.Itoa(pid), "io", "rchar:") + kernelCount(t, strconv.Itoa(pid), "io", "wchar:")
	}
	usedBefore, bytesBefore := read()
	began := time.Now()
	time.Sleep(10 * *speedRun)
	used, bytes := read()
	nodeSeconds := nodes * time.Since(began).Seconds()
	fmt.Fprintf(table(t, "the leader's work a second\tprocessor, us\tbytes read and written"), "for each idle data node\t%.0f\t%.0f\n",
		microseconds(used-usedBefore)/nodeSeconds, float64(bytes-bytesBefore)/nodeSeconds)
}

// testSpeedNamespaceHeap creates namespaces in a cluster of two groups, writes to each, and then changes one many times.
func testSpeedNamespaceHeap(t *testing.T) {
	const changes = 200
	profiles, count := porttest.Addrs(t, 3), *speedNamespaces
	meta := cluster.NewProcess(t, "meta", "--pprof-addr", profiles[0])
	meta.Restart()
	owner, admin := (&cluster.Group{T: t, Meta: meta}).Join("--pprof-addr", profiles[1]), meta.Admin()
	second, before := meta.AddGroup(t, 0, nil), [3]int64{liveHeap(t, profiles[0]), liveHeap(t, profiles[1])}
	other := second.Join("--pprof-addr", profiles[2])
	before[2] = liveHeap(t, profiles[2])
	meta.MustCLI("group", "drain", "2") // All namespaces go to group 1. ATOLL_PROGRAM may be a release without "evacuate".

	createTenants(t, admin, 64, 1, count)
	meta.CreateNamespace("last") // It returns once both data nodes know all namespaces.
	for i := 1; i <= count; i++ {
		conn := dialTenant(t, owner, fmt.Sprintf("the-secret-of-%08d", i))
		expectReply(t, conn, "SET", "k", "v")
		conn.Close()
	}
	nodes := []*cluster.Process{meta, owner, other}
	var heap [3]int64
	var used [3]time.Duration
	for i, p := range nodes {
		heap[i], used[i] = liveHeap(t, profiles[i])-before[i], processorTime(t, p.PID())
	}
	for i := range changes {
		_, err := admin.CreateToken(t.Context(), "last", adminapi.CreateToken{Label: strconv.Itoa(i)}, adminapi.WaitApplied(cluster.ReadyWait))
		cluster.Must(t, err)
	}
	w := table(t, fmt.Sprintf("%d namespaces\theap bytes for each\tprocessor for a change of the metadata, us", count))
	for i, name := range []string{"metadata node", "data node that owns them, after a write to each", "data node of another group"} {
		fmt.Fprintf(w, "%s\t%d\t%.0f\n", name, heap[i]/int64(count), microseconds(processorTime(t, nodes[i].PID())-used[i])/changes)
	}
}

// liveHeap returns the bytes on a process's heap after a garbage collection. addr is its pprof-addr.
func liveHeap(t *testing.T, addr string) (n int64) {
	text, err := cluster.HTTPGet(t.Context(), "http://"+addr+"/debug/pprof/heap?gc=1&debug=1")
	cluster.Must(t, err)
	_, rest, _ := strings.Cut(text, "# HeapAlloc = ")
	_, err = fmt.Sscan(rest, &n)
	cluster.Must(t, err)
	return n
}
