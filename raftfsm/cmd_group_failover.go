package raftfsm

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

const (
	// FailoverAfter is how long a new group's primary may be silent before another node replaces it.
	FailoverAfter = 3 * time.Second
	// FailoverAfterMin is the lower limit of failover_after. A lease must outlast several of the primary's heartbeats.
	FailoverAfterMin = time.Second
	// FailoverAfterMax and MinInSyncMax are the upper limits of a group's failover_after and min_insync settings.
	// min_insync is the number of members that must have a replicated write before it is acknowledged.
	FailoverAfterMax = time.Hour
	MinInSyncMax     = 9
)

// ChangeGroup changes a group's in-sync set or its primary, by the rules of package rpc/group.
type ChangeGroup struct {
	GroupID uint32
	Change  grouprules.Change
}

func (c *ChangeGroup) encodeOrDecode(f *fields) {
	enum(f, &c.GroupID)
	kind := uint32(c.Change.Kind)
	enum(f, &kind)
	lastKind := grouprules.FinishLowering
	if f.reading && f.version < 2 {
		lastKind = grouprules.Arm
	}
	if kind > uint32(lastKind) {
		f.fail()
	}
	if f.reading { // encoding must not write to c, which other goroutines may be reading
		c.Change.Kind = grouprules.Kind(kind)
	}
	f.u64(&c.Change.Revision)
	f.str(&c.Change.Member.Node)
	f.str(&c.Change.Member.Incarnation)
	f.str(&c.Change.Member.Boot)
	f.boolean(&c.Change.Operator)
	f.boolean(&c.Change.Ended)
	f.boolean(&c.Change.Opened)
	f.str(&c.Change.Log.History)
	f.u64(&c.Change.Log.Last)
	list(f, &c.Change.Log.Epochs, func(e *grouprules.EpochStart) {
		f.u64(&e.Epoch)
		f.u64(&e.Index)
	})
	if f.version >= 2 {
		f.boolean(&c.Change.Unverified)
	}
}

// action returns the name of the change in the audit log.
func (c *ChangeGroup) action() string {
	switch c.Change.Kind {
	case grouprules.Add:
		return "add-in-sync"
	case grouprules.Remove:
		return "remove-in-sync"
	case grouprules.Lead:
		return "change-primary"
	case grouprules.Halt:
		return "halt-group"
	case grouprules.FinishLowering:
		return "lower-failover-after"
	}
	return "begin-failover"
}

func (c *ChangeGroup) apply(t *txn) (Result, *Error) {
	group, record, err := t.failoverConfig(c.GroupID)
	if err != nil {
		return Result{}, err
	}
	if c.Change.Kind == 0 {
		return Result{}, refuse(CodeInvalid, "kind", "kind is 0, which is not a valid kind of change")
	}
	next, reason := record.Apply(c.Change, t.index)
	if reason != nil {
		return Result{}, refuseChange(group, c.Change.Member.Node, reason)
	}
	if next.Revision == record.Revision {
		return t.result(), nil
	}
	if t.Cluster().Regions.GetSwitching() != nil { // The second member may be in the other region, which is about to leave the set.
		next.MinInSync = record.MinInSync
	}
	group = clone(group)
	if c.Change.Kind == grouprules.Lead {
		group.Promotion = nil
		next.Epochs = newest(next.Epochs, epochsMax)
	}
	next.WriteProto(group)
	t.putGroup(group)
	return t.result(), nil
}

// refuseChange converts an error of package rpc/group to a command error, which includes the group's current revision.
func refuseChange(group *atollpb.Group, node string, why error) *Error {
	code := CodePrecondition
	if errors.Is(why, grouprules.ErrRevision) {
		code = CodeConflict
	}
	return refuse(code, "group", "group %d at revision %d, node %q: %s", group.Id, group.Record.Revision, node, why.Error())
}

// failoverConfig returns a group and its failover configuration (GroupRecord), or an error if the group has no such
// configuration yet.
func (t *txn) failoverConfig(id uint32) (*atollpb.Group, grouprules.Record, *Error) {
	if t.Cluster() == nil {
		return nil, grouprules.Record{}, notInitialised()
	}
	group := t.Group(id)
	if group == nil {
		return nil, grouprules.Record{}, refuse(CodeNotFound, "group", "group %d was not found", id)
	}
	r, ok := grouprules.RecordOf(group)
	if !ok {
		return nil, r, refuse(CodePrecondition, "group", "the primary of group %d has not registered since the cluster was upgraded to format version %d", id, feature.Failover.Format())
	}
	return group, r, nil
}

