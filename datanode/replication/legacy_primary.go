package replication

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// legacyFile records the epoch and the machine's boot id with which this node was last the primary of a legacy group. A
// legacy group has no in-sync set and no automatic failover.
const (
	legacyFile   = "primary.json"
	legacyFormat = 1
)

type legacyNote struct {
	Format      int    `json:"format"`
	Epoch       uint64 `json:"epoch"`
	BootID      string `json:"boot_id"`
	Incarnation string `json:"incarnation"`
}

// sealedLegacyNote is the content of legacyFile. The checksum distinguishes a newer format from a flipped bit.
type sealedLegacyNote struct {
	legacyNote
	Checksum string `json:"checksum"` // CRC-32C of the fields of legacyNote, in hex.
}

func (n legacyNote) checksum() string {
	return fmt.Sprintf("%08x", replog.Checksum(fmt.Appendf(nil, "%d %d %q %q", n.Format, n.Epoch, n.BootID, n.Incarnation)))
}

func (n legacyNote) encodeWithChecksum() ([]byte, error) {
	return json.Marshal(sealedLegacyNote{n, n.checksum()})
}

// reasonNewerData returns the status of a node whose data is newer than the restored metadata, and which can't tell whether
// another node has still newer data.
func reasonNewerData(group uint32) string {
	return fmt.Sprintf("the metadata was restored from a backup that is older than this data: make the node with the newest data the primary (atoll group set-primary %d NODE --accept-loss)", group)
}

// legacyLead makes this node the primary of the current epoch, or takes one step towards that. It is for legacy groups,
// which have no automatic failover.
func (m *Member) legacyLead(ctx context.Context, g *atollpb.Group, v *tenant.View) error {
	if g.GetPrimaryIncarnation() != m.cfg.Incarnation {
		m.stepDown() // Another data directory has joined under this node's id.
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "the group's primary is registered under this node's id, but with a different data directory")
		return nil
	}
	s, err := m.ensureStoreForPrimary(g)
	if err != nil {
		return err
	}
	applied := s.Applied()
	ahead := applied.Epoch > g.GetEpoch()
	if applied.Epoch == g.GetEpoch() && applied.History == g.GetHistoryId() {
		return m.legacyStayPrimary(ctx, s, g, v)
	}
	if ahead { // The metadata service was restored from an older backup.
		had, err := m.readLegacyState()
		if err != nil {
			return err
		}
		if had.Epoch != applied.Epoch || had.Incarnation != m.cfg.Incarnation { // Another node was the last primary.
			m.setState(atollpb.NodeState_NODE_STATE_LOADING, reasonNewerData(m.GroupID()))
			return nil
		}
	}
	if s.Role() != store.Replica {
		s.StopWrites(store.Replica)
	}
	// If this node's id is registered at another address, the epoch may belong to the process at that address.
	if n := v.Node(m.cfg.NodeID); n != nil && n.GetClusterAddr() != m.cfg.ClusterAddr {
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "this node is registered at another address, "+n.GetClusterAddr()+", and is joining again")
		return nil
	}
	if err := m.applyRemainingEntries(ctx, s); err != nil {
		return err
	}
	applied = s.Applied()
	// Within one history, an epoch is granted for a specific start index. If the log's end has moved since then, the
	// node must request a new epoch.
	if start := epochStart(g); ahead || applied.History == g.GetHistoryId() && start != applied.Index+1 {
		return m.legacyRequestEpoch(ctx, s, g)
	}
	if err := s.BeginEpoch(g.GetEpoch(), g.GetHistoryId(), v.Revision()); err != nil {
		return err
	}
	if err := m.dropUnfinishedSyncs(ctx); err != nil {
		return err
	}
	m.cfg.Logger.Info("became the primary", "epoch", g.GetEpoch(), "history", g.GetHistoryId(), "index", s.Applied().Index)
	return m.legacyStayPrimary(ctx, s, g, v)
}

// legacyStayPrimary keeps this node the primary of a group without automatic failover. The node accepts writes, except
// during a switchover to another node.
func (m *Member) legacyStayPrimary(ctx context.Context, s *store.Store, g *atollpb.Group, v *tenant.View) error {
	// A restarted node may have acknowledged entries that it hasn't applied yet, if the group had a record before the
	// metadata was restored. It must not answer reads without them.
	if s.Role() != store.Replica || s.Applied().Index >= s.Log().State().Last {
		m.clearUncommitted(s.Applied().Index) // Without an in-sync set, the primary's whole log is committed.
		m.blocked.Store(nil)
	}
	p := g.GetPromotion()
	if s.Role() == store.Replica {
		// The process has restarted.
		had, err := m.readLegacyState()
		if err != nil {
			return err
		}
		if had != m.legacyStateOf(g.GetEpoch(), v) || m.cfg.BootID == "" {
			return m.legacyRequestEpoch(ctx, s, g)
		}
		if err := m.applyRemainingEntries(ctx, s); err != nil {
			return err
		}
		m.clearUncommitted(s.Applied().Index)
		m.blocked.Store(nil)
		if err := m.dropUnfinishedSyncs(ctx); err != nil { // The previous process may have exited before this step.
			return err
		}
		if p == nil { // During a switchover, the log's end may already have been reported as final.
			s.ResumeAsPrimary()
		}
		m.cfg.Logger.Info("goes on as the primary", "epoch", g.GetEpoch(), "index", s.Applied().Index)
	}
	if err := m.writeLegacyState(g.GetEpoch(), v); err != nil {
		return err
	}
	m.source.startServing(s)
	m.differences.reset()
	if p != nil {
		s.StopWrites(store.Quiesced)
		m.updateStatus(func(st *Status) {
			st.State = atollpb.NodeState_NODE_STATE_SERVING
			st.Note = "writes are paused for the switchover to " + p.GetTarget()
			st.Quiesced = p.GetRevision()
		})
		return nil
	}
	if s.Role() == store.Quiesced {
		m.cfg.Logger.Info("the switchover was given up; taking writes again", "epoch", g.GetEpoch())
		s.ResumeAsPrimary()
	}
	m.updateStatus(func(st *Status) {
		st.State = atollpb.NodeState_NODE_STATE_SERVING
		st.Note = ""
		st.Quiesced = 0
	})
	m.purgeDeletedNamespaces(s, v)
	return nil
}

