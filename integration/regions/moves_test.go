package regions

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
)

const moverKeys = 16

// movingRegions has two groups with one node in each region. The namespace "mover" starts in group 1, and all its keys have the same value.
type movingRegions struct {
	*cluster.Regions
	t          *testing.T
	east, west *cluster.Process // The metadata nodes.
	token      string
}

func startMovingRegions(t *testing.T) *movingRegions {
	shape := cluster.Shape{Groups: []int{1, 1}, Args: []string{"--backup-log-every", "1s"}}
	shape.Prepare = func(p *cluster.Process) {
		if p.Kind == "meta" {
			p.Args = append(p.Args, "--delete-grace", "1s")
		}
	}
	r := cluster.StartRegions(t, shape)
	c := &movingRegions{Regions: r, t: t, east: r.East.Metas[0], west: r.West.Metas[0], token: r.Groups[0].CreateNamespace("mover")}
	c.fill(c.East, "first")
	c.awaitValue(c.West.Groups[0][0], "first")
	return c
}

func (c *movingRegions) fill(in *cluster.Region, value string) {
	c.t.Helper()
	p := in.Groups[0][0]
	for key := range moverKeys {
		p.RetryUntil("taking writes", func(ctx context.Context) error {
			_, err := p.Do(ctx, c.token, "SET", key, value)
			return err
		})
	}
}

func (c *movingRegions) awaitValue(p *cluster.Process, want string) {
	c.t.Helper()
	for key := range moverKeys {
		p.RetryUntil("returning "+want, func(ctx context.Context) error {
			got, err := p.Do(ctx, c.token, "GET", key)
			if err == nil && got != want {
				return fmt.Errorf("key %d is %v", key, got)
			}
			return err
		})
	}
}

// requireValue checks the first value that a node returns for each key.
func (c *movingRegions) requireValue(p *cluster.Process, want string) {
	c.t.Helper()
	for key := range moverKeys {
		var got any
		p.RetryUntil("serving reads", func(ctx context.Context) (err error) {
			got, err = p.Do(ctx, c.token, "MGET", key)
			return err
		})
		if fmt.Sprint(got) != "["+want+"]" {
			c.t.Fatalf("key %d is %v, want %s", key, got, want)
		}
	}
}

// setStream changes the link that carries one group's log to the standby.
func (c *movingRegions) setStream(group int, manner machinetest.Manner) {
	cluster.SetLinks(c.East.Groups[group-1], c.West.Groups[group-1], manner)
}

// awaitOutput repeats a command until its output matches, whatever its exit code.
func (c *movingRegions) awaitOutput(p *cluster.Process, pattern string, args ...string) {
	c.t.Helper()
	p.RetryUntil("printing "+pattern, func(context.Context) error {
		stdout, stderr, _ := p.CLI(args...)
		if !regexp.MustCompile(pattern).MatchString(stdout + stderr) {
			return fmt.Errorf("%v printed %s%s", args, stdout, stderr)
		}
		return nil
	})
}

// passGrace lets the simulated time run until all stale copies are due, and the primaries have reported on theirs.
func (c *movingRegions) passGrace() { time.Sleep(5 * time.Second) }

func (c *movingRegions) move(to string) { c.east.MustCLI("ns", "move", "mover", "--to", to) }

// promoteWest returns the output of the promotion. East must be out of reach.
func (c *movingRegions) promoteWest() string {
	c.t.Helper()
	c.awaitOutput(c.west, "west-data-2", "region", "promote", "--dry-run")
	stdout, stderr, err := c.west.CLI("region", "promote", "--accept-loss")
	want := 0
	if strings.Contains(stderr, "a part of its split had not reached") {
		want = exitIncomplete
	}
	if cluster.ExitCode(err) != want {
		c.t.Fatalf("%v, want the exit code %d: %s%s", err, want, stdout, stderr)
	}
	return stdout + stderr
}

// succeed runs a command that may print notes, and returns all of its output.
func (c *movingRegions) succeed(p *cluster.Process, args ...string) string {
	c.t.Helper()
	stdout, stderr, err := p.CLI(args...)
	if err != nil {
		c.t.Fatalf("%v: %s%s", err, stdout, stderr)
	}
	return stdout + stderr
}

