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

// legacyFile says in which epoch, and on which boot, the node was last a primary.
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

// sealedLegacyNote is what the file holds: the checksum tells a note of another format from one in which a bit has flipped.
type sealedLegacyNote struct {
	legacyNote
	Checksum string `json:"checksum"` // CRC-32C in hex of the fields before
}

func (n legacyNote) sum() string {
	return fmt.Sprintf("%08x", replog.Checksum(fmt.Appendf(nil, "%d %d %q %q", n.Format, n.Epoch, n.BootID, n.Incarnation)))
}

func (n legacyNote) seal() ([]byte, error) { return json.Marshal(sealedLegacyNote{n, n.sum()}) }

// reasonNewerData is why a node waits that can't tell whether it has the newest data.
const reasonNewerData = "the metadata was restored from a backup that is older than this data: go on from the node that has most of it (atoll group promote 1 NODE --accept-loss)"

// legacyLead makes this node the primary of the epoch that the group is in, or takes one step towards it.
func (m *Member) legacyLead(ctx context.Context, g *atollpb.Group, v *tenant.View) error {
	if g.GetPrimaryIncarnation() != m.cfg.Incarnation {
		m.stepDown() // another disk has this node's place
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "the group's primary is another incarnation of this node")
		return nil
	}
	s := m.current.Load()
	if s == nil {
		created, err := m.createFirst(g)
		if err != nil {
			return err
		}
		s = created
	}
	applied := s.Applied()
	ahead := applied.Epoch > g.GetEpoch()
	if applied.Epoch == g.GetEpoch() && applied.History == g.GetHistoryId() {
		return m.legacyStayPrimary(ctx, s, g, v)
	}
	if ahead { // the metadata service was restored from an older backup
		had, err := m.readLegacyNote()
		if err != nil {
			return err
		}
		if had.Epoch != applied.Epoch || had.Incarnation != m.cfg.Incarnation { // another node was the last primary
			m.setState(atollpb.NodeState_NODE_STATE_LOADING, reasonNewerData)
			return nil
		}
	}
	if s.Role() != store.Replica {
		s.Stop(store.Replica)
	}
	if n := v.Node(m.cfg.NodeID); n != nil && n.GetClusterAddr() != m.cfg.ClusterAddr { // the epoch is that process's, if there is one
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "this node is registered at "+n.GetClusterAddr()+", and joins again")
		return nil
	}
	if err := m.applyRemaining(ctx, s); err != nil {
		return err
	}
	applied = s.Applied()
	// Where the history goes on, the epoch was given for one place in the log. Another end means that
	// the end has moved since, so the epoch is asked for again.
	if start := epochStart(g); ahead || applied.History == g.GetHistoryId() && start != applied.Index+1 {
		return m.legacyRequestEpoch(ctx, s, g)
	}
	if err := s.BeginEpoch(g.GetEpoch(), g.GetHistoryId(), v.Revision()); err != nil {
		return err
	}
	if err := m.dropStaged(ctx); err != nil {
		return err
	}
	m.cfg.Logger.Info("became the primary", "epoch", g.GetEpoch(), "history", g.GetHistoryId(), "index", s.Applied().Index)
	return m.legacyStayPrimary(ctx, s, g, v)
}

// legacyStayPrimary is the steady state of a primary: serving, or quiesced for a promotion.
func (m *Member) legacyStayPrimary(ctx context.Context, s *store.Store, g *atollpb.Group, v *tenant.View) error {
	m.blocked.Store(nil)
	p := g.GetPromotion()
	if s.Role() == store.Replica {
		// The process has restarted.
		had, err := m.readLegacyNote()
		if err != nil {
			return err
		}
		if had != m.legacyNoteOf(g.GetEpoch(), v) || m.cfg.BootID == "" {
			return m.legacyRequestEpoch(ctx, s, g)
		}
		if err := m.applyRemaining(ctx, s); err != nil {
			return err
		}
		if err := m.dropStaged(ctx); err != nil { // the last process may not have come to it
			return err
		}
		if p == nil { // else its log's end may have been reported as final
			s.Resume()
		}
		m.cfg.Logger.Info("goes on as the primary", "epoch", g.GetEpoch(), "index", s.Applied().Index)
	}
	if err := m.writeLegacyNote(g.GetEpoch(), v); err != nil {
		return err
	}
	m.source.promote(s)
	m.differences.reset()
	if p != nil {
		s.Stop(store.Quiesced)
		m.update(func(st *Status) {
			st.State, st.Note, st.Quiesced = atollpb.NodeState_NODE_STATE_SERVING, "quiesced for the promotion of "+p.GetTarget(), p.GetRevision()
		})
		return nil
	}
	if s.Role() == store.Quiesced {
		m.cfg.Logger.Info("the promotion was given up; taking writes again", "epoch", g.GetEpoch())
		s.Resume()
	}
	m.update(func(st *Status) {
		st.State, st.Note, st.Quiesced = atollpb.NodeState_NODE_STATE_SERVING, "", 0
	})
	m.purge(s, v)
	return nil
}

