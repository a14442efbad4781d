package regions

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
)

// drillBed is a cluster whose standby was promoted in isolation, has made backups, and is gone.
type drillBed struct {
	*movingRegions
	place  string
	before string // A time before the drill.
	cutOff string // A time between the cut and the promotion, at which the east had writes that the standby lacked.
}

func runAfterDrill(t *testing.T, name string, body func(*drillBed)) {
	t.Run(name, func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			c := &drillBed{movingRegions: startMovingRegions(t)}
			c.place = c.scheduleBackups()
			c.before = c.fillAndNoteTime(c.East, "before")
			c.awaitValue(c.West.Groups[0][0], "before")
			c.awaitArchives(c.east)
			c.Cut()
			time.Sleep(time.Second)
			c.cutOff = c.fillAndNoteTime(c.East, "cut off")
			c.promoteWest()
			c.fill(c.West, "drill")
			c.fill(c.East, "during")
			for _, p := range c.West.Data() {
				p.WaitLog("made a backup")
			}
			c.awaitArchives(c.west)
			c.West.Kill()
			for _, p := range c.West.All() {
				p.Wipe()
			}
			cluster.SetLinks(c.East.All(), c.West.All(), machinetest.Fails) // The link must not deliver what the drill has sent.
			c.Heal()
			body(c)
		})
	})
}

// followAdvice runs the command that status gives for the backups, and returns the new destination.
func (c *drillBed) followAdvice(meta *cluster.Process) (place string) {
	c.t.Helper()
	problems := meta.AwaitProblems(`backup_failing .*was promoted.*drill`)
	if strings.Contains(problems, "credentials") {
		c.t.Errorf("status blames the storage:\n%s", problems)
	}
	command := regexp.MustCompile(`backup_failing .*?run atoll ([^,;\n]+)`).FindStringSubmatch(problems)[1]
	meta.CommandFails("was promoted", "backup", "schedule", "--to", c.place)
	args := strings.Fields(command)
	c.succeed(meta, args...)
	c.awaitSuccess(meta, "backup", "run")
	return args[len(args)-1]
}

func TestBackupsAfterADrill(t *testing.T) {
	runAfterDrill(t, "advice", func(c *drillBed) {
		place := c.followAdvice(c.east)
		after := c.fillAndNoteTime(c.East, "after")
		c.fill(c.East, "last")
		c.awaitArchives(c.east)
		if problems := c.east.AwaitProblems(""); strings.Contains(problems, "backup_") {
			c.t.Errorf("the backups still have problems:\n%s", problems)
		}
		c.requireValue(cluster.StartServer(c.t, "--from", place), "last")
		c.requireValue(cluster.StartServer(c.t, "--from", place, "--from-at", after), "after")
		c.requireValue(cluster.StartServer(c.t, "--from", c.place, "--from-at", c.before), "before")
	})
	runAfterDrill(t, "former destination", func(c *drillBed) {
		fetch := func() string { return "backup fetch " + c.place + " " + c.t.TempDir() }
		c.east.RequireExit(fetch(), 0, "if that was a drill")
		cluster.StartServer(c.t, "--from", c.place).WaitLog("if that was a drill")
		dryRun := "backup restore --dry-run " + c.place
		c.east.RequireExit(dryRun, 0, "if that was a drill")

		place := c.followAdvice(c.east)
		c.east.RequireExit(fetch(), 5, place)
		c.east.RequireExit(fetch()+" --group 2", 5, place)
		c.east.RequireExit(fetch()+" --at "+c.before, 0, "if that was a drill")
		c.east.RequireExit(dryRun, 5, place)
		c.east.RequireExit(dryRun+" --accept-loss", 0, place)
		c.east.RequireExit(dryRun+" --at "+c.before, 0, "if that was a drill")
		refused := cluster.NewProcess(c.t, "server", "--from", c.place)
		refused.Start()
		refused.WaitFailure(place)
	})
	runAfterDrill(t, "before the promotion", func(c *drillBed) {
		fetch := func() string { return "backup fetch " + c.place + " " + c.t.TempDir() + " --at " + c.cutOff }
		place := c.followAdvice(c.east)
		c.east.RequireExit(fetch(), 5, place)
		c.east.RequireExit(fetch()+" --group 2", 5, place)
		c.east.RequireExit(fetch(), 5, "when that region was cut off")
		refused := cluster.NewProcess(c.t, "server", "--from", c.place, "--from-at", c.cutOff)
		refused.Start()
		refused.WaitFailure(place)
	})
	runAfterDrill(t, "standby removed", func(c *drillBed) {
		for _, id := range []string{"west-data-1", "west-data-2"} {
			c.awaitSuccess(c.east, "node", "remove", id)
		}
		c.awaitSuccess(c.east, "meta", "remove", "west-meta-1")
		c.followAdvice(c.east)
	})
	// Both promotions have the same revision, and so the same epochs.
	runAfterDrill(t, "real promotion", func(c *drillBed) {
		for _, p := range c.West.Data() { // A restore must need the backups.
			p.Args = append(p.Args, "--auto-saves-every", "0")
		}
		c.West.Start()
		c.West.WaitReady()
		c.awaitValue(c.West.Groups[0][0], "during")
		c.East.Kill()
		c.promoteWest()
		promoted := c.fillAndNoteTime(c.West, "promoted")
		c.fill(c.West, "last")
		c.west.AwaitProblems(`backup_failing .*was promoted`)
		c.west.CommandFails("was promoted", "ns", "restore", "mover", "--at", promoted)
		place := c.followAdvice(c.west)
		c.awaitArchives(c.west)
		c.requireValue(cluster.StartServer(c.t, "--from", place), "last")
	})
}
