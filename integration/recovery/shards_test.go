package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	spreadKeyCount = 64
	calledLibrary  = "#!lua name=lib\nredis.register_function('f', function() return 'called' end)"
)

func spreadKey(i int) string { return fmt.Sprint(i, ":key") }

// setSpreadKeys gives keys in all shards one value, and returns a time just after that.
func setSpreadKeys(t *testing.T, client *redis.Client, value string) (at string) {
	t.Helper()
	for i := range spreadKeyCount {
		cluster.Must(t, client.Set(t.Context(), spreadKey(i), value, time.Hour).Err())
	}
	return restorePoint()
}

// expectSpreadKeys checks each key's value, and that the key's shard has the function of calledLibrary.
func expectSpreadKeys(t *testing.T, client *redis.Client, want func(key string) string) {
	t.Helper()
	for i := range spreadKeyCount {
		key := spreadKey(i)
		if got, err := client.Get(t.Context(), key).Result(); got != want(key) {
			t.Fatalf("%s is %q, %v; want %q", key, got, err, want(key))
		}
		cluster.Must(t, client.FCall(t.Context(), "f", []string{key}).Err())
	}
}

func (c *recoveryCluster) expectAll(namespace, want string) {
	c.Helper()
	expectSpreadKeys(c.T, c.client(namespace), func(string) string { return want })
}

// expectCopy runs a command that creates the namespace name, and checks its shards and keys.
func (c *recoveryCluster) expectCopy(name string, shards int, want string, args ...string) {
	c.Helper()
	c.tokens[name] = "the-secret-of-" + name
	c.succeed(append(args, name, "--secret", c.tokens[name])...)
	c.expectAll(name, want)
	if len(c.shards(name)) != shards {
		c.Errorf("%s has the shards %+v, want %d", name, c.shards(name), shards)
	}
}

func TestRestoreAndUnflushShards(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 1, 1)
		c.succeed("backup", "schedule", "--to", t.TempDir(), "--every", "24h")
		c.succeed("backup", "run")
		cluster.Must(t, c.client("acme").FunctionLoad(t.Context(), calledLibrary).Err())
		whole := setSpreadKeys(t, c.client("acme"), "whole")
		cluster.Must(t, c.client("acme").FlushAll(t.Context()).Err())
		c.reshard(2)
		c.succeed("ns", "unflush", "acme")
		c.expectAll("acme", "whole")
		halves := setSpreadKeys(t, c.client("acme"), "halves")
		cluster.Must(t, c.client("acme").FlushAll(t.Context()).Err())
		c.reshard(3)
		c.move()
		setSpreadKeys(t, c.client("acme"), "thirds")
		if list, err := c.meta.Admin().UndoableFlushes(t.Context(), "acme"); err != nil || len(list.Flushes) != 1 || list.Flushes[0].Databases[0].Keys != spreadKeyCount {
			t.Fatalf("the flushes are %+v, %v", list, err)
		}
		for _, want := range []string{"halves", "thirds"} {
			c.succeed("ns", "unflush", "acme")
			c.expectAll("acme", want)
		}

		c.expectCopy("clone", 3, "thirds", "ns", "clone", "acme")
		c.expectCopy("whole", 1, "whole", "ns", "restore", "acme", "--at", whole, "--into")
		c.meta.CommandFails("already exists", "ns", "clone", "acme", "clone")
		c.meta.CommandFails("keys of several shards", "ns", "clone", "acme", "whole")
		c.meta.CommandFails("no missing shard", "ns", "restore", "acme", "--missing-shards")

		owner, err := c.meta.Admin().CreateToken(t.Context(), "acme", adminapi.CreateToken{Role: "owner"}, adminapi.WaitApplied(cluster.ReadyWait))
		cluster.Must(t, err)
		c.succeed("ns", "update", "acme", "--limit", "keys=50")
		c.meta.CommandFails("share of the namespace's limit", "ns", "restore", "acme", "--at", halves, "--token", owner.Token.Secret)
		c.succeed("ns", "update", "acme", "--limit", "keys=none")
		c.expectAll("acme", "thirds")
		c.succeed("ns", "restore", "acme", "--at", whole, "--token", owner.Token.Secret)
		c.expectAll("acme", "whole")
		c.succeed("ns", "unflush", "acme", "--token", owner.Token.Secret)
		c.expectAll("acme", "thirds")
		if out := c.meta.MustCLI("ns", "restore", "acme", "--at", halves, "--only", "*:key", "--output", "json"); !strings.Contains(out, fmt.Sprint(`"keys": `, spreadKeyCount, ",")) {
			t.Errorf("the restore prints %s", out)
		}
		c.expectAll("acme", "halves")

		// After a rename, only a save knows which shards had the name.
		cluster.Must(t, c.groups[0].Nodes[0].Redis(c.meta.AdminToken()).Save(t.Context()).Err())
		cloned := setSpreadKeys(t, c.client("clone"), "cloned")
		c.succeed("ns", "rename", "clone", "renamed")
		c.expectCopy("by-old-name", 3, "cloned", "ns", "restore", "clone", "--at", cloned, "--into")
		n, err := c.meta.Admin().Namespace(t.Context(), "renamed")
		cluster.Must(t, err)
		c.succeed("ns", "delete", "renamed", "--yes")
		c.succeed("ns", "purge", fmt.Sprint(n.ID), "--yes")
		c.expectCopy("purged", 3, "cloned", "ns", "restore", "clone", "--at", cloned, "--into")

		awaitArchives(c.meta, 2)
		c.groups[1].Nodes[0].Kill()
		c.expectCopy("from-backup", 2, "halves", "ns", "restore", "acme", "--at", halves, "--into")
	})
}

