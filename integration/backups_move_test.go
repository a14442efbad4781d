package integration

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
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
	c := startBackedUpGroups(t)
	c.meta.MustCLI("backup", "run")
	before := c.archived()
	c.set(c.nodes[0], "mover", "before the move")
	inFirst := cluster.MomentBetween().Format(time.RFC3339Nano)
	c.meta.MustCLI("ns", "move", "mover", "--to", "2")
	c.serves(c.nodes[1], "mover", "before the move")
	c.set(c.nodes[1], "mover", "after the move")
	inSecond := cluster.MomentBetween().Format(time.RFC3339Nano)
	c.set(c.nodes[1], "mover", "last")
	after := c.archived()

	c.copies(1, "before the move", "ns", "restore", "mover", "--at", inFirst, "--into", "then")
	c.copies(2, "after the move", "ns", "restore", "mover", "--at", inSecond, "--into", "since")
	c.meta.MustCLI("ns", "restore", "mover", "--at", inFirst)
	c.serves(c.nodes[1], "mover", "before the move")
	c.fails("mover was in group 1", "ns", "restore", "mover", "--at", inFirst, "--into", "wrong", "--group", "2")
	c.meta.MustCLI("ns", "restore", "mover", "--at", inSecond)
	c.serves(c.nodes[1], "mover", "after the move")
	for _, p := range append(c.nodes[:], c.meta) {
		p.Kill()
	}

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
}
