package regions

import (
	"context"
	"fmt"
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

func (c *movingRegions) scheduleBackups() (place string) {
	place = c.t.TempDir()
	c.east.MustCLI("backup", "schedule", "--to", place, "--every", "24h")
	c.east.MustCLI("backup", "run")
	return place
}

// awaitArchives waits until both groups have archived everything so far.
func (c *movingRegions) awaitArchives(meta *cluster.Process) {
	c.t.Helper()
	for range 2 { // An upload that ends after the first moment may have begun before it.
		now := time.Now()
		meta.RetryUntil("archiving the logs", func(ctx context.Context) error {
			all, err := meta.Admin().Backups(ctx)
			isBehind := func(s adminapi.BackupState) bool { return !s.LogAt.After(now) }
			if err == nil && (len(all.Groups) != 2 || slices.ContainsFunc(all.Groups, isBehind)) {
				err = fmt.Errorf("the groups are %+v", all.Groups)
			}
			return err
		})
	}
}

func (c *movingRegions) awaitSuccess(p *cluster.Process, args ...string) {
	c.t.Helper()
	p.RetryUntil("accepting "+strings.Join(args, " "), func(context.Context) error {
		if _, stderr, err := p.CLI(args...); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
}

// fillAndNoteTime returns a point in time at which the keys have the value.
func (c *movingRegions) fillAndNoteTime(in *cluster.Region, value string) string {
	c.fill(in, value)
	return cluster.MomentBetween().Format(time.RFC3339Nano)
}

func TestBackupsFollowASwitch(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startMovingRegions(t)
		place := c.scheduleBackups()
		c.succeed(c.east, "region", "switch", "west")
		c.west.MustCLI("backup", "run")
		c.West.Groups[0][0].WaitLog("made a backup")
		c.East.Kill()
		c.fill(c.West, "switched")
		c.awaitArchives(c.west)

		// The restored cluster has only the region of its first node.
		for _, flags := range [][]string{nil, {"--region", "east"}, {"--region", "north"}} {
			p := cluster.StartServer(t, append(flags, "--from", place)...)
			c.requireValue(p, "switched")
			node := p.StartDataNode("--group", "2", "--from", place)
			c.awaitSuccess(p, "ns", "move", "mover", "--to", "2", "--dry-run")
			p.MustCLI("ns", "move", "mover", "--to", "2")
			c.requireValue(node, "switched")
			if list := p.MustCLI("region", "list"); strings.Contains(list, "west") {
				t.Errorf("with %v, the regions are %s", flags, list)
			}
		}
	})
}

// Both regions run during a partition, and both reach the destination.
func TestBackupsAcrossAPromotion(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startMovingRegions(t)
		place := c.scheduleBackups()
		times := map[string]string{"before": c.fillAndNoteTime(c.East, "before")}
		c.awaitValue(c.West.Groups[0][0], "before")
		c.Cut()
		for range 5 { // The former region's log is the longer one.
			c.fill(c.East, "lost")
		}
		c.east.MustCLI("ns", "create", "lost", "--wait", "0s")
		c.east.MustCLI("backup", "run")
		c.promoteWest()
		times["promoted"] = c.fillAndNoteTime(c.West, "promoted")
		c.West.Groups[0][0].WaitLog("made a backup")
		c.fill(c.East, "lost later")
		c.awaitOutput(c.east, "another region of this cluster was promoted", "backup", "run")
		c.fill(c.West, "last")
		c.awaitArchives(c.west)

		c.requireValue(cluster.StartServer(t, "--from", place), "last")
		for _, value := range []string{"before", "promoted"} {
			p := cluster.StartServer(t, "--from", place, "--from-at", times[value])
			c.requireValue(p, value)
			if list := p.MustCLI("ns", "list"); strings.Contains(list, "lost") {
				t.Errorf("the restored cluster has the former region's metadata: %s", list)
			}
			c.west.MustCLI("ns", "restore", "mover", "--at", times[value])
			c.requireValue(c.West.Groups[0][0], value)
		}
	})
}

// All metadata nodes are lost, and so is the active region.
func TestMetadataRestoreInTheStandbyRegion(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startMovingRegions(t)
		file := filepath.Join(t.TempDir(), "metadata")
		c.east.MustCLI("meta", "backup", file)
		c.East.Kill()
		c.west.Kill()
		c.west.Wipe()
		restore := []string{
			"meta", "restore", file, "--floor", "100000", "--data-dir", c.west.Dir, "--node-id", "west-meta-1",
			"--cluster-addr", c.west.ClusterAddr, "--http-addr", c.west.HTTPAddr,
		}
		c.awaitOutput(c.west, "and east was active: give --region", restore...)
		c.succeed(c.west, append(restore, "--region", "west")...)
		c.west.Start()
		for _, group := range []string{"1", "2"} {
			c.awaitSuccess(c.west, "group", "set-primary", group, "west-data-"+group, "--accept-loss")
		}
		c.requireValue(c.West.Groups[0][0], "first")
		c.fill(c.West, "restored")
	})
}
