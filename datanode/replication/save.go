package replication

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A node's saves are in saves/, each a directory of its own that a new cluster can begin from. One is made under a
// name that ends in temporary, and renamed once it is whole and fsynced; one that goes is renamed back first.
const (
	savesDir   = "saves"
	tmpSuffix  = ".tmp"
	savingDir  = "saving" + tmpSuffix
	removedDir = "removed" + tmpSuffix

	saveTime = "20060102T150405.000Z"
	// saveMax bounds a save. What it may wait for is a flush, which a full disk holds up, and the copy of few entries.
	saveMax = 10 * time.Minute
)

var (
	// ErrSaving is returned while a save is being made.
	ErrSaving = errors.New("a save is being made already")
	// errSaveSpace refuses a save on a disk that writes are refused for.
	errSaveSpace  = errors.New("the disk has less free than its reserve")
	errNotServing = errors.New("this node has nothing that it may serve")
)

// SaveStatus is what is known of this node's saves.
type SaveStatus struct {
	Busy   bool
	Began  time.Time     // if busy
	Last   time.Time     // when the newest one was made; zero: there is none
	Index  uint64        // of the last entry in it
	Failed bool          // the last attempt since the start
	Took   time.Duration // it took; negative: there was none
}

// saver makes a member's saves, one at a time.
type saver struct {
	m    *Member
	ctx  context.Context // of the saves
	stop context.CancelFunc
	work sync.WaitGroup

	mu     sync.Mutex
	closed bool
	status SaveStatus
	auto   *autoRun // the automatic save that is being made; nil: none

	windowMS atomic.Int64 // see RestoreWindow; Unix milliseconds, 0: there is none
}

func newSaver(m *Member) *saver {
	v := &saver{m: m, status: SaveStatus{Took: -1}}
	v.ctx, v.stop = context.WithCancel(context.Background())
	return v
}

// close ends a save under way, and waits for that.
func (v *saver) close() {
	v.mu.Lock()
	v.closed = true
	v.mu.Unlock()
	v.stop()
	v.work.Wait()
}

// claim takes the place of a save, for whoever else changes the directory of the saves. release gives it back.
func (v *saver) claim() error {
	v.lockAlone()
	defer v.mu.Unlock()
	if v.status.Busy {
		return ErrSaving
	}
	v.status.Busy, v.status.Began = true, v.m.cfg.Now()
	return nil
}

func (v *saver) release() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.status.Busy = false
}

// Saves tells of this node's saves.
func (m *Member) Saves() SaveStatus {
	m.saver.mu.Lock()
	defer m.saver.mu.Unlock()
	return m.saver.status
}

// BeginSave makes a save of the present moment in the background, and returns a channel that gets how it ended. Errors are
// ErrSaving, and why there can be none: damage, or too little room.
func (m *Member) BeginSave() (<-chan error, error) {
	v := m.saver
	v.lockAlone()
	defer v.mu.Unlock()
	switch {
	case v.closed:
		return nil, store.ErrClosed
	case v.status.Busy:
		return nil, ErrSaving
	}
	s, err := m.savable()
	var of moment
	if err == nil {
		of, err = m.freeze(s)
	}
	if err != nil {
		v.status.Failed = true
		m.cfg.Logger.Error("a save was asked for, and can't be made", "err", err)
		return nil, err
	}
	v.status.Busy, v.status.Began = true, m.cfg.Now()
	done := make(chan error, 1)
	v.work.Go(func() { done <- v.run(s, of) })
	return done, nil
}

// savable returns the store that a save is made of. Damage would be copied as it is.
func (m *Member) savable() (*store.Store, error) {
	s := m.current.Load()
	if s == nil || m.blocked.Load() != nil {
		return nil, errNotServing
	}
	if err := s.Lost(); err != nil {
		return nil, err
	}
	if err := s.Damaged(); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrReadOnly, err)
	}
	reserve := m.cfg.Options(m.cfg.Dir).ReserveBytes
	if u, err := m.cfg.FS.GetDiskUsage(m.cfg.Dir); s.DiskFull() || err == nil && u.AvailBytes < reserve {
		return nil, fmt.Errorf("%w: %w", store.ErrDiskFull, errSaveSpace)
	}
	return s, nil
}