// A restore whose last part is stopped or loses its group changes no shard. It excludes a reshard, and the reverse.
func TestRestoreShardsInterrupted(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 1, 1)
		first, second := c.groups[0].Nodes[0], c.groups[1].Nodes[0]
		cluster.Must(t, c.client("acme").FunctionLoad(t.Context(), calledLibrary).Err())
		setSpreadKeys(t, c.client("acme"), strings.Repeat("x", 256<<10))
		at := cluster.MomentBetween()
		c.succeed("ns", "reshard", "acme", "--shards", "2", "--yes", "--rate", "64KiB", "--no-wait")
		c.meta.CommandFails("is being resharded", "ns", "restore", "acme", "--at", at.Format(time.RFC3339Nano))
		c.succeed("ns", "reshard", "acme", "--cancel")
		setSpreadKeys(t, c.client("acme"), "now")
		c.succeed("ns", "reshard", "acme", "--shards", "2", "--yes", "--groups", "1")
		c.moveShard(c.shards("acme")[1])
		killAndRestartWith(first, "--sync-rate", "64KiB")
		for want, interrupt := range map[string]func(){
			"an operator stopped": func() { c.succeed("ns", "restores", "acme", "--stop") },
			"in group 2":          func() { second.Kill(); second.Restart() },
		} {
			c.client("acme")
			c.beginRestore(at)
			c.awaitRestore(1, "staging the first shard", func(r adminapi.Restore) bool { return r.Done == 1 && !r.Ended() })
			c.meta.CommandFails("restore", "ns", "reshard", "acme", "--shards", "4", "--yes")
			c.meta.CommandFails("restore", "ns", "move", "acme", "--shard", fmt.Sprint(c.shards("acme")[1].ID), "--to", "1")
			interrupt()
			c.awaitRestore(1, "failing", func(r adminapi.Restore) bool {
				return r.State == adminapi.RestoreFailed && strings.Contains(r.Why, "was not changed") && strings.Contains(r.Why, want)
			})
			c.expectAll("acme", "now")
		}

		// An undo that the second shard refuses can be finished, and then undone as a whole.
		client := c.client("acme")
		for i := range 100 {
			cluster.Must(t, client.Set(t.Context(), fmt.Sprint("{a}", i), "in slot 15495", 0).Err())
		}
		cluster.Must(t, client.FlushAll(t.Context()).Err())
		setSpreadKeys(t, client, "later")
		c.succeed("ns", "update", "acme", "--limit", "keys=200")
		c.meta.CommandFails("the undo has stopped at shard", "ns", "unflush", "acme")
		c.succeed("ns", "update", "acme", "--limit", "keys=none")
		for _, want := range []string{"now", "later"} {
			c.succeed("ns", "unflush", "acme")
			c.expectAll("acme", want)
		}

		if n := strings.Count(first.Log()+second.Log(), "a client flushed"); n != 1 {
			t.Errorf("the nodes have recorded one flush %d times for the audit", n)
		}

		killAndRestartWith(second, "--flush-grace", "0s")
		cluster.Must(t, c.client("acme").FlushAll(t.Context()).Err())
		c.meta.CommandFails(fmt.Sprintf("shard %d no longer retains", c.shards("acme")[1].ID), "ns", "unflush", "acme")
		c.expectAll("acme", "")
		c.succeed("ns", "unflush", "acme", "--partial")
		expectSpreadKeys(t, c.client("acme"), byHalf("later", ""))
	})
}

