package outage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The nodes that are killed in every cycle.
const (
	soakKilledReplica = "data-3" // Of group 1.
	soakKilledPrimary = "data-4" // Of group 2.
	soakKilledStandby = "west-data-2"
	soakKilledMeta    = "meta-3"
)

// soakLossWindow is how long before a failover an async or local write may be lost. An in-sync replica lags by at most two seconds.
const soakLossWindow = 5 * time.Second

// survives reports whether the process lives through the last half.
func (n *soakNode) survives() bool {
	return !slices.Contains([]string{soakKilledReplica, soakKilledPrimary, soakKilledStandby, soakKilledMeta}, n.id)
}

// soakEvent is something that an operator or a fault does. It returns when the cluster has recovered.
type soakEvent struct {
	name string
	run  func(*soak)
}

// soakEvents returns the events of a cycle.
//
// Those that end the other processes come early, because the metadata leader's heap grows in steps after its start. A tenant's past usage
// gets a point for each 30 seconds with activity, and its array last grows, from 4 to 8 KiB, at the 65th point. In a run of two hours
// the leader starts in minute 11, and the least popular tenant is active in three of four such steps. So the arrays last grow between
// minutes 43 and 55, before the last half. The frames of the last hour are stored, and reach their bound by minute 60 despite the restart.
func soakEvents(cycle int) []soakEvent {
	events := []soakEvent{
		{"start the exports", (*soak).startExports},
		{"move tenants away", func(s *soak) { s.moveTenants(cycle) }},
		{"kill a replica", func(s *soak) { s.killAndRestart(s.node(soakKilledReplica)) }},
		{"kill the primary of group 2", func(s *soak) { s.killPrimary(s.groups[1]) }},
		{"switch over in group 2", func(s *soak) { s.rotatePrimary(s.groups[1]) }},
		{"kill a metadata follower", func(s *soak) { s.killAndRestart(s.node(soakKilledMeta)) }},
		{"move tenants back", func(s *soak) { s.moveTenants(cycle) }},
		{"kill a standby", func(s *soak) { s.killAndRestart(s.node(soakKilledStandby)) }},
	}
	switch cycle {
	case 0:
		return slices.Insert(events, 2, soakEvent{"rolling restart", (*soak).restartAll})
	case 1:
		return slices.Insert(events, 1,
			soakEvent{"kill the metadata leader", (*soak).killLeader},
			soakEvent{"kill the primary of group 1", func(s *soak) { s.killPrimary(s.groups[0]) }})
	}
	return events
}

// await retries a request to the admin API until it succeeds.
func (s *soak) await(what string, request func(context.Context, *adminapi.Client) error) {
	s.t.Helper()
	if err := s.admin.Retry(soakWait, request); err != nil {
		s.t.Fatalf("%s: %v", what, err)
	}
}

// command runs an operator's command once, and logs a failure.
func (s *soak) command(args ...string) error {
	s.t.Helper()
	stdout, stderr, err := s.cli.CLI(args...)
	if err != nil {
		err = fmt.Errorf("atoll %s: %w\n%s%s", strings.Join(args, " "), err, stdout, stderr)
		s.logf("%v", err)
	}
	return err
}

// operate repeats a command until it succeeds, as an operator would after a refusal.
func (s *soak) operate(args ...string) {
	s.t.Helper()
	cluster.Must(s.t, workload.Within(soakWait, func() error { return s.command(args...) }))
}

// operateUntil repeats a command until the cluster shows its effect. It doesn't run the command if the effect is there already.
func (s *soak) operateUntil(done func() bool, args ...string) {
	s.t.Helper()
	cluster.Must(s.t, workload.Within(soakWait, func() error {
		if done() {
			return nil
		}
		if err := s.command(args...); err != nil {
			return err
		}
		if !done() {
			return fmt.Errorf("atoll %v has had no effect", args)
		}
		return nil
	}))
}

func (s *soak) status(g *soakGroup) (status adminapi.GroupStatus) {
	s.await("read group "+g.arg(), func(ctx context.Context, c *adminapi.Client) (err error) {
		status, err = c.Group(ctx, g.id)
		return err
	})
	return status
}

