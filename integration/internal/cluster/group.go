package cluster

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// TimeoutScale multiplies the nodes' timeouts in a test that calls TolerateStalls. LongFailoverAfterMs is the default
// failover timeout, multiplied by the same factor so that all timers keep their proportions.
const (
	TimeoutScale        = 5
	LongFailoverAfterMs = 3000 * TimeoutScale
)

// tolerant is the set of tests that have called TolerateStalls.
var tolerant sync.Map

// TolerateStalls lengthens the timeouts of all nodes that the test creates from now on, so that a stall of the machine
// doesn't fail a switchover or take a replica out of sync. A Group also gets a long primary lease. For other clusters,
// call UseLongLease. Binaries of earlier releases keep their fixed timeouts.
func TolerateStalls(t testing.TB) {
	t.Helper()
	if simulated != nil {
		t.Fatal("a simulation has no stalls, and keeps the default timeouts")
	}
	tolerant.Store(t, true)
	t.Cleanup(func() { tolerant.Delete(t) })
}

// Group is a replication group of data nodes, with a separate metadata node. IDs[i] is the id of Nodes[i].
type Group struct {
	T     *testing.T
	Meta  *Process
	ID    uint32 // 0 means 1.
	Nodes []*Process
	IDs   []string
}

// StartGroup starts a metadata node and count data nodes, and waits until all serve.
func StartGroup(t *testing.T, count int, metaArgs ...string) *Group {
	t.Helper()
	g := &Group{T: t, ID: 1, Meta: NewProcess(t, "meta", metaArgs...)}
	g.Meta.Start()
	g.Meta.WaitReady()
	for range count {
		g.Join()
	}
	return g
}

// Join adds a data node and waits until it serves.
func (g *Group) Join(args ...string) *Process {
	g.T.Helper()
	if g.id() != 1 {
		args = append([]string{"--group", strconv.Itoa(int(g.ID))}, args...)
	}
	n := g.Meta.StartDataNode(args...)
	n.WaitReady()
	g.Nodes, g.IDs = append(g.Nodes, n), append(g.IDs, g.Meta.AwaitNodeID(n))
	if len(g.Nodes) == 1 && n.scaled {
		g.Update(adminapi.UpdateGroup{FailoverAfterMs: LongFailoverAfterMs})
	}
	return n
}

// Await waits until ok accepts the group's status, and returns the index of the primary.
func (g *Group) Await(what string, ok func(adminapi.GroupStatus) bool) (primary int) {
	g.T.Helper()
	admin := g.Meta.Admin()
	g.Meta.RetryUntil(what, func(ctx context.Context) error {
		s, err := admin.Group(ctx, g.id())
		if primary = slices.Index(g.IDs, s.Primary); err == nil && (primary < 0 || !ok(s)) {
			err = fmt.Errorf("the group is %+v", s)
		}
		return err
	})
	return primary
}

// AwaitInSync waits until every node but the standbys could take over, and returns the index of the primary.
func (g *Group) AwaitInSync() int {
	g.T.Helper()
	return g.Await("seeing all members in sync", func(s adminapi.GroupStatus) bool {
		return s.Failover == adminapi.FailoverOn && !slices.ContainsFunc(s.Members, func(m adminapi.GroupMember) bool {
			if m.Standby {
				return false
			}
			return !m.InSync || m.Restarted || m.State != "serving"
		})
	})
}

// KillPrimary kills the primary, waits until it has left the in-sync set, and returns the index of its successor.
func (g *Group) KillPrimary(primary int) int {
	g.T.Helper()
	g.Nodes[primary].Kill()
	return g.Await("seeing another primary", func(s adminapi.GroupStatus) bool { return !slices.Contains(s.InSync, g.IDs[primary]) })
}

// SwitchOverTo waits until a data node is in sync, and makes it the primary with a single `atoll group set-primary`. A test
// of real processes must have called TolerateStalls.
func (p *Process) SwitchOverTo(id string) {
	p.T.Helper()
	admin := p.Admin()
	group, arg := p.groupOfNode(id)
	p.RetryUntil("having "+id+" in sync", func(ctx context.Context) error {
		s, err := admin.Group(ctx, group)
		ready := func(m adminapi.GroupMember) bool {
			return m.ID == id && m.InSync && !m.Restarted && m.State == "serving"
		}
		if err == nil && !slices.ContainsFunc(s.Members, ready) {
			err = fmt.Errorf("the group is %+v", s)
		}
		return err
	})
	p.MustCLI("group", "set-primary", arg, id)
}

// SwitchOverWithRetries makes a data node the primary in a cluster whose timeouts can't be lengthened, such as one with
// binaries of earlier releases. It retries, since a switchover in such a cluster fails if a node stalls for a second.
func (p *Process) SwitchOverWithRetries(id string) {
	p.T.Helper()
	p.RetryUntil("led by "+id, func(context.Context) error {
		_, stderr, err := p.CLI("group", "promote", "1", id) // Earlier releases don't know set-primary.
		if err != nil && !strings.Contains(stderr, "is the primary already") {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		if err == nil && stderr != "" {
			p.T.Errorf("the switchover to %s says: %s", id, stderr)
		}
		return nil
	})
}

// DisableFailover is for tests of what happens when a primary is down and is not replaced. To survive the stalls of a
// busy machine, use UseLongLease instead.
func (p *Process) DisableFailover() {
	p.T.Helper()
	p.UpdateGroup(adminapi.UpdateGroup{Failover: new(false)})
}

// UseLongLease leaves failover on, with a lease that outlasts the stalls of a busy machine.
func (p *Process) UseLongLease() {
	p.T.Helper()
	p.UpdateGroup(adminapi.UpdateGroup{FailoverAfterMs: LongFailoverAfterMs})
}

// UpdateGroup changes the settings of group 1 and waits until the nodes have applied them.
func (p *Process) UpdateGroup(in adminapi.UpdateGroup) {
	p.T.Helper()
	p.updateGroup(1, in)
}

func (p *Process) updateGroup(id uint32, in adminapi.UpdateGroup) {
	p.T.Helper()
	admin := p.Admin()
	p.RetryUntil("changing the group", func(ctx context.Context) error {
		_, err := admin.UpdateGroup(ctx, id, in, adminapi.WaitApplied(ReadyWait))
		return err
	})
}