func (c *movingRegions) requireNoCopyProblems(meta *cluster.Process) {
	c.t.Helper()
	c.passGrace()
	stdout, stderr, _ := meta.CLI("status", "--output", "json")
	if stdout == "" || regexp.MustCompile("stray_copy|namespace_refused|namespace_conflict|standby_lacks_shard").MatchString(stdout) {
		c.t.Errorf("the status is %s%s", stdout, stderr)
	}
}

const droppedCopyLog = "dropped a stale copy"

func TestSourceKeepsItsCopyForTheStandby(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startMovingRegions(t)
		c.setStream(2, machinetest.Hangs)
		c.move("2")
		c.east.MustCLI("ns", "move", "mover", "--to", "1", "--no-wait")
		c.passGrace()
		c.awaitOutput(c.east, "is waiting until every standby region", "ns", "moves", "--output", "json")
		if strings.Contains(c.East.Groups[0][0].Log(), droppedCopyLog) {
			t.Fatal("the source has dropped its copy")
		}
		c.setStream(2, machinetest.Works)
		c.East.Groups[1][0].WaitLog(droppedCopyLog)

		c.setStream(1, machinetest.Hangs)
		c.setStream(2, machinetest.Hangs)
		c.move("2")
		c.east.MustCLI("ns", "move", "mover", "--to", "1", "--force")
		c.awaitOutput(c.east, "standby_lacks_shard", "status", "--output", "json")
		c.Heal()
		c.fill(c.East, "second")
		c.awaitValue(c.West.Groups[0][0], "second")
		c.requireNoCopyProblems(c.east)
	})
}

func TestPromotionWithOneGroupBehind(t *testing.T) {
	t.Parallel()
	move := func(c *movingRegions) { c.move("2") }
	moveAndReturn := func(c *movingRegions) {
		c.move("2")
		c.fill(c.East, "between")
		c.move("1")
	}
	beginMove := func(c *movingRegions) {
		_, err := c.East.Groups[0][0].Do(c.t.Context(), c.token, "SET", "ballast", strings.Repeat("v", 2<<20))
		cluster.Must(c.t, err)
		c.east.MustCLI("ns", "move", "mover", "--to", "2", "--rate", "64KiB", "--no-wait")
	}
	split := func(c *movingRegions) { c.east.Reshard("mover", 2, 1, 2) }
	splitAway := func(c *movingRegions) { c.east.Reshard("mover", 2, 2) }
	for name, test := range map[string]struct {
		behind       int
		change       func(*movingRegions)
		want, report string
	}{
		"open move":           {1, beginMove, "first", "stays in group 1"},
		"no arrival":          {2, move, "second", "returns to group 1"},
		"no seal and no drop": {1, move, "third", ""},
		"no return":           {1, moveAndReturn, "between", "returns to group 2"},
		"no remote child":     {2, split, "second", "returns to one shard in group 1"},
		"no local child":      {1, split, "first", "returns to one shard in group 1"},
		"parent without seal": {1, splitAway, "third", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulation.Run(t, func(t *testing.T) {
				c := startMovingRegions(t)
				c.setStream(test.behind, machinetest.Hangs)
				c.fill(c.East, "second")
				test.change(c)
				c.fill(c.East, "third")
				output := c.loseEast()
				t.Log(output)
				if !strings.Contains(output, test.report) || strings.Contains(output, "mover") != (test.report != "") {
					t.Errorf("the promotion doesn't report %q", test.report)
				}
				for _, p := range c.West.Data() {
					c.requireValue(p, test.want)
				}
				c.fill(c.West, "promoted")
				c.requireNoCopyProblems(c.west)
				c.west.Reshard("mover", 4, 1, 2)

				c.Heal()
				c.East.Start()
				for _, p := range c.East.Data() {
					c.awaitValue(p, "promoted")
				}
			})
		})
	}
}

// The active region has purged a namespace, and the standby's log has the rows but not the purge.
func TestPromotionRepeatsPurge(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startMovingRegions(t)
		c.setStream(1, machinetest.Hangs)
		c.east.MustCLI("ns", "delete", "mover")
		c.East.Groups[0][0].WaitLog("purged a deleted namespace")
		c.passGrace()
		c.Cut()
		c.promoteWest()
		c.West.Groups[0][0].WaitLog("purged a deleted namespace")
	})
}

// exitIncomplete is the exit code of a command that has taken effect, and has reported a loss.
const exitIncomplete = 5
