package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// A node's disk may have been replaced by an older copy while the node was down, and nothing on the disk shows that. So
// a new process doesn't trust its log until other nodes have confirmed it (guarantee P14). group.Process has the rules.

// errWitness keeps a replica from discarding committed entries.
var errWitness = errors.New("this node has committed writes that the primary lacks, because the disks of other nodes were rolled back: see atoll status")

// noteJoin records the group's epoch once this process has joined. Until then, it returns the channel that announces the join.
// Only Run may call it. Otherwise reconcileRole could treat a stored record as confirmed.
func (m *Member) noteJoin() (pending <-chan struct{}) {
	if m.votes.sinceStart().Joined {
		return nil
	}
	if m.cfg.Joined != nil {
		select {
		case <-m.cfg.Joined:
		default:
			return m.cfg.Joined
		}
	}
	m.votes.recordJoin(m.cfg.Peers().Group.GetEpoch())
	return nil
}

// joinWait is how long a request for a promise waits for the join. It is shorter than the request's timeout, so that the metadata
// leader learns that the node is running.
const joinWait = 500 * time.Millisecond

// awaitJoin waits briefly until this process has joined. It must not promise sooner: if it were chosen, it would find the new epoch at
// its join, and couldn't tell it from one that an earlier process has led.
func (m *Member) awaitJoin(ctx context.Context) (joined bool) {
	if m.cfg.Joined == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, joinWait)
	defer cancel()
	select {
	case <-m.cfg.Joined:
		return true
	case <-ctx.Done():
		return false
	}
}

// mayLead reports whether this process may act as the primary that the record names.
func (m *Member) mayLead(r group.Record) bool {
	begun := false
	if s := m.current.Load(); s != nil {
		if m.isLegacyPrimaryOf(s, r) {
			return true
		}
		begun = m.mayHaveLed(s, r)
	}
	return m.votes.sinceStart().MayTakeEpoch(r, begun)
}

// mayHaveLed reports whether an earlier process of this node may have begun the record's epoch. That the log lacks the epoch proves nothing,
// because an older disk may be from just before it.
func (m *Member) mayHaveLed(s *store.Store, r group.Record) bool {
	if hasEpoch(s, r.Epoch) {
		return true
	}
	if m.wasFenced && r.Epoch == m.placement().Group.GetMinDataRevision() { // A promotion has just chosen this very log.
		return false
	}
	return s.Log().EpochSummary().History == r.History // No election could choose a log of another history.
}

// blockIfRolledBack stops serving until the next round of Run, if the log lacks an epoch that an earlier process of this node may have led.
// Clients would take the answers for a primary's, although all of that epoch's writes are missing.
func (m *Member) blockIfRolledBack(r group.Record) (blocked bool) {
	if r.IsOrphan() { // No node has led its epoch.
		return false
	}
	s := m.current.Load()
	if s == nil || r.Primary.Node != m.cfg.NodeID || hasEpoch(s, r.Epoch) || m.mayLead(r) {
		return false
	}
	why := &m.rolledBack
	if m.blocked.CompareAndSwap(&m.starting, why) || m.blocked.CompareAndSwap(nil, why) { // Any other reason must outlast this one.
		m.roundBlock = why
	}
	return true
}

// requestElection ends an epoch that an earlier process of this node was chosen for. The metadata leader then compares the members' logs.
func (m *Member) requestElection(r group.Record) error {
	m.stepDown()
	m.serveWithoutPrimary(r)
	if !m.votes.sinceStart().Joined { // This process couldn't lead the next epoch either.
		return nil
	}
	return m.votes.fence(r.Epoch)
}

// checkNoReusedIndexes fails if this node has taken writes as the group's only node, without knowing that it still is the only
// in-sync one. The length of its log then says nothing.
func (m *Member) checkNoReusedIndexes(log group.Log) error {
	note, err := m.readLeaderState()
	if err != nil {
		return err
	}
	if !note.WroteSinceResume(log) {
		return nil
	}
	if len(m.placement().Group.GetInSync()) > 1 {
		return errors.New("this node has written to a disk that may be an older copy")
	}
	return nil
}

// haltReason returns why a group serves nothing, or "" if it isn't halted.
func haltReason(g *atollpb.Group) string {
	witness := g.GetRecord().GetWitness()
	if witness == "" {
		return ""
	}
	return fmt.Sprintf("the group has stopped, because node %s has committed writes that the primary lacks: see atoll status", witness)
}

// checkNotWitness returns errWitness if the group g has lost entries that this node knows to be committed. The liveness stream then
// makes the metadata leader halt the group.
func (m *Member) checkNotWitness(ctx context.Context, g *atollpb.Group) error {
	s := m.current.Load()
	record, ok := group.RecordOf(g)
	if s == nil || !ok {
		return nil
	}
	own := s.Log().EpochSummary()
	if predatesPromotion(own, g) {
		return nil
	}
	shared, dropped := record.DroppedAfter(own)
	if !dropped {
		return nil
	}
	committed, err := m.lastCommitted(s)
	if err != nil {
		return err
	}
	if committed <= shared {
		return nil
	}
	if record.RebootEpoch > own.End().Epoch && m.lost.PowerCutExplains(ctx, s, shared, committed) {
		return ctx.Err()
	}
	m.witnessOf.Store(&record.History)
	m.votes.changed.Wake()
	return errWitness
}

// lastCommitted returns the index of the last entry in the log of s that is known to be committed.
func (m *Member) lastCommitted(s *store.Store) (uint64, error) {
	uncommitted, err := m.mayHaveAppliedUncommitted(s)
	if err != nil {
		return 0, err
	}
	log := s.Log().State()
	committed := min(log.Committed, log.Last)
	if uncommitted || m.uncommitted.Load() != nil {
		return committed, nil
	}
	// After a restart, the log knows only the commit index in its last entry. A replica applies committed entries only.
	return max(committed, s.Applied().Index), nil
}
