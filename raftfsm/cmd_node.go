package raftfsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// pastHistoriesMax limits how many former ids of its replication log a group remembers, and epochsMax how many epochs.
// The oldest are dropped.
const (
	pastHistoriesMax = 64
	epochsMax        = 128
)

// RegisterNode admits a data node or updates its addresses. The first node becomes the group's primary, and later nodes
// become replicas.
//
// A node is refused if the group never had the history id of the node's log (the counterpart of a replication id in
// Redis). The exception is metadata that was restored from a backup older than the node's data. A primary that returns
// with an empty disk is refused too, because its data may still be on a replica, or on a disk that is merely not
// mounted.
type RegisterNode struct {
	NodeID        string
	Incarnation   string
	RESPAddr      string
	ClusterAddr   string
	Version       string
	DataHistoryID string // Identifies the history of the replication log that the node holds.
	HasData       bool
	NewHistoryID  string // Random id from the proposer. It is used if the node becomes primary and starts a new log.
	BeginEmpty    bool   // Lets a primary with an empty disk start a new log, if it has no replicas.
	DataEpoch     uint64 // Epoch of the node's last log entry. Added in version 2 of the command.
	FormatVersion uint64 // A format version that the node can read (see State.FormatVersionForCommand). Added in version 3 of the command.
	Boot          string // The node's boot id, which changes at each reboot. Added in version 3 of the command.
	// Group is the group that the node is configured for or has joined before, or 0. Added in version 4 of the command.
	Group uint32
	// RESPTLSAddr is the address for clients with TLS, if that isn't RESPAddr. Added in version 5 of the command.
	RESPTLSAddr string
	// Zone is the node's availability zone, or empty. Added in version 6 of the command.
	Zone string
	// Region is the region that the node is configured with, or empty. Added in version 7 of the command.
	Region string
}

func (c *RegisterNode) encodeOrDecode(f *fields) {
	f.str(&c.NodeID)
	f.str(&c.Incarnation)
	f.str(&c.RESPAddr)
	f.str(&c.ClusterAddr)
	f.str(&c.Version)
	f.str(&c.DataHistoryID)
	f.boolean(&c.HasData)
	f.str(&c.NewHistoryID)
	f.boolean(&c.BeginEmpty)
	if f.version >= 2 {
		f.u64(&c.DataEpoch)
	}
	if f.version >= 3 {
		f.u64(&c.FormatVersion)
		f.str(&c.Boot)
	}
	if f.version >= 4 {
		enum(f, &c.Group)
	}
	if f.version >= 5 {
		f.str(&c.RESPTLSAddr)
	}
	if f.version >= 6 {
		f.str(&c.Zone)
	}
	if f.version >= 7 {
		f.str(&c.Region)
	}
}

func (c *RegisterNode) validate() *Error {
	return cmp.Or(
		validateID("node_id", c.NodeID),
		validateID("incarnation", c.Incarnation),
		validateAddr("resp_addr", c.RESPAddr),
		validateAddr("resp_tls_addr", cmp.Or(c.RESPTLSAddr, c.RESPAddr)),
		validateAddr("cluster_addr", c.ClusterAddr),
		validateText("version", c.Version, LabelBytesMax),
		validateText("boot", c.Boot, LabelBytesMax),
		validateID("new_history_id", c.NewHistoryID),
		validateZone(c.Zone),
	)
}

func (c *RegisterNode) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if err := c.validate(); err != nil {
		return Result{}, err
	}
	if err := t.CheckFormatReadable(c.NodeID, c.FormatVersion); err != nil {
		return Result{}, err
	}
	group, err := t.groupToJoin(c.NodeID, c.Group)
	if err != nil {
		return Result{}, err
	}
	if err := t.admitToRegion(c.NodeID, c.Region); err != nil {
		return Result{}, err
	}
	if err := t.checkFirstPrimary(group, c); err != nil {
		return Result{}, err
	}
	node := t.Node(c.NodeID)
	if err := cmp.Or(c.validateRestoredData(group), c.validateData(t, group)); err != nil {
		return Result{}, err
	}
	if err := c.validatePrimary(group, node); err != nil {
		return Result{}, err
	}
	// A cluster that was rebuilt from a saved snapshot names its primary before that node has registered. If the node
	// came with an empty disk instead of the restored disk, it would serve every namespace as empty.
	if node == nil && group.Primary == c.NodeID && group.PrimaryIncarnation != c.Incarnation && feature.RestoredPrimaryCheck.EnabledAt(t.Format()) {
		return Result{}, refuse(CodePrecondition, "incarnation",
			"node %q is the primary of a restored cluster, but was started with a data directory that doesn't hold the restored data: start it on the directory that the restore wrote", c.NodeID)
	}
	if c.HasData {
		group = t.addFormerHistory(group, c.DataHistoryID)
	}
	t.putMembership(group, node, c)
	t.registerMember(c)
	key, newer := t.NodeKey(c.NodeID).GetKeySha256(), uint64(0)
	if c.HasData && c.DataEpoch > group.Epoch {
		newer = c.DataEpoch
	}
	if node == nil {
		node = &atollpb.Node{Id: c.NodeID, RegisteredRevision: t.index, RegisteredMs: t.timeMs}
	}
	node = clone(node)
	node.Incarnation = c.Incarnation
	node.RespAddr = c.RESPAddr
	node.ClusterAddr = c.ClusterAddr
	node.Version = c.Version
	node.RespTlsAddr = c.RESPTLSAddr
	node.KeySha256 = key
	node.DataEpoch = newer
	node.Zone = c.Zone
	node.Region = c.Region
	if !proto.Equal(node, t.Node(c.NodeID)) {
		t.putNode(node)
	}
	return t.result(), nil
}