func byHalf(values ...string) func(key string) string {
	return func(key string) string { return values[hashslot.Of([]byte(key))/(hashslot.Count/2)] }
}

// A cluster comes back from backups that end before, during and after a split.
func TestLostClusterAroundSplit(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startBackedUpGroups(t)
		client := c.nodes[0].Redis(c.tokens["mover"])
		cluster.Must(t, client.FunctionLoad(t.Context(), calledLibrary).Err())
		setSpreadKeys(t, client, "before")
		cluster.Must(t, client.Set(t.Context(), "ballast", strings.Repeat("x", 8<<20), 0).Err())
		c.meta.MustCLI("backup", "run")
		before := c.archivedBy(2)
		c.meta.AwaitOutput("mover", "ns", "reshard", "mover", "--shards", "2", "--yes", "--rate", "64KiB", "--no-wait")
		c.nodes[0].WaitLog("splitting a shard")
		during := c.archivedBy(2)
		c.meta.MustCLI("ns", "reshard", "mover", "--cancel")
		c.meta.Reshard("mover", 2)
		setSpreadKeys(t, client, "after")
		n, err := c.meta.Admin().Namespace(t.Context(), "mover")
		if err != nil || n.Shards[0].Group == n.Shards[1].Group {
			t.Fatalf("the shards are %+v, %v", n.Shards, err)
		}
		c.meta.MustCLI("backup", "run")
		after := c.archivedBy(2)
		c.killAll()
		for _, tt := range []struct {
			place string
			want  [2]string // By group.
		}{
			{during, [2]string{"before", "before"}},
			{after, [2]string{"after", "after"}},
			{c.mixed(before, after), [2]string{"before", "after"}},
			{c.mixed(after, during), [2]string{"after", "before"}},
		} {
			t.Log("expecting", tt.want)
			p := cluster.StartServer(t, "--from", tt.place)
			node := p.StartDataNode("--group", "2", "--from", tt.place)
			c.serves(node, "two", "two")
			client := p.Redis(c.tokens["mover"])
			if tt.want[0] != tt.want[1] {
				p.WaitLog("--missing-shards")
				p.AwaitProblems(`^namespace_refused .*atoll ns restore mover --missing-shards$`)
				p.MustCLI("ns", "restore", "mover", "--missing-shards")
			}
			p.AwaitProblems(`^$`)
			expectSpreadKeys(t, client, byHalf(tt.want[n.Shards[0].Group-1], tt.want[n.Shards[1].Group-1]))
			p.Reshard("mover", 4)
			p.RequireReplies(c.tokens["mover"], "DBSIZE", fmt.Sprint(spreadKeyCount+2))
			cluster.KillAndVerify(node, p)
		}
	})
}
