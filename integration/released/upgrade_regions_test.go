package released

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// TestUpgradeWithRegions begins with a release that has no regions. It names the first region together with the new program, and tries
// to add a standby before, during and after the upgrade.
func TestUpgradeWithRegions(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it builds the released program")
	}
	r := releaseOf(4)
	m := newMixed(t, r.build(t), r.format)
	meta := m.meta[0]
	upgrade := func(nodes []*cluster.Process) {
		for _, p := range nodes {
			p.Args = append(p.Args, "--region", "east")
			m.upgrade(p)
		}
	}

	meta.StartDataNode("--region", "west", "--node-id", "early").WaitFailure("atoll node remove early")
	meta.RetryUntil("removing the node", func(context.Context) error {
		_, _, err := meta.CLI("node", "remove", "early")
		return err
	})
	nonVoter := cluster.NewProcess(t, "meta", "--region", "west", "--join", meta.ClusterAddr)
	nonVoter.Start()
	nonVoter.WaitLog("format version 5")
	nonVoter.Kill()

	upgrade(slices.Concat(m.meta, m.data[1:]))
	standby := meta.StartDataNode("--region", "west")
	standby.WaitFailure("format version 5")
	for _, command := range []string{"region switch west", "region promote --accept-loss"} {
		if _, stderr, err := meta.CLI(strings.Fields(command)...); err == nil || !strings.Contains(stderr, "format version") {
			t.Errorf("atoll %s beside an older node: %v: %s", command, err, stderr)
		}
	}

	upgrade(m.data[:1])
	admin := meta.Admin()
	awaitRegions := func(count int) {
		meta.RetryUntil("listing the regions", func(ctx context.Context) error {
			list, err := admin.Regions(ctx)
			if err == nil && (list.Active != "east" || len(list.Regions) != count) {
				return fmt.Errorf("the regions are %+v", list)
			}
			return err
		})
	}
	awaitRegions(1)
	m.check()
	standby.Restart()
	awaitRegions(2)
}
