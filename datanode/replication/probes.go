package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// standbyReadyLagMax is the lag up to which a standby is ready. It covers a failover in the active region.
const standbyReadyLagMax = 30 * time.Second

// ProbeState is what a node knows locally about its place in its group. It answers the process's HTTP probes.
type ProbeState struct {
	self      group.Member
	record    group.Record
	hasRecord bool // False for a legacy group, which has no in-sync set.
	roster    []*atollpb.RosterEntry

	Primary       bool
	leaseExpired  bool
	hearsPrimary  bool // The node is the primary, or has recently heard from it.
	hearsMetadata bool
	syncing       bool
	standby       *standby.Status // Nil unless the node is a standby, or its region is the target of a switch.
}

// ProbeState returns the node's current state. It doesn't use the disk or the network.
func (m *Member) ProbeState() ProbeState {
	p, st, silence := m.placement(), m.Status(), m.cfg.TimeoutScale.Scale(downAfter)
	s := ProbeState{roster: m.Roster(), leaseExpired: m.leaseExpired(), hearsMetadata: m.cfg.Views.SinceLastContact() < silence}
	s.self, _, _, _ = m.votes.state()
	s.record, s.hasRecord = group.RecordOf(p.Group)
	s.Primary = p.Group.GetPrimary() == m.cfg.NodeID && (!s.hasRecord || m.leader.Load() != nil)
	s.hearsPrimary = s.Primary || st.SourceUp && m.cfg.Now().Sub(st.Heard) < silence
	s.syncing = st.Syncing
	if m.isOutsideActiveRegion() && !s.inSync() {
		s.standby = new(m.ownStandbyStatus())
	}
	return s
}

// Ready returns nil if a node that has loaded its data should get new clients.
func (s ProbeState) Ready() error {
	switch {
	case s.leaseExpired:
		return errors.New("cut off: the primary's lease has expired")
	case !s.hearsPrimary && !s.hearsMetadata:
		return errors.New("cut off: this replica can reach neither its primary nor the metadata service")
	case s.node(s.self.Node).Draining:
		return errors.New("draining: atoll node drain was run for this node; restart the node, or repeat that command with --undo")
	case s.standby != nil:
		return s.standbyReady()
	case s.hasRecord && !s.Primary && !slices.Contains(s.record.InSync, s.self):
		return errors.New("catching up: this replica is not in sync")
	}
	return nil
}

func (s ProbeState) standbyReady() error {
	switch {
	case s.syncing || !s.standby.HasCopy:
		return errors.New("catching up: this standby has no current copy yet")
	case s.standby.Lag > standbyReadyLagMax:
		return fmt.Errorf("catching up: this standby is more than %s behind its primary", standbyReadyLagMax)
	}
	return nil
}

// SafeToStop returns nil if the group keeps a primary and min-insync members in sync without this node. It returns an
// error too if the node can't tell.
func (s ProbeState) SafeToStop() error {
	switch {
	case !s.hasRecord && s.Primary:
		return errors.New("this node is the primary, and the group has no failover until all nodes are upgraded")
	case !s.hasRecord:
		return nil
	case !s.hearsMetadata:
		return errors.New("the metadata service doesn't answer, so this node can't be removed from the in-sync set")
	case !s.inSync():
		return nil
	case !s.hearsPrimary:
		return errors.New("the primary doesn't answer, and this node may be needed to replace it")
	}
	others, successors := 0, 0
	for _, m := range s.record.InSync {
		if m.Node == s.self.Node || s.record.IsStale(m) {
			continue
		}
		if serving, stopping := s.stateReportedByPrimary(m.Node); !serving || stopping {
			continue
		}
		others++
		if n := s.node(m.Node); !n.Follows && !n.Draining {
			successors++
		}
	}
	_, primaryStopping := s.stateReportedByPrimary(s.record.Primary.Node)
	switch {
	case others < s.record.MinInSync:
		return fmt.Errorf("without this node, the number of in-sync members would be %d, and min-insync is %d", others, s.record.MinInSync)
	case s.Primary && (s.record.Failover == group.Off || successors == 0):
		return errors.New("this node is the primary, and no other node would take over automatically: see atoll group set-primary")
	case primaryStopping && successors == 0:
		return errors.New("the primary is about to stop, and this node may be needed to replace it")
	}
	return nil
}

// inSync reports whether the in-sync set names this node, even if the node has rebooted since.
func (s ProbeState) inSync() bool {
	return slices.ContainsFunc(s.record.InSync, func(m group.Member) bool { return m.Node == s.self.Node })
}

// stateReportedByPrimary returns what the primary reports about a node. A node that has just reconnected may be listed twice.
func (s ProbeState) stateReportedByPrimary(id string) (serving, stopping bool) {
	for _, e := range s.roster {
		if e.GetNodeId() == id && e.GetServing() {
			serving, stopping = true, stopping || e.GetStopping()
		}
	}
	return serving, stopping
}

// node returns the registration of one of the group's nodes, or the zero value.
func (s ProbeState) node(id string) group.Node {
	if i := slices.IndexFunc(s.record.Nodes, func(n group.Node) bool { return n.Node == id }); i >= 0 {
		return s.record.Nodes[i]
	}
	return group.Node{}
}

// SetStopReserved sets whether the other members' SafeToStop counts this node as stopping. The flag travels to the
// primary with the acknowledgements, and from there to all replicas with the roster.
func (m *Member) SetStopReserved(reserved bool) { m.stopReserved.Store(reserved) }

// isStopping reports whether the process is shutting down, or has reserved a stop.
func (m *Member) isStopping() bool { return m.stopping.Err() != nil || m.stopReserved.Load() }

// AwaitStopReservationVisible waits until the roster shows what SetStopReserved has set. The primary builds one roster at a time, so
// that roster also shows every reservation that the primary had reported to another member before.
func (m *Member) AwaitStopReservationVisible(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.TimeoutScale.Scale(downAfter))
	defer cancel()
	for {
		s := m.ProbeState()
		// No member counts on a node that is out of sync, and such a node may not be connected.
		if _, stopping := s.stateReportedByPrimary(m.cfg.NodeID); !s.inSync() || stopping == m.isStopping() {
			return nil
		}
		if !retry.Sleep(ctx, heartbeatEvery/10) {
			return errors.New("the primary has not confirmed that this node is about to stop")
		}
	}
}
