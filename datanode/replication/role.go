package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// applyGroupRecord takes one step towards the role that the group's record gives this node. The record is the metadata
// service's entry with the group's epoch, primary and in-sync set.
func (m *Member) applyGroupRecord(ctx context.Context, placed Placement, record group.Record, view *tenant.View) error {
	self, vote, _, _ := m.votes.state()
	if record.Primary != self {
		m.stepDown()
		if record.Primary.Node != self.Node {
			m.startFollowing(ctx, record.Primary.Node)
			return nil
		}
		m.stopFollowing() // The record names this node, but with an earlier boot or another data directory.
		m.serveWithoutPrimary(record)
		return nil
	}
	m.stopFollowing()
	leader := m.leader.Load()
	if leader != nil && leader.epoch == record.Epoch {
		if leader.unconfirmed && len(record.Nodes) > 1 {
			return m.requestElection(record)
		}
		if !vote.AcceptsEpoch(record.Epoch) { // The epoch is fenced. The node only streams its remaining log.
			m.setState(atollpb.NodeState_NODE_STATE_SERVING, "another node is about to become the primary")
			return nil
		}
		if err := leader.updateRecord(record); err != nil {
			return err
		}
		m.setState(atollpb.NodeState_NODE_STATE_SERVING, "")
		m.purgeDeletedNamespaces(leader.store, view)
		return nil
	}
	if !m.mayLead(record) {
		return m.requestElection(record)
	}
	return m.becomePrimary(ctx, placed.Group, record, view)
}

const reasonNoPrimary = "the group is about to choose a primary"

// serveWithoutPrimary serves the node's data, if it has any, as a replica that has no primary.
//
// There are two exceptions. The first is a disk that may be an older copy (see blockIfRolledBack). The second is a
// restarted node that is certain to lead again, because it is the only member of the in-sync set. Its clients expect a
// primary's answers, so it goes on answering LOADING while its log has entries that aren't applied. Those may be
// acknowledged writes.
func (m *Member) serveWithoutPrimary(r group.Record) {
	if m.blockIfRolledBack(r) {
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, m.rolledBack)
		return
	}
	s := m.current.Load()
	loading := s == nil
	onlyInSync := len(r.InSync) == 1 && r.InSync[0].Node == m.cfg.NodeID
	if !loading && m.blocked.Load() == &m.starting && onlyInSync {
		log := s.Log().EpochSummary()
		loading = log.History == r.History && s.Applied().Index < log.Last
	}
	if loading {
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, reasonNoPrimary)
		return
	}
	m.blocked.CompareAndSwap(&m.starting, nil)
	m.setState(atollpb.NodeState_NODE_STATE_SERVING, reasonNoPrimary)
}

