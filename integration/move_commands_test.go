package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/sizetest"
)

func TestMoveCommands(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta, token := groups[0].Meta, fillLarge(groups[0], "acme")
		commandFails(meta, "group 7 was not found", "ns", "move", "acme", "--to", "7")
		commandFails(meta, "is not moving", "ns", "move", "acme", "--cancel")
		commandFails(meta, "is not moving", "ns", "move", "acme", "--rate", "1GiB")
		cliPrints(meta, `acme +1 +2 `, "ns", "move", "acme", "--to", "2", "--dry-run")
		cliPrints(meta, `^NAMESPACE[^\n]*\n$`, "ns", "moves", "--all")

		endsWith := startCLI(meta, "ns", "move", "acme", "--to", "2", "--rate", "64KiB")
		untilOutput(meta, `acme +1 +2 +running +1 +copying`, "ns", "moves")
		commandFails(meta, "already moving", "ns", "move", "acme", "--to", "2")
		cliPrints(meta, `acme +1 +2 +cancelled`, "ns", "move", "acme", "--cancel")
		endsWith(`^exit status 1.*cancelled`)

		endsWith = startCLI(meta, "ns", "move", "acme", "--to", "2", "--rate", "64KiB")
		untilOutput(meta, `acme +1 +2 +running +1 +copying`, "ns", "moves")
		meta.MustCLI("ns", "move", "acme", "--rate", "1GiB")
		raised := time.Now()
		endsWith(`^<nil>.*acme +1 +2 +done +1 `)
		if took := time.Since(raised); took > 5*time.Second {
			t.Errorf("at the higher rate, the move took another %v", took)
		}
		checkLarge(groups[1], token)
		commandFails(meta, "is in group 2, and is not moving", "ns", "move", "acme", "--cancel")
		commandFails(meta, "group 2 is serving it", "ns", "assign", "acme", "--to", "1", "--force")
		cliPrints(meta, `(?s)request-moves.*cancel-moves.*open-move.*set-move-rate.*switch-move`, "audit", "list")
	})
}

// lostMetadata is a cluster whose metadata is lost after a move, and restored from before it.
type lostMetadata struct {
	meta, source, target *cluster.Process
	token                string
}

func moveToSecondGroup(meta *cluster.Process) { moveAndWait(meta, "acme", 2) }

// loseMetadata lets relocate take acme from group 1 to group 2, changes its key from "old" to "new", and restores the metadata.
// The node of the group rolledBack, unless that is 0, also returns to its earlier state. With a grace period of 0, the source
// has dropped its copy by then.
func loseMetadata(t *testing.T, relocate func(meta *cluster.Process), rolledBack int, grace time.Duration) lostMetadata {
	first := cluster.StartGroup(t, 1, "--delete-grace", grace.String())
	groups := []*cluster.Group{first, first.Meta.AddGroup(t, 1, nil)}
	meta, token := first.Meta, first.CreateNamespace("acme")
	source, target := first.Primary(), groups[1].Primary()
	openSession(t, source, token).expect("SET key old", "OK")
	backup, disk := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "disk")
	if rolledBack != 0 {
		p := groups[rolledBack-1].Nodes[0]
		p.Stop()
		cluster.Must(t, os.CopyFS(disk, os.DirFS(p.Dir)))
		p.Restart()
	}
	meta.MustCLI("meta", "backup", backup)
	relocate(meta)
	untilValue(target, token, "key", "old")
	openSession(t, target, token).expect("SET key new", "OK")
	if grace == 0 {
		untilOutput(meta, "drop-stale-copy", "audit", "list")
	}
	floor := number(t, target, meta.AdminToken(), "view_revision") + 100
	source.Stop()
	target.Stop()
	meta.Kill()
	if rolledBack != 0 {
		dir := groups[rolledBack-1].Nodes[0].Dir
		cluster.Must(t, errors.Join(os.RemoveAll(dir), os.Rename(disk, dir)))
	}

	rebuilt := startFromMetadataBackup(t, "meta", backup, floor)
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
		untilProblem(c.meta, `namespace_conflict \(critical\) namespace acme: has copies in the groups \[1 2\]`)
		untilValue(c.source, c.token, "key", "old")
		commandFails(c.meta, "suspend it first", "ns", "assign", "acme", "--to", "2", "--force")
		c.meta.MustCLI("ns", "suspend", "acme")
		untilOutput(c.meta, "its copy", "ns", "assign", "acme", "--to", "2", "--force")
		c.meta.MustCLI("ns", "resume", "acme")
		untilValue(c.target, c.token, "key", "new")
		untilValue(c.source, c.token, "key", "new")
	})
}

func TestAssignBeginsEmpty(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := loseMetadata(t, moveToSecondGroup, 2, 0)
		untilProblem(c.meta, `namespace_refused \(critical\) namespace acme: .*no group has a complete copy(;|\n|$)`)
		commandFails(c.meta, "no group has a complete copy", "ns", "assign", "acme", "--to", "1", "--force")
		untilOutput(c.meta, "no complete copy", "ns", "assign", "acme", "--to", "1", "--begin-empty")
		untilSet(c.source, c.token, "other", "value")
		if keys, err := c.source.Do(t.Context(), c.token, "KEYS", "*"); err != nil || fmt.Sprint(keys) != "[other]" {
			t.Fatalf("the keys are %v, %v", keys, err)
		}
		moveToSecondGroup(c.meta)
		untilValue(c.target, c.token, "other", "value")
	})
}

// Metadata from before a move names the source as the owner. The source must refuse its stale copy, and the target must
// keep the current one, until the operator assigns the namespace.
func TestAssignAfterRestoredMetadata(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := loseMetadata(t, moveToSecondGroup, 0, time.Hour)
		untilProblem(c.meta, `namespace_refused \(critical\) namespace acme: .*group 2 has the newest complete copy`)
		commandFails(c.meta, "group 2 has a newer copy", "ns", "assign", "acme", "--to", "1")
		c.meta.MustCLI("ns", "assign", "acme", "--to", "2")
		untilValue(c.target, c.token, "key", "new")

		// The discarded copy is no obstacle to moving back.
		moveAndWait(c.meta, "acme", 1)
		untilValue(c.source, c.token, "key", "new")
	})
}
