package datanode

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Save is an on-disk snapshot of a data node that OpenSave has verified. To start a new cluster from a Save, first
// initialize the metadata from Save.View, with revisions above Save.IDUpperBound. Then create the first data node with
// Save.Restore.
type Save struct {
	machine     machine.Machine
	saved       *save.Saved
	incarnation string
	group       uint32
}

// OpenSave verifies every file, block, log entry and row of a save, without changing it. An error names the bad file.
func OpenSave(ctx context.Context, dir string) (*Save, error) {
	return OpenSaveOn(ctx, machine.Machine{}, dir)
}

// OpenSaveOn is OpenSave on the machine m.
func OpenSaveOn(ctx context.Context, m machine.Machine, dir string) (*Save, error) {
	saved, err := save.Open(machinefs.New(m), dir)
	if err != nil {
		return nil, err
	}
	options, release := backupjob.OfflineOptions(m)
	defer release()
	if err := saved.Verify(ctx, options, datatype.CheckRow); err != nil {
		return nil, err
	}
	group, err := groupOfHistory(saved.View(), saved.HistoryID())
	if err != nil {
		return nil, err
	}
	return &Save{m, saved, membership.NewIncarnation(), group}, nil
}

// AdoptedPrefix, followed by the namespace id, names a namespace that has rows in a save (a snapshot) but no metadata
// record.
const AdoptedPrefix = "adopted-"

// MissingNamespaceRecords returns new records for the namespaces that have rows in the save but no metadata record. This happens if a
// backup's log was replayed without the matching metadata changes. The namespaces keep their ids, and have no tokens.
// Without a record, a namespace would have data on disk but be missing from every listing.
func (s *Save) MissingNamespaceRecords() (list []*atollpb.Namespace) {
	view, now := s.saved.View(), time.Now().UnixMilli()
	for _, id := range s.saved.UnknownNamespaces() {
		if view.Namespace(s.saved.NamespaceCopyState(id).Origin.Namespace) != nil {
			continue // The child of a split that the view doesn't know. The primary reports it as a stray copy.
		}
		name := AdoptedPrefix + strconv.FormatUint(id, 10)
		for view.NamespaceByName(name) != nil {
			name += "_"
		}
		list = append(list, &atollpb.Namespace{
			Id: id, Name: name, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, ModifiedRevision: id, CreatedMs: now, ModifiedMs: now,
			Durability: cmp.Or(view.Cluster().GetDefaultDurability(), atollpb.Durability_DURABILITY_ASYNC),
		})
	}
	return list
}

// View returns the metadata in the save, plus the records that MissingNamespaceRecords creates for namespaces that lack one.
func (s *Save) View() iter.Seq[*atollpb.ViewFrame] {
	return func(yield func(*atollpb.ViewFrame) bool) {
		for f := range s.saved.View().FullChange().Frames() {
			if f.Last {
				f.Namespaces = append(f.Namespaces, s.MissingNamespaceRecords()...)
			}
			if !yield(f) {
				return
			}
		}
	}
}

// IDUpperBound returns an upper bound of all revisions and namespace ids in the save. The new cluster's ids start above it.
func (s *Save) IDUpperBound() uint64 {
	return slices.Max(append([]uint64{s.saved.RevisionUpperBound()}, s.saved.UnknownNamespaces()...))
}

// HistoryID returns the id of the saved data's log history, which is like a Redis replication id.
func (s *Save) HistoryID() string { return s.saved.HistoryID() }

// Incarnation returns the random id of the data directory that Restore creates.
func (s *Save) Incarnation() string { return s.incarnation }

// Restore fills dir with the data directory of a node that holds the saved data and belongs to the given cluster, or
// to the cluster that it joins if clusterID is empty. dir must exist and be empty. After an error its content is unusable.
func (s *Save) Restore(ctx context.Context, dir, nodeID, clusterID string) error {
	if err := prepareDir(s.machine, dir); err != nil {
		return err
	}
	err := s.saved.Install(ctx, dir)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	// The identity is written last, because it declares that the directory has data.
	return membership.CreateIdentityOn(s.machine, dir, nodeID, s.incarnation, clusterID)
}