// validateData refuses a node whose data doesn't belong to the group.
//
// If the metadata was restored from an old backup, the node's log may have an unknown history id and still be the
// newest copy of the data. The errors for that case must not mention --discard-data, because a node started with that
// flag deletes its data when it sees the flag in an error. For the same reason, the phrase "start it with --discard-data"
// must never change (see membership.Discardable).
func (c *RegisterNode) validateData(t *txn, group *atollpb.Group) *Error {
	began := uint64(0)
	if len(group.Epochs) > 0 {
		began = group.Epochs[0].Epoch
	} else if group.Id != firstGroup {
		began = group.Epoch // The revision at which its last node was removed, or 0.
	}
	switch {
	case !c.HasData || knowsHistory(group, c.DataHistoryID):
		return nil
	case c.DataEpoch < group.CreatedRevision: // The restored metadata has given the id of the node's group to a new group.
		return refuse(CodePrecondition, "data_epoch",
			"node %q holds data from before group %d was created, so the metadata was restored from a backup that lacks the node's group: keep its data directory, and restore a newer backup", c.NodeID, group.Id)
	case group.Primary != "" && failback.WasAbandoned(t.Cluster(), c.DataEpoch): // The node preserves its writes before its full sync.
	case c.DataEpoch <= began:
		return refuse(CodePrecondition, "data_history_id",
			"node %q holds data from another replication history (%q) than its group's: start it with --discard-data to delete that data", c.NodeID, c.DataHistoryID)
	case c.DataEpoch >= t.index:
		return refuse(CodePrecondition, "data_epoch",
			"node %q holds data of epoch %d, which is higher than any metadata revision: restore the metadata again with a higher --floor", c.NodeID, c.DataEpoch)
	case c.DataEpoch <= group.Epoch: // joining as a replica would overwrite the data
		return refuse(CodePrecondition, "data_epoch",
			"node %q holds data that is newer than the restored metadata backup, and its group has continued without that data: keep its data directory, and start the node on an empty one", c.NodeID)
	case group.Primary == "": // the next empty node would become primary and overwrite the data
		return refuse(CodePrecondition, "data_epoch",
			"node %q holds data, but the metadata was restored from a backup that was made before its group had any data: restore a newer backup", c.NodeID)
	}
	return validateID("data_history_id", c.DataHistoryID)
}

// checkNodeHasNewestData returns an error if node id must not begin a new epoch, because another node of its group has newer data.
// Data is newer if its epoch is above both the given epoch and the group's epoch. The other node would take a full sync
// and lose that data.
func (t *txn) checkNodeHasNewestData(group *atollpb.Group, id string, epoch uint64) *Error {
	for node := range t.Nodes() {
		if node.Id != id && HasMember(group, node.Id) && node.DataEpoch > max(group.Epoch, epoch) {
			return refuse(CodePrecondition, "data_epoch",
				"the metadata is older than the data of node %q: run atoll group promote %d %s --accept-loss to continue with that data, "+
					"or atoll node remove %s to continue without it", node.Id, group.Id, node.Id, node.Id)
		}
	}
	return nil
}

// addFormerHistory adds an id to the former history ids of the group's log, unless the group knows the id. It returns the
// updated group. An id can be unknown after the metadata was restored from a backup.
func (t *txn) addFormerHistory(group *atollpb.Group, history string) *atollpb.Group {
	if history == "" || knowsHistory(group, history) {
		return group
	}
	group = clone(group)
	group.PastHistories = newest(append(group.PastHistories, history), pastHistoriesMax)
	t.putGroup(group)
	return group
}

