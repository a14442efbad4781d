package control

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/usage/pastusage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// BenchmarkPastUsage measures all that the past usage costs a leader whose 10,000 namespaces each run commands and change their size
// in every second. An iteration is one step, with a change of the metadata, the files and the answers to two peers.
// Use -benchtime 150x for more than an hour.
func BenchmarkPastUsage(b *testing.B) {
	c, _ := sizingLeader(b)
	reports := busyReports(b, c)
	state, now := c.node.State(), time.Now().Truncate(pastusage.Step)
	group := state.Group(1)
	files := pastusage.NewFiles(c.config.Machine, b.TempDir(), c.log)
	for at := now.AddDate(0, 0, -30); at.Before(now); at = at.Add(5 * time.Minute) {
		c.archive.Merge(at, c.recorder.Record(at, nil))
	}
	files.Save(&c.archive.Archive)
	before := processorTime(b)
	for b.Loop() {
		_, err := c.node.Propose(b.Context(), &raftfsm.CreateNamespace{Name: newID()}, consensus.ProposeOptions{})
		must(b, err)
		state = c.node.State()
		for range pastusage.Step / time.Second {
			for _, r := range reports {
				c.pastUsage.AddReport(now, r, 0)
				for _, use := range r.NamespaceUses {
					use.Keys++
					c.addToPastUsage(state, group, r, use, now)
				}
			}
			now = now.Add(time.Second)
		}
		inventory := c.archive.Inventory()
		c.recordSteps(now, now)
		files.Save(&c.archive.Archive)
		for range 2 {
			if frames := c.archive.MissingFrom(inventory).Frames; len(frames[0].Points) != pastusage.BusiestMax+2 {
				b.Fatalf("a frame has %d points", len(frames[0].Points))
			}
		}
	}
	b.ReportMetric(100*float64(processorTime(b)-before)/float64(b.N)/float64(pastusage.Step), "%core")
}

func processorTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// busyReports creates a primary with 10,000 namespaces, and returns one second's reports.
func busyReports(b *testing.B, c *Controller) (reports []*atollpb.NodeReport) {
	_, err := c.node.Propose(b.Context(), &raftfsm.RegisterNode{
		NodeID: "n1", Incarnation: "i", Boot: newID(), NewHistoryID: newID(), RESPAddr: "n1.test:6379", ClusterAddr: "n1.test:7379", FormatVersion: rpc.FormatNewest,
	}, consensus.ProposeOptions{})
	must(b, err)
	var callers sync.WaitGroup
	for caller := range 100 {
		callers.Go(func() {
			for i := range 100 {
				if _, err := c.node.Propose(b.Context(), &raftfsm.CreateNamespace{Name: fmt.Sprintf("tenant-%d-%d", caller, i)}, consensus.ProposeOptions{}); err != nil {
					b.Error(err)
				}
			}
		})
	}
	callers.Wait()
	var uses []*atollpb.NamespaceUse
	for n := range c.node.State().Namespaces("") {
		uses = append(uses, &atollpb.NamespaceUse{NamespaceId: n.Id, Bytes: 1e8, Activity: &atollpb.NamespaceActivity{
			Commands: 100, ExecutionNs: 1e6 + n.Id, Hits: 80, Misses: 10, Latencies: map[uint32]uint64{15: 20, 16: 50, 17: 25, 18: 4, 24: 1},
		}})
	}
	for part := range slices.Chunk(uses, 1000) {
		reports = append(reports, &atollpb.NodeReport{NodeId: "n1", ActivityMs: 100, NamespaceUses: part})
	}
	return reports
}
