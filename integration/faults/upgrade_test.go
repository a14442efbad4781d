package faults

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// releasedSave is a save of the last release. A cluster that is restored from it under a hold keeps that release's format version.
const releasedSave = "../released/testdata/affa9b4e/save.tgz"

// holdUpgrade prepares a server of a cluster whose upgrade is held. The first one gets its directory from releasedSave.
func (b *testbed) holdUpgrade(n *node) {
	n.Env = []string{"ATOLL_UPGRADE_HOLD=true"}
	if n != b.nodes[0] {
		return
	}
	dir := b.t.TempDir()
	cluster.Must(b.t, cluster.Unpack(releasedSave, dir))
	args := n.Args
	n.Args = append(cluster.WithoutFlags(args, "--join", "--bootstrap-expect", "--cluster-secret"), "--from", filepath.Join(dir, "save"))
	n.Restart()
	admin := n.Admin()
	namespaces, err := admin.Namespaces(b.t.Context())
	cluster.Must(b.t, err)
	for _, namespace := range namespaces {
		if namespace.Name != "__namespace" { // Some of the others are at their limits, which status would report.
			_, err := admin.DeleteNamespace(b.t.Context(), namespace.Name)
			cluster.Must(b.t, err)
		}
	}
	_, err = admin.CreateToken(b.t.Context(), "__namespace", adminapi.CreateToken{Role: "admin", Secret: cluster.DeclaredAdminToken})
	cluster.Must(b.t, err)
	n.Stop()
	n.Args = args
}

func (r *episodeRun) finishUpgrade() error {
	r.bed.finishRequested = true
	err := r.bed.runCommand("upgrade", "finish")
	r.upgradeFinished = err == nil
	return err
}

// checkFormat requires that only the operator ends a hold, and that a finished upgrade stays finished.
func (r *episodeRun) checkFormat() {
	b := r.bed
	if !b.held {
		return
	}
	err := b.admin.Retry(agreementWait, func(ctx context.Context, client *adminapi.Client) error {
		c, err := client.Cluster(ctx)
		raised := c.FormatVersion == rpc.FormatNewest
		mayBeLost := slices.ContainsFunc(r.forced, func(loss forcedLoss) bool { return loss.survives == anyDurability })
		switch {
		case err != nil:
			return err
		case raised && !b.finishRequested:
			return fmt.Errorf("the format version was raised to %d during a hold", c.FormatVersion)
		case !raised && r.upgradeFinished && !mayBeLost:
			return fmt.Errorf("the upgrade was finished, and the format version is %d", c.FormatVersion)
		}
		return nil
	})
	if err != nil {
		b.findings.addf(metadata, "%v", err)
	}
}