// validatePrimary refuses a node that has the primary's id but another data directory. It accepts the node if an
// in-sync replica can take over, or if BeginEmpty allows a primary without replicas to start empty.
func (c *RegisterNode) validatePrimary(group *atollpb.Group, node *atollpb.Node) *Error {
	switch {
	case node == nil || node.Incarnation == c.Incarnation || group.Primary != c.NodeID || othersLead(group):
		return nil
	case len(group.Replicas) > 0 || c.HasData:
		return refuse(CodePrecondition, "incarnation",
			"node %q is the primary, but its data directory is not the one that it registered with: promote another node with --accept-loss first", c.NodeID)
	case !c.BeginEmpty:
		return refuse(CodePrecondition, "incarnation",
			"node %q is the primary, but its data directory is empty: bring the original directory back, or start it with --begin-empty to continue without its data", c.NodeID)
	}
	return nil
}

// knowsHistory reports whether a node may join the group with a log of this history id (like a replication id in
// Redis). With the group's current id, the node catches up from the log or a snapshot. With a former id, it needs a
// snapshot.
func knowsHistory(group *atollpb.Group, history string) bool {
	return history != "" && (history == group.HistoryId || slices.Contains(group.PastHistories, history))
}

// putMembership makes the registering node the group's primary or one of its replicas. node is its previous record, or
// nil.
func (t *txn) putMembership(group *atollpb.Group, node *atollpb.Node, c *RegisterNode) {
	wiped := node != nil && node.Incarnation != c.Incarnation
	switch {
	case group.Primary == c.NodeID && wiped && othersLead(group): // an in-sync replica is about to take over
	case group.Primary == "", group.Primary == c.NodeID && wiped:
		group = clone(group)
		group.Record = nil
		endHistory(group)
		group.Primary = c.NodeID
		group.PrimaryIncarnation = c.Incarnation
		group.InSync = []string{c.NodeID}
		group.HistoryId = c.NewHistoryID
		group.Epoch = t.index
		group.Epochs = []*atollpb.EpochStart{{Epoch: t.index, StartIndex: 1}}
		group.Promotion = nil
		t.putGroup(group)
	case group.Primary != c.NodeID && !slices.Contains(group.Replicas, c.NodeID):
		group = clone(group)
		group.Replicas = append(group.Replicas, c.NodeID)
		slices.Sort(group.Replicas)
		t.putGroup(group)
	case wiped && group.Promotion != nil && group.Promotion.Target == c.NodeID:
		group = clone(group)
		group.Promotion = nil
		t.putGroup(group)
	}
}

// endHistory moves the current history id of the group's log to the list of former ids.
func endHistory(group *atollpb.Group) {
	if group.HistoryId == "" {
		return
	}
	group.PastHistories = newest(append(group.PastHistories, group.HistoryId), pastHistoriesMax)
}

func newest[T any](list []T, n int) []T {
	return slices.Delete(list, 0, max(0, len(list)-n))
}

// RemoveNode removes a data node from the cluster, and revokes its public key's permission to act as a data node. It
// also works for a node that has a certificate but never registered. The target of a switchover can't be removed.
// Neither can a primary, unless it is the last node of a group that owns nothing.
type RemoveNode struct {
	ID string
}

func (c *RemoveNode) encodeOrDecode(f *fields) { f.str(&c.ID) }

func (c *RemoveNode) apply(t *txn) (Result, *Error) {
	node := t.Node(c.ID)
	if enrolled := t.revokeDataRole(c.ID); enrolled && node == nil {
		return t.result(), nil
	}
	if node == nil {
		return Result{}, refuse(CodeNotFound, "node", "node %q was not found", c.ID)
	}
	for group := range t.Groups() {
		if group.Primary == c.ID && group.Id != firstGroup && len(group.Replicas) == 0 {
			if err := t.removeLastPrimary(group); err != nil {
				return Result{}, err
			}
			break
		}
		if group.Primary == c.ID {
			return Result{}, refuse(CodePrecondition, "node", "node %q is the primary of group %d: promote another node first", c.ID, group.Id)
		}
		if group.Promotion != nil && group.Promotion.Target == c.ID {
			return Result{}, refuse(CodePrecondition, "node", "node %q is being promoted", c.ID)
		}
		i, found := slices.BinarySearch(group.Replicas, c.ID)
		if !found {
			continue
		}
		group = clone(group)
		group.Replicas = slices.Delete(group.Replicas, i, i+1)
		t.unregisterMember(group, c.ID)
		t.putGroup(group)
	}
	t.removeNode(node)
	return t.result(), nil
}
