package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"iter"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ErrView means that the frames don't form a complete view of the metadata.
var ErrView = errors.New("the copy of the metadata is incomplete")

// FromView builds a state from a view: the part of the metadata that data nodes receive and store in their saved
// snapshots. The state has the view's namespaces, tokens and cluster settings, and its groups. Nodes
// belong to the original cluster and are left out. The caller must apply BeginFromSave next, which gives the first group
// its primary.
func FromView(frames iter.Seq[*atollpb.ViewFrame]) (*FSM, error) {
	fsm, err := New()
	if err != nil {
		return nil, err
	}
	t := &txn{reader: reader{fsm.State().db.Fork()}}
	state := &State{}
	sawLast := false
	for frame := range frames {
		otherRevision := state.revision != 0 && frame.Revision != state.revision
		if sawLast || otherRevision {
			return nil, fmt.Errorf("%w: it mixes parts of revisions %d and %d", ErrView, state.revision, frame.Revision)
		}
		state.revision = frame.Revision
		state.applied = frame.Revision
		sawLast = frame.Last
		if frame.Cluster != nil {
			t.insert(tableCluster, frame.Cluster)
		}
		for _, n := range frame.Namespaces {
			t.insert(tableNamespaces, n)
		}
		for _, token := range frame.Tokens {
			t.insert(tableTokens, token)
		}
		for _, g := range frame.Groups {
			t.insert(tableGroups, withoutNodes(g))
		}
	}
	cluster := t.Cluster()
	if cluster.GetFormatVersion() > rpc.FormatNewest {
		return nil, fmt.Errorf("%w: %w", ErrView, beyond(cluster.FormatVersion))
	}
	if !sawLast || state.revision == 0 || cluster == nil {
		return nil, ErrView
	}
	if len(cluster.TokenKey) != HashBytes || t.Namespace(cluster.DefaultNamespaceId) == nil {
		return nil, ErrView
	}
	state.reader = t.commit()
	state.counts = countNamespaces(state.reader)
	fsm.state.Store(state)
	fsm.feed.reset(state.revision)
	return fsm, nil
}

// BeginFromSave turns a state that FromView built from a data node's saved snapshot into a new cluster of one node. The
// cluster, its Raft log and its replication log get new ids. Namespaces, tokens and the key for token hashes are
// unchanged. The command is applied at an index above every revision in the snapshot.
type BeginFromSave struct {
	ClusterID         string
	MetadataHistoryID string // the id of the new lineage
	MetadataNode      MetadataNode
	AdminToken        NewToken
	NodeID            string // the data node that holds the saved data; it becomes the primary
	Incarnation       string
	DataHistoryID     string // Identifies the history of the saved replication log.
	NewHistoryID      string // Id under which the replication log continues after the saved data.
	// Deleted namespaces can be undeleted at least until this time, in Unix milliseconds. Added in version 2 of the
	// command.
	GraceUntilMs int64
	// The new cluster's format version, unless the saved metadata has a higher version. Added in version 3 of the
	// command.
	FormatVersion uint64
	// The point in time that the operator chose, in Unix milliseconds, or 0. Added in version 4 of the command.
	AtMs int64
}

func (*BeginFromSave) startsCluster() {}

func (c *BeginFromSave) encodeOrDecode(f *fields) {
	f.str(&c.ClusterID)
	f.str(&c.MetadataHistoryID)
	c.MetadataNode.encodeOrDecode(f)
	c.AdminToken.encodeOrDecode(f)
	f.str(&c.NodeID)
	f.str(&c.Incarnation)
	f.str(&c.DataHistoryID)
	f.str(&c.NewHistoryID)
	if f.version >= 2 {
		f.i64(&c.GraceUntilMs)
	}
	if f.version >= 3 {
		f.u64(&c.FormatVersion)
	}
	if f.version >= 4 {
		f.i64(&c.AtMs)
	}
	if f.version >= 5 {
		f.str(&c.MetadataNode.Region)
	}
}

