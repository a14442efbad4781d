// Package save makes and reads saves. A save is a copy of a store at one log entry, together with the view that its data
// needs. It consists mostly of hard links, and a new cluster can start from it.
//
// A Manager makes a node's saves, one at a time. There are three kinds:
//
//   - Requested saves (SAVE and BGSAVE) are in saves/.
//   - Scheduled saves are in autosaves/, with hard links to the log since the oldest of them.
//   - A temporary save exists while a backup is uploaded from it.
//
// A requested save preempts the other two kinds. A save and the log after it give the data of any later point in time:
// PointInTime opens that as a second store, and Advance rewrites a fetched save. Open reads a save without a node.
package save

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/cockroachdb/pebble/v2/vfs"
)

var (
	// ErrBusy is returned while another save is being made.
	ErrBusy = errors.New("a save is already in progress")
	// errSaveSpace refuses a save on a disk that is too full for writes.
	errSaveSpace = errors.New("the disk's free space is below its reserve")
	// errNotServing refuses a save of data that the node must not serve.
	errNotServing = errors.New("this node is not serving its data at the moment")
)

// Config configures a Manager. Only the schedule is optional.
type Config struct {
	FS        vfs.FS
	Dir       string // The data node's directory.
	NodeID    string
	ClusterID func() string
	Views     *tenant.Views
	Options   func(dir string) store.Options
	// Store returns the node's current store, or nil if there is none.
	Store func() *store.Store
	// Blocked reports whether the node currently must not serve its data.
	Blocked func() bool
	// Retain is the number of saves from SAVE and BGSAVE to keep.
	Retain int
	// ScheduleEvery is the interval between scheduled saves; 0 turns them off. ScheduleRetain is the number to keep.
	ScheduleEvery  time.Duration
	ScheduleRetain int
	Now            func() time.Time
	Logger         *slog.Logger
}

// Status describes the saves that were requested with SAVE or BGSAVE.
type Status struct {
	Busy   bool
	Began  time.Time     // When the running save began, if Busy.
	Last   time.Time     // When the newest save was made; zero if there is none.
	Index  uint64        // The last entry in the newest save.
	Failed bool          // Whether this process's last attempt failed.
	Took   time.Duration // How long that attempt took; negative if there was none.
}

// Manager makes a node's saves, one at a time.
type Manager struct {
	cfg  Config
	disk disk

	jobs   job.Runner // Its mutex also guards the next two fields.
	status Status
	// preemptible is closed when the running background save (scheduled, or for a backup) ends. It is nil if no such
	// save is running.
	preemptible chan struct{}

	windowMS atomic.Int64 // RestoreWindow in Unix milliseconds; 0 if there is none.
}

// NewManager returns a Manager. Call Recover before making saves, and Close at the end.
func NewManager(c Config) *Manager {
	return &Manager{cfg: c, disk: disk{generation.Dir{FS: c.FS, Root: c.Dir}}, status: Status{Took: -1}}
}

// Recover removes the unfinished saves of an earlier process, and finds the newest requested save.
func (m *Manager) Recover() (err error) {
	m.status.Last, m.status.Index, err = m.disk.recoverSaves()
	return err
}

// Close cancels a running save and waits for it.
func (m *Manager) Close() { m.jobs.Close() }

// Status returns the state of the requested saves.
func (m *Manager) Status() Status {
	m.jobs.Lock()
	defer m.jobs.Unlock()
	return m.status
}

// ClaimDir gives the caller exclusive use of the saves/ directory until ReleaseDir. It returns ErrBusy during a SAVE or
// BGSAVE, or if another caller is using the directory.
func (m *Manager) ClaimDir() error {
	m.preemptAndLock()
	defer m.jobs.Unlock()
	if m.status.Busy {
		return ErrBusy
	}
	m.status.Busy, m.status.Began = true, m.cfg.Now()
	return nil
}

// ReleaseDir ends the exclusive use of the saves/ directory that ClaimDir began.
func (m *Manager) ReleaseDir() {
	m.jobs.Lock()
	defer m.jobs.Unlock()
	m.status.Busy = false
}

// preemptAndLock cancels a running background save (scheduled, or for a backup), waits for it, and returns with the
// mutex held.
func (m *Manager) preemptAndLock() {
	m.jobs.Lock()
	for m.preemptible != nil {
		ended := m.preemptible
		m.jobs.Cancel(nil)
		m.jobs.Unlock()
		<-ended
		m.jobs.Lock()
	}
}

// preempt cancels a running background save (scheduled, or for a backup), and waits for it.
func (m *Manager) preempt() {
	m.preemptAndLock()
	m.jobs.Unlock()
}

