package raftfsm

import (
	"fmt"
	"io"
	"slices"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// RestoreCluster is the first command applied to a state that was loaded from a backup after a disaster. The restored
// node becomes the only metadata node, and a new lineage id locks out the former nodes. The command is applied
// at an index above every revision that the cluster issued before.
type RestoreCluster struct {
	MetadataHistoryID string       // the id of the new lineage
	MetadataNode      MetadataNode // the rebuilt node
	AdminToken        NewToken     // A new admin token, generated for the restore.
	// Deleted namespaces can be undeleted at least until this time, in Unix milliseconds. Added in version 2 of the
	// command.
	GraceUntilMs int64
}

func (c *RestoreCluster) encodeOrDecode(f *fields) {
	f.str(&c.MetadataHistoryID)
	c.MetadataNode.encodeOrDecode(f)
	c.AdminToken.encodeOrDecode(f)
	if f.version >= 2 {
		f.i64(&c.GraceUntilMs)
	}
	if f.version >= 3 {
		f.str(&c.MetadataNode.Region)
	}
}

func (c *RestoreCluster) apply(t *txn) (Result, *Error) {
	cluster := t.Cluster()
	if cluster == nil {
		return Result{}, notInitialised()
	}
	if err := validateID("metadata_history_id", c.MetadataHistoryID); err != nil {
		return Result{}, err
	}
	if c.MetadataHistoryID == cluster.MetadataHistoryId {
		return Result{}, refuse(CodeInvalid, "metadata_history_id", "metadata_history_id must differ from the cluster's current one")
	}
	if err := c.MetadataNode.validate(); err != nil {
		return Result{}, err
	}
	if c.AdminToken.Role != atollpb.Role_ROLE_ADMIN {
		return Result{}, refuse(CodeInvalid, "role", "the token of a restore takes the role admin")
	}
	regions, refusal := t.restoredRegions(c.MetadataNode.Region)
	if refusal != nil {
		return Result{}, refusal
	}
	if err := t.createToken(t.Namespace(cluster.DefaultNamespaceId), c.AdminToken); err != nil {
		return Result{}, err
	}
	// Delete all invitations, because they may have been used or revoked since the backup was made.
	for _, i := range slices.Collect(t.Invites()) {
		t.removeInvite(i)
	}
	t.endAllSessions() // They may have ended since the backup was made.
	cluster = clone(cluster)
	cluster.MetadataHistoryId = c.MetadataHistoryID
	cluster.MetadataNodes = []*atollpb.MetadataNode{c.MetadataNode.record()}
	// Groups may have been created since the backup, so higher ids than the recorded one may be in use.
	cluster.LastGroupIdUnsure = feature.Groups.EnabledAt(t.Format())
	cluster.Regions = regions
	t.putCluster(cluster)
	t.extendGracePeriods(c.GraceUntilMs)
	t.cancelAllMoves("the metadata was restored from a backup")
	t.deleteFailoverConfigs()
	return t.result(), nil
}

// Backup loads a metadata backup, which is a snapshot such as the admin API serves, into a new FSM.
func Backup(r io.Reader) (*FSM, error) {
	f, err := New()
	if err != nil {
		return nil, err
	}
	if err := f.Restore(r); err != nil {
		return nil, err
	}
	if f.State().Cluster() == nil {
		return nil, fmt.Errorf("%w: it comes from a cluster that was never initialised", ErrSnapshotCorrupt)
	}
	return f, nil
}
