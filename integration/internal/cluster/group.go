package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
	_ "github.com/atolldb/atoll/rpc/atollpb"
)

// Group is a replication group of data nodes, with a separate metadata node. IDs[i] is the id of Nodes[i].
type Group struct {
	T     *testing.T
	Meta  *Process
	Nodes []*Process
	IDs   []string
}

// StartGroup starts a metadata node and count data nodes, and waits until all serve.
func StartGroup(t *testing.T, count int) *Group {
	t.Helper()
	g := &Group{T: t, Meta: NewProcess(t, "meta")}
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
	n := g.Meta.JoinData(args...)
	n.WaitReady()
	g.Nodes, g.IDs = append(g.Nodes, n), append(g.IDs, g.Meta.IDOf(n))
	return n
}

// Await waits until ok accepts the group's status, and returns the index of the primary.
func (g *Group) Await(what string, ok func(adminapi.GroupStatus) bool) (primary int) {
	g.T.Helper()
	admin := g.Meta.Admin()
	g.Meta.Until(what, func(ctx context.Context) error {
		s, err := admin.Group(ctx, 1)
		if primary = slices.Index(g.IDs, s.Primary); err == nil && (primary < 0 || !ok(s)) {
			err = fmt.Errorf("the group is %+v", s)
		}
		return err
	})
	return primary
}

// AwaitInSync waits until every node could take over, and returns the index of the primary.
func (g *Group) AwaitInSync() int {
	g.T.Helper()
	return g.Await("seeing all members in sync", func(s adminapi.GroupStatus) bool {
		return s.Failover == adminapi.FailoverOn && !slices.ContainsFunc(s.Members, func(m adminapi.GroupMember) bool {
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

// Promote makes a data node the primary. It retries, because a node that stalls for a second makes a switchover fail.
func (p *Process) Promote(id string) {
	p.T.Helper()
	p.Until("led by "+id, func(context.Context) error {
		_, stderr, err := p.CLI("group", "promote", "1", id)
		if err != nil && !strings.Contains(stderr, "is the primary already") {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		if err == nil && stderr != "" {
			p.T.Errorf("the promotion of %s says: %s", id, stderr)
		}
		return nil
	})
}

// WithReplicas repeats a write while it is refused with NOREPLICAS, which executes nothing: members that stand still for a second are out of sync.
func WithReplicas(write func() error) error {
	for end := time.Now().Add(ReadyWait); ; time.Sleep(PollEvery) {
		if err := write(); err == nil || !strings.HasPrefix(err.Error(), "NOREPLICAS") || time.Now().After(end) {
			return err
		}
	}
}

// KeepPrimary turns failover off, so that neither a pause nor a stop moves the primary.
func (p *Process) KeepPrimary() {
	p.T.Helper()
	p.UpdateGroup(adminapi.UpdateGroup{Failover: new(false)})
}

// BearPauses leaves failover on, with a lease that outlasts the pauses of a busy machine. A new primary may have to wait for a whole failover-after, so
// the time stays below the 10 seconds for which writes are held.
func (p *Process) BearPauses() {
	p.T.Helper()
	p.UpdateGroup(adminapi.UpdateGroup{FailoverAfterMs: 7000})
}

// UpdateGroup changes the group's settings and waits until the nodes have applied them.
func (p *Process) UpdateGroup(in adminapi.UpdateGroup) {
	p.T.Helper()
	admin := p.Admin()
	p.Until("changing the group", func(ctx context.Context) error {
		_, err := admin.UpdateGroup(ctx, 1, in, adminapi.WaitApplied(ReadyWait))
		return err
	})
}
