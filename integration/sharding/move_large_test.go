package sharding

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// largeKeys is the number of keys that fillLarge writes. At the lowest rate they take a minute to copy.
const largeKeys = 250

func largeValue(i int) string { return strings.Repeat(fmt.Sprintf("%8d", i), 2000) }

// fillLarge creates a namespace in group 1, and returns its token once it can move to group 2.
func fillLarge(g *cluster.Group, name string) string {
	token := g.CreateNamespace(name)
	pipe := g.Nodes[0].Redis(token).Pipeline()
	for i := range largeKeys {
		pipe.Set(g.T.Context(), fmt.Sprint("key:", i), largeValue(i), 0)
	}
	_, err := pipe.Exec(g.T.Context())
	cluster.Must(g.T, err)
	g.Meta.AwaitOutput(name, "ns", "move", name, "--to", "2", "--dry-run")
	return token
}

// checkLarge checks that a group serves the keys of fillLarge.
func checkLarge(g *cluster.Group, token string) {
	g.T.Helper()
	client := g.Nodes[0].Redis(token)
	for i := range largeKeys {
		if got, err := client.Get(g.T.Context(), fmt.Sprint("key:", i)).Result(); got != largeValue(i) {
			g.T.Fatalf("key %d differs: %v", i, err)
		}
	}
}

func TestStatusSaysWhyMovesAreDelayed(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta, tokens := groups[0].Meta, map[string]string{}
		for _, name := range []string{"busy", "idle", "third"} {
			tokens[name] = fillLarge(groups[0], name)
			meta.MustCLI("ns", "move", name, "--to", "2", "--rate", "64KiB", "--no-wait")
		}
		client := groups[0].Nodes[0].Redis(tokens["busy"])
		stop := cluster.RepeatEach(t, func() {
			client.Set(t.Context(), "hot", largeValue(0), 0) // Errors at the switch don't matter.
			time.Sleep(50 * time.Millisecond)
		})
		meta.AwaitOutput(`third +1 +2 +queued +0 +is queued: 2 moves are running from or to group 1`, "status")
		meta.AwaitProblems("move_behind") // The wait is long, and this polls at a lower cost than the command.
		meta.AwaitStatusProblem(`move_behind \(warning\) namespace busy: .*can't catch up.* 64KiB per second`)
		if out := meta.MustCLI("status"); strings.Contains(out, "namespace idle") || strings.Contains(out, "namespace third") {
			t.Errorf("a slow move, or one that waits for its turn, is a problem:\n%s", out)
		}
		meta.MustCLI("ns", "move", "busy", "--rate", "1GiB")
		meta.AwaitOutput(`busy +1 +2 +done +1 `, "ns", "moves", "--all")
		stop()

		groups[1].Nodes[0].Kill()
		meta.AwaitProblems("move_blocked")
		meta.AwaitStatusProblem(`move_blocked \(warning\) namespace idle: .*group 2 is not ready: its primary, .* is not serving`)
	})
}

func TestBrokenConnectionResumesAMove(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta, target := groups[0].Meta, groups[1].Nodes[0]
		breakConnections := func() {
			for _, from := range []*cluster.Process{meta, groups[0].Nodes[0]} {
				from.LinkTo(target).Set(machinetest.Fails)
				from.LinkTo(target).Set(machinetest.Works)
			}
		}
		token := fillLarge(groups[0], "acme")
		meta.MustCLI("ns", "move", "acme", "--to", "2", "--rate", "64KiB", "--no-wait")
		var latest adminapi.Move
		advances := func() {
			before := latest
			latest = meta.AwaitMoves("copying more", func(m []adminapi.Move) bool {
				p := m[0].Progress
				return p != nil && (m[0].Attempts > before.Attempts || p.BytesCopied > before.Progress.BytesCopied+100_000)
			})[0]
		}
		advances()
		advances()
		for range 2 {
			breakConnections()
			advances()
		}
		if latest.Attempts != 1 || !strings.Contains(groups[0].Nodes[0].Log(), "resumed") {
			t.Fatalf("after broken connections the move is %+v", latest)
		}

		target.Kill()
		target.Restart()
		for latest.Attempts == 1 {
			advances()
		}
		advances()
		breakConnections()
		advances()
		meta.MustCLI("ns", "move", "acme", "--rate", "1GiB")
		meta.AwaitOutput(`acme +1 +2 +done +2 `, "ns", "moves", "--all")
		checkLarge(groups[1], token)
		cluster.KillAndVerifyStores(groups[1])
	})
}

// Both moves have one revision, and the first namespace's name goes to the second.
func TestRenameDuringMove(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta := groups[0].Meta
		fillLarge(groups[0], "first")
		fillLarge(groups[0], "second")
		endsWith := startCLI(meta, "group", "evacuate", "1", "--rate", "64KiB", "-o", "json")
		meta.AwaitOutput(`(?s)(running +1 +copying.*){2}`, "ns", "moves")
		meta.MustCLI("ns", "rename", "first", "renamed")
		meta.MustCLI("ns", "rename", "second", "first")
		meta.MustCLI("ns", "move", "first", "--cancel")
		meta.MustCLI("ns", "move", "renamed", "--rate", "1GiB")
		endsWith(`^exit status.*"namespace": "renamed".*"state": "done".*"namespace": "first".*"state": "cancelled"`)
	})
}