// legacyRequestEpoch asks the metadata service for an epoch that starts at this log's end: a power cut, or a disk that failed,
// may have taken entries that a replica holds, so the old one can't go on.
func (m *Member) legacyRequestEpoch(ctx context.Context, s *store.Store, g *atollpb.Group) error {
	st := s.Log().State()
	if err := s.Log().Sync(); err != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	m.setState(atollpb.NodeState_NODE_STATE_LOADING, "asking for a new epoch")
	err := m.cfg.BeginEpoch(ctx, &atollpb.BeginEpochRequest{
		ClusterId: m.cfg.ClusterID(), NodeId: m.cfg.NodeID, Incarnation: m.cfg.Incarnation,
		HistoryId: g.GetHistoryId(), Epoch: g.GetEpoch(), LastIndex: st.Last, DataEpoch: st.LastEpoch, ClusterAddr: m.cfg.ClusterAddr,
	})
	if err != nil {
		return fmt.Errorf("ask for an epoch after entry %d: %w", st.Last, err)
	}
	return nil // the view brings it
}

// legacyNoteOf is what has to be the same for a restarted process to go on in its epoch. A restored metadata service may not know who was
// the primary since, so the history of that is a part of it.
func (m *Member) legacyNoteOf(epoch uint64, v *tenant.View) legacyNote {
	boot := m.cfg.BootID + " " + v.Cluster().GetMetadataHistoryId()
	return legacyNote{Format: legacyFormat, Epoch: epoch, BootID: boot, Incarnation: m.cfg.Incarnation}
}

// readLegacyNote returns no note where there is none, or a broken one: then a new epoch is asked for, which is
// always right.
func (m *Member) readLegacyNote() (legacyNote, error) {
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
	want, err := n.seal()
	if err != nil {
		return legacyNote{}, err
	}
	// Another format may keep its checksum elsewhere. One that matches but for the format is of this format.
	if format > legacyFormat && n.sum() != n.Checksum {
		return legacyNote{}, fmt.Errorf("%w: %s has format %d, this program reads format %d", store.ErrFormat, legacyFile, format, legacyFormat)
	}
	if !bytes.Equal(b, want) {
		return legacyNote{}, nil
	}
	return n.legacyNote, nil
}

// legacyForgetBoot takes the boot out of the note where the log has lost its end: in the same epoch numbers that a replica may hold would be
// given again.
func (m *Member) legacyForgetBoot(s *store.Store) error {
	if !s.Log().State().Torn {
		return nil
	}
	n, err := m.readLegacyNote()
	if err != nil || n.BootID == "" {
		return err
	}
	n.BootID = ""
	b, err := n.seal()
	if err != nil {
		return err
	}
	if err := diskfile.Write(m.cfg.FS, m.disk.Path(legacyFile), b); err == nil {
		return nil
	}
	if err := m.cfg.FS.Remove(m.disk.Path(legacyFile)); err != nil && !errors.Is(err, os.ErrNotExist) { // which a full disk takes
		return fmt.Errorf("forget the boot: %w", err)
	}
	return nil
}

func (m *Member) writeLegacyNote(epoch uint64, v *tenant.View) error {
	n := m.legacyNoteOf(epoch, v)
	if m.legacyNoted == n {
		return nil
	}
	had, err := m.readLegacyNote()
	if err != nil {
		return err
	}
	if had == n {
		m.legacyNoted = n
		return nil
	}
	b, err := n.seal()
	if err != nil {
		return err
	}
	if err := diskfile.Write(m.cfg.FS, m.disk.Path(legacyFile), b); err != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	m.legacyNoted = n
	return nil
}
