package raftfsm

import (
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

// BeginEpoch starts a new epoch for a restarted primary. The epoch begins after the primary's last log entry, because a
// power cut may have lost the tail of its log. The command also cancels a switchover in progress, since the process that
// had paused writes for the switchover is gone.
type BeginEpoch struct {
	NodeID      string
	Incarnation string
	HistoryID   string
	Epoch       uint64 // compare-and-set: the group's epoch as the caller knows it
	LastIndex   uint64 // index of the last entry in the caller's log
	DataEpoch   uint64 // epoch of that entry
}

func (c *BeginEpoch) encodeOrDecode(f *fields) {
	f.str(&c.NodeID)
	f.str(&c.Incarnation)
	f.str(&c.HistoryID)
	f.u64(&c.Epoch)
	f.u64(&c.LastIndex)
	if f.version >= 2 {
		f.u64(&c.DataEpoch)
	}
}

func (c *BeginEpoch) apply(t *txn) (Result, *Error) {
	group := t.GroupOfNode(c.NodeID)
	if group == nil {
		return Result{}, notInitialised()
	}
	switch {
	case group.Record != nil:
		return Result{}, elects(group)
	case group.Primary != c.NodeID:
		return Result{}, refuse(CodeConflict, "node_id", "node %q is not the primary: %q is", c.NodeID, group.Primary)
	case group.PrimaryIncarnation != c.Incarnation:
		return Result{}, refuse(CodeConflict, "incarnation", "node %q had another data directory when it became primary", c.NodeID)
	case group.HistoryId != c.HistoryID:
		return Result{}, refuse(CodeConflict, "history_id", "the group's history is %q", group.HistoryId)
	case group.Epoch != c.Epoch:
		return Result{}, refuse(CodeConflict, "epoch", "the request is outdated: the group's epoch is now %d", group.Epoch)
	case c.DataEpoch >= t.index:
		return Result{}, refuse(CodePrecondition, "data_epoch", "the data has epoch %d, which is higher than any metadata revision: restore the metadata again with a higher --floor", c.DataEpoch)
	}
	if err := t.checkNodeHasNewestData(group, c.NodeID, c.DataEpoch); err != nil {
		return Result{}, err
	}
	group = clone(group)
	group.Promotion = nil
	// The metadata was restored from a backup that is older than the data, so the start indexes of the epochs in
	// between are unknown.
	if c.DataEpoch > group.Epoch {
		group.Epochs = []*atollpb.EpochStart{{Epoch: c.DataEpoch, StartIndex: 1}}
	}
	startEpoch(group, t.index, c.LastIndex+1)
	t.putGroup(group)
	return t.result(), nil
}

// startEpoch records that an epoch begins at log index start. It drops the epochs that began at or after start, because
// none of their entries survive. The table therefore ascends in both epoch and start index.
func startEpoch(group *atollpb.Group, epoch, start uint64) {
	group.Epoch = epoch
	kept := slices.DeleteFunc(group.Epochs, func(e *atollpb.EpochStart) bool { return e.StartIndex >= start })
	group.Epochs = newest(append(kept, &atollpb.EpochStart{Epoch: epoch, StartIndex: start}), epochsMax)
}

// BeginPromotion starts a switchover, and stores it in the group's field Promotion. The primary stops acknowledging writes when it
// sees the switchover in its view of the metadata. In a group without a record, CompletePromotion follows once the target has applied
// the primary's whole log.
type BeginPromotion struct {
	Target string // node id of a replica
}

func (c *BeginPromotion) encodeOrDecode(f *fields) { f.str(&c.Target) }

func (c *BeginPromotion) apply(t *txn) (Result, *Error) {
	group, err := t.groupOfReplica(c.Target)
	if err != nil {
		return Result{}, err
	}
	if t.isStandby(c.Target) {
		return Result{}, refuse(CodePrecondition, "node", "node %q is in a standby region: see atoll region switch", c.Target)
	}
	if group.Promotion != nil {
		return Result{}, refuse(CodePrecondition, "", "a promotion of node %q is under way", group.Promotion.Target)
	}
	if err := t.checkNodeHasNewestData(group, group.Primary, 0); err != nil {
		return Result{}, err
	}
	group = clone(group)
	group.Promotion = &atollpb.Promotion{Target: c.Target, Revision: t.index, BegunMs: t.timeMs}
	t.putGroup(group)
	return t.result(), nil
}

// groupOfReplica returns target's group if target is a replica that may be made primary, and an error otherwise.
func (t *txn) groupOfReplica(target string) (*atollpb.Group, *Error) {
	group := t.GroupOfNode(target)
	if group == nil {
		return nil, notInitialised()
	}
	if t.Node(target) == nil {
		return nil, refuse(CodeNotFound, "node", "node %q was not found", target)
	}
	if group.Primary == target {
		return nil, refuse(CodePrecondition, "node", "node %q is the primary already", target)
	}
	if !slices.Contains(group.Replicas, target) {
		return nil, refuse(CodePrecondition, "node", "node %q is not a replica of group %d", target, group.Id)
	}
	return group, nil
}

// CompletePromotion completes the pending switchover of a group without a record: it makes the target the primary.
type CompletePromotion struct {
	PromotionRevision uint64 // compare-and-set: the revision of the BeginPromotion
	TargetIncarnation string // Id of the target's data directory, from the report that showed FinalIndex as applied.
	FinalIndex        uint64 // the last index of the old primary's log
}

func (c *CompletePromotion) encodeOrDecode(f *fields) {
	f.u64(&c.PromotionRevision)
	f.str(&c.TargetIncarnation)
	f.u64(&c.FinalIndex)
}

func (c *CompletePromotion) apply(t *txn) (Result, *Error) {
	group, err := t.pendingSwitchover(c.PromotionRevision)
	if err != nil {
		return Result{}, err
	}
	if group.Record != nil {
		return Result{}, elects(group)
	}
	target := t.Node(group.Promotion.Target)
	if target == nil || target.Incarnation != c.TargetIncarnation {
		return Result{}, refuse(CodeConflict, "incarnation", "node %q is registered with another incarnation", group.Promotion.Target)
	}
	group = clone(group)
	group.Promotion = nil
	setPrimary(group, target)
	startEpoch(group, t.index, c.FinalIndex+1)
	t.putGroup(group)
	return t.result(), nil
}

// pendingSwitchover returns the group whose pending switchover began at the given revision.
func (t *txn) pendingSwitchover(revision uint64) (*atollpb.Group, *Error) {
	if t.Cluster() == nil {
		return nil, notInitialised()
	}
	for group := range t.Groups() {
		if group.Promotion != nil && group.Promotion.Revision == revision {
			return group, nil
		}
	}
	return nil, refuse(CodeConflict, "promotion_revision", "no promotion of revision %d is under way", revision)
}

// setPrimary makes a replica the primary and the old primary a replica.
func setPrimary(group *atollpb.Group, target *atollpb.Node) {
	group.Replicas = slices.DeleteFunc(group.Replicas, func(id string) bool { return id == target.Id })
	group.Replicas = append(group.Replicas, group.Primary)
	slices.Sort(group.Replicas)
	group.Primary = target.Id
	group.PrimaryIncarnation = target.Incarnation
	group.InSync = []string{target.Id}
}

// AbortPromotion cancels a pending switchover. The primary stays the same.
type AbortPromotion struct {
	PromotionRevision uint64 // compare-and-set: the revision of the BeginPromotion
}

func (c *AbortPromotion) encodeOrDecode(f *fields) { f.u64(&c.PromotionRevision) }

func (c *AbortPromotion) apply(t *txn) (Result, *Error) {
	group, err := t.pendingSwitchover(c.PromotionRevision)
	if err != nil {
		return Result{}, err
	}
	group = clone(group)
	group.Promotion = nil
	t.putGroup(group)
	return t.result(), nil
}

// ForcePromotion performs a forced failover: it makes a replica the primary without the old primary's cooperation. Writes that
// the replica has not applied are lost. The group's log gets a new history id (like a replication id in Redis), so that no node
// confuses a new entry with an old entry at the same index. Under the new id, every index belongs to the new epoch.
type ForcePromotion struct {
	Target       string
	NewHistoryID string // Random id for the log's new history, generated by the proposer.
	// DataHistoryID identifies the history of the target's log. Metadata that was restored from a backup may not know
	// that id. Added in version 2 of the command.
	DataHistoryID string
	// KeepPrimary lets the target be the current primary, which then stops waiting for other members. Added in version 3.
	KeepPrimary bool
}

func (c *ForcePromotion) encodeOrDecode(f *fields) {
	f.str(&c.Target)
	f.str(&c.NewHistoryID)
	if f.version >= 2 {
		f.str(&c.DataHistoryID)
	}
	if f.version >= 3 {
		f.boolean(&c.KeepPrimary)
	}
}

// targetGroup returns the target's group, or the reason why the target can't be made primary.
func (c *ForcePromotion) targetGroup(t *txn) (*atollpb.Group, *Error) {
	group := t.GroupOfNode(c.Target)
	if c.KeepPrimary && group.GetRecord() != nil && group.Primary == c.Target {
		return group, nil
	}
	return t.groupOfReplica(c.Target)
}

func (c *ForcePromotion) apply(t *txn) (Result, *Error) {
	if err := validateID("new_history_id", c.NewHistoryID); err != nil {
		return Result{}, err
	}
	if c.DataHistoryID != "" {
		if err := validateID("data_history_id", c.DataHistoryID); err != nil {
			return Result{}, err
		}
	}
	group, err := c.targetGroup(t)
	if err != nil {
		return Result{}, err
	}
	group = clone(t.addFormerHistory(group, c.DataHistoryID))
	group.Promotion = nil
	endHistory(group)
	if r, ok := grouprules.RecordOf(group); ok {
		r.ForcePrimary(memberIn(r, c.Target), c.NewHistoryID, t.index).WriteProto(group)
		t.putGroup(group)
		return t.result(), nil
	}
	setPrimary(group, t.Node(c.Target))
	group.HistoryId = c.NewHistoryID
	group.Epoch = t.index
	group.Epochs = []*atollpb.EpochStart{{Epoch: t.index, StartIndex: 1}}
	t.putGroup(group)
	return t.result(), nil
}
