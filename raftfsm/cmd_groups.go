package raftfsm

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The bounds of groups.
const (
	GroupsMax  = 1000 // groups at one time
	GroupIDMax = 1_000_000
)

// CreateGroup adds a replication group without nodes. Group ids only grow, so an id is never reused.
type CreateGroup struct {
	ID     uint32 // 0 means the next unused id.
	Labels []SetLabel
}

func (c *CreateGroup) encodeOrDecode(f *fields) {
	enum(f, &c.ID)
	list(f, &c.Labels, func(l *SetLabel) { l.encodeOrDecode(f) })
}

func (c *CreateGroup) apply(t *txn) (Result, *Error) {
	cluster := t.Cluster()
	if cluster == nil {
		return Result{}, notInitialised()
	}
	last := max(cluster.LastGroupId, firstGroup)
	group := &atollpb.Group{Id: cmp.Or(c.ID, last+1), CreatedRevision: t.index}
	switch {
	case c.ID == 0 && cluster.LastGroupIdUnsure: // A group with a forgotten group's id would share its backup folder.
		return Result{}, refuse(CodePrecondition, "id",
			"the group id can't be chosen automatically, because the metadata was restored from a backup and doesn't know of groups that were created later: give an id above %d, and above every group id that the cluster has ever used (see the folder groups/ of the backup destination)", last)
	case t.Group(group.Id) != nil:
		return Result{}, refuse(CodeExists, "id", "group %d already exists", group.Id)
	case group.Id <= last || group.Id > GroupIDMax:
		return Result{}, refuse(CodeInvalid, "id", "id is %d: it must be between %d and %d, because group ids are never reused", group.Id, last+1, GroupIDMax)
	case len(slices.Collect(t.Groups())) >= GroupsMax:
		return Result{}, refuse(CodePrecondition, "", "the cluster has %d groups, which is the maximum", GroupsMax)
	}
	if err := setLabels("group", &group.Labels, c.Labels); err != nil {
		return Result{}, err
	}
	cluster = clone(cluster)
	cluster.LastGroupId = group.Id
	cluster.LastGroupIdUnsure = false
	t.putCluster(cluster)
	t.putGroup(group)
	return t.result(), nil
}

// RemoveGroup removes a group that has no nodes, owns no namespace, and is not the target of a move. The first group
// can't be removed.
type RemoveGroup struct {
	ID uint32
}

func (c *RemoveGroup) encodeOrDecode(f *fields) { enum(f, &c.ID) }

func (c *RemoveGroup) apply(t *txn) (Result, *Error) {
	group := t.Group(c.ID)
	switch {
	case group == nil:
		return Result{}, groupNotFound(c.ID)
	case c.ID == firstGroup:
		return Result{}, refuse(CodeForbidden, "group", "group %d can't be removed: it owns the default namespace", firstGroup)
	}
	if err := t.checkGroupUnused(c.ID); err != nil {
		return Result{}, err
	}
	if group.Primary != "" {
		return Result{}, refuse(CodePrecondition, "group",
			"group %d still has the nodes %q: remove them first, the primary last (atoll node remove)", c.ID, append(slices.Clone(group.Replicas), group.Primary))
	}
	t.forgetStaleCopies(c.ID)
	t.removeGroup(group)
	return t.result(), nil
}

func groupNotFound(id uint32) *Error {
	return refuse(CodeNotFound, "group", "group %d was not found", id)
}

// checkGroupUnused returns an error if a group owns a shard, including one that can still be undeleted, or if a
// move or a reshard is to place a shard in it.
func (r reader) checkGroupUnused(id uint32) *Error {
	var owned []*atollpb.Namespace
	for n := range r.AllNamespaces() {
		if isTombstone(n) {
			continue
		}
		if slices.Contains(OwnerGroupIDs(n), id) {
			owned = append(owned, n)
			continue
		}
		if slices.Contains(n.Reshard.GetGroups(), id) {
			return refuse(CodePrecondition, "group", "namespace %q is being split into group %d: cancel the reshard first", n.Name, id)
		}
		for _, s := range ActiveShards(n) {
			if p := s.Placement; p.GetMove().GetTarget() == id || p.GetRequest().GetState() == placement.Queued && p.Request.Target == id {
				return refuse(CodePrecondition, "group", "%v is being moved to group %d: cancel the move first", s, id)
			}
		}
	}
	if i := slices.IndexFunc(owned, isActive); i >= 0 {
		return refuse(CodePrecondition, "group", "group %d owns namespace %q (%d in all): move or delete its namespaces first", id, owned[i].Name, len(owned))
	}
	if len(owned) > 0 {
		return refuse(CodePrecondition, "group",
			"group %d owns the deleted namespace %q (%d in all), which can still be undeleted: purge it, or wait until its grace period ends", id, owned[0].Name, len(owned))
	}
	return nil
}

