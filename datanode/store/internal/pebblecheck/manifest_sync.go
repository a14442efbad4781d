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

// The note says up to which size Pebble's MANIFEST is fsynced: a break below is damage, and one beyond a torn
// tail. The MANIFEST itself can't tell, since tenants choose some of its bytes, and its last record has no other
// behind it.
//
// It is written after the MANIFEST's fsync and before Pebble hears of that. So while an older one stands, Pebble
// has neither removed a table nor ended a hand-over because of the record beyond it: what is lost if that record
// breaks is in the log. Where no note can be written, for want of room or of open files, Pebble goes on, and the
// log is not retired (see CatchUp) until one is.
//
// The slot with the later note of the MANIFEST in use is not overwritten. The numbers in a slot are the MANIFEST's, which is
// never reused, since the directory is fsynced before a new one is noted, and the size.
var manifestSlots = diskfile.Slots{Name: SyncFileName, Magic: "ATOLMNFT", Numbers: 2}

// SyncFileName is the file in the store's directory that records the fsynced size of the MANIFEST.
const SyncFileName = "manifest.synced"

const manifestPrefix = "MANIFEST-"

type manifestSync struct{ number, size uint64 }

// ManifestNumber returns the number of a MANIFEST by its file's name.
func ManifestNumber(base string) (uint64, bool) {
	digits, ok := strings.CutPrefix(base, manifestPrefix)
	n, err := strconv.ParseUint(digits, 10, 64)
	return n, ok && err == nil
}

// ManifestSyncs are the notes of one store.
type ManifestSyncs struct {
	fs  vfs.FS
	dir string // the store's

	mu    sync.Mutex
	slots [2]manifestSync // as far as they are known to be whole
	there bool            // the file is
	named uint64          // the MANIFEST whose directory entry is durable
	last  manifestSync    // of the last fsync
	noted manifestSync
}

// ReadManifestSyncs reads the file, if there is one. A file without a whole slot is damage: a power cut tears one.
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
	whole := 0
	for i, s := range slots {
		if s != nil {
			whole++
			n.slots[i] = manifestSync{s[0], s[1]}
		}
	}
	if whole == 0 {
		return nil, fmt.Errorf("%w: %w", ErrDamage, &replog.Damage{File: fs.PathJoin(dir, manifestSlots.Name), What: "no note of the manifest is whole"})
	}
	n.there = true
	return n, nil
}

// size returns up to where a MANIFEST is known to be fsynced, and spares that note until a newer MANIFEST is in
// use. Zero is none.
func (n *ManifestSyncs) size(number uint64) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range n.slots {
		if s.number == number && s.size > n.noted.size {
			n.noted = s
		}
	}
	return n.noted.size
}

// Record notes a size that was fsynced. An error is that of an fsync, after which the process must end.
func (n *ManifestSyncs) Record(number, size uint64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.last = manifestSync{number, size}
	if err := n.write(); !errors.Is(err, diskfile.ErrNoSync) {
		return err
	}
	return nil
}

// CatchUp writes the note that could not be written. Errors are diskfile.ErrNoSync and that of an fsync.
func (n *ManifestSyncs) CatchUp() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.write()
}

// write notes the last fsync, unless that is done. The mutex is held.
func (n *ManifestSyncs) write() error {
	if n.last == n.noted || n.last == (manifestSync{}) {
		return nil
	}
	if n.named != n.last.number {
		if err := diskfile.SyncDir(n.fs, n.fs.PathJoin(n.dir, PebbleDir)); err != nil {
			return err
		}
		n.named = n.last.number
	}
	if !n.there {
		if err := manifestSlots.Create(n.fs, n.dir, n.last.number, n.last.size); err != nil {
			return fmt.Errorf("note the manifest: %w", err)
		}
		n.there, n.slots, n.noted = true, [2]manifestSync{n.last, n.last}, n.last
		return nil
	}
	slot := n.free()
	f, err := n.fs.OpenReadWrite(n.fs.PathJoin(n.dir, manifestSlots.Name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return diskfile.Before(err)
	}
	n.slots[slot] = manifestSync{} // until it is known to be whole
	if err := errors.Join(manifestSlots.Overwrite(f, slot, n.last.number, n.last.size), f.Close()); err != nil {
		return fmt.Errorf("note the manifest: %w", err)
	}
	n.slots[slot], n.noted = n.last, n.last
	return nil
}

// free returns the slot to be written: one that isn't whole, so that never both are torn, or else the one that
// doesn't hold the last note.
func (n *ManifestSyncs) free() int {
	if n.slots[1] == (manifestSync{}) || n.slots[0] == n.noted && n.slots[0] != (manifestSync{}) {
		return 1
	}
	return 0
}