// becomePrimary makes this node the primary of the record's epoch. It begins the epoch, or resumes it if the log
// already has it.
func (m *Member) becomePrimary(ctx context.Context, g *atollpb.Group, record group.Record, view *tenant.View) error {
	current := m.current.Load()
	if current != nil && m.isLegacyPrimaryOf(current, record) {
		// The group has just been upgraded to automatic failover. Writes pause briefly, and the followers reconnect.
		current.StopWrites(store.Quiesced)
		m.source.demote()
	} else {
		m.stepDown()
	}
	s, err := m.ensureStoreForPrimary(g)
	if err != nil {
		return err
	}
	note, err := m.readLeaderState()
	if err != nil {
		return err
	}
	log := s.Log().EpochSummary()
	self, vote, given, _ := m.votes.state()
	isNewEpoch := !hasEpoch(s, record.Epoch)
	protocol, mayLead := group.Begin(self, record, log, s.Log().State().SyncedIndex, vote, note, given)
	logHasChanged := isNewEpoch && log.History == record.History && !record.BeginsAfter(log)
	if mayLead && logHasChanged {
		m.cfg.Logger.Error("the end of this node's log has changed since the node was chosen as the primary", "epoch", record.Epoch, "start_index", epochStart(g), "last_index", log.Last)
		mayLead = false
		if err := m.votes.fence(record.Epoch); err != nil { // Fencing its own epoch makes the metadata service choose a primary again.
			return err
		}
	}
	if !mayLead {
		m.serveWithoutPrimary(record)
		return nil
	}
	if err := s.Log().LeadWithReplicas(); err != nil {
		return prepareLogError(err)
	}
	unconfirmed := !isNewEpoch && len(record.Nodes) == 1 && !m.votes.sinceStart().Joined
	if unconfirmed {
		protocol = protocol.ResumeUnconfirmed(log, note)
	}
	// Persist the primary's state first, because the next call overwrites the record of which primary this node
	// followed.
	if err := m.writeLeaderState(protocol.PersistentState()); err != nil {
		return err
	}
	if err := m.votes.recordFollowing(record.Epoch, self); err != nil {
		return err
	}
	// The remaining entries may be uncommitted, and the epoch start can still fail. The waiter hides them until they are
	// committed. After a restart, the state that was just persisted installs the same waiter.
	s.SetCommitWaiter(demotedWaiter{s, m.cfg.TimeoutScale})
	if err := m.applyRemainingEntries(ctx, s); err != nil {
		return err
	}
	leader := newLeaderState(m, s, protocol)
	leader.unconfirmed = unconfirmed
	ctx, leader.stop = context.WithCancel(ctx)
	s.SetNextCommitWaiter(leader)
	// Hold the lock that fencing needs. A concurrent fence request (FenceEpoch) then either comes first and keeps this
	// node from leading, or comes later and ends its leadership.
	err = m.votes.runUnlessFenced(record.Epoch, func() error {
		if !isNewEpoch {
			s.ResumeAsPrimary()
		} else if err := s.BeginEpoch(record.Epoch, record.History, view.Revision()); err != nil {
			return err
		}
		m.leader.Store(leader)
		return nil
	})
	if err != nil {
		leader.stop()
		return err
	}
	if err := m.dropUnfinishedSyncs(ctx); err != nil {
		return err
	}
	m.cfg.Logger.Info("leads the group", "epoch", record.Epoch, "history", record.History, "index", s.Applied().Index, "new", isNewEpoch, "opens_in", max(0, protocol.Opens-m.votes.clock()))
	m.startServingAsPrimary(ctx, leader)
	m.purgeDeletedNamespaces(s, view)
	return nil
}

// isLegacyPrimaryOf reports whether this process already leads the record's epoch, which began before the group had a record.
func (m *Member) isLegacyPrimaryOf(s *store.Store, r group.Record) bool {
	return m.leader.Load() == nil && s.Role() == store.Primary && s.Applied().Epoch == r.Epoch
}

// hasEpoch reports whether the first entry of an epoch has been written to s.
func hasEpoch(s *store.Store, epoch uint64) bool {
	return s.Applied().Epoch == epoch || s.Log().EpochSummary().End().Epoch == epoch
}

// startServingAsPrimary lets a new primary accept followers and clients, and starts renewing its lease.
func (m *Member) startServingAsPrimary(ctx context.Context, leader *leaderState) {
	if !leader.unconfirmed {
		m.votes.recordCaughtUp(leader.epoch)
	}
	m.clearUncommitted(leader.store.Applied().Index) // The commit waiter hides those entries now.
	m.blocked.Store(nil)                             // Before startServing wakes the calls that wait for it.
	m.source.startServing(leader.store)
	m.differences.reset()
	m.setState(atollpb.NodeState_NODE_STATE_SERVING, "")
	m.background.Go(func() { leader.run(ctx) })
	m.background.Go(func() { m.resignOnRequest(ctx, leader) })
}

// stopLeading ends this node's term as the primary, if it is the primary. It first fails the replies that wait for
// replicas, because the store can only change its role once all transactions have ended.
func (m *Member) stopLeading() {
	m.roleMu.Lock()
	defer m.roleMu.Unlock()
	leader := m.leader.Swap(nil)
	if leader == nil {
		return
	}
	leader.end()
	leader.store.StopWrites(store.Replica)
	leader.store.SetCommitWaiter(demotedWaiter{leader.store, m.cfg.TimeoutScale})
	m.source.demote()
	m.cfg.Logger.Info("stopped leading the group", "epoch", leader.epoch)
}

// groupRecord returns the group's record: its epoch, primary and in-sync set. It returns false for a legacy group, which
// has no record, and if this node needs a newer view first.
func (m *Member) groupRecord(p Placement, v *tenant.View) (record group.Record, ok bool) {
	if v == nil {
		return group.Record{}, false
	}
	viewIsBehind := v.Revision() < p.Group.GetModifiedRevision()
	if viewIsBehind && p.Group.GetPrimary() == m.cfg.NodeID {
		return group.Record{}, false
	}
	return group.RecordOf(p.Group)
}

