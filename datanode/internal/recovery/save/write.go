package save

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// writeSave writes a save and returns its name. The save appears under that name only after all its files are fsynced.
func (m *Manager) writeSave(ctx context.Context, s *store.Store, frozen frozenState) (name string, man *manifest, err error) {
	ctx, cancel := context.WithTimeout(ctx, saveMax)
	defer cancel()
	fs, temp := m.cfg.FS, m.cfg.FS.PathJoin(frozen.parentDir, savingDir)
	defer func() {
		if err != nil {
			err = errors.Join(err, fs.RemoveAll(temp))
		}
	}()
	if err := fs.RemoveAll(temp); err != nil {
		return "", nil, err
	}
	if err := fs.MkdirAll(temp, 0o700); err != nil {
		return "", nil, err
	}
	cp, err := frozen.Checkpoint(ctx, store.PebbleDir(temp, fs.PathJoin))
	if err != nil {
		return "", nil, err
	}
	defer cp.Pin.Release()
	at := frozen.last
	if err := s.CopyLog(ctx, temp, cp.From, at.Index); err != nil {
		return "", nil, err
	}
	if written := m.cfg.Views.ForData(m.cfg.NodeID, at.MinRevision); written.Revision() < frozen.view.Revision() {
		frozen.view = written // A recovery has given other meanings to the ids in these rows.
	}
	if err := tenant.WriteView(fs, temp, frozen.view); err != nil {
		return "", nil, fmt.Errorf("write the save's copy of the metadata: %w", err)
	}
	if err := s.FirstCorruption(); err != nil { // Reading the store for this save may have revealed damage.
		return "", nil, err
	}
	now := m.cfg.Now()
	man = &manifest{
		Format: saveFormat, NodeID: m.cfg.NodeID, ClusterID: m.cfg.ClusterID(), MadeMs: now.UnixMilli(),
		History: at.History, Epoch: at.Epoch, From: cp.From.Index, To: at.Index, MinRevision: at.MinRevision, View: frozen.view.Revision(),
	}
	if man.Files, err = listSave(fs, temp); err != nil {
		return "", nil, err
	}
	if frozen.name != "" {
		return frozen.name, man, m.publishSave(temp, fs.PathJoin(frozen.parentDir, frozen.name), man)
	}
	for {
		name = now.UTC().Format(saveTime) + "-" + strconv.FormatUint(at.Index, 10)
		if path := fs.PathJoin(frozen.parentDir, name); missing(fs, path) {
			return name, man, m.publishSave(temp, path, man)
		}
		now = now.Add(time.Millisecond) // Another save has the same name, so try the next millisecond.
	}
}

func missing(fs vfs.FS, path string) bool {
	_, err := fs.Stat(path)
	return err != nil
}

// publishSave writes the manifest, and renames the save from temp to its final path.
func (m *Manager) publishSave(temp, path string, man *manifest) error {
	fs := m.cfg.FS
	b, err := man.encodeWithChecksum()
	if err != nil {
		return err
	}
	if err := diskfile.Write(fs, fs.PathJoin(temp, manifestFile), b); err != nil {
		return err
	}
	if err := diskfile.SyncDir(fs, m.cfg.Dir); err != nil { // The saves/ directory may have just been created.
		return err
	}
	if _, err := fs.Stat(path); !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s already exists", path)
	}
	if err := fs.Rename(temp, path); err != nil {
		return err
	}
	return diskfile.SyncDir(fs, fs.PathDir(path))
}

// frozenState is the input of a save: the store frozen at one log entry, and a view that is new enough for it.
type frozenState struct {
	*store.FreezePoint
	view      *tenant.View
	last      store.Applied // The save's last entry. SaveWithUnappliedLog sets it to the end of the log, which may not be applied.
	parentDir string        // The directory in which the save is created.
	name      string        // If empty, the save is named after its time and last index.
}

// takeSnapshot takes a snapshot of the store at its last applied entry, and picks a view that is at least as new as the
// entries need (guarantee P1).
//
// The view is read before the snapshot is taken. A view drops the record of a deleted namespace only after this node
// has erased the namespace's rows. So the snapshot has no rows of a namespace that the view has dropped.
func (m *Manager) takeSnapshot(s *store.Store) (frozenState, error) {
	for {
		v := m.cfg.Views.Current()
		at, err := s.FreezeFlushesAtApplied()
		if err != nil {
			return frozenState{}, err
		}
		if v != nil && v.Revision() >= at.At.MinRevision {
			return frozenState{at, v, at.At, m.disk.Path(RequestedDir), ""}, nil
		}
		at.Release()
		if m.cfg.Views.Current() == v { // If the view has changed, an entry and its view arrived between the two reads, so retry.
			return frozenState{}, fmt.Errorf("%w: the data needs metadata revision %d, which this node has not received yet", errNotServing, at.At.MinRevision)
		}
	}
}

// listSave lists a save's files for its manifest. It computes no checksums of sstables, so that the time of a save
// doesn't grow with the data. Their block checksums are verified when the save is used.
func listSave(fs vfs.FS, dir string) ([]savedFile, error) {
	var list []savedFile
	for _, sub := range saveDirs() {
		names, err := fs.List(fs.PathJoin(dir, sub))
		if err != nil {
			return nil, fmt.Errorf("list the save: %w", err)
		}
		slices.Sort(names)
		for _, name := range names {
			if sub == "" && isSaveDir(name) {
				continue
			}
			f := savedFile{Dir: sub, Name: name}
			info, err := fs.Stat(f.path(fs, dir))
			if err == nil && !isTable(name) {
				f.CRC, err = fileChecksum(fs, f.path(fs, dir))
			}
			if err != nil {
				return nil, fmt.Errorf("list the save: %w", err)
			}
			f.Size = info.Size()
			list = append(list, f)
		}
	}
	return list, nil
}

func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

// SaveWithUnappliedLog makes a save with the given name that also includes the log entries which s has not applied. The caller
// must have called ClaimDir, and nothing may append to s or apply entries meanwhile.
func (m *Manager) SaveWithUnappliedLog(ctx context.Context, s *store.Store, name string) error {
	frozen, err := m.takeSnapshot(s)
	if err != nil {
		return err
	}
	defer frozen.Release()
	frozen.name = name
	if frozen.view, frozen.last, err = m.awaitViewForLogEnd(ctx, s, frozen.At); err != nil {
		return err
	}
	_, _, err = m.writeSave(ctx, s, frozen)
	return err
}

// awaitViewForLogEnd returns the position of the log's last entry, and a view that is new enough for all entries. It waits
// for that view if necessary. The parameter "at" is the last applied entry. Nothing may append or apply entries
// meanwhile.
func (m *Manager) awaitViewForLogEnd(ctx context.Context, s *store.Store, at store.Applied) (*tenant.View, store.Applied, error) {
	r, err := s.Log().NewReader(at.Index + 1)
	if err != nil {
		return nil, at, err
	}
	for {
		body, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		var e replog.Entry
		if err == nil {
			err = e.Decode(body)
		}
		if err != nil {
			return nil, at, err
		}
		if at.Index, at.Epoch, at.MinRevision = e.Index, e.Epoch, max(at.MinRevision, e.MinRevision); e.Kind == replog.KindEpoch {
			at.History = string(e.Note)
		}
	}
	v, err := m.cfg.Views.Wait(ctx, at.MinRevision)
	return v, at, err
}
