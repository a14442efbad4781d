package metadata

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

// Any metadata node answers a primary's lease request by forwarding it to the leader. Without a quorum, no node grants
// a lease.
func TestLease(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ps := newCluster(t)
		n1 := newDataNode(t, "n1")
		n1.join.Boot, n1.join.ClusterAddr = "1", hosttest.Addr(t) // nothing listens there
		ps[0].until("format version 2", func() bool { return ps[0].node.consensus.State().Format() >= 2 })
		n1.joins(ps[1])
		var record grouprules.Record
		for _, p := range ps {
			p.until("the record", func() (ok bool) {
				record, ok = grouprules.RecordOf(p.node.consensus.State().Group(1))
				return ok
			})
		}
		ask := func(p *process, epoch uint64) (confirmed bool, err error) {
			r, err := p.metadata().Lease(t.Context(), &atollpb.LeaseRequest{ClusterId: n1.cluster, GroupId: 1, Primary: record.Primary.Proto(), Epoch: epoch, RecordRevision: record.Revision})
			return r.GetConfirmed(), err
		}
		for _, p := range ps {
			p.until("the lease", func() bool { confirmed, err := ask(p, record.Epoch); return confirmed && err == nil })
			p.until("an answer about another epoch", func() bool {
				confirmed, err := ask(p, record.Epoch+1)
				if confirmed {
					t.Error("another epoch is confirmed")
				}
				return err == nil
			})
		}
		ps[0].until("failover", func() bool { // a new leader enables failover only after a lease request
			_, err := ask(ps[0], record.Epoch)
			return err == nil && ps[0].group().Record.Failover == atollpb.Failover_FAILOVER_ON
		})

		leader := ps[0]
		for _, p := range ps {
			if _, ok := p.node.consensus.ReadyLeaderTerm(); ok {
				leader = p
			}
		}
		for _, p := range ps {
			if p != leader {
				p.kill()
			}
		}
		asked := time.Now()
		if confirmed, err := ask(leader, record.Epoch); confirmed || err == nil {
			t.Errorf("without a majority: %v after %v", confirmed, time.Since(asked))
		}
	})
}
