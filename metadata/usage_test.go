package metadata

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// hideNewQueries makes a node answer Reports as an earlier release does, while earlierRelease is set.
func (p *process) hideNewQueries(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if r, ok := request.(*atollpb.ReportsRequest); ok && p.earlierRelease.Load() {
		r.HistoryOf, r.Pressure, r.AtLimit = 0, nil, false
		r.Usage = nil
	}
	return handle(ctx, request)
}

// usageRig is a metadata cluster with a primary and a replica, and an API client of a follower.
type usageRig struct {
	t                *testing.T
	leader           *process
	primary, replica *dataNode
	client           *adminapi.Client
}

func newUsageRig(t *testing.T) *usageRig {
	patient := func(silence time.Duration) func(*Config) {
		return func(c *Config) { steady(silence)(c); c.TimeoutScale = 100 } // The data nodes stay live between their reports.
	}
	ps := newClusterWith(t, patient(steadyLease), patient(time.Hour))
	r := &usageRig{t: t, leader: ps[0], primary: newDataNode(t, "n1"), replica: newDataNode(t, "n2")}
	r.primary.joins(r.leader)
	r.replica.joins(r.leader)
	r.report(r.primary)
	r.report(r.replica)
	token, err := os.ReadFile(filepath.Join(r.leader.dir, "admin-token"))
	if err != nil {
		t.Fatal(err)
	}
	if r.client, err = adminapi.NewClient(ps[1].node.config.HTTPAddr, strings.TrimSpace(string(token)), hosttest.Connect); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.client.Close)
	return r
}

