package integration

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

const ballastKeys = 32

// startSlowMove adds ballast to the namespace "mover", and begins to move it to group 2 at the given rate.
func (c *backedUpGroups) startSlowMove(rate string) {
	for i := range ballastKeys {
		_, err := c.nodes[0].Do(c.t.Context(), c.tokens["mover"], "SET", i, strings.Repeat("v", 256<<10))
		cluster.Must(c.t, err)
	}
	untilOutput(c.meta, "mover", "ns", "move", "mover", "--to", "2", "--rate", rate, "--no-wait")
	c.nodes[0].WaitLog("sending a namespace")
}

// servesAllOfMover checks that a node has every key that the namespace had when its move began.
func (c *backedUpGroups) servesAllOfMover(p *cluster.Process) {
	c.t.Helper()
	c.serves(p, "mover", "mover")
	if n, err := p.Do(c.t.Context(), c.tokens["mover"], "DBSIZE"); n != int64(ballastKeys+1) {
		c.t.Errorf("it has %v keys: %v", n, err)
	}
}

// The target's backup has a part of the namespace, which the restored cluster must neither serve nor trip over.
func TestBackupWhileCopying(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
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
	place := c.archived()
	untilOutput(c.meta, `running +1 +copying`, "ns", "moves")
	for _, p := range append(c.nodes[:], c.meta) {
		p.Kill()
	}

	p := c.restoreFirstGroup(place)
	c.servesAllOfMover(p)
	node := p.StartDataNode("--group", "2", "--from", place)
	c.serves(node, "two", "two")
	c.servesAllOfMover(node)
	untilOutput(p, "mover", "ns", "move", "mover", "--to", "2", "--dry-run")
	p.MustCLI("ns", "move", "mover", "--to", "2")
	c.servesAllOfMover(node)
}

// Between the arrival and the switch both groups have the whole namespace, and neither save says which one went on to
// serve it. Each refuses the namespace until the operator assigns it.
func TestSavesBeforeTheSwitch(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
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
		untilOutput(p, "mover", "ns", "assign", "mover", "--to", "1")
		c.servesAllOfMover(p)
	}
}
