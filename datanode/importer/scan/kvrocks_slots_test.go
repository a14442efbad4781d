package scan_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

type kvrocksCluster []*kvrockstest.Instance

// startKvrocksCluster starts three primaries. The first has the key b (slot 3300), the second has a (15495), and the third has no slots.
func startKvrocksCluster(t *testing.T) kvrocksCluster {
	c := kvrocksCluster(kvrockstest.StartCluster(t, 3))
	for i := range c {
		c.setSlots(i, 2, "0-8191", "8192-16383", "")
	}
	c[0].DoLines("", "SET b 1")
	c[1].DoLines("", "SET a 1")
	return c
}

// setSlots tells one node the slots of each primary.
func (c kvrocksCluster) setSlots(node, version int, slots ...string) {
	var layout strings.Builder
	for i, k := range c {
		fmt.Fprintf(&layout, "%040d %s master - %s\n", i, strings.Replace(k.Addr(), ":", " ", 1), slots[i])
	}
	c[node].Do("", []string{"CLUSTERX", "SETNODES", layout.String(), fmt.Sprint(version)})
}

// source returns an import through the first node, which calls afterCopy once between the first pass and the last.
func (c kvrocksCluster) source(t *testing.T, afterCopy func()) (*scan.Source, *restorer) {
	a, once := &importer.Address{Network: "tcp", Host: c[0].Addr()}, sync.OnceFunc(afterCopy)
	s, to := finishing(t, a.Dial)
	s.Primaries, s.OpenLog, s.Now = a.Primaries, kvrocks.OpenClusterLog, func() time.Time {
		if s.Copied.Load() {
			once()
		}
		return time.Now()
	}
	return s, to
}

// The first node's CLUSTER NODES shows none of these changes. Neither an import nor a comparison may succeed without the third node's keys.
func TestKvrocksSlotsOnUnlistedNode(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(kvrocksCluster){
		"migration":       func(c kvrocksCluster) { c[1].DoLines("", fmt.Sprintf("CLUSTERX MIGRATE 15495 %040d SYNC", 2)) },
		"missed failover": func(c kvrocksCluster) { c.setSlots(1, 3, "", "8192-16383", "0-8191") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startKvrocksCluster(t)
			during, _ := c.source(t, func() { change(c) })
			after, _ := c.source(t, func() {})
			for i, err := range []error{during.Run(t.Context()), after.Run(t.Context()), after.Compare(t.Context(), &scan.Comparison{})} {
				if !strings.Contains(fmt.Sprint(err), c[2].Addr()) {
					t.Errorf("run %d ends with %v", i, err)
				}
			}
		})
	}
}

// If two nodes redirect a slot to each other, its keys can't be read.
func TestKvrocksSlotsWithoutOwner(t *testing.T) {
	c := startKvrocksCluster(t)
	c.setSlots(0, 3, "0-99", "100-16383", "")
	s, _ := c.source(t, func() {})
	if err := s.Run(t.Context()); !strings.Contains(fmt.Sprint(err), "slots are migrating") {
		t.Errorf("the import ends with %v", err)
	}
}

// A slot that changes its owner without a migration leaves no record in either log.
func TestKvrocksSlotsReassigned(t *testing.T) {
	t.Parallel()
	c := startKvrocksCluster(t)
	s, to := c.source(t, func() {
		for i := range c {
			c.setSlots(i, 3, "0-99", "100-16383", "")
		}
	})
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	to.expect([][2]string{{"EXISTS a", ":1"}, {"EXISTS b", ":0"}})
}