func (r *usageRig) propose(c raftfsm.Command) uint64 {
	r.t.Helper()
	result, err := r.leader.node.consensus.Propose(r.t.Context(), c, consensus.ProposeOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	return result.NamespaceID
}

// report sends a node's next report, which covers one second.
func (r *usageRig) report(d *dataNode, uses ...*atollpb.NamespaceUse) {
	r.t.Helper()
	d.report.NamespaceUses, d.report.ActivityMs, d.report.TimeMs = uses, 1000, max(d.report.TimeMs+1, time.Now().UnixMilli())
	d.reports(r.leader)
}

// order checks the order by pressure, or by q.Sort, with a leader of this release and with one of an earlier release.
func (r *usageRig) order(q adminapi.NamespaceQuery, want string) {
	r.t.Helper()
	q.Sort = cmp.Or(q.Sort, adminapi.SortPressure)
	for _, earlier := range []bool{true, false} {
		r.leader.earlierRelease.Store(earlier)
		page, err := r.client.NamespacePage(r.t.Context(), q)
		var names []string
		for _, n := range page.Namespaces {
			names = append(names, n.Name)
		}
		if got := strings.Join(names, " "); err != nil || got != want || page.Next != "" {
			r.t.Errorf("%+v, earlier release %t: got %q, next %q, %v; want %q", q, earlier, got, page.Next, err, want)
		}
	}
}

// atLimit checks the namespaces that the diagnosis names, with both kinds of leader.
func (r *usageRig) atLimit(want ...string) {
	r.t.Helper()
	for _, earlier := range []bool{true, false} {
		r.leader.earlierRelease.Store(earlier)
		d, err := r.client.Problems(r.t.Context())
		var got []string
		for _, p := range d.Problems {
			if name, ok := strings.CutPrefix(p.Subject, "namespace "); ok {
				got = append(got, name)
			}
		}
		if err != nil || !slices.Equal(got, want) {
			r.t.Errorf("earlier release %t: %v are at a limit, %v; want %v", earlier, got, err, want)
		}
	}
}

func TestNamespacesByPressure(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := newUsageRig(t)
		hardKeys := func(n uint64) []raftfsm.SetLimit { return []raftfsm.SetLimit{{Kind: raftfsm.LimitKeys, Hard: n}} }
		prod := []raftfsm.SetLabel{{Key: "env", Value: "prod"}}
		id := map[string]uint64{}
		for _, c := range []*raftfsm.CreateNamespace{
			{Name: "busy", Labels: prod}, {Name: "cache", Limits: hardKeys(100), Eviction: atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LRU},
			{Name: "Empty", Labels: prod}, {Name: "full", Limits: hardKeys(100)}, {Name: "half", Limits: hardKeys(100), Labels: prod},
			{Name: "large"}, {Name: "refused", Limits: hardKeys(100)}, {Name: "soft"},
		} {
			id[c.Name] = r.propose(c)
		}
		r.order(adminapi.NamespaceQuery{Limit: 3}, "Empty "+raftfsm.DefaultNamespace+" busy")
		r.atLimit()
		now := time.Now()
		r.report(r.primary,
			&atollpb.NamespaceUse{NamespaceId: id["cache"], Keys: 100, Bytes: 10}, &atollpb.NamespaceUse{NamespaceId: id["full"], Keys: 99},
			&atollpb.NamespaceUse{NamespaceId: id["half"], Keys: 50}, &atollpb.NamespaceUse{NamespaceId: id["soft"], OverSoft: []string{"keys"}},
			&atollpb.NamespaceUse{NamespaceId: id["large"], Bytes: 1000, Limited: 1, LimitedMs: now.Add(-6 * time.Minute).UnixMilli()})
		r.report(r.replica,
			&atollpb.NamespaceUse{NamespaceId: id["busy"], CommandsPerSecond: 5}, &atollpb.NamespaceUse{NamespaceId: id["half"], Keys: 100},
			&atollpb.NamespaceUse{NamespaceId: id["refused"], Limited: 1, LimitedMs: now.Add(time.Minute).UnixMilli()})
		r.order(adminapi.NamespaceQuery{}, "refused full soft half busy large cache Empty "+raftfsm.DefaultNamespace)
		r.order(adminapi.NamespaceQuery{Limit: 2}, "refused full")
		r.order(adminapi.NamespaceQuery{Labels: []string{"env=prod"}}, "half busy Empty")
		r.order(adminapi.NamespaceQuery{Labels: []string{"env=prod"}, Search: "Y"}, "busy Empty")
		r.order(adminapi.NamespaceQuery{Search: "zzz"}, "")
		r.atLimit("full", "refused")

		// Changes of the metadata count without a report.
		r.propose(&raftfsm.UpdateNamespace{ID: id["half"], Limits: hardKeys(50), Name: "tight"})
		r.propose(&raftfsm.DeleteNamespace{ID: id["refused"]})
		r.order(adminapi.NamespaceQuery{Limit: 3}, "tight full soft")
		r.atLimit("full", "tight")

		r.primary.report.UsesBegin = true // A restart voids the node's earlier reports.
		r.report(r.primary)
		r.order(adminapi.NamespaceQuery{Limit: 2}, "busy Empty")
		r.atLimit()
		if _, err := r.client.NamespacePage(t.Context(), adminapi.NamespaceQuery{Sort: adminapi.SortPressure, After: "a"}); err == nil || !strings.Contains(err.Error(), "after") {
			t.Errorf("a second page by pressure: %v", err)
		}
	})
}