// leader waits until the metadata service has a leader, and returns its id and its term.
func (s *soak) leader() (id string, term uint64) {
	s.await("find the metadata leader", func(ctx context.Context, c *adminapi.Client) error {
		info, err := c.Cluster(ctx)
		id = info.LeaderID
		term = info.Term
		if err == nil && id == "" {
			return errors.New("there is none")
		}
		return err
	})
	return id, term
}

func (s *soak) leads(n *soakNode) bool {
	id, _ := s.leader()
	return id == n.id
}

// awaitSteady waits until all nodes serve and all replicas are in sync. It fails the test if there has been an unplanned election or
// failover since the last call. The writes that such a failover may lose are not reported as further failures.
func (s *soak) awaitSteady() {
	s.t.Helper()
	for _, n := range s.nodes {
		n.WaitProbe("/readyz", "ok")
	}
	leader, term := s.leader()
	if s.term != 0 && term != s.term {
		s.failf("the metadata service has had an unplanned election: %s leads in term %d, after term %d", leader, term, s.term)
	}
	s.term = term
	for _, g := range s.groups {
		s.await("wait for the members of group "+g.arg(), func(ctx context.Context, c *adminapi.Client) error {
			return workload.CheckMembers(ctx, c, g.id, len(g.members()))
		})
		status := s.status(g)
		if g.epoch != 0 && status.Epoch != g.epoch {
			s.failf("group %d has had an unplanned failover: %+v", g.id, status.LastFailover)
			s.expose(g, g.epochAt)
		}
		g.epoch = status.Epoch
		g.epochAt = time.Now()
	}
}

// acceptEpoch records the change of the primary that an event has caused. It fails the test if the group's last change is another one.
func (s *soak) acceptEpoch(g *soakGroup, former string, switchover bool) {
	status := s.status(g)
	if last := status.LastFailover; last == nil || last.From != former || (last.Cause == "planned") != switchover {
		s.failf("group %d has had an unplanned failover while %s was replaced: %+v", g.id, former, last)
		s.expose(g, g.epochAt)
	}
	g.epoch = status.Epoch
	g.epochAt = time.Now()
}

// expose permits the group's present tenants to lose async and local writes in a failover that has happened since a time.
func (s *soak) expose(g *soakGroup, since time.Time) {
	exposure := workload.Exposure{From: since.Add(-soakLossWindow), To: time.Now().Add(workload.FailoverAfter), Survives: workload.Replicated}
	for _, tenant := range s.tenants {
		if tenant.group == g {
			tenant.exposures = append(tenant.exposures, exposure)
		}
	}
}

// restoreRoles gives each node its usual role, so that its gauges are comparable between windows.
func (s *soak) restoreRoles() {
	s.awaitSteady()
	usual := s.node(cluster.FlagValue(s.cli.Args, "--node-id"))
	if !s.leads(usual) {
		s.operateUntil(func() bool { return s.leads(usual) }, "meta", "transfer", usual.id)
		s.term = 0
		s.awaitSteady()
	}
	for _, g := range s.groups {
		s.setPrimary(g, g.active[0])
	}
}

func (s *soak) setPrimary(g *soakGroup, n *soakNode) {
	isPrimary := func() bool { return s.status(g).Primary == n.id }
	if isPrimary() {
		return
	}
	s.switchOver(g, func() { s.operateUntil(isPrimary, "group", "set-primary", g.arg(), n.id) })
	s.awaitSteady()
}

// switchOver runs a command that changes the primary. It may lose no write at any durability.
func (s *soak) switchOver(g *soakGroup, command func()) {
	former := s.status(g).Primary
	s.burstAcross(g, workload.Async, command)
	s.acceptEpoch(g, former, true)
}

// rotatePrimary lets each replica lead. A node keeps some connections from its time as the primary, so its gauges would otherwise
// depend on whether a failover has chosen it yet.
func (s *soak) rotatePrimary(g *soakGroup) {
	for _, n := range g.active[1:] {
		s.setPrimary(g, n)
	}
	s.restoreRoles()
}