// putFailoverConfig stores a copy of a group with another failover configuration.
func (t *txn) putFailoverConfig(group *atollpb.Group, r grouprules.Record) {
	group = clone(group)
	r.WriteProto(group)
	t.putGroup(group)
}

// ConfigureGroup changes the settings of a group. Zero fields leave their setting unchanged.
type ConfigureGroup struct {
	GroupID          uint32
	MinInSync        uint64
	FailoverAfterMs  int64
	Failover         Switch
	ExpectedRevision uint64      // compare-and-set on Group.ModifiedRevision; 0 skips the check
	Labels           *[]SetLabel // Added in version 2 of the command. A pointer keeps this released type comparable.
	Draining         Switch      // A draining group takes no new namespaces.
	MayLower         bool        // FailoverAfterMs may be below the current value. Added in version 3 of the command.
}

func (c *ConfigureGroup) encodeOrDecode(f *fields) {
	enum(f, &c.GroupID)
	f.u64(&c.MinInSync)
	f.i64(&c.FailoverAfterMs)
	enum(f, &c.Failover)
	f.u64(&c.ExpectedRevision)
	if f.version >= 2 {
		optionalList(f, &c.Labels, func(l *SetLabel) { l.encodeOrDecode(f) })
		enum(f, &c.Draining)
	}
	if f.version >= 3 {
		f.boolean(&c.MayLower)
	}
}

func (c *ConfigureGroup) labels() []SetLabel {
	if c.Labels == nil {
		return nil
	}
	return *c.Labels
}

func (c *ConfigureGroup) apply(t *txn) (Result, *Error) {
	old := t.Group(c.GroupID)
	// Labels and draining need no failover configuration, which a group without nodes lacks.
	setsPlacement := len(c.labels()) > 0 || c.Draining != Unchanged
	setsFailover := c.MinInSync != 0 || c.FailoverAfterMs != 0 || c.Failover != Unchanged
	placementOnly := setsPlacement && !setsFailover
	_, record, err := t.failoverConfig(c.GroupID)
	if err != nil && (old == nil || !placementOnly) {
		return Result{}, err
	}
	if c.ExpectedRevision != 0 && c.ExpectedRevision != old.ModifiedRevision {
		return Result{}, refuse(CodeConflict, fieldRevision, "group %d was changed by another request at revision %d", old.Id, old.ModifiedRevision)
	}
	group := clone(old)
	next, err := c.configure(record, t.index)
	if err := cmp.Or(err, validateSwitch("draining", c.Draining), setLabels("group", &group.Labels, c.labels())); err != nil {
		return Result{}, err
	}
	c.Draining.apply(&group.Draining)
	if next.Revision != record.Revision {
		t.putFailoverConfig(group, next)
	} else if !proto.Equal(group, old) {
		t.putGroup(group)
	}
	return t.result(), nil
}

// configure returns the record with the command's failover settings. Its revision is unchanged if they change nothing.
func (c *ConfigureGroup) configure(record grouprules.Record, revision uint64) (grouprules.Record, *Error) {
	minInSync := record.MinInSync
	if c.MinInSync != 0 {
		if err := c.validateMinInSync(record); err != nil {
			return record, err
		}
		minInSync = int(c.MinInSync)
	}
	next := record
	if c.FailoverAfterMs != 0 {
		if err := c.validateFailoverAfter(record.FailoverAfter); err != nil {
			return record, err
		}
		next = next.SetFailoverAfter(time.Duration(c.FailoverAfterMs)*time.Millisecond, revision)
	}
	// Setting the automatic value explicitly is a change too, because the value then stops following the group's size.
	pinsMinimum := c.MinInSync != 0 && !record.MinSet
	if minInSync != record.MinInSync || pinsMinimum {
		var err error
		next, err = next.Configure(minInSync, next.FailoverAfter, revision)
		if err != nil {
			return record, refuse(CodeInvalid, "failover_after", "%s", err.Error())
		}
		next.MinSet = true
	}
	if err := validateSwitch("failover", c.Failover); err != nil {
		return record, err
	}
	if c.Failover != Unchanged {
		next = next.SetFailover(c.Failover == On, revision)
	}
	return next, nil
}

func (c *ConfigureGroup) validateMinInSync(r grouprules.Record) *Error {
	count := r.ActiveNodeCount()
	most := min(count, MinInSyncMax)
	nodes := "nodes"
	if count < len(r.Nodes) {
		nodes = "nodes in the active region"
		most = max(most, 1) // The primary may be a standby, after a forced failover.
	}
	if c.MinInSync <= uint64(most) {
		return nil
	}
	return refuse(CodeInvalid, "min_insync", "min_insync must be between 1 and %d, because the group has %d %s; it is currently %d", most, count, nodes, r.MinInSync)
}

