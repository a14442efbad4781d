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
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

const (
	boltFile     = "raft.db"
	reserveFile  = "raft.spare"
	termKey      = "CurrentTerm" // Raft's
	snapshotsDir = "snapshots"   // in which Raft makes another one of that name
)

// openStore opens Raft's log. It reads all of an existing one first: bbolt and Raft end the process on some of what
// is broken, and say little. It returns which entries the log has, too.
func openStore(dir string) (*disk, indexRanges, error) {
	var has content
	if info, err := os.Stat(filepath.Join(dir, boltFile)); err == nil && info.Size() > 0 {
		var broken error
		has, err = readBolt(filepath.Join(dir, boltFile), func(_ *raft.Log, err error) bool { broken = err; return err == nil })
		if err = errors.Join(err, broken); err != nil {
			return nil, nil, err
		}
	}
	room := &diskReserve{path: filepath.Join(dir, reserveFile)}
	d := &disk{path: filepath.Join(dir, boltFile), reserve: room, doubt: true, stallMax: time.Hour, fatal: func(error) {}}
	err := d.write(0, func() (err error) {
		d.boltStore, err = raftboltdb.New(raftboltdb.Options{
			Path: d.path,
			BoltOptions: &bbolt.Options{
				Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
			},
			MsgpackUseNewTimeFormat: true,
		})
		return err
	})
	if err == nil {
		d.logFile, err = openLogFile(d.path)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open raft log: %w", err)
	}
	return d, has.ranges, nil
}

// boltStore is what disk takes of a *raftboltdb.BoltStore.
type boltStore interface {
	raft.LogStore
	stableStore
	Close() error
}

// disk is Raft's store on a disk that may be full, hang or break. No room refuses a write, and the disk reserve serves those
// that the service needs to go on. After another error nothing more is written, and the node ends: its heartbeats don't need the
// disk, so it would stay the leader of a cluster that can change nothing.
//
// What a failed write has left needs care, in this process and in the next one. The kernel shows the pages that it couldn't write,
// and takes them for written. bbolt would find its newest meta page there, and write over pages that only the one on the
// disk needs: a power cut then leaves a broken tree. So the newest meta page is written again before anything else is.
type disk struct {
	boltStore
	path     string
	reserve  *diskReserve
	stallMax time.Duration
	fatal    func(error)
	serves   atomic.Bool // Raft runs
	refused  atomic.Bool // the last append found no room
	logFile  *logFile    // of the file; nil: nobody looks

	mu     sync.Mutex // one write at a time
	doubt  bool       // the newest meta page may not be on the disk
	broken error      // nothing is written any more
}

// StoreLog implements raft.LogStore.
func (d *disk) StoreLog(log *raft.Log) error { return d.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (d *disk) StoreLogs(logs []*raft.Log) error {
	if err := d.logFile.lost(); err != nil {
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

// Set stores a value of Raft's. Raft ends the process, in the middle of everything, if it can't store its term: here only
// the goroutine that asks ends, and the node stops as after other errors.
func (d *disk) Set(key, value []byte) error {
	err := d.write(0, func() error { return d.boltStore.Set(key, value) })
	if err != nil && d.serves.Load() && string(key) == termKey {
		d.fatal(fmt.Errorf("store raft's term: %w", err))
		runtime.Goexit()
	}
	return err
}

// write makes one change. Where there is no room it takes that of the disk reserve, down to so many bytes.
func (d *disk) write(leave int64, change func() error) error {
	watchdog := time.AfterFunc(d.stallMax, func() { // also while it waits for another write, such as the disk reserve's
		d.fatal(fmt.Errorf("a write to the raft log takes longer than %v: the disk hangs", d.stallMax))
	})
	defer watchdog.Stop()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.broken != nil {
		return d.broken
	}
	err := d.attempt(change)
	for isDiskFull(err) && d.reserve.release(leave) {
		err = d.attempt(change)
	}
	if err != nil && !isDiskFull(err) { // a full disk refuses changes; it breaks no promise
		d.broken = fmt.Errorf("write to the raft log: %w", err)
		d.fatal(d.broken)
	}
	return err
}

func (d *disk) attempt(change func() error) error {
	if d.doubt {
		if err := rewriteMetaFile(d.path); err != nil {
			return err
		}
	}
	err := change()
	d.doubt = err != nil
	return err
}

// rewriteMetaFile writes the newest meta page of a store again.
func rewriteMetaFile(path string) (err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("write the newest meta page again: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if info, err := f.Stat(); err != nil || info.Size() == 0 {
		return err
	}
	return rewriteMeta(f)
}

// rewriteMeta is restate on an open file.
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
		return fmt.Errorf("write the newest meta page again: %w", err)
	}
	return nil
}

// isDiskFull reports whether a write has failed because the disk, or the quota, is full. Of some errors bbolt keeps only the text.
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