// killAndRestart keeps a node down for long enough that the others notice.
func (s *soak) killAndRestart(n *soakNode) {
	s.restoreRoles()
	n.Kill()
	time.Sleep(workload.FailoverAfter)
	n.Start()
	s.awaitSteady()
}

func (s *soak) killPrimary(g *soakGroup) {
	s.restoreRoles()
	primary := g.active[0]
	var killed time.Time
	s.burstAcross(g, workload.Replicated, func() {
		killed = time.Now()
		primary.Kill()
	})
	s.await("wait for a successor of "+primary.id, func(ctx context.Context, c *adminapi.Client) error {
		status, err := c.Group(ctx, g.id)
		if err == nil && (status.Primary == primary.id || slices.Contains(status.InSync, primary.id)) {
			return fmt.Errorf("the group is %+v", status)
		}
		return err
	})
	s.expose(g, killed)
	s.acceptEpoch(g, primary.id, false)
	primary.Start()
	s.restoreRoles()
}

func (s *soak) killLeader() {
	s.restoreRoles()
	id, _ := s.leader()
	leader := s.node(id)
	s.term = 0
	leader.Kill()
	follower := s.node(soakKilledMeta)
	cluster.AwaitAccepted(follower.Process, "seeing another leader", follower.Admin().Cluster, func(c adminapi.Cluster) bool {
		return c.LeaderID != "" && c.LeaderID != leader.id
	})
	leader.Start()
	s.restoreRoles()
}

// restartAll restarts one node after the other, as the manual describes for an upgrade.
func (s *soak) restartAll() {
	for _, n := range s.nodes {
		for _, g := range s.groups {
			drain := func() { s.operate("node", "drain", n.id) }
			if s.status(g).Primary == n.id {
				s.switchOver(g, drain)
			} else if slices.Contains(g.active, n) {
				drain()
			}
		}
		if s.leads(n) {
			s.term = 0
		}
		n.Stop()
		n.Start()
		s.awaitSteady()
	}
	s.restoreRoles()
}

// moveTenants moves the most popular tenant to the other group, and one small tenant of each kind. Each cycle picks different ones.
func (s *soak) moveTenants(cycle int) {
	first := soakLargeTenants + cycle*len(soakKinds)%(len(s.tenants)-soakLargeTenants-len(soakKinds))
	for _, tenant := range slices.Concat(s.tenants[:1], s.tenants[first:first+len(soakKinds)]) {
		target := s.otherGroup(tenant.group)
		arrived := func() bool {
			var ns adminapi.Namespace
			s.await("read "+tenant.Name, func(ctx context.Context, c *adminapi.Client) (err error) {
				ns, err = c.Namespace(ctx, tenant.Name)
				return err
			})
			return ns.Group == target.id
		}
		if arrived() {
			s.t.Fatalf("%s is in group %d before its move there", tenant.Name, target.id)
		}
		s.operateUntil(arrived, "ns", "move", tenant.Name, "--to", target.arg())
		s.awaitSteady() // A failover in the meantime concerns the tenant in either group.
		tenant.group = target
	}
}

// removeLostWrites does what `status` asks of an operator after a failover. The ledger has checked that the losses were permitted.
func (s *soak) removeLostWrites() {
	for _, g := range s.groups {
		for _, n := range g.members() {
			s.await("remove the lost writes of "+n.id, func(ctx context.Context, c *adminapi.Client) error {
				lost, err := c.LostWrites(ctx, n.id, "", "", 1)
				if err != nil || len(lost.Lists) == 0 {
					return err
				}
				s.logf("removing the lost writes of %s: %+v", n.id, lost.Lists)
				_, err = c.RemoveLostWrites(ctx, n.id)
				return err
			})
		}
	}
}

// logProblems logs the first problem of each code. Some are expected while the load runs, such as refusals by limits.
func (s *soak) logProblems() {
	s.await("list the problems", func(ctx context.Context, c *adminapi.Client) error {
		diagnosis, err := c.Problems(ctx)
		logged := map[string]bool{}
		for _, p := range diagnosis.Problems {
			if !logged[p.Code] {
				s.logf("status reports %s %s: %s", p.Code, p.Subject, p.Summary)
			}
			logged[p.Code] = true
		}
		return err
	})
}
