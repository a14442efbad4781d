package operations

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// pastUsageDelay is enough simulated time for a step of past usage to end, and to be copied and stored.
const pastUsageDelay = 35 * time.Second

// missOnce reads a key that doesn't exist.
func missOnce(p *cluster.Process, token string) {
	p.T.Helper()
	p.RetryUntil("reading", func(ctx context.Context) error { return p.Redis(token).MGet(ctx, "missing").Err() })
}

// awaitMisses waits until each period of the past usage of acme, a node and the cluster has a number of misses.
func awaitMisses(meta *cluster.Process, node string, want uint64) {
	meta.T.Helper()
	admin := meta.Admin()
	for subject, read := range map[string]func(context.Context, string) (adminapi.History, error){
		"the cluster": admin.ClusterHistory,
		"acme": func(ctx context.Context, p string) (adminapi.History, error) {
			return admin.NamespaceHistory(ctx, "acme", p)
		},
		node: func(ctx context.Context, p string) (adminapi.History, error) { return admin.NodeHistory(ctx, node, p) },
	} {
		for _, period := range []string{"1h", "24h", "7d", "30d"} {
			meta.RetryUntil("the past usage of "+subject+" for "+period, func(ctx context.Context) error {
				h, err := read(ctx, period)
				var misses uint64
				for _, p := range h.Points {
					misses += p.Misses
				}
				if err == nil && misses != want {
					err = fmt.Errorf("%d misses, want %d, in %+v", misses, want, h)
				}
				return err
			})
		}
	}
}

func TestPastUsageOutlastsLeaders(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := cluster.Start(t, cluster.Shape{Groups: []int{1}, Metas: 3})
		g := c.Groups[0]
		token := g.CreateNamespace("acme")
		missOnce(g.Nodes[0], token)
		time.Sleep(pastUsageDelay)
		info, err := g.Meta.Admin().Cluster(t.Context())
		cluster.Must(t, err)
		leader := slices.IndexFunc(c.Metas, func(p *cluster.Process) bool { return cluster.FlagValue(p.Args, "--node-id") == info.LeaderID })
		c.Metas[leader].Kill()
		survivors := slices.Delete(slices.Clone(c.Metas), leader, leader+1)
		awaitMisses(survivors[0], g.IDs[0], 1)

		time.Sleep(10 * time.Second) // The data node finds the new leader.
		missOnce(g.Nodes[0], token)
		time.Sleep(pastUsageDelay)
		for _, p := range survivors {
			p.CutPower()
		}
		down := time.Now()
		time.Sleep(time.Minute)
		c.StartAll()
		awaitMisses(c.Metas[leader], g.IDs[0], 2)
		h, err := g.Meta.Admin().UsageHistory(t.Context(), "acme")
		cluster.Must(t, err)
		for _, p := range h.Points {
			if p.At.After(down) && p.At.Sub(down) < 30*time.Second {
				t.Errorf("the outage has the point %+v", p)
			}
		}
	})
}

func TestPastUsageOnABadDisk(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.Start(t, cluster.Shape{Groups: []int{1}}).Groups[0]
		token := g.CreateNamespace("acme")
		tenant, err := cluster.NewAdminClient(g.Meta.HTTPAddr, token)
		cluster.Must(t, err)
		defer tenant.Close()
		checkWarning := func(want string) {
			t.Helper()
			g.Meta.WaitLog(want)
			if h, err := g.Meta.Admin().ClusterHistory(t.Context(), "1h"); len(h.Warnings) != 1 || !strings.Contains(h.Warnings[0], want) {
				t.Errorf("the warnings are %q, %v", h.Warnings, err)
			}
			if h, err := tenant.UsageHistory(t.Context(), "acme"); err != nil || len(h.Warnings) > 0 {
				t.Errorf("a tenant gets the warnings %q, %v", h.Warnings, err)
			}
		}
		g.Meta.Computer.Disk.SetFreeBytes(100 << 20)
		missOnce(g.Nodes[0], token)
		time.Sleep(pastUsageDelay)
		checkWarning("less than 128 MiB free")
		g.CreateNamespace("other")
		g.Meta.Computer.Disk.SetUsedPercent(10)

		missOnce(g.Nodes[0], token)
		time.Sleep(3 * time.Second) // It is reported, and the shutdown must store the step in progress.
		g.Meta.Stop()
		cluster.Must(t, os.WriteFile(filepath.Join(g.Meta.Dir, "meta", "usage-history", "marks"), []byte("garbage"), 0o600))
		g.Meta.Restart()
		awaitMisses(g.Meta, g.IDs[0], 2)
		checkWarning("marks: the file is damaged")
	})
}

func TestPastUsageMarks(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 3, 1)
		g, meta := groups[0], groups[0].Meta
		tokens := map[string]string{"stays": g.CreateNamespace("stays"), "leaves": g.CreateNamespace("leaves"), "apart": groups[1].CreateNamespace("apart")}
		meta.SwitchOverTo(g.IDs[(g.AwaitInSync()+1)%3])
		g.AwaitInSync()
		meta.MoveAndWait("leaves", 2, "--force")
		g.KillPrimary(g.AwaitInSync())
		meta.Reshard("apart", 2, 2)
		for name, want := range map[string]string{"stays": "[switchover failover]", "leaves": "[switchover move]", "apart": "[split]"} {
			tenant, err := cluster.NewAdminClient(meta.HTTPAddr, tokens[name])
			cluster.Must(t, err)
			h, err := tenant.NamespaceHistory(t.Context(), name, "30d")
			cluster.Must(t, err)
			tenant.Close()
			var kinds []string
			for _, mark := range h.Marks {
				kinds = append(kinds, mark.Kind)
				if mark != (adminapi.HistoryMark{At: mark.At, Kind: mark.Kind}) {
					t.Errorf("a tenant sees %+v", mark)
				}
			}
			if fmt.Sprint(kinds) != want {
				t.Errorf("%s has the marks %v, want %s", name, kinds, want)
			}
		}
		time.Sleep(2 * pastUsageDelay)
		h, err := meta.Admin().ClusterHistory(t.Context(), "1h")
		if err != nil || len(h.Marks) != 4 {
			t.Fatalf("the cluster has the marks %+v, %v", h.Marks, err)
		}
		if move := h.Marks[1]; move != (adminapi.HistoryMark{At: move.At, Kind: "move", Namespace: "leaves", Group: 1, ToGroup: 2}) {
			t.Errorf("the move is %+v", move)
		}
		last := h.Points[len(h.Points)-1]
		dead, err := meta.Admin().NodeHistory(t.Context(), h.Marks[2].FromNode, "1h")
		cluster.Must(t, err)
		if last.NodesDown != 1 || !dead.Points[len(dead.Points)-1].At.Before(last.At) {
			t.Errorf("with a dead node, the cluster has %+v, and the node %+v", last, dead.Points)
		}
	})
}
