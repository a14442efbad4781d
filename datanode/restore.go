package datanode

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Save is a save of a data node that was read as a whole, and found to be what was saved. A new cluster begins from it:
// its metadata from View, above Floor, and its one data node from Restore.
type Save struct {
	saved       *replication.Saved
	incarnation string
}

// OpenSave checks a save: every file, block, entry and row. It changes nothing. An error names the file that is wrong.
func OpenSave(ctx context.Context, dir string) (*Save, error) {
	saved, err := replication.OpenSave(vfs.Default, dir)
	if err != nil {
		return nil, err
	}
	cache := pebble.NewCache(verifyCacheBytes)
	defer cache.Unref()
	if err := saved.Verify(ctx, checkOptions(cache), datatype.CheckRow); err != nil {
		return nil, err
	}
	return &Save{saved, membership.NewIncarnation()}, nil
}

// AdoptedPrefix begins the name of a namespace of which a save has the rows, and no record. Its id follows.
const AdoptedPrefix = "adopted-"

// Adopted returns new records for the namespaces of which the save has only rows. They keep their ids, and have no tokens. Without a record
// the data would be on the disk and not be listed (P1). That is so where a backup was brought to a later moment without stored metadata.
func (s *Save) Adopted() (list []*atollpb.Namespace) {
	view, now := s.saved.View(), time.Now().UnixMilli()
	for _, id := range s.saved.Unknown() {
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

// View returns what the save holds of the metadata, with the adopted namespaces.
func (s *Save) View() iter.Seq[*atollpb.ViewFrame] {
	return func(yield func(*atollpb.ViewFrame) bool) {
		for f := range s.saved.View().Full().Frames() {
			if f.Last {
				f.Namespaces = append(f.Namespaces, s.Adopted()...)
			}
			if !yield(f) {
				return
			}
		}
	}
}

// Floor is at or above every revision and every namespace id in the save. The new cluster's ids begin above it.
func (s *Save) Floor() uint64 {
	return slices.Max(append([]uint64{s.saved.Floor()}, s.saved.Unknown()...))
}

// History is that of the rows.
func (s *Save) History() string { return s.saved.History() }

// Incarnation is that of the node that Restore makes.
func (s *Save) Incarnation() string { return s.incarnation }

// Restore makes the directory of a data node that holds the save's rows, and belongs to a cluster. dir exists, and is
// empty; after an error it is worth nothing.
func (s *Save) Restore(ctx context.Context, dir, nodeID, clusterID string) error {
	if err := prepareDir(dir); err != nil {
		return err
	}
	err := s.saved.Install(ctx, dir)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	return membership.CreateIdentity(dir, nodeID, s.incarnation, clusterID) // last: it says that there is data
}

// checkOptions are those of a store that is only looked at.
func checkOptions(cache *pebble.Cache) func(dir string) store.Options {
	return func(dir string) store.Options {
		return store.Options{
			FS: vfs.Default, Dir: dir, BlockCache: cache, RowCacheBytes: 1 << 20, WriteBufferBytes: verifyWriteBufferBytes,
			SegmentBytes: Defaults.SegmentBytes, RetainBytes: Defaults.RetainBytes, RetainAge: Defaults.RetainAge,
			SyncEvery: syncEvery, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		}
	}
}
