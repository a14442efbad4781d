package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// lostGroups is a cluster of three groups, of which group 2 had two nodes, after all of its machines were lost.
type lostGroups struct {
	*backedUpGroups
	third  string    // The id of group 3's node.
	before time.Time // A time before the last moves, at which the key of every namespace was "before".
	uneven string    // A copy of the destination in which only group 3's archive has those moves.
}

// loseGroups moves four namespaces just before the loss. Their names say which groups have a copy in uneven.
func loseGroups(t *testing.T) lostGroups {
	groups := cluster.StartGroups(t, 0, 0, 0)
	meta := groups[0].Meta
	c := lostGroups{backedUpGroups: &backedUpGroups{t: t, meta: meta, place: t.TempDir(), tokens: map[string]string{}}}
	for _, i := range []int{0, 1, 1, 2} {
		groups[i].Join("--backup-log-every", "1s")
	}
	c.third = groups[2].IDs[0]
	create := func(name string, group int) {
		c.tokens[name] = groups[group-1].CreateNamespace(name)
		c.set(groups[group-1].Primary(), name, "before")
	}
	move := func(name string, to int, value string) {
		meta.AwaitOutput(name, "ns", "move", name, "--to", fmt.Sprint(to), "--force")
		c.serves(groups[to-1].Primary(), name, "before")
		c.set(groups[to-1].Primary(), name, value)
	}
	create("stays", 3)
	create("both", 2)
	move("both", 1, "before")
	create("sealed", 3)
	create("unsealed", 1)
	meta.MustCLI("backup", "schedule", "--to", c.place, "--every", "24h")
	meta.MustCLI("backup", "run")
	c.before = cluster.MomentBetween()
	early := c.archivedBy(3)

	create("neither", 1)
	c.set(groups[2].Primary(), "stays", "after")
	for name, to := range map[string]int{"both": 3, "sealed": 2, "unsealed": 2, "neither": 2} {
		move(name, to, "after")
	}
	c.place, c.uneven = c.archivedBy(3), early
	for _, p := range slices.Concat(groups[0].Nodes, groups[1].Nodes, groups[2].Nodes, []*cluster.Process{meta}) {
		p.Kill()
	}
	folder := filepath.Join("groups", "3")
	cluster.Must(t, os.RemoveAll(filepath.Join(c.uneven, folder)))
	cluster.Must(t, os.CopyFS(filepath.Join(c.uneven, folder), os.DirFS(filepath.Join(c.place, folder))))
	return c
}

// checkPlan runs a dry run, and compares its exit code and the groups and moves that it prints.
func (c lostGroups) checkPlan(place string, code int, want string) {
	c.t.Helper()
	stdout, stderr, err := c.meta.CLI("backup", "restore", place, "--dry-run", "--output", "json")
	var plan struct {
		Groups []struct{ Group, Namespaces int }
		Moves  []struct {
			Namespace string
			ServedBy  int `json:"served_by"`
		}
	}
	got := cluster.ExitCode(err)
	if json.Unmarshal([]byte(stdout), &plan) != nil || got != code || fmt.Sprint(plan) != want {
		c.t.Errorf("the plan is %v with exit code %d, want %s and %d\n%s%s", plan, got, want, code, stdout, stderr)
	}
}

