package scriptsync

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// newSyncer returns the Syncer of node "new", without workers.
func newSyncer(t *testing.T, group *atollpb.Group) *Syncer {
	views := tenanttest.OpenViews(t)
	tenanttest.Install(t, views, &atollpb.ViewFrame{
		Full: true, Last: true, Revision: 1, Groups: []*atollpb.Group{group},
		Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), FormatVersion: feature.ScriptCopies.Format()},
	})
	return New(Config{NodeID: "new", GroupID: func() uint32 { return 1 }, Views: views})
}

func TestCommandsWaitOnlyForLivePredecessor(t *testing.T) {
	for name, test := range map[string]struct {
		planned, waits bool
		before         *atollpb.GroupTerm
	}{
		"switchover":                       {planned: true, before: &atollpb.GroupTerm{Ended: true, Opened: true}, waits: true},
		"switchover whose view is skipped": {before: &atollpb.GroupTerm{Ended: true, Opened: true}, waits: true},
		"switchover without a record":      {planned: true, waits: true},
		"crash":                            {before: &atollpb.GroupTerm{Ended: true}},
		"silence":                          {before: &atollpb.GroupTerm{}},
		"silence during a switchover":      {planned: true, before: &atollpb.GroupTerm{}},
	} {
		t.Run(name, func(t *testing.T) {
			was := &atollpb.Group{Id: 1, Primary: "old", Epoch: 1}
			if test.planned {
				was.Promotion = &atollpb.Promotion{Target: "new"}
			}
			is := &atollpb.Group{Id: 1, Primary: "new", Epoch: 2}
			if test.before != nil {
				is.Record = &atollpb.GroupRecord{Before: test.before}
			}
			s := newSyncer(t, was)
			tenanttest.Install(t, s.cfg.Views, &atollpb.ViewFrame{Last: true, FromRevision: 1, Revision: 2, Groups: []*atollpb.Group{is}})
			if got := s.Pending(7); got != test.waits {
				t.Errorf("commands wait: %t", got)
			}
		})
	}
}

// The wait for one namespace's scripts must not grow with the number of other namespaces.
func TestAwaitedTransfersRunFirst(t *testing.T) {
	const namespaces, awaited = 1000, 500
	for name, await := range map[string]func(*testing.T, *Syncer){
		"by a command":   func(_ *testing.T, s *Syncer) { s.Pending(awaited) },
		"by a successor": func(t *testing.T, s *Syncer) { s.awaitSettled(t.Context(), awaited, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				s := newSyncer(t, &atollpb.Group{Id: 1})
				for id := uint64(1); id <= namespaces; id++ {
					s.Require(&atollpb.ScriptsVersion{Node: "old", NamespaceId: id, Created: 1, Changed: 1})
					s.enqueue(order{namespace: namespaces + id, node: "old", revision: 1})
				}
				await(t, s)
				if first := s.startNext().namespace; first != awaited {
					t.Errorf("namespace %d is first", first)
				}
				for range namespaces - 1 {
					if next := s.startNext().namespace; next > namespaces {
						t.Fatalf("namespace %d has no session, and comes before one that has", next)
					}
				}
			})
		})
	}
}

// A node that has lost the metadata service must not delay each namespace's transfer.
func TestStalledViewIsAwaitedOnce(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := newSyncer(t, &atollpb.Group{Id: 1})
		for revision := uint64(2); revision <= 3; revision++ {
			began := time.Now()
			for namespace := range uint64(100) {
				s.awaitSettled(t.Context(), namespace, revision)
			}
			if waited := time.Since(began); waited != settleTimeout {
				t.Errorf("the transfers have waited %v for revision %d", waited, revision)
			}
			tenanttest.Install(t, s.cfg.Views, &atollpb.ViewFrame{Last: true, FromRevision: revision - 1, Revision: revision})
		}
	})
}
