package diagnosis

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// twoGroups is a healthy cluster with a second group, whose primary is p2, and the namespace acme in group 1.
type twoGroups struct {
	*cluster
	p2   *control.Report
	acme uint64
}

func newTwoGroups(t *testing.T) twoGroups {
	c := newCluster(t)
	c.apply(&raftfsm.CreateGroup{ID: 2})
	c.apply(&raftfsm.RegisterNode{
		NodeID: "p2", Incarnation: "i1", RESPAddr: "h:30", ClusterAddr: "h:31", NewHistoryID: "h2", FormatVersion: rpc.FormatNewest, Boot: "b1", Group: 2,
	})
	c.apply(&raftfsm.CreateNamespace{Name: "acme", Durability: atollpb.Durability_DURABILITY_ASYNC})
	c.Groups[2] = &control.GroupState{}
	c.Reports = append(c.Reports, control.Report{Live: true, NodeReport: &atollpb.NodeReport{
		NodeId: "p2", Incarnation: "i1", State: atollpb.NodeState_NODE_STATE_SERVING, ViewRevision: 1000, TimeMs: c.Now.UnixMilli(), Health: &atollpb.DataHealth{},
	}})
	return twoGroups{c, &c.Reports[2], c.State.NamespaceByName("acme").Id}
}

func (c twoGroups) requestMove() {
	c.apply(&raftfsm.RequestMoves{Moves: []raftfsm.MoveOrder{{NamespaceID: c.acme, Target: 2}}, Force: true})
}

func (c twoGroups) failMove() {
	c.requestMove()
	c.apply(&raftfsm.AbortMove{MoveRef: raftfsm.MoveRefOf(c.State.Namespace(c.acme)), Final: true, Reason: "group 2 is full"})
}

// stray makes a primary report a copy of acme from an earlier lineage of the metadata.
func (c twoGroups) stray(r *control.Report, phase placement.Phase, move, sealedBy uint64) {
	r.StrayCopies = []*atollpb.CopyReport{{NamespaceId: c.acme, Phase: uint32(phase), Move: move, SealedBy: sealedBy, History: "old"}}
}

func TestFindMoveProblems(t *testing.T) {
	for _, tt := range []struct {
		name  string
		fault func(twoGroups)
		want  string // A pattern for the code, summary and action of all problems.
	}{
		{"a queued move", twoGroups.requestMove, ""},
		{"a failed move", twoGroups.failMove, "move_failed: has not moved to group 2: group 2 is full; .*atoll ns move acme --to 2 again.*"},
		{"a failed move that is repeated", func(c twoGroups) { c.failMove(); c.requestMove() }, ""},
		{"a failed move that is dismissed", func(c twoGroups) { c.failMove(); c.apply(&raftfsm.CancelMoves{NamespaceIDs: []uint64{c.acme}}) }, ""},
		{"a failed move of a deleted namespace", func(c twoGroups) { c.failMove(); c.apply(&raftfsm.DeleteNamespace{ID: c.acme, PurgeAtMs: 1 << 50}) }, ""},
		{
			"an incomplete stray copy", func(c twoGroups) { c.stray(c.p2, placement.Incoming, 3, 0) },
			`stray_copy: is in group 1, and the groups \[2\] keep .*; to discard those copies, run atoll ns assign acme --to 1`,
		},
		{
			"an unsealed copy beside the one that is served", func(c twoGroups) { c.stray(c.p2, placement.Complete, 3, 0) },
			`namespace_conflict: has copies in the groups \[1 2\].*move 3 ended.*atoll ns suspend acme.*atoll ns assign acme --to GROUP --force.*`,
		},
		{"a dropped copy that a failover has revived", func(c twoGroups) {
			c.stray(c.p2, placement.Complete, 3, 0)
			c.p2.StrayCopies[0].History = c.State.Cluster().GetMetadataHistoryId()
		}, `stray_copy: .*`},
		{"a refused copy, and a primary that has not checked its own", func(c twoGroups) {
			c.stray(c.n1, placement.Complete, 0, 3)
			c.p2.StrayCopiesPending = true
		}, `namespace_refused: .*the groups \[2\] have not reported.*`},
		{"an unsealed copy beside a refused one", func(c twoGroups) {
			c.stray(c.n1, placement.Complete, 2, 0)
			c.stray(c.p2, placement.Complete, 3, 0)
		}, `namespace_conflict: has copies in the groups \[1 2\].*`},
		{"a stray copy of a deleted namespace", func(c twoGroups) {
			c.stray(c.p2, placement.Complete, 3, 0)
			c.apply(&raftfsm.DeleteNamespace{ID: c.acme, PurgeAtMs: 1 << 50})
		}, ""},
		{"a sealed copy and its successor", func(c twoGroups) {
			c.stray(c.n1, placement.Complete, 0, 3)
			c.stray(c.p2, placement.Complete, 3, 0)
		}, "namespace_refused: .*group 2 has the newest complete copy; atoll ns assign acme --to 2"},
		{
			"no copy", func(c twoGroups) { c.stray(c.n1, placement.Dropped, 3, 0) },
			"namespace_refused: .*no group has a complete copy; .*atoll ns assign acme --to 1 --begin-empty",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newTwoGroups(t)
			tt.fault(c)
			var got strings.Builder
			for _, p := range Find(c.Input) {
				fmt.Fprintf(&got, "%s: %s; %s\n", p.Code, p.Summary, p.Action)
			}
			if !regexp.MustCompile("^" + tt.want + "\n?$").MatchString(got.String()) {
				t.Errorf("found %q, want %q", &got, tt.want)
			}
		})
	}
}