// IsRegistered reports whether the group's metadata lists this node with its current boot id. If not, the node must
// register again. A legacy group records no boot ids, so the result is true there. The exception is the primary of a
// legacy group that is due for the upgrade to automatic failover.
func (m *Member) IsRegistered(v *tenant.View) bool {
	if !feature.Failover.EnabledAt(v.Cluster().GetFormatVersion()) {
		return true
	}
	g := v.Group(m.GroupID())
	r, ok := group.RecordOf(g)
	if !ok {
		return g.GetPrimary() != m.cfg.NodeID
	}
	self, _, _, _ := m.votes.state()
	return slices.ContainsFunc(r.Nodes, func(n group.Node) bool { return n.Member == self })
}

// BootID returns the boot id with which this node registers.
func (m *Member) BootID() string {
	self, _, _, _ := m.votes.state()
	return self.Boot
}

// applyRemainingEntries applies the entries in a new primary's log that aren't applied yet. A broken stream or a restart can
// leave such entries. In a group with an in-sync set, reads then wait until the replicas have acknowledged the entries.
// In a legacy group, all entries in the primary's log count as committed.
func (m *Member) applyRemainingEntries(ctx context.Context, s *store.Store) error {
	if err := s.Log().LeadAlone(); err != nil {
		return prepareLogError(err)
	}
	last := s.Log().State().Last
	if s.Applied().Index >= last {
		return nil
	}
	reader, err := s.Log().NewReader(s.Applied().Index + 1)
	if err == nil {
		err = s.ApplyTo(ctx, reader, last)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return localError(err)
}

// prepareLogError wraps an error of switching the log to a primary's mode. It is fatal unless the disk is merely full.
func prepareLogError(err error) error {
	if errors.Is(err, replog.ErrFull) {
		return fmt.Errorf("prepare the log for a primary: %w", err)
	}
	return localError(err)
}

// dropUnfinishedSyncs removes the unfinished full syncs that this node began as a replica.
func (m *Member) dropUnfinishedSyncs(ctx context.Context) error {
	list, err := m.disk.List()
	for _, n := range list {
		if n > m.number {
			m.preserveUnfinishedSync(ctx, n)
			err = errors.Join(err, m.disk.Remove(n))
		}
	}
	return localError(err)
}

// stepDown stops accepting writes and serving followers. In a group with an in-sync set, stopLeading does all the work,
// and stepDown returns false. A legacy group has no in-sync set, so its primary is still writable after stopLeading.
// stepDown then demotes that primary and returns true.
func (m *Member) stepDown() (wasLegacyPrimary bool) {
	m.unpurged = false // Erasing deleted namespaces is left to the next primary.
	m.stopLeading()
	s := m.current.Load()
	if s == nil || s.Role() == store.Replica {
		return false
	}
	s.StopWrites(store.Replica)
	m.source.demote()
	return true
}

// ensureStoreForPrimary returns the node's store. If there is none, it creates the empty store of a group's first primary.
func (m *Member) ensureStoreForPrimary(g *atollpb.Group) (*store.Store, error) {
	if s := m.current.Load(); s != nil {
		return s, nil
	}
	start := epochStart(g)
	if start == 0 {
		return nil, fmt.Errorf("%w: the start of the group's epoch %d is not recorded", errLocal, g.GetEpoch())
	}
	number := m.number + 1
	if err := m.disk.Remove(number); err != nil {
		return nil, localError(err)
	}
	s, err := store.Create(m.cfg.Options(m.disk.StorePath(number)), replog.Start{History: g.GetHistoryId(), Index: start - 1})
	if err != nil {
		return nil, localError(err)
	}
	if err := diskfile.SyncDir(m.cfg.FS, m.disk.Path(generation.StoresDir)); err != nil {
		return nil, localError(err)
	}
	if err := m.setCurrentStoreDir(number); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	m.number = number
	m.current.Store(s)
	return s, nil
}

// epochStart returns the index of the first entry of the group's current epoch, or 0 if it isn't recorded.
func epochStart(g *atollpb.Group) uint64 {
	for _, e := range g.GetEpochs() {
		if e.GetEpoch() == g.GetEpoch() {
			return e.GetStartIndex()
		}
	}
	return 0
}
