package sharding

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestMoveCommands(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta, token := groups[0].Meta, fillLarge(groups[0], "acme")
		meta.CommandFails("group 7 was not found", "ns", "move", "acme", "--to", "7")
		meta.CommandFails("is not moving", "ns", "move", "acme", "--cancel")
		meta.CommandFails("is not moving", "ns", "move", "acme", "--rate", "1GiB")
		meta.CLIPrints(`acme +1 +2 `, "ns", "move", "acme", "--to", "2", "--dry-run")
		meta.CLIPrints(`^NAMESPACE[^\n]*\n$`, "ns", "moves", "--all")

		endsWith := startCLI(meta, "ns", "move", "acme", "--to", "2", "--rate", "64KiB")
		meta.AwaitOutput(`acme +1 +2 +running +1 +copying`, "ns", "moves")
		meta.CommandFails("already moving", "ns", "move", "acme", "--to", "2")
		meta.CLIPrints(`acme +1 +2 +cancelled`, "ns", "move", "acme", "--cancel")
		endsWith(`^exit status 1.*cancelled`)

		endsWith = startCLI(meta, "ns", "move", "acme", "--to", "2", "--rate", "64KiB")
		meta.AwaitOutput(`acme +1 +2 +running +1 +copying`, "ns", "moves")
		meta.MustCLI("ns", "move", "acme", "--rate", "1GiB")
		raised := time.Now()
		endsWith(`^<nil>.*acme +1 +2 +done +1 `)
		if took := time.Since(raised); took > 5*time.Second {
			t.Errorf("at the higher rate, the move took another %v", took)
		}
		checkLarge(groups[1], token)
		meta.CommandFails("is in group 2, and is not moving", "ns", "move", "acme", "--cancel")
		meta.CommandFails("group 2 is serving it", "ns", "assign", "acme", "--to", "1", "--force")
		meta.CLIPrints(`(?s)request-moves.*cancel-moves.*open-move.*set-move-rate.*switch-move`, "audit", "list")
	})
}

// lostMetadata is a cluster whose metadata is lost after a move, and restored from before it.
type lostMetadata struct {
	meta, source, target *cluster.Process
	token                string
}

func moveToSecondGroup(meta *cluster.Process) { meta.MoveAndWait("acme", 2) }

// loseMetadata lets relocate take acme from group 1 to group 2, changes its key from "old" to "new", and restores the metadata.
// The node of the group rolledBack, unless that is 0, also returns to its earlier state. With a grace period of 0, the source
// has dropped its copy by then.
func loseMetadata(t *testing.T, relocate func(meta *cluster.Process), rolledBack int, grace time.Duration) lostMetadata {
	first := cluster.StartGroup(t, 1, "--delete-grace", grace.String())
	groups := []*cluster.Group{first, first.Meta.AddGroup(t, 1, nil)}
	meta, token := first.Meta, first.CreateNamespace("acme")
	source, target := first.Primary(), groups[1].Primary()
	cluster.OpenSession(t, source, token).Expect("SET key old", "OK")
	backup, disk := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "disk")
	if rolledBack != 0 {
		p := groups[rolledBack-1].Nodes[0]
		p.Stop()
		cluster.Must(t, os.CopyFS(disk, os.DirFS(p.Dir)))
		p.Restart()
	}
	meta.MustCLI("meta", "backup", backup)
	relocate(meta)
	target.AwaitValue(token, "key", "old")
	cluster.OpenSession(t, target, token).Expect("SET key new", "OK")
	if grace == 0 {
		meta.AwaitOutput("drop-stale-copy", "audit", "list")
	}
	floor := cluster.InfoNumber(t, target, meta.AdminToken(), "view_revision") + 100
	source.Stop()
	target.Stop()
	meta.Kill()
	if rolledBack != 0 {
		dir := groups[rolledBack-1].Nodes[0].Dir
		cluster.Must(t, errors.Join(os.RemoveAll(dir), os.Rename(disk, dir)))
	}

	rebuilt := cluster.StartFromMetadataBackup(t, "meta", backup, floor)
	for _, p := range []*cluster.Process{source, target} {
		p.Args = []string{"--join", rebuilt.ClusterAddr}
		p.Start()
	}
	return lostMetadata{rebuilt, source, target, token}
}

// Without its seal the source serves its stale copy. That must be reported, and the operator can switch to the other.
func TestAssignAfterLostSeal(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := loseMetadata(t, moveToSecondGroup, 1, time.Hour)
		c.meta.AwaitStatusProblem(`namespace_conflict \(critical\) namespace acme: has copies in the groups \[1 2\]`)
		c.source.AwaitValue(c.token, "key", "old")
		c.meta.CommandFails("suspend it first", "ns", "assign", "acme", "--to", "2", "--force")
		c.meta.MustCLI("ns", "suspend", "acme")
		c.meta.AwaitOutput("its copy", "ns", "assign", "acme", "--to", "2", "--force")
		c.meta.MustCLI("ns", "resume", "acme")
		c.target.AwaitValue(c.token, "key", "new")
		c.source.AwaitValue(c.token, "key", "new")
	})
}

func TestAssignBeginsEmpty(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := loseMetadata(t, moveToSecondGroup, 2, 0)
		c.meta.AwaitStatusProblem(`namespace_refused \(critical\) namespace acme: .*no group has a complete copy(;|\n|$)`)
		c.meta.CommandFails("no group has a complete copy", "ns", "assign", "acme", "--to", "1", "--force")
		c.meta.AwaitOutput("no complete copy", "ns", "assign", "acme", "--to", "1", "--begin-empty")
		untilSet(c.source, c.token, "other", "value")
		if keys, err := c.source.Do(t.Context(), c.token, "KEYS", "*"); err != nil || fmt.Sprint(keys) != "[other]" {
			t.Fatalf("the keys are %v, %v", keys, err)
		}
		moveToSecondGroup(c.meta)
		c.target.AwaitValue(c.token, "other", "value")
	})
}

// Metadata from before a move names the source as the owner. The source must refuse its stale copy, and the target must
// keep the current one, until the operator assigns the namespace.
func TestAssignAfterRestoredMetadata(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := loseMetadata(t, moveToSecondGroup, 0, time.Hour)
		c.meta.AwaitStatusProblem(`namespace_refused \(critical\) namespace acme: .*group 2 has the newest complete copy`)
		c.meta.CommandFails("group 2 has a newer copy", "ns", "assign", "acme", "--to", "1")
		c.meta.MustCLI("ns", "assign", "acme", "--to", "2")
		c.target.AwaitValue(c.token, "key", "new")

		// The discarded copy is no obstacle to moving back.
		c.meta.MoveAndWait("acme", 1)
		c.source.AwaitValue(c.token, "key", "new")
	})
}