// removeLastPrimary removes the primary of an unused group that has no other node. The group forgets its log, so that the next
// node to join starts a new one.
func (t *txn) removeLastPrimary(group *atollpb.Group) *Error {
	if err := t.checkGroupUnused(group.Id); err != nil {
		err.Field = "node"
		err.Message = "node \"" + group.Primary + "\" is the last node of its group, and " + err.Message
		return err
	}
	t.forgetStaleCopies(group.Id)
	t.putGroup(&atollpb.Group{Id: group.Id, Labels: group.Labels, Draining: group.Draining, CreatedRevision: group.CreatedRevision, Epoch: t.index})
	return nil
}

// forgetStaleCopies unlists the copies that a group without nodes was to drop. They have left with its nodes.
func (t *txn) forgetStaleCopies(group uint32) {
	for _, n := range slices.Collect(t.AllNamespaces()) {
		for _, s := range AllShards(n) {
			if stale := placement.StaleIn(s.Placement, group); stale != nil {
				t.putPlacement(s, placement.Unlist(s.Placement, group, stale.Move))
			}
		}
	}
}

// groupToJoin returns the group of a registering node. requested is the group that the node is configured for or has
// joined before, or 0. A node stays in its group until it is removed. A new node joins the group that it or its
// invitation names, or else the first group.
func (r reader) groupToJoin(nodeID string, requested uint32) (*atollpb.Group, *Error) {
	invited := r.NodeKey(nodeID).GetGroupId()
	if requested != 0 && invited != 0 && requested != invited {
		return nil, refuse(CodePrecondition, "group", "node %q is set to join group %d, but its invitation is for group %d", nodeID, requested, invited)
	}
	id := cmp.Or(requested, invited)
	present := r.GroupOfNode(nodeID)
	if id == 0 || id == present.GetId() {
		return present, nil
	}
	if err := otherGroup(present, nodeID, id); err != nil {
		return nil, err
	}
	group := r.Group(id)
	if group == nil {
		return nil, refuse(CodePrecondition, "group",
			"node %q is set to join group %d, which doesn't exist: for a new node, create the group first (atoll group create); if the node has data and the metadata was restored, restore a backup that has the group", nodeID, id)
	}
	return group, nil
}

// otherGroup returns an error if a node is a member of a group other than the one with the given id.
func otherGroup(group *atollpb.Group, nodeID string, id uint32) *Error {
	if !HasMember(group, nodeID) || group.Id == id {
		return nil
	}
	return refuse(CodePrecondition, "group",
		"node %q is in group %d, and can't join group %d: remove it first (atoll node remove), and start it on an empty data directory", nodeID, group.Id, id)
}

// HasMember reports whether a node is the primary or a replica of a group. The group may be nil.
func HasMember(group *atollpb.Group, nodeID string) bool {
	_, replica := slices.BinarySearch(group.GetReplicas(), nodeID)
	return replica || nodeID != "" && group.GetPrimary() == nodeID
}

// GroupHasLabels reports whether a group has all of the labels, with these values.
func GroupHasLabels(group *atollpb.Group, labels []SetLabel) bool {
	return HasLabels(&atollpb.Namespace{Labels: group.Labels}, labels)
}

// MatchesSelector reports whether a group has all labels of a namespace's group selector.
func MatchesSelector(n *atollpb.Namespace, group *atollpb.Group) bool {
	return !slices.ContainsFunc(n.GetPlacement().GetSelector(), func(l *atollpb.Label) bool { return !hasLabel(group.Labels, l.Key, l.Value) })
}

// setSelector replaces a namespace's group selector.
func setSelector(n *atollpb.Namespace, selector []SetLabel) *Error {
	if n.Placement == nil {
		if len(selector) == 0 {
			return nil
		}
		n.Placement = &atollpb.Placement{}
	}
	n.Placement.Selector = nil
	err := setLabels("group selector", &n.Placement.Selector, selector)
	if err != nil {
		err.Field = "group_selector"
	}
	return err
}

// Vacant reports whether a group was added to the cluster and holds no data, because it has no nodes. A group that waits
// for a node with restored data is not vacant.
func Vacant(group *atollpb.Group) bool {
	return group.Id != firstGroup && group.Primary == "" && group.HistoryId == "" && len(group.PastHistories) == 0
}

// newPlacement returns the placement of a new namespace in a group. It is nil for the first group, so that a cluster with
// one group stores the same records as older releases.
func (r reader) newPlacement(id uint32) (*atollpb.Placement, *Error) {
	id = max(id, firstGroup)
	switch group := r.Group(id); {
	case group == nil:
		return nil, refuse(CodePrecondition, "group", "group %d doesn't exist", id)
	case group.Draining:
		return nil, refuse(CodePrecondition, "group", "group %d is draining, and takes no new namespaces", id)
	case id == firstGroup:
		return nil, nil
	case group.Primary == "":
		return nil, refuse(CodePrecondition, "group", "group %d has no nodes yet: start one first (atoll node invite --group %d)", id, id)
	}
	return &atollpb.Placement{Owner: id}, nil
}

// GroupIDForCommand returns the value of a command's group field for a group id. Below feature.Groups the commands have no such
// field, and 0 stands for the only group.
func (r reader) GroupIDForCommand(id uint32) uint32 {
	if id == firstGroup && !feature.Groups.EnabledAt(r.Format()) {
		return 0
	}
	return id
}
