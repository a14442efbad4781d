package save

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// LogReader calls take with the body of each log entry after the given index, like replog.Files.ReadEntries.
type LogReader func(ctx context.Context, after uint64, take func(body []byte) error) error

// checkContinuesSave returns ErrForked if the log and the save disagree about the save's last entry. It compares the
// entries' epochs, and also their checksums if available. Epochs alone aren't enough, because a node whose data
// directory was restored from a copy reuses epochs and indexes.
func (r LogReader) checkContinuesSave(ctx context.Context, save *Saved) error {
	man := save.man
	epoch, sum := man.Epoch, uint32(0)
	err := r(ctx, man.To-1, func(body []byte) error {
		epoch, sum = replog.BodyEpoch(body), replog.Checksum(body)
		return errAfterTarget
	})
	if !errors.Is(err, errAfterTarget) {
		if errors.Is(err, replog.ErrGone) { // The log may begin just after the save, which leaves nothing to compare.
			return nil
		}
		return err
	}
	log, err := replog.OpenFiles(save.fs, save.fs.PathJoin(save.dir, "log"))
	if err != nil {
		return err
	}
	own, err := log.EntryChecksum(ctx, man.To)
	if err == nil && (epoch != man.Epoch || own != nil && *own != sum) {
		return fmt.Errorf("%w, which ends with entry %d: take another backup", ErrForked, man.To)
	}
	return err
}

// CreateFetchDir creates an empty directory into which the caller downloads a backup's save for PointInTimeFromBackup.
func (m *Manager) CreateFetchDir() (string, error) {
	dir := m.restorePath(restoreFetchedDir)
	return dir, errors.Join(m.cfg.FS.RemoveAll(m.restorePath()), m.cfg.FS.MkdirAll(dir, 0o700))
}

// PointInTimeFromBackup prepares a point-in-time restore from a backup. It uses the save that was downloaded into CreateFetchDir, and
// reads the backup's log through read.
func (m *Manager) PointInTimeFromBackup(ctx context.Context, read LogReader, at time.Time) (*PointInTime, error) {
	save, err := Open(m.cfg.FS, m.restorePath(restoreFetchedDir))
	if err == nil {
		err = read.checkContinuesSave(ctx, save)
	}
	if err != nil {
		return nil, err
	}
	return &PointInTime{m: m, targetMS: at.UnixMilli(), save: save, read: read}, nil
}

// advancingFile is the temporary name of a save's manifest while the save is being rolled forward or deleted. The
// rename keeps the half-changed directory from being opened as a save.
const advancingFile = manifestFile + ".advancing"

// Replayed is the state of a save after Advance has replayed log entries onto it.
type Replayed struct {
	store.Applied
	View       *tenant.View // The save's original view.
	Made       time.Time    // When the save was originally made.
	Last       time.Time    // The time of the last applied entry; zero if none was applied.
	Beyond     bool         // Whether the log continues past the target time.
	Namespaces []uint64     // The ids of the shards that have data, ascending. A split's child is listed as its namespace.
	Purged     []uint64     // The ids of the namespaces in View whose data was permanently deleted.

	End    ReplayEnd
	Copies map[placement.ShardID]placement.Copy // The state of the copy of each shard that was moved or split.
}

// ErrForked means that the archived log has a different entry at the save's last index. Either a failover lost the save's
// last entries, or a data directory was restored from a copy.
var ErrForked = fmt.Errorf("%w: the log doesn't continue from the save", ErrNotRestorable)

// Advance rolls the save in dir forward by applying the log entries up to toMS, in Unix milliseconds. finish receives
// the resulting state, and returns the view and the time to store in the save. After ErrForked the save is unchanged.
// After a crash or another error the directory may no longer be a valid save, and DiscardUnfinished empties it.
func Advance(ctx context.Context, fs vfs.FS, dir string, o store.Options, read LogReader, toMS int64, finish func(Replayed) (*tenant.View, time.Time, error)) error {
	saved, err := Open(fs, dir)
	if err != nil {
		return err
	}
	man := saved.man
	r := Replayed{View: saved.view, Made: time.UnixMilli(man.MadeMs)}
	if toMS < man.MadeMs {
		return fmt.Errorf("%w: the save was made after the requested time, at %s", ErrNotRestorable, r.Made.UTC().Format(time.RFC3339))
	}
	// Rename before the first read of the log, so that DiscardUnfinished cleans up if that read fails.
	if err := renameManifest(fs, dir, manifestFile, advancingFile); err != nil {
		return err
	}
	if err := read.checkContinuesSave(ctx, saved); errors.Is(err, ErrForked) {
		return cmp.Or(renameManifest(fs, dir, advancingFile, manifestFile), err)
	} else if err != nil {
		return err
	}
	if err := r.rollForward(ctx, o, read, man, toMS); err != nil {
		return fmt.Errorf("replay the log onto the save: %w", err)
	}
	view, made, err := finish(r)
	if err != nil {
		return err
	}
	if err := errors.Join(tenant.WriteView(fs, dir, view), removeUnsaved(fs, dir)); err != nil {
		return err
	}
	man.Floor = max(saved.RevisionUpperBound(), r.MinRevision, r.Epoch)
	man.MadeMs, man.History, man.Epoch, man.From, man.To = made.UnixMilli(), r.History, r.Epoch, r.Index, r.Index
	// A backup from an earlier release may only have a view that is older than the data. Lowering MinRevision is safe,
	// because a cluster that is restored from this save starts its revisions above man.Floor.
	man.View, man.MinRevision = view.Revision(), min(r.MinRevision, view.Revision())
	if man.Files, err = listSave(fs, dir); err != nil {
		return err
	}
	man.Files = slices.DeleteFunc(man.Files, func(f savedFile) bool { return f.Name == advancingFile })
	b, err := man.encodeWithChecksum()
	if err != nil {
		return err
	}
	if err := diskfile.Write(fs, fs.PathJoin(dir, manifestFile), b); err != nil {
		return err
	}
	return errors.Join(fs.Remove(fs.PathJoin(dir, advancingFile)), diskfile.SyncDir(fs, dir))
}

