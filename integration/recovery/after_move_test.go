package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Group 1's log doesn't show what clients did in group 2, so no lost write counts as unchanged after a move.
func TestLostWritesAfterMove(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 2, 1)
		node := c.loseWrites(func(client *redis.Client) {
			dataset.Apply(t, client, [][]string{{"SET", "set", "lost"}, {"SET", "deleted", "lost"}})
		})
		c.move()
		dataset.Apply(t, c.client("acme"), [][]string{{"SET", "set", "newer"}, {"SET", "deleted", "newer"}, {"DEL", "deleted"}})
		c.move()
		if got, want := lostShown(c.meta, node), []string{"acme deleted string written unknown", "acme set string written unknown"}; !slices.Equal(got, want) {
			t.Errorf("lost show lists %q, want %q", got, want)
		}
		if code, output := c.run("lost", "restore", node); code != 5 || !strings.Contains(output, "has moved") {
			t.Errorf("lost restore ends with code %d:\n%s", code, output)
		}
		cluster.OpenSession(t, c.groups[0].Primary(), c.tokens["acme"]).Expect("GET set", "newer", "EXISTS deleted", "0")

		c.move()
		c.succeed("lost", "restore", node, "--overwrite")
		cluster.OpenSession(t, c.groups[1].Primary(), c.tokens["acme"]).Expect("GET set", "lost", "GET deleted", "lost")
	})
}

// A restore finds the data in whichever group had the namespace then: in its saves, and in its backups once it is gone.
func TestRestoreAfterMove(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 1, 1)
		c.succeed("backup", "schedule", "--to", t.TempDir(), "--every", "24h")
		c.succeed("backup", "run")
		write := func(value string) (at string) {
			dataset.Apply(t, c.client("acme"), [][]string{{"MSET", "a", value, "b", value}})
			return restorePoint()
		}
		library := "#!lua name=long\nredis.register_function('f', function() return 'called' end)\n--" + strings.Repeat("x", 2<<20)
		cluster.Must(t, c.client("acme").FunctionLoad(t.Context(), library).Err())
		for _, g := range c.groups { // A long library is stored in several rows.
			name := fmt.Sprint("clone-", g.ID)
			c.tokens[name] = g.CreateNamespace(name)
			c.succeed("ns", "clone", "acme", name)
			c.expectWords(name, "FCALL f 0", "called")
		}

		inFirst := write("first")
		c.move()
		inSecond := write("second")
		c.succeed("ns", "restore", "acme", "--at", inFirst, "--only", "a")
		c.expectWords("acme", "MGET a b", "first second")
		c.move()
		c.succeed("ns", "restore", "acme", "--at", inSecond)
		c.expectWords("acme", "MGET a b", "second second")
		c.succeed("ns", "restore", "acme", "--at", inFirst)
		c.expectWords("acme", "MGET a b", "first first")

		awaitArchives(c.meta, 2)
		c.groups[1].Nodes[0].Kill()
		c.succeed("ns", "restore", "acme", "--at", inSecond, "--only", "a")
		c.expectWords("acme", "MGET a b", "second first")
		late := restorePoint()
		c.meta.CommandFails("the log ends earlier", "ns", "restore", "clone-2", "--at", late, "--into", "acme", "--only", "*")
		c.removeSecondGroup("clone-2")
		c.succeed("ns", "restore", "acme", "--at", inSecond)
		c.expectWords("acme", "MGET a b", "second second")
		c.succeed("ns", "restore", "acme", "--at", inSecond, "--into", "then", "--no-token")
		c.tokens["then"] = "the-secret-of-then"
		c.meta.CreateToken("then", c.tokens["then"])
		c.expectWords("then", "MGET a b", "second second")
	})
}

// failOverAfter cuts the first group's replica off from its primary while work runs, and then makes it the primary without force.
func (c *recoveryCluster) failOverAfter(work func()) {
	c.Helper()
	g := c.groups[0]
	at := slices.Index(g.Nodes, g.Primary())
	primary, replica := g.Nodes[at], g.Nodes[1-at]
	c.awaitReplica(g, replica)
	cluster.SetLinks([]*cluster.Process{primary}, []*cluster.Process{replica}, machinetest.Refuses)
	work()
	primary.Kill()
	c.succeed("group", "set-primary", g.IDs[1-at])
	cluster.SetLinks([]*cluster.Process{primary}, []*cluster.Process{replica}, machinetest.Works)
	primary.Start()
	c.awaitReplica(g, primary)
}

