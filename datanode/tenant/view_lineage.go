package tenant

import (
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// abandonedDir holds the node's last view of a branch of the metadata that a recovery has not continued.
const abandonedDir = "view.abandoned"

// errOtherBranch refuses a change that doesn't continue the current view.
var errOtherBranch = errors.New("the update belongs to another branch or an earlier history of the metadata")

// errLineageRefused wraps an error of the check that GuardHistory has set.
var errLineageRefused = errors.New("the new history is not installed")

// Claim returns the view's position in the metadata's lineage, with the node id left empty. It returns nil if v is nil.
func (v *View) Claim() *atollpb.HistoryClaim {
	if v == nil {
		return nil
	}
	return lineage.Of(v.cluster, v.revision)
}

// checkBranch returns an error unless c belongs to v's branch of the metadata, or to a later lineage. Each stream is
// checked when it begins, but that isn't enough: a node receives changes from a metadata node and from its primary at
// the same time, and one of them may move the view to another branch.
func (v *View) checkBranch(c *Change) error {
	if v == nil {
		return nil
	}
	if c.cluster != nil {
		relation := lineage.Compare(v.Claim(), lineage.Of(c.cluster, c.Revision))
		if relation == lineage.Forked || relation == lineage.Superseded {
			return errOtherBranch
		}
		return nil
	}
	// On v's branch, a change that spans the beginning of a segment carries the cluster's record. This change has none,
	// so if it spans the beginning of v's last segment, it comes from a branch without that segment.
	segments := v.cluster.GetLineage().GetSegments()
	if len(segments) > 0 && c.Revision > v.revision && c.From < segments[len(segments)-1].FirstRevision {
		return errOtherBranch
	}
	return nil
}

// GuardHistory makes Install fail if check refuses a view of another lineage. check runs inside Install.
func (s *Views) GuardHistory(check func(old, next *View) error) {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	s.lineageGuard = check
}

func (s *Views) checkLineageGuard(old, next *View) error {
	if s.lineageGuard == nil || old == nil {
		return nil
	}
	if old.cluster.GetMetadataHistoryId() == next.cluster.GetMetadataHistoryId() {
		return nil
	}
	if err := s.lineageGuard(old, next); err != nil {
		return fmt.Errorf("%w: %w", errLineageRefused, err)
	}
	return nil
}

// keepAbandoned stores old, if a recovery or a promotion replaces it with a view of another branch. The node's rows
// carry the namespace ids of old, which may mean other namespaces in next.
func (s *Views) keepAbandoned(old, next *View) error {
	if old == nil || old.cluster.GetMetadataHistoryId() == next.cluster.GetMetadataHistoryId() {
		return nil
	}
	recovered := next.cluster.GetLineage().GetRaftLogId() != ""
	if !recovered || lineage.Contains(next.Claim(), old.Claim()) {
		return nil
	}
	dir := s.fs.PathJoin(s.dir, abandonedDir)
	err := s.fs.MkdirAll(dir, 0o700)
	if err == nil {
		err = errors.Join(WriteView(s.fs, dir, old), diskfile.SyncDir(s.fs, s.dir))
	}
	if err != nil {
		return fmt.Errorf("keep the metadata of revision %d: %w", old.revision, err)
	}
	s.abandoned.Store(old)
	return nil
}

// ForData returns the view that names the rows of a node's store, whose entries need the revision minRevision. That is the current
// view, unless the store is left over from a branch that a recovery has abandoned.
func (s *Views) ForData(nodeID string, minRevision uint64) *View {
	current, abandoned := s.Current(), s.abandoned.Load()
	if abandoned == nil || abandoned.revision < minRevision {
		return current
	}
	for g := range current.Groups() {
		isMember := g.Primary == nodeID || slices.Contains(g.Replicas, nodeID)
		if isMember && minRevision < g.MinDataRevision {
			return abandoned
		}
	}
	return current
}

// WasReused reports whether the id of a namespace or shard may have had another meaning on this node before a recovery.
func (s *Views) WasReused(id uint64) bool {
	abandoned := s.abandoned.Load()
	return abandoned != nil && !lineage.SameIDs(abandoned.Claim(), s.Current().Claim(), id)
}