func renameManifest(fs vfs.FS, dir, from, to string) error {
	return errors.Join(fs.Rename(fs.PathJoin(dir, from), fs.PathJoin(dir, to)), diskfile.SyncDir(fs, dir))
}

// Discard removes the files of the save in dir. If it is interrupted, DiscardUnfinished removes the rest.
func Discard(fs vfs.FS, dir string) error {
	if err := renameManifest(fs, dir, manifestFile, advancingFile); err != nil {
		return err
	}
	return DiscardUnfinished(fs, dir)
}

// DiscardUnfinished empties dir if an Advance or Discard was interrupted there. Otherwise it does nothing.
func DiscardUnfinished(fs vfs.FS, dir string) error {
	if missing(fs, fs.PathJoin(dir, advancingFile)) {
		return nil
	}
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if store.Owns(name) || tenant.Owns(name) || strings.TrimSuffix(name, tmpSuffix) == manifestFile {
			if err := fs.RemoveAll(fs.PathJoin(dir, name)); err != nil {
				return err
			}
		}
	}
	if err := diskfile.SyncDir(fs, dir); err != nil {
		return err
	}
	return fs.Remove(fs.PathJoin(dir, advancingFile))
}

// rollForward opens the save's store, applies the entries up to toMS, records the result in r, and closes the store.
func (r *Replayed) rollForward(ctx context.Context, o store.Options, read LogReader, man *manifest, toMS int64) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	o.Fatal = func(err error) { cancel(err) }
	rows, err := store.Open(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, context.Cause(ctx), rows.Close()) }()
	if at := rows.Applied(); at.Index != man.To {
		return fmt.Errorf("%w: it ends at entry %d, but its manifest says %d", ErrDamage, at.Index, man.To)
	}
	a, err := newApplier(rows, man.To, 0)
	if err != nil {
		return err
	}
	r.End, err = read.replay(ctx, man, toMS, func(e *replog.Entry) error {
		r.Last = time.UnixMilli(e.TimeMS)
		return a.apply(ctx, e)
	})
	if r.Beyond = errors.Is(err, errAfterTarget); err != nil && !r.Beyond {
		return fmt.Errorf("entry %d: %w", a.last+1, err)
	}
	if err := rows.ApplyTo(ctx, a.reader, a.last); err != nil {
		return err
	}
	r.Applied, r.Namespaces = rows.Applied(), rows.NamespacesWithData()
	for i, id := range r.Namespaces {
		r.Namespaces[i] = cmp.Or(rows.CopyState(id).Origin.Namespace, id)
	}
	slices.Sort(r.Namespaces)
	r.Namespaces = slices.Compact(r.Namespaces)
	r.Copies = make(map[placement.ShardID]placement.Copy)
	for _, id := range rows.MovedNamespaces() {
		r.Copies[placement.ShardID(id)] = rows.CopyState(id)
	}
	for n := range r.View.AllNamespaces() {
		// Only the deletion of a namespace purges shards. A split's parent is dropped.
		if slices.ContainsFunc(n.AllShards(), func(s placement.Shard) bool { return rows.WasPurged(uint64(s.ID)) }) {
			r.Purged = append(r.Purged, n.ID)
		}
	}
	return nil
}

// removeUnsaved removes the files that opening the store created and that don't belong in a save.
func removeUnsaved(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if store.Owns(name) && !isSaveDir(name) {
			if err := fs.Remove(fs.PathJoin(dir, name)); err != nil {
				return err
			}
		}
	}
	if err := fs.Remove(fs.PathJoin(store.PebbleDir(dir, fs.PathJoin), "LOCK")); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
