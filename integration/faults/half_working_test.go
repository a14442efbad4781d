package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
)

// longestWritePause runs during, while replicated writes go through a node. It returns the longest time without a success.
func (s *scenario) longestWritePause(via *node, during func()) (longest time.Duration) {
	var mu sync.Mutex
	last := time.Now()
	succeeded := func() {
		mu.Lock()
		defer mu.Unlock()
		longest = max(longest, time.Since(last))
		last = time.Now()
	}
	stop := inBackground(func(ctx context.Context) {
		var writes sync.WaitGroup
		defer writes.Wait()
		for retry.Sleep(ctx, briefTime) {
			writes.Go(func() {
				if _, err := s.do(via, workload.Replicated, "INCR", "pauses"); err == nil {
					succeeded()
				}
			})
		}
	})
	during()
	succeeded()
	stop()
	return longest
}

// TestWritesResume checks the times that guarantee P13 states, and that status names the node.
func TestWritesResume(t *testing.T) {
	for row, tt := range []struct {
		cells   pattern
		within  time.Duration
		problem string
		stays   bool // The primary must not change.
	}{
		{cells: "*,*primary,disk-write|fsync|disk-read,hangs,lasting", within: 25 * time.Second, problem: "disk_stalled"},
		{cells: "*,*primary,disk-write,slow,lasting", within: 25 * time.Second, problem: "disk_stalled"},
		{cells: "*,replica,to-*primary,slow,lasting", within: 6 * time.Second, problem: "replica_not_in_sync", stays: true},
		{cells: "*,replica,disk-write,slow|hangs,lasting", within: 6 * time.Second, problem: ".*", stays: true},
		{cells: "nodes,primary,to-metadata,fails|refuses|hangs,lasting", within: 15 * time.Second, problem: "node_down"},
		{cells: "nodes,primary,group-links|from-all,fails|refuses|hangs,lasting", within: 15 * time.Second, problem: ".*"},
		{cells: "nodes,primary,group-links,slow,lasting", within: 6 * time.Second, stays: true},
	} {
		for i, c := range tt.cells.filter(allCells()) {
			runScenario(t, c.String(), c.layout, i == 0 && row%3 == 0, func(s *scenario) {
				if c.layout == servers {
					cluster.Must(s.t, s.placeLeader(strings.Contains(c.String(), "leading-primary")))
				}
				random := newRandom(1)
				victim := s.nodesOf(c.role, 1, nil, random)[0]
				via := s.data[slices.IndexFunc(s.data, func(n *node) bool { return n != victim || tt.stays })]
				pause := s.longestWritePause(via, func() {
					end := time.Now().Add(lastingMax)
					if needsBulkWrites.matches(c) {
						defer inBackground(s.writeBulk)()
					}
					defer c.harm.inflict(&injection{bed: s.testbed, victim: victim, group: 1, random: random})()
					if tt.problem != "" {
						s.awaitProblem(fmt.Sprintf("%s node %s:", tt.problem, victim.id))
					}
					time.Sleep(time.Until(end))
					_, err := s.do(via, workload.Replicated, "INCR", "pauses")
					cluster.Must(s.t, err)
				})
				s.t.Logf("writes paused for %v", pause)
				if pause > tt.within {
					s.t.Errorf("writes paused for more than %v", tt.within)
				}
				if primary, _ := s.primaryAndLeader(1); tt.stays != (primary == s.data[0]) {
					s.t.Errorf("the primary was %s, and is %s", s.data[0].id, primary.id)
				}
				cluster.Must(s.t, s.awaitHealth())
			})
		}
	}
}

// TestStalledNodeStopsServing: a node that can't store a revocation must not keep its sessions.
func TestStalledNodeStopsServing(t *testing.T) {
	for i, name := range []string{"primary", "replica"} {
		runScenario(t, name, separateNodes, true, func(s *scenario) {
			victim := s.data[i]
			client, err := cluster.DialRaw(victim.RESPAddr)
			cluster.Must(s.t, err)
			defer client.Close()
			_, err = client.Do("AUTH", s.load.Tenants[workload.Async].Token)
			cluster.Must(s.t, err)
			victim.Computer.Disk.Writes.Set(machinetest.Hangs)
			s.longestWritePause(s.data[2], func() { time.Sleep(writeBound) })
			if reply, err := client.Do("PING"); err == nil {
				s.t.Errorf("the connection is still open, and answers %v", reply)
			}
			if answer, err := victim.Probe(s.t.Context(), "/readyz"); err != nil || answer == "ok" {
				s.t.Errorf("/readyz answers %q; error: %v", answer, err)
			}
			victim.Computer.Disk.Writes.Set(machinetest.Works)
			cluster.Must(s.t, s.awaitHealth())
		})
	}
}

// TestNoBetterPrimary has the faults that a failover would only make worse.
func TestNoBetterPrimary(t *testing.T) {
	for name, tt := range map[string]struct {
		parts       func(a, b, c *node) []*machinetest.Part
		problem     string
		repairPause time.Duration // Between the repairs of two parts.
	}{
		"shared-storage": {problem: "disk_stalled", parts: func(a, b, c *node) []*machinetest.Part {
			return []*machinetest.Part{&a.Computer.Disk.Writes, &b.Computer.Disk.Writes, &c.Computer.Disk.Writes}
		}},
		"both-replicas": {problem: "commits_stalled .*node .* and node", parts: func(_, b, c *node) []*machinetest.Part {
			return []*machinetest.Part{&b.Computer.Disk.Writes, &c.Computer.Disk.Writes}
		}},
		"no-links": {problem: "replicated_writes_refused", repairPause: time.Second, parts: func(a, b, c *node) []*machinetest.Part {
			return []*machinetest.Part{b.LinkTo(c.Process), c.LinkTo(b.Process), b.LinkTo(a.Process), c.LinkTo(a.Process)}
		}},
	} {
		runScenario(t, name, separateNodes, true, func(s *scenario) {
			s.requireCounter(s.data[0], 0)
			time.Sleep(leadIn)
			parts := tt.parts(s.data[0], s.data[1], s.data[2])
			for _, part := range parts {
				part.Set(machinetest.Hangs)
				time.Sleep(leadIn)
			}
			stop := inBackground(func(context.Context) { _, _ = s.do(s.data[0], workload.Replicated, "SET", "waits", 1) })
			s.awaitProblem(tt.problem)
			time.Sleep(writeBound)
			if got, err := s.do(s.data[0], workload.Durable, "GET", "counter"); got != "0" {
				s.t.Errorf("a cached read gives %q; error: %v", got, err)
			}
			for _, part := range parts {
				part.Set(machinetest.Works)
				time.Sleep(tt.repairPause)
			}
			stop()
			cluster.Must(s.t, s.awaitHealth())
			if primary, _ := s.primaryAndLeader(1); primary != s.data[0] {
				s.t.Errorf("%s has become the primary", primary.id)
			}
		})
	}
}