func (c *BeginFromSave) validate() *Error {
	for _, id := range [...]struct{ field, value string }{
		{"cluster_id", c.ClusterID}, {"metadata_history_id", c.MetadataHistoryID}, {"node_id", c.NodeID},
		{"incarnation", c.Incarnation}, {"data_history_id", c.DataHistoryID}, {"new_history_id", c.NewHistoryID},
	} {
		if err := validateID(id.field, id.value); err != nil {
			return err
		}
	}
	if c.NewHistoryID == c.DataHistoryID {
		return refuse(CodeInvalid, "new_history_id", "new_history_id must differ from the history id of the saved data")
	}
	if c.AdminToken.Role != atollpb.Role_ROLE_ADMIN {
		return refuse(CodeInvalid, "role", "the token of a restore takes the role admin")
	}
	return c.MetadataNode.validate()
}

func (c *BeginFromSave) apply(t *txn) (Result, *Error) {
	cluster := t.Cluster()
	if cluster == nil {
		return Result{}, notInitialised()
	}
	if !t.mayBeFromView() {
		return Result{}, refuse(CodePrecondition, "", "the state is a cluster's, not that of a save")
	}
	if err := c.validate(); err != nil {
		return Result{}, err
	}
	if c.ClusterID == cluster.ClusterId || c.MetadataHistoryID == cluster.MetadataHistoryId {
		return Result{}, refuse(CodeInvalid, "cluster_id", "cluster_id and metadata_history_id must differ from those of the saved cluster")
	}
	// Create the admin token, unless the saved metadata already has it as an admin token without expiry.
	old := t.TokenByHash(c.AdminToken.Hash)
	isPermanentAdmin := old.GetRole() == atollpb.Role_ROLE_ADMIN && old.GetExpiresMs() == 0
	if !isPermanentAdmin {
		if err := t.createToken(t.Namespace(cluster.DefaultNamespaceId), c.AdminToken); err != nil {
			return Result{}, err
		}
	}
	formerFormat := t.Format()
	cluster = clone(cluster)
	cluster.ClusterId = c.ClusterID
	cluster.MetadataHistoryId = c.MetadataHistoryID
	cluster.CreatedMs = t.timeMs
	cluster.MetadataNodes = []*atollpb.MetadataNode{c.MetadataNode.record()}
	cluster.FormatVersion = formatField(max(c.FormatVersion, t.Format()))
	// Drop the backup schedule. The original cluster may still write to that destination, and the logs of two clusters
	// must not be mixed.
	cluster.Backups = nil
	cluster.Authorities = nil // the new cluster creates its own authority
	cluster.Regions = foundingRegions(c.MetadataNode.Region)
	t.putCluster(cluster)
	if err := t.validateRegion(c.MetadataNode.Region); err != nil {
		return Result{}, err
	}
	t.keepEventBroadcast(formerFormat)
	saved := t.adaptRestoredGroups(c.DataHistoryID, c.AtMs)
	// As after a forced failover, the primary keeps its data, and its log gets a new history id. The primary is named
	// here so that no other node can become primary by registering first.
	first := &atollpb.Group{
		Id: firstGroup, Primary: c.NodeID, PrimaryIncarnation: c.Incarnation, InSync: []string{c.NodeID},
		HistoryId: c.NewHistoryID, Epoch: t.index, Epochs: []*atollpb.EpochStart{{Epoch: t.index, StartIndex: 1}},
		PastHistories: []string{c.DataHistoryID},
	}
	if feature.RestoredGroups.EnabledAt(t.Format()) {
		first.Labels = saved.GetLabels()
		first.Restored = cmp.Or(saved.GetRestored(), &atollpb.RestoredGroup{})
	}
	t.putGroup(first)
	t.extendGracePeriods(c.GraceUntilMs)
	return t.result(), nil
}

// mayBeFromView reports whether FromView may have built the state. A running cluster always has a first group. In a state
// from FromView that group is missing, or has no primary and is marked as restored.
func (t *txn) mayBeFromView() bool {
	first := t.Group(firstGroup)
	if first == nil {
		return true
	}
	return t.RestoredFromBackups() && first.Primary == ""
}