// legacyRequestEpoch asks the metadata service for a new epoch that starts at the end of this node's log. The old epoch
// can't continue, because a power cut or a disk failure may have lost entries that a replica has.
func (m *Member) legacyRequestEpoch(ctx context.Context, s *store.Store, g *atollpb.Group) error {
	st := s.Log().State()
	if err := s.Log().Sync(); err != nil {
		return localError(err)
	}
	m.setState(atollpb.NodeState_NODE_STATE_LOADING, "asking for a new epoch")
	err := m.cfg.BeginEpoch(ctx, &atollpb.BeginEpochRequest{
		ClusterId: m.cfg.ClusterID(), NodeId: m.cfg.NodeID, Incarnation: m.cfg.Incarnation,
		HistoryId: g.GetHistoryId(), Epoch: g.GetEpoch(), LastIndex: st.Last, DataEpoch: st.LastEpoch, ClusterAddr: m.cfg.ClusterAddr,
	})
	if err != nil {
		return fmt.Errorf("the request for a new epoch after entry %d failed: %w", st.Last, err)
	}
	return nil // The new epoch arrives with the next view.
}

// legacyStateOf returns the expected content of primary.json. A restarted process continues its epoch only if the file
// matches. The content includes the metadata's lineage id, because metadata that was restored from a backup may not
// know of later primaries.
func (m *Member) legacyStateOf(epoch uint64, v *tenant.View) legacyNote {
	boot := m.cfg.BootID + " " + v.Cluster().GetMetadataHistoryId()
	return legacyNote{Format: legacyFormat, Epoch: epoch, BootID: boot, Incarnation: m.cfg.Incarnation}
}

// readLegacyState reads primary.json. It returns the zero value if the file is missing or damaged. The node then
// requests a new epoch, which is always safe.
func (m *Member) readLegacyState() (legacyNote, error) {
	b, err := diskfile.Read(m.cfg.FS, m.disk.Path(legacyFile))
	if err != nil {
		return legacyNote{}, nil
	}
	return parseLegacyNote(b)
}

func parseLegacyNote(b []byte) (legacyNote, error) {
	var n sealedLegacyNote
	if json.Unmarshal(b, &n) != nil {
		return legacyNote{}, nil
	}
	format := n.Format
	n.Format = legacyFormat
	want, err := n.encodeWithChecksum()
	if err != nil {
		return legacyNote{}, err
	}
	// A newer format may compute its checksum differently. But if the checksum matches with the current format number,
	// the file is in the current format and only its format number is damaged.
	if format > legacyFormat && n.checksum() != n.Checksum {
		return legacyNote{}, fmt.Errorf("%w: %s has format %d, this program reads format %d", store.ErrFormat, legacyFile, format, legacyFormat)
	}
	if !bytes.Equal(b, want) {
		return legacyNote{}, nil
	}
	return n.legacyNote, nil
}

// legacyClearBootID forces a new epoch if the log has lost its last entries, by removing the boot id from primary.json.
// Continuing the old epoch would reuse indexes that a replica may have.
func (m *Member) legacyClearBootID(s *store.Store) error {
	if !s.Log().State().Torn {
		return nil
	}
	n, err := m.readLegacyState()
	if err != nil || n.BootID == "" {
		return err
	}
	n.BootID = ""
	b, err := n.encodeWithChecksum()
	if err != nil {
		return err
	}
	if err := diskfile.Write(m.cfg.FS, m.disk.Path(legacyFile), b); err == nil {
		return nil
	}
	// Removing the file works even on a full disk.
	if err := m.cfg.FS.Remove(m.disk.Path(legacyFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove the primary's boot id: %w", err)
	}
	return nil
}

func (m *Member) writeLegacyState(epoch uint64, v *tenant.View) error {
	n := m.legacyStateOf(epoch, v)
	if m.legacyNoted == n {
		return nil
	}
	had, err := m.readLegacyState()
	if err != nil {
		return err
	}
	if had != n {
		b, err := n.encodeWithChecksum()
		if err != nil {
			return err
		}
		if err := diskfile.Write(m.cfg.FS, m.disk.Path(legacyFile), b); err != nil {
			return localError(err)
		}
	}
	m.legacyNoted = n
	return nil
}
