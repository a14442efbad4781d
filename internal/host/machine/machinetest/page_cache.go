package machinetest

import (
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pageCache records how to undo the writes that have not been fsynced, so that a power cut can lose them. Truncations and changes of
// directories are durable at once: the crash tests of the store and of the log cover their loss.
type pageCache struct {
	lastSequence atomic.Uint64 // The sequence number of the latest write to any file.

	mu    sync.Mutex
	dirty map[uint64]*dirtyFile // By inode number.
}

type dirtyFile struct {
	file   *os.File // A descriptor of its own, which outlives the process and follows renames.
	writes []unsyncedWrite
}

type unsyncedWrite struct {
	sequence       uint64
	offset, length int64
	oldSize        int64
	oldBytes       []byte // What was at offset. It is shorter than length if the write extended the file.

	settled func(durableBytes int) // See Disk.OnWrite. It may be nil.
}

func (w unsyncedWrite) settle(durableBytes int64) {
	if w.settled != nil {
		w.settled(int(durableBytes))
	}
}

func settleAsDurable(writes []unsyncedWrite) {
	for _, w := range writes {
		w.settle(w.length)
	}
}

func inodeAndSize(f *os.File) (inode uint64, size int64, err error) {
	info, err := f.Stat()
	if err != nil {
		return 0, 0, err
	}
	return info.Sys().(*syscall.Stat_t).Ino, info.Size(), nil
}

func (c *pageCache) write(f *os.File, b []byte, offset int64, settled func(durableBytes int)) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	inode, size, err := inodeAndSize(f)
	if err != nil || len(b) == 0 {
		return 0, err
	}
	w := unsyncedWrite{sequence: c.lastSequence.Add(1), offset: offset, length: int64(len(b)), oldSize: size, settled: settled}
	w.oldBytes = make([]byte, max(0, min(w.length, size-offset)))
	if _, err := f.ReadAt(w.oldBytes, offset); err != nil {
		return 0, err
	}
	if c.dirty == nil {
		c.dirty = map[uint64]*dirtyFile{}
	}
	if c.dirty[inode] == nil {
		fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return 0, err
		}
		c.dirty[inode] = &dirtyFile{file: os.NewFile(uintptr(fd), f.Name())}
	}
	c.dirty[inode].writes = append(c.dirty[inode].writes, w)
	n, err := f.WriteAt(b, offset)
	if err != nil {
		return n, err
	}
	return n, touch(f)
}

// touch sets the file's times from the bubble's clock, which is decades behind the kernel's.
func touch(f *os.File) error {
	now := unix.NsecToTimeval(time.Now().UnixNano())
	return unix.Futimes(int(f.Fd()), []unix.Timeval{now, now})
}

func (c *pageCache) sync(f *os.File) error { return c.syncThrough(f, c.lastSequence.Load()) }

// syncThrough makes the file's writes durable, up to and including the given sequence number.
func (c *pageCache) syncThrough(f *os.File, sequence uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	inode, _, err := inodeAndSize(f)
	dirty := c.dirty[inode]
	if err != nil || dirty == nil {
		return err
	}
	later := slices.IndexFunc(dirty.writes, func(w unsyncedWrite) bool { return w.sequence > sequence })
	if later >= 0 {
		settleAsDurable(dirty.writes[:later])
		dirty.writes = slices.Delete(dirty.writes, 0, later)
		return nil
	}
	settleAsDurable(dirty.writes)
	delete(c.dirty, inode)
	return dirty.file.Close()
}

func (c *pageCache) syncAll() error {
	return c.drain(func(dirty *dirtyFile) error {
		settleAsDurable(dirty.writes)
		return nil
	})
}

// lose cuts each file's unsynced writes off at a random byte. Half of the files lose all of them.
func (c *pageCache) lose(random *rand.Rand) error {
	return c.drain(func(dirty *dirtyFile) error {
		torn := 0
		var keptBytes int64
		if random.IntN(2) == 0 {
			torn = random.IntN(len(dirty.writes))
			keptBytes = random.Int64N(dirty.writes[torn].length + 1)
		}
		settleAsDurable(dirty.writes[:torn])
		var err error
		for _, w := range slices.Backward(dirty.writes[torn+1:]) {
			err = errors.Join(err, w.undo(dirty.file, 0))
		}
		return errors.Join(err, dirty.writes[torn].undo(dirty.file, keptBytes), touch(dirty.file))
	})
}

// drain calls f for each dirty file in a repeatable order, and then forgets them all.
func (c *pageCache) drain(f func(*dirtyFile) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var err error
	byName := func(a, b *dirtyFile) int { return strings.Compare(a.file.Name(), b.file.Name()) }
	for _, dirty := range slices.SortedFunc(maps.Values(c.dirty), byName) {
		err = errors.Join(err, f(dirty), dirty.file.Close())
	}
	clear(c.dirty)
	return err
}

// undo takes back all of the write but its first keptBytes.
func (w unsyncedWrite) undo(f *os.File, keptBytes int64) error {
	w.settle(keptBytes)
	if keptBytes < int64(len(w.oldBytes)) {
		if _, err := f.WriteAt(w.oldBytes[keptBytes:], w.offset+keptBytes); err != nil {
			return err
		}
	}
	if keptBytes == 0 {
		return f.Truncate(w.oldSize)
	}
	return f.Truncate(max(w.oldSize, w.offset+keptBytes))
}