// One command and --from on each data node bring back a cluster whose groups' backups end at different times.
func TestLostClusterComesBack(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := loseGroups(t)
		c.checkPlan(c.place, 0, "{[{1 1} {2 3} {3 2}] []}")
		c.checkPlan(c.uneven, 5, "{[{1 1} {2 3} {3 2}] [{both 3} {neither 0} {sealed 3} {unsealed 1}]}")

		p := cluster.StartServer(t, "--from", c.uneven)
		// Group 1 has the only copy of "unsealed", and for all it knows the only one of "both".
		if text := p.AwaitProblems(`group 2: is waiting for its data(?s:.*)namespace both`); strings.Contains(text, "ns assign") {
			t.Errorf("while groups are missing, status advises\n%s", text)
		}
		if !strings.Contains(p.Log(), `msg="plan: start the group's data nodes with --from" group=3 nodes=`+c.third) {
			t.Error("the log has no plan")
		}
		var nodes []*cluster.Process
		for range 3 {
			nodes = append(nodes, p.StartDataNode("--from", c.uneven))
		}
		for name, want := range map[string]string{"stays": "after", "both": "after", "sealed": "before", "unsealed": "before"} {
			c.serves(p, name, want)
		}
		c.refuses(p, "neither")
		p.AwaitProblems(`^namespace_refused namespace neither: .*no group has a complete copy.*--to 2 --begin-empty$`)
		p.MustCLI("ns", "assign", "neither", "--to", "2", "--begin-empty")
		c.serves(p, "neither", "<nil>")
		p.MustCLI("ns", "move", "both", "--to", "1")
		c.serves(p, "both", "after")

		nodes = append(nodes, p.StartDataNode("--from", c.uneven)) // All groups have their sizes, so it goes to the first.
		nodes[3].WaitLog("joins empty")
		nodes[3].WaitReady()
		nodes[3].Stop()
		nodes[3].Restart()
		c.serves(nodes[3], "unsealed", "before")
		p.AwaitProblems(`^$`)
		list, err := p.Admin().Groups(t.Context())
		cluster.Must(t, err)
		if sizes := fmt.Sprint(len(list.Groups[0].Replicas), len(list.Groups[1].Replicas), len(list.Groups[2].Replicas)); sizes != "1 1 0" {
			t.Errorf("the groups have %s replicas", sizes)
		}
		for _, n := range append(nodes, p) {
			n.Kill()
		}

		// A node with its former id gets its former group, and the point in time that the cluster was restored to.
		p = cluster.StartServer(t, "--from", c.place, "--from-at", c.before.Format(time.RFC3339Nano))
		c.serves(p.StartDataNode("--from", c.place, "--node-id", c.third), "stays", "before")

		cluster.Must(t, os.RemoveAll(filepath.Join(c.place, "groups", "2")))
		c.checkPlan(c.place, 5, "{[{1 1} {2 3} {3 2}] [{neither 1} {sealed 3} {unsealed 1}]}")
	})
}

// A drained group is stopped and removed as the manual says, without a critical problem or a failed backup.
func TestStopDrainedGroup(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		metrics := porttest.Addr(t)
		s := cluster.StartServer(t, "--metrics-addr", metrics)
		second := s.AddGroup(t, 1, nil)
		second.CreateNamespace("acme")
		second.CreateNamespace("gone")
		s.MustCLI("ns", "delete", "gone")
		s.MustCLI("backup", "schedule", "--to", t.TempDir(), "--every", "24h")
		s.CommandNotes(`the deleted namespace "gone" blocks the removal`, "group", "evacuate", "2")
		if out := s.MustCLI("backup", "run", "--output", "json"); !strings.Contains(out, "other_groups") {
			t.Errorf("the drained group runs, and is not backed up: %s", out)
		}
		second.Nodes[0].Stop()
		for _, verb := range []string{"run", "show", "verify", "list"} {
			if _, stderr, err := s.CLI("backup", verb); err != nil || verb != "list" && !strings.Contains(stderr, "group 2 is left out") {
				t.Errorf("backup %s ends with %v, and says %q", verb, err, stderr)
			}
		}
		s.AwaitProblems(`^node_down .*group 2 is evacuated.*$`)
		s.RetryUntil("showing no metric that raises a critical alert", func(ctx context.Context) error {
			text, err := cluster.HTTPGet(ctx, "http://"+metrics+"/metrics")
			if found := regexp.MustCompile(`atoll_group_(primary_serving|stuck|backup_age_seconds)\{group="2"\}.*`).FindString(text); found != "" {
				err = errors.New(found)
			}
			return err
		})
		s.WantMetric(metrics, `atoll_control_primary_serving 1`)
		s.WantMetric(metrics, `atoll_group_drained\{group="2"\} 1`)

		s.AwaitOutput("gone", "ns", "undelete", "gone") // Clients depend on the group again.
		s.AwaitProblems(`^no_primary group 2`)
		s.WantMetric(metrics, `atoll_group_primary_serving\{group="2"\} 0`)
		s.CommandFails("group 2", "backup", "run")
	})
}