// checkReady returns nil if a save can start. The mutex is held.
func (m *Manager) checkReady() error {
	switch err := m.jobs.CheckReady(); {
	case errors.Is(err, job.ErrClosed):
		return store.ErrClosed
	case err != nil || m.status.Busy:
		return ErrBusy
	}
	return nil
}

// StartSave starts a requested save of the current state in the background, and returns a channel that receives its result.
// It returns ErrBusy, or the reason why the node can't be saved, such as damage or a full disk.
func (m *Manager) StartSave() (<-chan error, error) {
	m.preemptAndLock()
	defer m.jobs.Unlock()
	if err := m.checkReady(); err != nil {
		return nil, err
	}
	s, err := m.storeToSave()
	var frozen frozenState
	if err == nil {
		frozen, err = m.takeSnapshot(s)
	}
	if err != nil {
		m.status.Failed = true
		m.cfg.Logger.Error("can't start the requested save", "err", err)
		return nil, err
	}
	m.status.Busy, m.status.Began = true, m.cfg.Now()
	result := make(chan error, 1)
	var man *manifest
	m.jobs.Start(func(ctx context.Context) (err error) {
		man, err = m.writeRequestedSave(ctx, s, frozen)
		return err
	}, func(err error) {
		m.status.Busy, m.status.Failed, m.status.Took = false, err != nil, m.cfg.Now().Sub(m.status.Began)
		if err == nil {
			m.status.Last, m.status.Index = time.UnixMilli(man.MadeMs), man.To
		}
		result <- err
	})
	return result, nil
}

// writeRequestedSave writes a requested save, and then removes the oldest ones.
func (m *Manager) writeRequestedSave(ctx context.Context, s *store.Store, frozen frozenState) (*manifest, error) {
	defer frozen.Release()
	began := m.cfg.Now()
	name, man, err := m.writeSave(ctx, s, frozen)
	if err != nil {
		m.cfg.Logger.Error("the save failed", "err", err)
		return nil, err
	}
	m.cfg.Logger.Info("made a save", "dir", m.Path(name), "index", man.To, "replayed", man.To-man.From,
		"view", man.View, "files", len(man.Files), "took", m.cfg.Now().Sub(began))
	if err := m.disk.pruneSaves(m.cfg.Retain, name); err != nil {
		m.cfg.Logger.Error("remove an old save", "err", err)
	}
	return man, nil
}

// beginPreemptible starts a scheduled save, or a save for a backup, of s in dir. A SAVE or BGSAVE may cancel it. It
// doesn't affect Status.
func (m *Manager) beginPreemptible(s *store.Store, dir string) (<-chan error, error) {
	m.jobs.Lock()
	defer m.jobs.Unlock()
	if err := m.checkReady(); err != nil {
		return nil, err
	}
	if current, err := m.storeToSave(); err != nil {
		return nil, err
	} else if current != s {
		return nil, errNotServing
	}
	frozen, err := m.takeSnapshot(s)
	if err != nil {
		return nil, err
	}
	frozen.parentDir = dir
	m.preemptible = make(chan struct{})
	result := make(chan error, 1)
	m.jobs.Start(func(ctx context.Context) error {
		defer frozen.Release()
		began := m.cfg.Now()
		name, man, err := m.writeSave(ctx, s, frozen)
		if err == nil && m.cfg.FS.PathBase(dir) != temporaryDir { // A backup logs its own result.
			m.cfg.Logger.Info("made a scheduled save", "dir", m.cfg.FS.PathJoin(dir, name), "index", man.To,
				"files", len(man.Files), "took", m.cfg.Now().Sub(began))
		}
		return err
	}, func(err error) {
		close(m.preemptible)
		m.preemptible = nil
		result <- err
	})
	return result, nil
}

// storeToSave returns the current store, or the reason why it can't be saved. It refuses a damaged store, because the
// save would contain the damage.
func (m *Manager) storeToSave() (*store.Store, error) {
	s := m.cfg.Store()
	if s == nil || m.cfg.Blocked() {
		return nil, errNotServing
	}
	if err := s.CheckFilesPresent(); err != nil {
		return nil, err
	}
	if err := s.FirstCorruption(); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrReadOnly, err)
	}
	reserve := m.cfg.Options(m.cfg.Dir).ReserveBytes
	if u, err := diskfile.Usage(m.cfg.FS, m.cfg.Dir); s.DiskFull() || err == nil && u.AvailBytes < reserve {
		return nil, fmt.Errorf("%w: %w", store.ErrDiskFull, errSaveSpace)
	}
	return s, nil
}
