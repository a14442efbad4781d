package recovery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// mixed returns a destination with group 1's objects from one copy, and group 2's from another.
func (c *backedUpGroups) mixed(first, second string) string {
	dir := c.t.TempDir()
	cluster.Must(c.t, os.CopyFS(dir, os.DirFS(first)))
	cluster.Must(c.t, os.RemoveAll(filepath.Join(dir, "groups")))
	cluster.Must(c.t, os.CopyFS(filepath.Join(dir, "groups"), os.DirFS(filepath.Join(second, "groups"))))
	return dir
}

// Restores find the group that had a namespace at the time, also if it moved between the ends of the groups' archives.
func TestRestoreAcrossMove(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startBackedUpGroups(t)
		c.meta.MustCLI("backup", "run")
		before := c.archivedBy(2)
		c.set(c.nodes[0], "mover", "before the move")
		inFirst := restorePoint()
		c.meta.MustCLI("ns", "move", "mover", "--to", "2")
		c.serves(c.nodes[1], "mover", "before the move")
		c.set(c.nodes[1], "mover", "after the move")
		inSecond := restorePoint()
		c.set(c.nodes[1], "mover", "last")
		after := c.archivedBy(2)

		c.copies(1, "before the move", "ns", "restore", "mover", "--at", inFirst, "--into", "then")
		c.copies(2, "after the move", "ns", "restore", "mover", "--at", inSecond, "--into", "since")
		c.meta.MustCLI("ns", "restore", "mover", "--at", inFirst)
		c.serves(c.nodes[1], "mover", "before the move")
		c.meta.CommandFails("mover was in group 1", "ns", "restore", "mover", "--at", inFirst, "--into", "wrong", "--group", "2")
		c.meta.MustCLI("ns", "restore", "mover", "--at", inSecond)
		c.serves(c.nodes[1], "mover", "after the move")
		c.killAll()

		// Group 1's archive ends before the move, so it has an outdated copy that isn't sealed.
		place := c.mixed(before, after)
		p := c.restoreFirstGroup(place)
		c.refuses(p, "mover")
		c.serves(p.StartDataNode("--group", "2", "--from", place), "mover", "last")
		c.serves(p, "mover", "last")

		// Group 2's archive ends before the move, so only group 1's sealed copy is complete.
		place = c.mixed(after, before)
		p = c.restoreFirstGroup(place)
		node := p.StartDataNode("--group", "2", "--from", place)
		c.serves(node, "two", "two")
		c.serves(p, "mover", "before the move")
	})
}

const ballastKeys = 32

// startSlowMove adds ballast to the namespace "mover", and begins to move it to group 2 at the given rate.
func (c *backedUpGroups) startSlowMove(rate string) {
	for i := range ballastKeys {
		_, err := c.nodes[0].Do(c.t.Context(), c.tokens["mover"], "SET", i, strings.Repeat("v", 256<<10))
		cluster.Must(c.t, err)
	}
	c.meta.AwaitOutput("mover", "ns", "move", "mover", "--to", "2", "--rate", rate, "--no-wait")
	c.nodes[0].WaitLog("sending a namespace")
}

// servesAllOfMover checks that a node has every key that the namespace had when its move began.
func (c *backedUpGroups) servesAllOfMover(p *cluster.Process) {
	c.t.Helper()
	c.serves(p, "mover", "mover")
	p.RequireReplies(c.tokens["mover"], "DBSIZE", fmt.Sprint(ballastKeys+1))
}

// The target's backup has a part of the namespace, which the restored cluster must neither serve nor trip over.
func TestBackupWhileCopying(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startBackedUpGroups(t)
		c.startSlowMove("64KiB")
		c.meta.RetryUntil("copying", func(ctx context.Context) error {
			m, err := c.meta.Admin().MoveStatus(ctx, "mover")
			if err == nil && (m.Progress == nil || m.Progress.BytesCopied < 300<<10) {
				err = fmt.Errorf("the move is %+v", m)
			}
			return err
		})
		c.meta.MustCLI("backup", "run")
		place := c.archivedBy(2)
		c.meta.AwaitOutput(`running +1 +copying`, "ns", "moves")
		c.killAll()

		p := c.restoreFirstGroup(place)
		c.servesAllOfMover(p)
		node := p.StartDataNode("--group", "2", "--from", place)
		c.serves(node, "two", "two")
		c.servesAllOfMover(node)
		p.AwaitOutput("mover", "ns", "move", "mover", "--to", "2", "--dry-run")
		p.MustCLI("ns", "move", "mover", "--to", "2")
		c.servesAllOfMover(node)
	})
}

// Between the arrival and the switch both groups have the whole namespace, and neither save says which one went on to
// serve it. Each refuses the namespace until the operator assigns it.
func TestSavesBeforeTheSwitch(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startBackedUpGroups(t)
		c.startSlowMove("4MiB")
		c.meta.Signal(syscall.SIGSTOP)
		c.nodes[1].WaitLog("the copy of a namespace is complete")
		var saves []string
		for _, n := range c.nodes {
			saves = append(saves, t.TempDir())
			cluster.Must(t, os.CopyFS(saves[len(saves)-1], os.DirFS(cluster.Save(t, n))))
			n.Kill()
		}
		for _, save := range saves {
			p := cluster.StartServer(t, "--from", save)
			c.refuses(p, "mover")
			p.AwaitOutput("mover", "ns", "assign", "mover", "--to", "1")
			c.servesAllOfMover(p)
		}
	})
}
