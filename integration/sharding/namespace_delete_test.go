package sharding

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// During the grace period no node serves a deleted namespace, and undeleting it brings its data back, also after a
// restart. A purge removes it from every node.
func TestUndeleteWithinGracePeriod(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t, "--delete-grace", "1h")
		d := s.StartDataNode()
		d.WaitReady()
		token := s.CreateNamespace("acme")
		made, err := s.Admin().Namespace(t.Context(), "acme")
		cluster.Must(t, err)
		cluster.OpenSession(t, s, token).Expect("SET k v", "OK")
		s.CLIPrints("PURGE AT", "ns", "delete", "acme", "--wait", "60s")
		for _, p := range []*cluster.Process{s, d} {
			cluster.OpenSession(t, p, "").Expect("AUTH "+token, "-WRONGPASS")
		}
		s.Kill()
		s.Restart()
		s.AwaitNodeID(d) // Otherwise commands warn that the node hasn't reported since the restart.
		cluster.AnswersWith(t, s.SingleConnection(s.CreateNamespace("acme")), "0", "DBSIZE")

		const secret = "a-secret-of-what-is-back"
		s.MustCLI("ns", "undelete", "acme", "--as", "back", "--secret", secret, "--wait", "60s")
		cluster.AnswersWith(t, s.SingleConnection(secret), "v", "GET", "k")
		cluster.AnswersWith(t, d.SingleConnection(secret), "v", "GET", "k")

		s.MustCLI("ns", "delete", "back", "--wait", "60s")
		s.MustCLI("ns", "purge", fmt.Sprint(made.ID))
		s.AwaitTombstones(0)
	})
}

// A namespace is deleted during its second reshard, so it has retired, active and pending shards. Once its tombstone is
// gone, no node has rows of any of them.
func TestDeleteDuringSplitFreesAllShards(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		first := cluster.StartGroup(t, 1, "--delete-grace", "1h")
		meta, admin := first.Meta, first.Meta.Admin()
		second := meta.AddGroup(t, 2, nil)
		second.AwaitInSync()
		fillLarge(first, "acme")
		untilSet(first.Nodes[0], first.CreateNamespace("neighbour"), "key", "value")
		meta.Reshard("acme", 2, second.ID)
		meta.AwaitOutput("acme", "ns", "reshard", "acme", "--shards", "6", "--rate", "64KiB", "--force", "--no-wait")
		status := func(ctx context.Context) (adminapi.Reshard, error) { return admin.ReshardStatus(ctx, "acme") }
		reshard := cluster.AwaitAccepted(meta, "copying more than the first batch of rows", status, func(r adminapi.Reshard) bool {
			return slices.ContainsFunc(r.Splits, func(m adminapi.Move) bool { return m.Progress != nil && m.Progress.BytesCopied > 64<<10 })
		})

		meta.MustCLI("ns", "delete", "acme", "--wait", "60s")
		meta.MustCLI("ns", "purge", fmt.Sprint(reshard.NamespaceID))
		meta.AwaitTombstones(0)
		for g, want := range map[*cluster.Group]int{first: 1, second: 0} {
			for _, node := range g.Nodes {
				node.Kill()
				if got := node.VerifyDataDir(); len(got.Findings) > 0 || got.Data.Namespaces != want {
					t.Errorf("a node of group %d should have rows of %d namespaces: %+v", g.ID, want, got)
				}
			}
		}
	})
}
