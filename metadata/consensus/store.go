package consensus

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/stall"
)

const (
	boltFile     = "raft.db"
	reserveFile  = "raft.spare"
	termKey      = "CurrentTerm" // hashicorp/raft's key for the current term
	snapshotsDir = "snapshots"   // Raft creates a subdirectory of the same name in it
)

// openStore opens the Raft log, and returns the index ranges that it contains. It first validates an existing file
// completely, because bbolt and Raft crash on some kinds of corruption without a useful message.
func openStore(m machine.Machine, dir string) (*disk, indexRanges, error) {
	var has content
	if info, err := m.Stat(filepath.Join(dir, boltFile)); err == nil && info.Size() > 0 {
		var broken error
		err = m.Access(machine.Reads, filepath.Join(dir, boltFile), func() (err error) {
			has, err = readBolt(filepath.Join(dir, boltFile), func(_ *raft.Log, err error) bool { broken = err; return err == nil })
			return err
		})
		if err = errors.Join(err, broken); err != nil {
			return nil, nil, err
		}
	}
	room := &diskReserve{machine: m, path: filepath.Join(dir, reserveFile)}
	d := &disk{machine: m, path: filepath.Join(dir, boltFile), reserve: room, metaUnsynced: true, operations: new(stall.Detector), fatal: func(error) {}}
	err := d.write(0, func() (err error) {
		d.boltStore, err = openBolt(m, d.path)
		return err
	})
	if err == nil {
		d.logFile, err = openLogFile(m, d.path)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open raft log: %w", err)
	}
	return d, has.ranges, nil
}

// boltStore is the part of *raftboltdb.BoltStore that disk uses.
type boltStore interface {
	raft.LogStore
	stableStore
	Close() error
}

// disk wraps Raft's bbolt store to handle a disk that is full or fails. On a full disk, a write uses the disk
// reserve, and fails once the reserve is exhausted. After any other write error, nothing more is written and the node
// stops. Heartbeats don't need the disk, so the node would otherwise stay the leader of a cluster that can't commit
// anything. For a disk that hangs, see runWithdrawal.
//
// A failed write needs care, both in this process and after a restart. The kernel keeps the pages that it couldn't
// write in its cache and marks them clean. bbolt would read its newest meta page from the cache and overwrite pages
// that the meta page on disk still refers to, so a power cut would leave a corrupt tree. The newest meta page is
// therefore rewritten and fsynced before any other write.
type disk struct {
	boltStore
	machine     machine.Machine
	path        string
	reserve     *diskReserve
	operations  *stall.Detector // times the writes
	fatal       func(error)
	raftRunning atomic.Bool // set once Raft is running
	refused     atomic.Bool // the last append failed on a full disk
	logFile     *logFile    // detects removal of the file; nil disables the check

	mu           sync.Mutex // one write at a time
	metaUnsynced bool       // the newest meta page may not be on the disk
	broken       error      // once set, all writes fail with this error
}

// StoreLog implements raft.LogStore.
func (d *disk) StoreLog(log *raft.Log) error { return d.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (d *disk) StoreLogs(logs []*raft.Log) error {
	if err := d.logFile.checkPresent(); err != nil {
		return err
	}
	err := d.write(reserveForTerms, func() error { return d.boltStore.StoreLogs(logs) })
	d.refused.Store(isDiskFull(err))
	return err
}

// DeleteRange implements raft.LogStore.
func (d *disk) DeleteRange(first, last uint64) error {
	return d.write(reserveForTerms, func() error { return d.boltStore.DeleteRange(first, last) })
}

// Set stores a value in the stable store. Raft panics if it can't store its term. To avoid that, Set ends only the
// calling goroutine in that case, and the node stops as after any other fatal error.
func (d *disk) Set(key, value []byte) error {
	err := d.write(0, func() error { return d.boltStore.Set(key, value) })
	if err != nil && d.raftRunning.Load() && string(key) == termKey {
		d.fatal(fmt.Errorf("store raft's term: %w", err))
		runtime.Goexit()
	}
	return err
}

// write runs one change to the store. If the disk is full, it shrinks the ballast file piece by piece and retries. It
// gives up when the ballast file is down to leave bytes.
func (d *disk) write(leave int64, change func() error) error {
	end := d.operations.Begin() // the time spent waiting for mu counts too
	defer end()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.broken != nil {
		return d.broken
	}
	err := d.tryWrite(change)
	for isDiskFull(err) && d.reserve.release(leave) {
		err = d.tryWrite(change)
	}
	if err != nil && !isDiskFull(err) { // a full disk loses no acknowledged data, so it is not fatal
		d.broken = fmt.Errorf("write to the raft log: %w", err)
		d.fatal(d.broken)
	}
	return err
}

func (d *disk) tryWrite(change func() error) error {
	if d.metaUnsynced {
		if err := rewriteMetaFile(d.machine, d.path); err != nil {
			return err
		}
	}
	err := change()
	d.metaUnsynced = err != nil
	return err
}

// rewriteMetaFile rewrites and fsyncs the newest meta page of a bbolt file. After a failed write, that page may exist
// only in the kernel's cache. bbolt would then overwrite pages that the meta page on disk still refers to.
func rewriteMetaFile(m machine.Machine, path string) (err error) {
	f, err := m.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("rewrite the newest meta page of the raft log: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if info, err := f.Stat(); err != nil || info.Size() == 0 {
		return err
	}
	return rewriteMeta(namedFile{f, path})
}

// namedFile is an open file that knows its name, for error messages.
type namedFile struct {
	machine.File
	name string
}

func (f namedFile) Name() string { return f.name }

// rewriteMeta is rewriteMetaFile for an open file.
func rewriteMeta(f interface {
	metaReader
	io.WriterAt
	Sync() error
}) error {
	meta, _, err := newestMeta(f)
	if err != nil {
		return err
	}
	page := make([]byte, meta.pageSize)
	_, err = f.ReadAt(page, meta.at)
	if err == nil {
		_, err = f.WriteAt(page, meta.at)
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		return fmt.Errorf("rewrite the newest meta page of the raft log: %w", err)
	}
	return nil
}

// isDiskFull reports whether a write failed because the disk or the quota is full. It also matches the error text,
// because bbolt doesn't wrap all errors.
func isDiskFull(err error) bool {
	if err == nil {
		return false
	}
	for _, full := range [...]syscall.Errno{syscall.ENOSPC, syscall.EDQUOT} {
		if errors.Is(err, full) || strings.HasSuffix(err.Error(), full.Error()) {
			return true
		}
	}
	return false
}
