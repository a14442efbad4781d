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

// writeSave makes a save, and returns its name. Nothing of it is seen before all of it is fsynced.
func (m *Manager) writeSave(ctx context.Context, s *store.Store, frozen frozenState) (name string, man *manifest, err error) {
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
	if err := tenant.WriteView(fs, temp, frozen.view); err != nil {
		return "", nil, fmt.Errorf("write the view: %w", err)
	}
	if err := s.Damaged(); err != nil { // found by what has read it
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
		now = now.Add(time.Millisecond) // another one was made in the same
	}
}

func missing(fs vfs.FS, path string) bool {
	_, err := fs.Stat(path)
	return err != nil
}

// publishSave writes the manifest, and gives the save its name.
func (m *Manager) publishSave(temp, path string, man *manifest) error {
	fs := m.cfg.FS
	b, err := man.seal()
	if err != nil {
		return err
	}
	if err := diskfile.Write(fs, fs.PathJoin(temp, manifestFile), b); err != nil {
		return err
	}
	if err := diskfile.SyncDir(fs, m.cfg.Dir); err != nil { // the saves' directory may be new
		return err
	}
	if _, err := fs.Stat(path); !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s is there already", path)
	}
	if err := fs.Rename(temp, path); err != nil {
		return err
	}
	return diskfile.SyncDir(fs, fs.PathDir(path))
}

// frozenState is what a save is made of.
type frozenState struct {
	*store.FreezePoint
	view      *tenant.View
	last      store.Applied // the last entry of it; one that is kept has all of the log, shown or not
	parentDir string        // the directory of the save's own
	name      string        // empty: the save is named after its time
}

// freeze holds the present moment, with a view that is at least what its entries need (P1). The view is taken first, so that the
// purge of a namespace whose tombstone it no longer has is among the entries: this node had applied that before the tombstone went.
func (m *Manager) freeze(s *store.Store) (frozenState, error) {
	for {
		v := m.cfg.Views.Current()
		at, err := s.Freeze()
		if err != nil {
			return frozenState{}, err
		}
		if v != nil && v.Revision() >= at.At.MinRevision {
			return frozenState{at, v, at.At, m.disk.Path(RequestedDir), ""}, nil
		}
		at.Release()
		if m.cfg.Views.Current() == v { // else an entry has come between the two, with the view that it needs
			return frozenState{}, fmt.Errorf("%w: the data needs view %d", errNotServing, at.At.MinRevision)
		}
	}
}

// listSave returns what is in a save. Tables have checksums of their own in each block, which are looked at when
// the save is used, so a save takes no longer where there is much.
func listSave(fs vfs.FS, dir string) ([]savedFile, error) {
	var list []savedFile
	for _, sub := range saveDirs() {
		names, err := fs.List(fs.PathJoin(dir, sub))
		if err != nil {
			return nil, fmt.Errorf("list the save: %w", err)
		}
		slices.Sort(names)
		for _, name := range names {
			if sub == "" && slices.Contains(saveDirs(), name) {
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

// SaveWholeLog makes a save with the given name that includes the log entries which s has not applied. The caller holds
// a claim, and nothing appends to s or applies entries meanwhile.
func (m *Manager) SaveWholeLog(ctx context.Context, s *store.Store, name string) error {
	frozen, err := m.freeze(s)
	if err != nil {
		return err
	}
	defer frozen.Release()
	frozen.name = name
	if frozen.view, frozen.last, err = m.wholeLogView(ctx, s, frozen.At); err != nil {
		return err
	}
	_, _, err = m.writeSave(ctx, s, frozen)
	return err
}

// wholeLogView returns the end of the log, which goes on behind the last entry shown, and a view that this needs. Nobody appends or applies meanwhile.
func (m *Manager) wholeLogView(ctx context.Context, s *store.Store, at store.Applied) (*tenant.View, store.Applied, error) {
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