func TestPastUsageCountsEachReportOnce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := newUsageRig(t)
		id := r.propose(&raftfsm.CreateNamespace{Name: "a"})
		use := func(keys, hits uint64) *atollpb.NamespaceUse {
			return &atollpb.NamespaceUse{NamespaceId: id, Keys: keys, Activity: &atollpb.NamespaceActivity{Commands: hits, Hits: hits, ExecutionNs: 2000 * hits}}
		}
		r.report(r.primary, use(3, 1))
		r.primary.reports(r.leader) // The same report arrives twice.
		r.report(r.primary, &atollpb.NamespaceUse{NamespaceId: id, Keys: 3})
		r.primary.report.UsesBegin = true
		r.report(r.primary, use(4, 10))
		r.primary.reports(r.leader)
		r.primary.report.UsesBegin = false
		r.report(r.replica, use(9, 100))
		var h adminapi.History
		r.leader.until("the points of all reports", func() bool {
			r.report(r.primary) // in case a new step has begun
			var err error
			h, err = r.client.UsageHistory(t.Context(), "a")
			return err != nil || len(h.Points) > 0
		})
		hits := uint64(0)
		for _, p := range h.Points {
			if hits += p.Hits; p.Hits > 0 && (p.LatencyUs != 2 || p.CommandsPerSecond == 0 || p.CommandsPerSecond > float64(p.Hits)) {
				t.Errorf("the point %+v", p)
			}
		}
		if hits != 111 || h.Points[len(h.Points)-1].Keys != 4 {
			t.Errorf("%d hits in %+v", hits, h.Points)
		}
		r.leader.earlierRelease.Store(true)
		if h, err := r.client.UsageHistory(t.Context(), "a"); err != nil || len(h.Points) != 0 {
			t.Errorf("from an earlier release: %+v, %v", h, err)
		}
	})
}

func TestNamespacesByLoad(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := newUsageRig(t)
		a, b, c := r.propose(&raftfsm.CreateNamespace{Name: "a"}), r.propose(&raftfsm.CreateNamespace{Name: "b"}), r.propose(&raftfsm.CreateNamespace{Name: "c"})
		heavy := &atollpb.NamespaceUse{NamespaceId: c, CommandsPerSecond: 2, ExecutionNsPerSecond: 600e6, LatencyMeanNs: 300e6, LatencyP99Ns: 400e6}
		r.primary.report.Load = &atollpb.NodeLoad{Processors: 2, Busiest: []*atollpb.NamespaceUse{heavy, {NamespaceId: 9999}}}
		r.report(r.primary, heavy,
			&atollpb.NamespaceUse{NamespaceId: a, CommandsPerSecond: 9000, ExecutionNsPerSecond: 9e6, LatencyMeanNs: 1000, LatencyP99Ns: 900e6, DiskReadBytesPerSecond: 5},
			&atollpb.NamespaceUse{NamespaceId: b, DiskReadBytesPerSecond: 3, LoggedBytesPerSecond: 1})
		r.report(r.replica,
			&atollpb.NamespaceUse{NamespaceId: b, DiskReadBytesPerSecond: 3},
			&atollpb.NamespaceUse{NamespaceId: c, ExecutionNsPerSecond: 200e6, LatencyMeanNs: 100e6, LatencyP99Ns: 100e6})
		for sort, want := range map[string]string{
			adminapi.SortPressure: "c a", adminapi.SortExecution: "c a", adminapi.SortDiskRead: "b a", adminapi.SortLogged: "b " + raftfsm.DefaultNamespace,
			adminapi.SortLatency: "c a", adminapi.SortP99: "a c",
		} {
			r.order(adminapi.NamespaceQuery{Sort: sort, Limit: 2}, want)
		}
		r.order(adminapi.NamespaceQuery{Sort: adminapi.SortExecution, Search: "b"}, "b")
		n, err := r.client.Namespace(t.Context(), "c")
		if want := (adminapi.Load{ExecutionMsPerSecond: 800, LatencyUs: 200_000, LatencyP99Us: 400_000}); err != nil || n.Usage.Load != want {
			t.Errorf("the load on both nodes is %+v, %v; want %+v", n.Usage, err, want)
		}
		node, err := r.client.Node(t.Context(), "n1")
		if err != nil || len(node.Report.Load.Busiest) != 1 || node.Report.Load.Busiest[0].Namespace != "c" || node.Report.Load.Busiest[0].ExecutionMsPerSecond != 600 {
			t.Errorf("the node's report is %+v, %v", node.Report, err)
		}
	})
}
