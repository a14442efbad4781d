package pebblecheck

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// manifestSlots is the format of the file that holds the sync record: the number of Pebble's MANIFEST, and the size up
// to which the MANIFEST is fsynced. An invalid chunk below that size is corruption, and an invalid chunk beyond it is a
// torn tail. The MANIFEST alone can't distinguish the two cases, because tenants control some of its bytes, and nothing
// follows its last edit.
//
// The sync record is written after the MANIFEST's fsync, and before that fsync returns to Pebble. So Pebble hasn't yet
// acted on any edit beyond the recorded size. If such an edit is corrupted, the lost rows are still in the log. If the
// sync record can't be written, for lack of disk space or file descriptors, Pebble continues, but no log segment is
// deleted until RetryPendingWrite succeeds.
//
// The file has two slots, and the slot with the latest sync record for the current MANIFEST is never overwritten. A
// recorded MANIFEST number is never reused, because the directory is fsynced before a new number is recorded.
var manifestSlots = diskfile.Slots{Name: SyncFileName, Magic: "ATOLMNFT", Numbers: 2}

// SyncFileName is the file in the store's directory that records the fsynced size of the MANIFEST.
const SyncFileName = "manifest.synced"

const manifestPrefix = "MANIFEST-"

type manifestSync struct{ number, size uint64 }

// ManifestNumber parses the number in a MANIFEST's file name. It returns false for any other file name.
func ManifestNumber(base string) (uint64, bool) {
	digits, ok := strings.CutPrefix(base, manifestPrefix)
	n, err := strconv.ParseUint(digits, 10, 64)
	return n, ok && err == nil
}

// ManifestSyncs maintains the file in which a store records the fsynced size of its MANIFEST.
type ManifestSyncs struct {
	fs  vfs.FS
	dir string // The store's directory.

	mu       sync.Mutex
	slots    [2]manifestSync // The contents of the file's slots. A slot that may be torn is zero.
	exists   bool            // Whether the file exists.
	named    uint64          // The number of the last MANIFEST whose directory entry was fsynced.
	last     manifestSync    // The MANIFEST's last fsync, which may not be in the file yet.
	recorded manifestSync
}

// ReadManifestSyncs reads the store's sync records, if the file exists. It returns ErrDamage if neither slot is valid,
// because a power failure can tear only one of them.
func ReadManifestSyncs(fs vfs.FS, dir string) (*ManifestSyncs, error) {
	n := &ManifestSyncs{fs: fs, dir: dir}
	slots, err := manifestSlots.Read(fs, dir)
	if oserror.IsNotExist(err) {
		return n, nil
	}
	if errors.Is(err, diskfile.ErrVersion) {
		err = fmt.Errorf("%w: %w", ErrFormat, err)
	}
	if err != nil {
		return nil, err
	}
	valid := 0
	for i, s := range slots {
		if s != nil {
			valid++
			n.slots[i] = manifestSync{s[0], s[1]}
		}
	}
	if valid == 0 {
		return nil, fmt.Errorf("%w: %w", ErrDamage, &replog.Damage{File: fs.PathJoin(dir, manifestSlots.Name), What: "the file that records how far Pebble's manifest was fsynced has no valid copy"})
	}
	n.exists = true
	return n, nil
}

// syncedSize returns the size up to which the MANIFEST with the given number is known to be fsynced, or 0 if that is unknown.
// It also remembers which of the file's two slots gave the answer, so that the next write doesn't overwrite that slot.
func (n *ManifestSyncs) syncedSize(number uint64) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range n.slots {
		if s.number == number && s.size > n.recorded.size {
			n.recorded = s
		}
	}
	return n.recorded.size
}

// Record records that a MANIFEST was fsynced up to size. If the file can't be written, Record leaves that to RetryPendingWrite
// and returns nil. It returns an error only for a failed fsync, after which the process must exit.
func (n *ManifestSyncs) Record(number, size uint64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.last = manifestSync{number, size}
	if err := n.write(); !errors.Is(err, diskfile.ErrNoSync) {
		return err
	}
	return nil
}

// RetryPendingWrite writes the MANIFEST's fsynced size to disk, if an earlier call of Record was unable to. It returns
// diskfile.ErrNoSync if the write still isn't possible, or the error of a failed fsync.
func (n *ManifestSyncs) RetryPendingWrite() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.write()
}

// write stores n.last in the file, unless it is already there. The caller must hold n.mu.
func (n *ManifestSyncs) write() error {
	if n.last == n.recorded || n.last == (manifestSync{}) {
		return nil
	}
	if n.named != n.last.number {
		if err := diskfile.SyncDir(n.fs, n.fs.PathJoin(n.dir, PebbleDir)); err != nil {
			return err
		}
		n.named = n.last.number
	}
	if !n.exists {
		if err := manifestSlots.Create(n.fs, n.dir, n.last.number, n.last.size); err != nil {
			return fmt.Errorf("record the synced manifest size: %w", err)
		}
		n.exists, n.slots, n.recorded = true, [2]manifestSync{n.last, n.last}, n.last
		return nil
	}
	slot := n.nextSlot()
	f, err := n.fs.OpenReadWrite(n.fs.PathJoin(n.dir, manifestSlots.Name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return diskfile.Before(err)
	}
	n.slots[slot] = manifestSync{} // Treat the slot as torn until the write has succeeded.
	if err := errors.Join(manifestSlots.Overwrite(f, slot, n.last.number, n.last.size), f.Close()); err != nil {
		return fmt.Errorf("record the synced manifest size: %w", err)
	}
	n.slots[slot], n.recorded = n.last, n.last
	return nil
}

// nextSlot returns the slot to write next. It prefers an invalid slot, so that a crash can never leave both slots torn.
// Otherwise it returns the slot that doesn't hold the latest record.
func (n *ManifestSyncs) nextSlot() int {
	if n.slots[1] == (manifestSync{}) || n.slots[0] == n.recorded && n.slots[0] != (manifestSync{}) {
		return 1
	}
	return 0
}