// run makes a save, and lets go of the oldest.
func (v *saver) run(s *store.Store, of moment) error {
	defer of.Release()
	m, began := v.m, v.m.cfg.Now()
	ctx, cancel := context.WithTimeout(v.ctx, saveMax)
	defer cancel()
	name, man, err := m.writeSave(ctx, s, of)
	if err == nil {
		m.cfg.Logger.Info("made a save", "dir", m.disk.path(savesDir, name), "index", man.To, "replayed", man.To-man.From,
			"view", man.View, "files", len(man.Files), "took", m.cfg.Now().Sub(began))
		if gone := m.disk.pruneSaves(m.cfg.SavesKept, name); gone != nil {
			m.cfg.Logger.Error("remove an old save", "err", gone)
		}
	} else {
		err = errors.Join(err, m.cfg.FS.RemoveAll(m.cfg.FS.PathJoin(of.in, savingDir)))
		m.cfg.Logger.Error("the save failed", "err", err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	now := m.cfg.Now()
	v.status.Busy, v.status.Failed, v.status.Took = false, err != nil, now.Sub(began)
	if err == nil {
		v.status.Last, v.status.Index = time.UnixMilli(man.MadeMs), man.To
	}
	return err
}

// writeSave makes a save, and returns its name. Nothing of it is seen before all of it is fsynced.
func (m *Member) writeSave(ctx context.Context, s *store.Store, of moment) (name string, man *saveManifest, err error) {
	fs, temp := m.cfg.FS, m.cfg.FS.PathJoin(of.in, savingDir)
	if err := fs.RemoveAll(temp); err != nil {
		return "", nil, err
	}
	if err := fs.MkdirAll(temp, 0o700); err != nil {
		return "", nil, err
	}
	cp, err := of.Checkpoint(ctx, store.PebbleDir(temp, fs.PathJoin))
	if err != nil {
		return "", nil, err
	}
	defer cp.Pin.Release()
	at := of.to
	if err := s.CopyLog(ctx, temp, cp.From, at.Index); err != nil {
		return "", nil, err
	}
	if err := tenant.WriteView(fs, temp, of.view); err != nil {
		return "", nil, fmt.Errorf("write the view: %w", err)
	}
	if err := s.Damaged(); err != nil { // found by what has read it
		return "", nil, err
	}
	now := m.cfg.Now()
	man = &saveManifest{
		Format: saveFormat, NodeID: m.cfg.NodeID, ClusterID: m.cfg.ClusterID(), MadeMs: now.UnixMilli(),
		History: at.History, Epoch: at.Epoch, From: cp.From.Index, To: at.Index, MinRevision: at.MinRevision, View: of.view.Revision(),
	}
	if man.Files, err = listSave(fs, temp); err != nil {
		return "", nil, err
	}
	if of.name != "" {
		return of.name, man, m.publishSave(temp, fs.PathJoin(of.in, of.name), man)
	}
	for {
		name = now.UTC().Format(saveTime) + "-" + strconv.FormatUint(at.Index, 10)
		if path := fs.PathJoin(of.in, name); missing(fs, path) {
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
func (m *Member) publishSave(temp, path string, man *saveManifest) error {
	fs := m.cfg.FS
	b, err := man.seal()
	if err != nil {
		return err
	}
	if err := diskfile.Write(fs, fs.PathJoin(temp, saveFile), b); err != nil {
		return err
	}
	if err := diskfile.SyncDir(fs, m.cfg.Dir); err != nil { // the saves' directory may be new
		return err
	}
	if _, err := fs.Stat(path); !isNotExist(err) {
		return fmt.Errorf("%s is there already", path)
	}
	if err := fs.Rename(temp, path); err != nil {
		return err
	}
	return diskfile.SyncDir(fs, fs.PathDir(path))
}

// moment is what a save is made of.
type moment struct {
	*store.Moment
	view *tenant.View
	to   store.Applied // the last entry of it; one that is kept has all of the log, shown or not
	in   string        // the directory of the save's own
	name string        // empty: the save is named after its time
}

// freeze holds the present moment, with a view that is at least what its entries need (P1). The view is taken first, so that the
// purge of a namespace whose tombstone it no longer has is among the entries: this node had applied that before the tombstone went.
func (m *Member) freeze(s *store.Store) (moment, error) {
	for {
		v := m.cfg.Views.Current()
		at, err := s.Freeze()
		if err != nil {
			return moment{}, err
		}
		if v != nil && ViewBeforeData(v.Revision(), at.At.MinRevision) {
			return moment{at, v, at.At, m.disk.path(savesDir), ""}, nil
		}
		at.Release()
		if m.cfg.Views.Current() == v { // else an entry has come between the two, with the view that it needs
			return moment{}, fmt.Errorf("%w: the data needs view %d", errNotServing, at.At.MinRevision)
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
				f.CRC, err = fileSum(fs, f.path(fs, dir))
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

// saves returns the names of the saves, oldest first.
func (d disk) saves() ([]string, error) { return d.savesIn(d.path(savesDir)) }

func (d disk) savesIn(dir string) ([]string, error) {
	names, err := d.fs.List(dir)
	if isNotExist(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list saves: %w", err)
	}
	ours := regexp.MustCompile(`^\d{8}T\d{6}\.\d{3}Z-\d+$`)
	names = slices.DeleteFunc(names, func(n string) bool { return !ours.MatchString(n) })
	slices.Sort(names)
	return names, nil
}

// pruneSaves removes the oldest beyond so many, but never the one that was just made, whatever the clock says.
func (d disk) pruneSaves(kept int, made string) error {
	names, err := d.saves()
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(n string) bool { return n == made })
	for len(names) > max(kept-1, 0) {
		if err := d.removeSave(names[0]); err != nil {
			return err
		}
		names = names[1:]
	}
	return nil
}

// removeSave takes the name first: what has it is whole.
func (d disk) removeSave(name string) error { return d.removeFrom(d.path(savesDir), name) }

func (d disk) removeFrom(dir, name string) error {
	gone := d.fs.PathJoin(dir, removedDir)
	if err := d.fs.RemoveAll(gone); err != nil {
		return err
	}
	if err := d.fs.Rename(d.fs.PathJoin(dir, name), gone); err != nil {
		return err
	}
	if err := diskfile.SyncDir(d.fs, dir); err != nil {
		return err
	}
	return d.fs.RemoveAll(gone)
}

// openSaves removes what an earlier process has left half made, and returns when the newest one was made, and up to which entry.
func (d disk) openSaves() (last time.Time, index uint64, err error) {
	for _, name := range [...]string{savingDir, removedDir} {
		if err := d.fs.RemoveAll(d.path(savesDir, name)); err != nil {
			return last, 0, err
		}
	}
	names, err := d.saves()
	if err != nil || len(names) == 0 {
		return last, 0, err
	}
	return parseSaveName(names[len(names)-1])
}

// parseSaveName returns when a save was made, and its last entry.
func parseSaveName(name string) (made time.Time, index uint64, err error) {
	at, to, _ := strings.Cut(name, "-")
	if index, err = strconv.ParseUint(to, 10, 64); err != nil {
		return made, 0, err
	}
	made, err = time.Parse(saveTime, at)
	return made, index, err
}