func (c *ConfigureGroup) validateFailoverAfter(current time.Duration) *Error {
	least := FailoverAfterMin
	reason := ""
	if !c.MayLower {
		least = current
		reason = ": it can't be made shorter than it is now"
	}
	if c.FailoverAfterMs < least.Milliseconds() || c.FailoverAfterMs > FailoverAfterMax.Milliseconds() {
		return refuse(CodeInvalid, "failover_after", "failover_after must be between %s and %s%s", least, FailoverAfterMax, reason)
	}
	return nil
}

// elects returns the error for a legacy command that begins an epoch in a group that has a failover configuration (GroupRecord).
// Such a group elects its own primary.
func elects(group *atollpb.Group) *Error {
	return refuse(CodePrecondition, "group", "this operation doesn't apply to group %d, whose primary is chosen by failover or switchover", group.Id)
}

// othersLead reports whether the in-sync set has a member other than the primary, which could take over.
func othersLead(group *atollpb.Group) bool {
	return slices.ContainsFunc(group.Record.GetInSync(), func(m *atollpb.Member) bool { return m.Node != group.Primary })
}

// memberIn returns a node's current identity in the group: its id, the id of its data directory, and its boot id.
func memberIn(r grouprules.Record, node string) grouprules.Member {
	for _, n := range r.Nodes {
		if n.Node == node {
			return n.Member
		}
	}
	return grouprules.Member{Node: node}
}

// registerMember stores a registering node's data directory id and boot id in its group's failover configuration (GroupRecord).
// It creates that configuration when the primary first registers with a boot id, because by then every node runs a
// release that supports failover.
func (t *txn) registerMember(c *RegisterNode) {
	group := t.GroupOfNode(c.NodeID)
	node := grouprules.Node{Member: grouprules.Member{Node: c.NodeID, Incarnation: c.Incarnation, Boot: c.Boot}}
	node.Standby = region.IsStandby(t.Cluster(), c.Region)
	record, hasRecord := grouprules.RecordOf(group)
	switch {
	case hasRecord:
		if i := slices.IndexFunc(record.Nodes, func(n grouprules.Node) bool { return n.Node == c.NodeID }); i >= 0 {
			// Keep Follows, but reset Draining, so that a restarted node rejoins the in-sync set.
			node.Follows = record.Nodes[i].Follows
		}
		next := record.Register(node, t.index)
		if next.Revision == record.Revision {
			return
		}
		record = next
	case c.Boot != "" && group.Primary == c.NodeID && c.DataEpoch <= group.Epoch:
		record = t.initialFailoverConfig(group, node)
	default:
		return
	}
	t.putFailoverConfig(group, record)
}

// initialFailoverConfig returns a group's initial failover configuration. The primary starts as the only member of the in-sync
// set. It can add the replicas once they have registered with a boot id.
func (t *txn) initialFailoverConfig(group *atollpb.Group, primary grouprules.Node) grouprules.Record {
	r := grouprules.Record{
		Revision: t.index, History: group.HistoryId, Epoch: group.Epoch, Epochs: grouprules.StartsOf(group.Epochs),
		Primary: primary.Member, InSync: []grouprules.Member{primary.Member}, MinInSync: 1, FailoverAfter: FailoverAfter, Failover: grouprules.Arming,
	}
	r = r.Register(primary, t.index)
	for _, id := range group.Replicas {
		member := grouprules.Member{Node: id, Incarnation: t.Node(id).GetIncarnation()}
		r = r.Register(grouprules.Node{Member: member, Standby: t.isStandby(id)}, t.index)
	}
	return r
}

// unregisterMember removes a replica from a group's failover configuration. The caller must store the group with putGroup.
func (t *txn) unregisterMember(group *atollpb.Group, node string) {
	if r, ok := grouprules.RecordOf(group); ok {
		if next, err := r.RemoveNode(node, t.index); err == nil {
			next.WriteProto(group)
		}
	}
}

// deleteFailoverConfigs deletes every group's failover configuration (GroupRecord) after a restore, because it lacks all
// changes since the backup. A group gets a new configuration when its primary registers.
func (t *txn) deleteFailoverConfigs() {
	for _, group := range slices.Collect(t.Groups()) {
		if group.Record != nil {
			group = clone(group)
			group.Record = nil
			t.putGroup(group)
		}
	}
}
