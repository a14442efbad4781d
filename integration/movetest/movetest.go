// Package movetest gives the command transcripts and the oracle connections to a real or simulated cluster, on which the
// namespace is in another group than the client's node, or moves between the client's commands.
package movetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// groups is the number of groups. Clients connect to group 1, so that with three a namespace also moves between two
// groups that are both remote.
const groups = 3

// Cluster has groups of one node each. Parallel subtests may share it.
type Cluster struct {
	groups []*cluster.Group
	admin  *adminapi.Client

	mu      sync.Mutex
	opened  int             // The number of namespaces.
	counts  map[outcome]int // Of the points between two commands.
	moving  time.Duration   // The sum of the moves' durations.
	retries int             // Attempts of moves that were aborted.
}

// Start starts a cluster. When the test ends, it logs the number of moves and of skipped moves, and verifies the stores.
func Start(t *testing.T) *Cluster {
	t.Helper()
	if !cluster.Simulated() {
		cluster.TolerateStalls(t) // A stall could otherwise break a handoff, or make the metadata service refuse a move.
	}
	c := &Cluster{groups: cluster.StartGroups(t, 1, 1, 1), counts: map[outcome]int{}}
	c.admin = c.groups[0].Meta.Admin()
	for _, g := range c.groups {
		// The transcripts expect an empty slow log, but on a busy machine any command can be slow.
		_, err := g.Nodes[0].Do(t.Context(), g.Meta.AdminToken(), "CONFIG", "SET", "slowlog-log-slower-than", "-1")
		cluster.Must(t, err)
	}
	t.Cleanup(func() {
		if n := c.counts[moved]; n > 0 {
			t.Logf("points between two commands: %v; %v per move, %d aborted attempts", c.counts, c.moving/time.Duration(n), c.retries)
		}
		for _, g := range c.groups {
			g.Nodes[0].Kill()
			if found := g.Nodes[0].VerifyDataDir().Findings; len(found) > 0 {
				t.Errorf("the store of group %d: %+v", g.ID, found)
			}
		}
	})
	return c
}

// DialViaNonOwner returns a connection to group 1's node, for a new namespace in group 2.
func (c *Cluster) DialViaNonOwner(t *testing.T) compare.Conn {
	t.Helper()
	_, conn := c.dialNewNamespace(t, 2)
	return conn
}

// dialNewNamespace creates a namespace in a group, and connects to it through group 1's node.
func (c *Cluster) dialNewNamespace(t *testing.T, group uint32) (name string, conn compare.Conn) {
	t.Helper()
	c.mu.Lock()
	c.opened++
	name = fmt.Sprint("tenant-", c.opened)
	c.mu.Unlock()
	secret := c.groups[group-1].CreateNamespace(name)
	nc, err := cluster.Dial(t.Context(), "tcp", c.groups[0].Nodes[0].RESPAddr)
	cluster.Must(t, err)
	t.Cleanup(func() { _ = nc.Close() })
	conn = compare.NewConn(nc)
	if r, err := conn.Do([]string{"AUTH", secret}); err != nil || r[0].Text != "OK" {
		t.Fatalf("AUTH: %v, %v", r, err)
	}
	return name, conn
}

// errEnded stops the stream of changes.
var errEnded = errors.New("the move has ended")

// move returns once the metadata names the new owner. The nodes may not know that yet.
func (c *Cluster) move(ctx context.Context, name string, to uint32) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.ReadyWait)
	defer cancel()
	began := time.Now()
	asked, err := c.admin.MoveNamespace(ctx, name, adminapi.MoveNamespace{To: to})
	if err != nil {
		return err
	}
	err = c.admin.WatchChanges(ctx, asked.Move.Revision, func(change adminapi.StateChange) error {
		for _, ns := range change.Namespaces {
			if ns.Name == name && ns.Group == to {
				return errEnded
			}
		}
		return nil
	})
	move, statusErr := c.admin.MoveStatus(context.WithoutCancel(ctx), name)
	if !errors.Is(err, errEnded) || statusErr != nil {
		return fmt.Errorf("the move is %+v: %w", move, errors.Join(err, statusErr))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.moving += time.Since(began)
	c.retries += int(move.Attempts) - 1
	return nil
}

// DialResharding returns a connection to group 1's node for a new namespace, and a function that raises the number of its
// shards. That returns once the metadata names the new shards, which the nodes may not know yet.
func (c *Cluster) DialResharding(t *testing.T) (conn compare.Conn, reshard func(shards int) error) {
	t.Helper()
	name, conn := c.dialNewNamespace(t, 1)
	return conn, func(shards int) error {
		_, err := cluster.Reshard(t.Context(), c.admin, name, shards)
		return err
	}
}

func (c *Cluster) countOutcome(o outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[o]++
}
