package datanode

import (
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestPurgeIsReportedOnceCommitted(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	views := tenanttest.OpenViews(t)
	tenanttest.Install(t, views, &atollpb.ViewFrame{
		Full: true, Last: true, Revision: 4, Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "h"},
		Namespaces: []*atollpb.Namespace{{Id: 2, Name: "a", State: atollpb.NamespaceState_NAMESPACE_STATE_DELETED, DeletedRevision: 4, Shards: []*atollpb.Shard{{Id: 3}}}},
	})
	s := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
	must(s.Log().LeadWithReplicas()) // From now on the log waits for replicas.
	purge := func(id uint64) {
		must(s.PurgeNamespace(id, 4))
		for !slices.Contains(s.ReclaimedNamespaces(), id) {
			time.Sleep(time.Millisecond)
		}
	}
	var report purgeReport
	purge(2)
	s.Log().Commit(s.Applied().Index)
	if got := report.purgedNamespaceIDs(s, views.Current(), "n1/i1"); got != nil {
		t.Errorf("reported %v, although a shard is left", got)
	}
	purge(3)
	if got := report.purgedNamespaceIDs(s, views.Current(), "n1/i1"); got != nil {
		t.Errorf("reported %v, which no replica has", got)
	}
	s.Log().Commit(s.Applied().Index)
	if got := report.purgedNamespaceIDs(s, views.Current(), "n1/i1"); !slices.Equal(got, []uint64{2}) {
		t.Errorf("reported %v, want [2]", got)
	}
}
