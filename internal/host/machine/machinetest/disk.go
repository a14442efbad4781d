package machinetest

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
)

const (
	// syncTime is the default duration of an fsync on a healthy disk. Other operations take no time.
	syncTime = time.Millisecond

	// errorTime is the duration of an operation that fails. Pebble retries a failed flush at once, which would otherwise stop the clock.
	errorTime = 20 * time.Millisecond

	// slowDiskDelay is what each operation costs on a slow part of a disk.
	slowDiskDelay = 500 * time.Millisecond

	diskBytes = 100 << 30
)

// Disk is a computer's disk. The files are real, but nothing is really fsynced. A machine.File gets its modification time from
// the simulated clock. Directories, and files that are written directly inside Access, get the real time.
type Disk struct {
	// A part that fails returns EIO. Writes and fsyncs are refused with EROFS, and reads with EACCES.
	Reads, Writes, Syncs Part

	// SyncTime replaces syncTime if it is not 0. Set it before the first process starts.
	SyncTime time.Duration

	// OnWrite sees each write to a machine.File, if it is not nil. Set it before the first process starts. It may return a function,
	// which is called when an fsync or a power cut has decided how many of the bytes are durable. Neither may use the disk.
	OnWrite func(name string, data []byte) (settled func(durableBytes int))

	usedBytes atomic.Uint64
	cache     pageCache
}

// SetUsedPercent sets how full the disk is, whatever its files are. At 100, an operation that needs space returns ENOSPC.
func (d *Disk) SetUsedPercent(percent uint64) { d.usedBytes.Store(diskBytes / 100 * percent) }

// SetFreeBytes is like SetUsedPercent, with the space that is left.
func (d *Disk) SetFreeBytes(bytes uint64) { d.usedBytes.Store(diskBytes - bytes) }

// SyncAll makes all writes so far durable. A test calls it before it changes the computer's files itself.
func (d *Disk) SyncAll() error { return d.cache.syncAll() }

// admit delays an operation as the state of the disk requires, and returns the error that it gets.
func (d *Disk) admit(kind machine.AccessKind) error {
	for _, use := range [...]struct {
		kind    machine.AccessKind
		part    *Part
		refusal syscall.Errno
	}{
		{machine.Reads, &d.Reads, syscall.EACCES},
		{machine.Writes, &d.Writes, syscall.EROFS},
		{machine.Syncs, &d.Syncs, syscall.EROFS},
	} {
		if kind&use.kind == 0 {
			continue
		}
		manner := use.part.await(slowDiskDelay, nil)
		if manner == Fails {
			return syscall.EIO
		}
		if manner == Refuses {
			return use.refusal
		}
	}
	if kind&machine.Allocates != 0 && d.usedBytes.Load() == diskBytes {
		return syscall.ENOSPC
	}
	if kind&machine.Syncs != 0 {
		time.Sleep(cmp.Or(d.SyncTime, syncTime))
	}
	return nil
}

// Access implements machine.Disk.
func (p *Process) Access(kind machine.AccessKind, name string, operation func() error) error {
	p.awaitProcessor()
	err := p.computer.Disk.admit(kind)
	if err != nil {
		time.Sleep(errorTime)
	}
	if !p.beginDiskOperation() {
		select {} // An error could make a library panic, which would end the other simulated processes too.
	}
	defer p.onDisk.Done()
	if err != nil {
		return &fs.PathError{Op: "access", Path: name, Err: err}
	}
	return operation()
}

func (p *Process) beginDiskOperation() (running bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.ended {
		p.onDisk.Add(1)
	}
	return !p.ended
}

// DiskSpace implements machine.Disk.
func (p *Process) DiskSpace(string) (machine.Space, error) {
	return machine.Space{TotalBytes: diskBytes, AvailableBytes: diskBytes - p.computer.Disk.usedBytes.Load()}, nil
}

// OpenOSFile implements machine.Disk.
func (p *Process) OpenOSFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	select {
	case <-p.exited: // The file's lock would never be released.
		select {}
	default:
	}
	f, err := os.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files[f] = true
	return f, nil
}

// OpenFile implements machine.Disk.
func (p *Process) OpenFile(name string, flag int, perm fs.FileMode) (machine.File, error) {
	kind := machine.Reads
	if flag&(os.O_WRONLY|os.O_RDWR) != 0 {
		kind = machine.Writes
		flag = flag&^os.O_WRONLY | os.O_RDWR // The page cache reads what a write replaces.
	}
	f := &file{process: p, appends: flag&os.O_APPEND != 0}
	err := p.Access(kind, name, func() (err error) {
		f.real, err = p.OpenOSFile(name, flag&^os.O_APPEND, perm)
		if err != nil || flag&(os.O_CREATE|os.O_TRUNC) == 0 {
			return err
		}
		if _, size, err := inodeAndSize(f.real); err != nil || size > 0 {
			return err
		}
		return errors.Join(f.cache().sync(f.real), touch(f.real))
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}
