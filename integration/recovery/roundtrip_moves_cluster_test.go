package recovery

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// firstSlotTag puts a key into slot 0, whose group counts as the owner of a sharded namespace.
const firstSlotTag = "{06S}"

// recoveryCluster has two groups, and the namespace acme, which begins in group 1. Failover is off, so that a primary
// goes on without its replica, and changes only when the test says so.
type recoveryCluster struct {
	*testing.T
	meta   *cluster.Process
	groups []*cluster.Group
	tokens map[string]string
}

func startRecoveryCluster(t *testing.T, sizes ...int) *recoveryCluster {
	return startRecoveryClusterWithArgs(t, nil, sizes...)
}

// startRecoveryClusterWithArgs gives each data node further arguments.
func startRecoveryClusterWithArgs(t *testing.T, args []string, sizes ...int) *recoveryCluster {
	first := cluster.StartGroup(t, 0)
	c := &recoveryCluster{T: t, meta: first.Meta, groups: []*cluster.Group{first, first.Meta.AddGroup(t, 0, nil)}}
	for i, g := range c.groups {
		for range sizes[i] {
			g.Join(append([]string{"--auto-saves-kept", "100", "--backup-log-every", "1s"}, args...)...)
		}
		g.Update(adminapi.UpdateGroup{Failover: new(false), MinInSync: 1})
	}
	for _, g := range c.groups {
		for _, node := range g.Nodes {
			awaitScheduledSaves(node, 1)
		}
	}
	c.tokens = map[string]string{"acme": first.CreateNamespace("acme")}
	return c
}

func scheduledSaves(node *cluster.Process) int {
	saves, _ := filepath.Glob(filepath.Join(node.Dir, "data", "autosaves", "*", "[0-9]*")) // The pattern is valid.
	return len(saves)
}

func awaitScheduledSaves(node *cluster.Process, count int) {
	node.RetryUntil("making a scheduled save", func(context.Context) error {
		if has := scheduledSaves(node); has < count {
			return fmt.Errorf("it has %d of %d", has, count)
		}
		return nil
	})
}

func (c *recoveryCluster) owner(namespace string) *cluster.Group {
	c.Helper()
	n, err := c.meta.Admin().Namespace(c.Context(), namespace)
	cluster.Must(c.T, err)
	return c.groups[n.Group-1]
}

// other returns the group that doesn't own a namespace.
func (c *recoveryCluster) other(namespace string) *cluster.Group {
	return c.groups[2-c.owner(namespace).ID]
}

// client returns a client of the primary that serves a namespace.
func (c *recoveryCluster) client(namespace string) *redis.Client {
	c.Helper()
	primary := c.owner(namespace).Primary()
	client := primary.Redis(c.tokens[namespace], func(o *redis.Options) { o.Protocol = 2 })
	primary.RetryUntil("serving "+namespace, func(ctx context.Context) error {
		return errors.Join(client.Del(ctx, "no such key"+firstSlotTag).Err(), client.DBSize(ctx).Err())
	})
	return client
}

// shards returns a namespace's shards, also if it has only one.
func (c *recoveryCluster) shards(namespace string) []adminapi.Shard {
	c.Helper()
	n, err := c.meta.Admin().Namespace(c.Context(), namespace)
	if cluster.Must(c.T, err); len(n.Shards) == 0 {
		return []adminapi.Shard{{Group: n.Group}}
	}
	return n.Shards
}

// move moves acme's first shard to the other group, and waits until that group serves it.
func (c *recoveryCluster) move() {
	c.Helper()
	c.moveShard(c.shards("acme")[0])
}

func (c *recoveryCluster) moveShard(s adminapi.Shard) {
	c.Helper()
	args := []string{"ns", "move", "acme", "--to", strconv.Itoa(int(3 - s.Group))}
	if s.ID != 0 {
		args = append(args, "--shard", fmt.Sprint(s.ID))
	}
	c.meta.MustCLI(args...)
	c.client("acme")
}

func (c *recoveryCluster) reshard(shards int) {
	c.Helper()
	c.succeed("ns", "reshard", "acme", "--shards", strconv.Itoa(shards), "--yes")
	c.client("acme")
}

// loseWrites fails acme's group over, and loses exactly what write writes. It returns the id of the former primary,
// once that has rejoined.
func (c *recoveryCluster) loseWrites(write func(*redis.Client)) (node string) {
	c.Helper()
	g, client := c.owner("acme"), c.client("acme")
	at := slices.Index(g.Nodes, g.Primary())
	primary, replica, successor := g.Nodes[at], g.Nodes[1-at], g.IDs[1-at]
	c.awaitReplica(g, replica)
	replica.Kill()
	write(client)
	primary.Kill()
	replica.Start()
	c.meta.RetryUntil("led by the replica", func(ctx context.Context) error {
		if s, err := c.meta.Admin().Group(ctx, g.ID); err != nil || s.Primary == successor {
			return err
		}
		_, err := c.meta.Admin().Promote(ctx, g.ID, adminapi.Promote{Target: successor, AcceptLoss: true})
		return errors.Join(err, errors.New("it was asked for just now"))
	})
	c.client("acme")
	saves := scheduledSaves(primary)
	primary.Start()
	c.awaitReplica(g, primary)
	awaitScheduledSaves(primary, saves+1) // The full sync has begun a new log, which needs a save of its own.
	return g.IDs[at]
}

// awaitReplica waits until a replica has all writes so far. The marker is in a namespace of its own, because a replica
// passes the reads of a sharded namespace to the primary.
func (c *recoveryCluster) awaitReplica(g *cluster.Group, replica *cluster.Process) {
	c.Helper()
	name, marker := fmt.Sprint("marker-", g.ID), restorePoint()
	if c.tokens[name] == "" {
		c.tokens[name] = g.CreateNamespace(name)
	}
	cluster.Must(c.T, c.client(name).Set(c.Context(), "marker", marker, 0).Err())
	replica.AwaitReply(c.tokens[name], "GET marker", marker)
}

// run runs a command, and returns its exit code and all that it printed.
func (c *recoveryCluster) run(args ...string) (code int, output string) {
	c.Helper()
	stdout, stderr, err := c.meta.CLI(args...)
	return cluster.ExitCode(err), stdout + stderr
}

// succeed runs a command that must end with exit code 0.
func (c *recoveryCluster) succeed(args ...string) {
	c.Helper()
	c.meta.CommandSucceeds(args...)
}
