package datanode

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A namespace was created in group 1 at the time 10, and moved to group 2 at 20.
func TestPlannedMove(t *testing.T) {
	for _, tt := range []struct {
		name           string
		source, target int64 // The ends of the archives.
		listed         bool  // The source hasn't dropped its copy.
		want           uint32
	}{
		{"the target has the move", 15, 25, true, 2},
		{"the source keeps its copy", 90, 15, true, 1},
		{"the source has dropped its copy", 90, 15, false, 0},
		{"the source's archive ends before the drop", 15, 15, false, 1},
	} {
		p := &atollpb.Placement{Owner: 2, PlacedBy: 7, Past: []*atollpb.PastOwner{{Group: 1, UntilMs: 20}}}
		if tt.listed {
			p.Stale = []*atollpb.StaleCopy{{Group: 1, Move: 7}}
		}
		archives := map[uint32]backupjob.Archive{1: {Until: time.UnixMilli(tt.source)}, 2: {Until: time.UnixMilli(tt.target)}}
		if m, recent := plannedMove(&tenant.Namespace{CreatedMS: 10, Placement: p}, placement.RootShard(0, p), archives); !recent || m.ServedBy != tt.want {
			t.Errorf("%s: %+v (in the plan: %v), want group %d", tt.name, m, recent, tt.want)
		}
	}
}