// A move copies writes that only its source's primary has. If that node is then lost, the former group's log lacks writes that the namespace has.
func TestRestoreBeforeALostSeal(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 2, 2)
		for _, g := range c.groups {
			g.Update(adminapi.UpdateGroup{MinInSync: 2}) // A replica that is cut off then stays in the in-sync set.
		}
		place := t.TempDir()
		c.succeed("backup", "schedule", "--to", place, "--every", "24h")
		c.succeed("backup", "run")
		write := func(value string) (at string) {
			dataset.Apply(t, c.client("acme"), [][]string{{"SET", "a", value}})
			at = restorePoint()
			awaitArchives(c.meta, 2)
			return at
		}
		var inEarlierFailover, beforeSeal string
		write("first")
		c.failOverAfter(func() { inEarlierFailover = write("lost") })
		replicated := write("replicated")
		c.failOverAfter(func() {
			beforeSeal = write("kept by the move")
			c.move()
		})
		c.expectWords("acme", "GET a", "kept by the move")
		awaitArchives(c.meta, 2)

		const refusal = "the last writes before a move or split"
		for at, want := range map[string]string{inEarlierFailover: "first", replicated: "replicated"} {
			c.succeed("ns", "restore", "acme", "--at", at)
			c.expectWords("acme", "GET a", want)
			c.succeed("backup", "fetch", place, t.TempDir(), "--at", at)
		}
		c.meta.CommandFails(refusal, "ns", "restore", "acme", "--at", beforeSeal)
		fetchIsIncomplete := func() {
			c.meta.RequireExit(fmt.Sprint("backup fetch ", place, " ", t.TempDir(), " --at ", beforeSeal), 5, refusal)
		}
		fetchIsIncomplete()
		for _, node := range c.groups[0].Nodes {
			node.Kill()
		}
		c.meta.CommandFails(refusal, "ns", "restore", "acme", "--at", beforeSeal)

		for _, node := range c.groups[0].Nodes {
			node.Start()
		}
		c.client("marker-1") // Waits until the group serves.
		c.succeed("ns", "delete", "acme", "--now", "--yes")
		time.Sleep(time.Minute) // The metadata forgets the namespace once it is purged.
		awaitArchives(c.meta, 2)
		fetchIsIncomplete()
	})
}

// An owner rotates a token, undoes a flush and restores, also from before a move, all without an operator.
func TestOwnerServesItself(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.RunBoth(t, func(t *testing.T) {
		if !cluster.Simulated() {
			cluster.TolerateStalls(t)
		}
		c := startRecoveryCluster(t, 1, 1)
		made, err := c.meta.Admin().CreateToken(t.Context(), "acme", adminapi.CreateToken{Role: "owner"}, adminapi.WaitApplied(cluster.ReadyWait))
		cluster.Must(t, err)
		asOwner := func(wantCode int, want string, args ...string) string {
			t.Helper()
			code, output := c.run(append(args, "--token", made.Token.Secret)...)
			if code != wantCode || !strings.Contains(output, want) || strings.Contains(output, "group ") {
				t.Fatalf("%q ends with code %d, want %d and %q:\n%s", args, code, wantCode, want, output)
			}
			return output
		}
		id := strings.Fields(asOwner(0, "read-write", "token", "create", "acme"))[5]
		c.tokens["acme"] = strings.Fields(asOwner(0, "read-write", "token", "rotate", "acme", id))[7]

		dataset.Apply(t, c.client("acme"), [][]string{{"MSET", "a", "first", "b", "first"}})
		first := restorePoint()
		dataset.Apply(t, c.client("acme"), [][]string{{"MSET", "a", "second", "b", "second"}, {"FLUSHALL"}})
		asOwner(0, "FLUSH", "ns", "unflush", "acme")
		c.expectWords("acme", "MGET a b", "second second")
		asOwner(0, "acme", "ns", "restore", "acme", "--at", first, "--only", "a")
		c.expectWords("acme", "MGET a b", "first second")

		c.move()
		c.succeed("ns", "read-only", "acme", "on")
		asOwner(1, "is read-only", "ns", "restore", "acme", "--at", first)
		c.succeed("ns", "update", "acme", "--read-only", "off", "--limit", "keys=1")
		asOwner(1, "limit is 1", "ns", "restore", "acme", "--at", first)
		c.succeed("ns", "update", "acme", "--limit", "keys=none")
		asOwner(0, "acme", "ns", "restore", "acme", "--at", first)
		c.expectWords("acme", "MGET a b", "first first")
		asOwner(0, "done", "ns", "restores", "acme")
		asOwner(1, "in the future", "ns", "restore", "acme", "--at", "2100-01-01T00:00:00Z")
		asOwner(1, "only in place", "ns", "restore", "acme", "--at", first, "--into", "copy")
		asOwner(1, "requires a token of the default namespace", "ns", "update", "acme", "--limit", "keys=9")
	})
}

