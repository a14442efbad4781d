package regions

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// One child has arrived, so its writes are in the log that both regions share. Only the old region has those of the other.
func TestWritesOfAnUndoneSplitAreKept(t *testing.T) {
	t.Parallel()
	for behind, arrived := range map[int]int{1: 2, 2: 1} {
		t.Run(fmt.Sprint("group ", behind, " behind"), func(t *testing.T) {
			t.Parallel()
			simulation.Run(t, func(t *testing.T) {
				c := startMovingRegions(t)
				c.setStream(behind, machinetest.Hangs)
				c.east.Reshard("mover", 2, 1, 2)
				c.fill(c.East, "undone")
				c.loseEast()
				c.requireValue(c.West.Groups[0][0], "first")
				c.awaitOutput(c.west, "mover", "lost", "list")
				c.West.Groups[arrived-1][0].WaitLog(droppedCopyLog)
				c.requireNoCopyProblems(c.west)

				c.Heal()
				c.East.Start()
				returned := c.East.Groups[behind-1][0]
				for _, holder := range []*cluster.Process{c.West.Groups[arrived-1][0], returned} {
					id := cluster.FlagValue(holder.Args, "--node-id")
					c.awaitOutput(c.west, "mover", "lost", "show", id)
					c.awaitOutput(c.west, "may have changed", "lost", "restore", id, "--namespace", "mover")
					overwrite := lostRestoreOf(holder) + " --namespace mover --overwrite"
					if holder == returned { // Its child arrived after the fork, so it keeps a save too.
						c.west.RequireExit(overwrite, 5, "only in a save")
					} else {
						c.west.RequireExit(overwrite, 0, "keys were restored")
					}
				}
				c.requireValue(c.West.Groups[0][0], "undone")
			})
		})
	}
}

// The promoted region has the staged rows of one shard, and nothing of the other.
func TestPromotionAmidRestore(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startMovingRegions(t)
		c.east.Reshard("mover", 2, 1, 2)
		c.scheduleBackups()
		restore := []string{"ns", "restore", "mover", "--at", c.fillAndNoteTime(c.East, "wanted")}
		c.fill(c.East, "mistake")
		c.awaitArchives(c.east)

		// Group 1 stages its rows, and then waits for group 2. The command polls the region that survives.
		cluster.SetLinks(c.East.Groups[0], c.East.Groups[1], machinetest.Hangs)
		result := make(chan error, 1)
		go func() {
			_, stderr, err := c.west.CLI(restore...)
			t.Log(stderr)
			result <- err
		}()
		c.East.Groups[0][0].WaitLog("restore began")
		c.loseEast()
		if err := <-result; err == nil {
			t.Error("the interrupted restore has succeeded")
		}
		c.requireValue(c.West.Groups[0][0], "mistake")
		c.fill(c.West, "promoted")
		c.succeed(c.west, restore...)
		c.requireValue(c.West.Groups[0][0], "wanted")
	})
}

// The promoted region has the first copy of an import, but not its last batches.
func TestPromotionAmidImport(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startMovingRegions(t)
		standby := c.West.Groups[0][0]
		source := cluster.StartServer(t)
		token := source.CreateNamespace("source")
		fillSource := func(value string) {
			for key := range moverKeys {
				_, err := source.Do(t.Context(), token, "SET", key, value)
				cluster.Must(t, err)
			}
		}
		command := []string{"import", "redis://:" + token + "@" + source.RESPAddr, "--into", "mover", "--resp-addr"}
		fillSource("copied")
		result := make(chan error, 1)
		go func() {
			_, stderr, err := c.west.CLI(slices.Concat(command, []string{c.East.Groups[0][0].RESPAddr, "--replace"})...)
			t.Log(stderr)
			result <- err
		}()
		c.awaitValue(standby, "copied")
		c.setStream(1, machinetest.Hangs)
		fillSource("followed")
		c.awaitValue(c.East.Groups[0][0], "followed")
		c.loseEast()
		if err := <-result; err == nil {
			t.Error("the interrupted import has succeeded")
		}

		c.requireValue(standby, "copied")
		if _, err := standby.Do(t.Context(), c.token, "SET", "k", "v"); !strings.Contains(fmt.Sprint(err), "import") {
			t.Errorf("a write during the unfinished import returns %v", err)
		}
		c.awaitOutput(c.west, "run the import again to resume it", "status")
		c.succeed(c.west, append(command, standby.RESPAddr, "--finish", "--verify")...)
		c.requireValue(standby, "followed")
		c.fill(c.West, "promoted")
	})
}

// loseEast lets the working streams catch up, kills the active region, and promotes the standby.
func (c *movingRegions) loseEast() (output string) {
	c.t.Helper()
	c.passGrace()
	c.Cut()
	c.East.Kill()
	return c.promoteWest()
}