// A transfer between two groups that is stopped or breaks changes nothing, and leaves both free for the next restore.
func TestRestoreAcrossGroupsInterrupted(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 1, 1)
		dataset.Apply(t, c.client("acme"), [][]string{{"SET", "k", "then"}, {"SET", "large", strings.Repeat("x", 8<<20)}})
		at := cluster.MomentBetween()
		c.move()
		dataset.Apply(t, c.client("acme"), [][]string{{"SET", "k", "now"}})
		source, admin := c.groups[0].Nodes[0], c.meta.Admin()
		killAndRestartWith(source, "--sync-rate", "64KiB")
		interrupt := func(want string, how func(id string)) {
			c.beginRestore(at)
			how(c.awaitRestore(2, "receiving", func(r adminapi.Restore) bool { return r.Step == "receive the rows from group 1" }).ID)
			r := c.awaitRestore(2, "ending the restore", func(r adminapi.Restore) bool { return r.State != adminapi.RestoreRunning })
			if r.State != adminapi.RestoreFailed || !strings.Contains(r.Why, "was not changed") || !strings.Contains(r.Why, want) {
				t.Errorf("the restore is %+v, want a failure with %q", r, want)
			}
			cluster.OpenSession(t, c.groups[1].Nodes[0], c.tokens["acme"]).Expect("GET k", "now")
		}
		interrupt("an operator stopped", func(id string) {
			_, err := admin.StopRestore(t.Context(), id)
			cluster.Must(t, err)
		})
		interrupt("get the data from group 1", func(string) { source.Kill() })
	})
}

// removeSecondGroup removes group 2, whose node is down, with the one namespace that it still has.
func (c *recoveryCluster) removeSecondGroup(namespace string) {
	n, err := c.meta.Admin().Namespace(c.Context(), namespace)
	cluster.Must(c.T, err)
	if _, stderr, err := c.meta.CLI("ns", "delete", namespace, "--yes"); cluster.ExitCode(err) != 4 {
		c.Fatalf("the deletion must report the node that is down: %v, %s", err, stderr)
	}
	c.succeed("ns", "purge", fmt.Sprint(n.ID), "--yes")
	c.meta.RetryUntil("removing the node", func(ctx context.Context) error { // It must have been silent for a while.
		_, err := c.meta.Admin().RemoveNode(ctx, c.groups[1].IDs[0])
		return err
	})
	c.succeed("group", "remove", "2")
}

func killAndRestartWith(node *cluster.Process, flags ...string) {
	node.Args = append(node.Args, flags...)
	node.Kill()
	node.Restart()
}

// beginRestore begins to restore acme in place, as soon as the cluster accepts that.
func (c *recoveryCluster) beginRestore(at time.Time) {
	c.meta.RetryUntil("beginning the restore", func(ctx context.Context) error {
		_, err := c.meta.Admin().RestoreNamespace(ctx, "acme", adminapi.RestoreNamespace{At: &at})
		return err
	})
}

// awaitRestore waits until ok accepts a group's only restore.
func (c *recoveryCluster) awaitRestore(group uint32, what string, ok func(adminapi.Restore) bool) (last adminapi.Restore) {
	admin := c.meta.Admin()
	c.meta.RetryUntil(what, func(ctx context.Context) error {
		list, err := admin.GroupRestores(ctx, group)
		if err != nil || len(list.Restores) != 1 || !ok(list.Restores[0]) {
			return fmt.Errorf("the restores are %+v, %v", list, err)
		}
		last = list.Restores[0]
		return nil
	})
	return last
}
