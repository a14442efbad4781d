// Package regionfence stores a data node's promise to leave its lineage of the metadata, because its region is being promoted.
//
// The promotion continues from the views and logs that the fenced nodes report. So they must confirm no further revocation, and append
// no further entry, even if they restart and the other region comes back. A fenced epoch (group.Vote) would not do: it doesn't cover the
// view, and can't be lifted when the attempt is given up.
//
// A fence ends by itself when the node installs a view of a later lineage. The file stays, so that delayed requests are still refused.
package regionfence

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// File holds a CRC-32, followed by the atollpb.DataFence that it covers.
const File = "region.fence"

// ErrOutdated refuses a request of an attempt that was given up, or that another has replaced.
var ErrOutdated = errors.New("this node has seen a later attempt to promote its region")

// Fence freezes a node's views. It is safe for concurrent use.
type Fence struct {
	fs    vfs.FS
	dir   string
	views *tenant.Views

	mu     sync.Mutex
	stored *atollpb.DataFence // Nil if the node was never fenced.
}

// Open puts the fence that is stored in dir into force.
func Open(fs vfs.FS, dir string, views *tenant.Views) (*Fence, error) {
	stored, err := Read(fs, dir)
	if err != nil {
		return nil, err
	}
	f := &Fence{fs: fs, dir: dir, views: views}
	f.enforce(stored)
	return f, nil
}

// Read returns the fence that is stored in dir, or nil.
func Read(fs vfs.FS, dir string) (*atollpb.DataFence, error) {
	raw, err := diskfile.Read(fs, fs.PathJoin(dir, File))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", File, err)
	}
	if len(raw) <= crc32.Size || binary.LittleEndian.Uint32(raw) != crc32.ChecksumIEEE(raw[crc32.Size:]) {
		return nil, fmt.Errorf("%w: %s has a wrong checksum", tenant.ErrDamage, File)
	}
	stored := new(atollpb.DataFence)
	return stored, proto.Unmarshal(raw[crc32.Size:], stored)
}

// Set durably raises or lifts the fence.
func (f *Fence) Set(next *atollpb.DataFence) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stored != nil && !replaces(next, f.stored) {
		return ErrOutdated
	}
	encoded, err := proto.Marshal(next)
	if err != nil {
		return err
	}
	checksum := binary.LittleEndian.AppendUint32(nil, crc32.ChecksumIEEE(encoded))
	if err := diskfile.Write(f.fs, f.fs.PathJoin(f.dir, File), append(checksum, encoded...)); err != nil {
		return fmt.Errorf("write %s: %w", File, err)
	}
	f.enforce(next)
	return nil
}

func (f *Fence) enforce(stored *atollpb.DataFence) {
	f.stored = stored
	if stored.GetReleased() {
		f.views.Freeze(0)
		return
	}
	f.views.Freeze(stored.GetBeganRevision())
}

func replaces(next, stored *atollpb.DataFence) bool {
	if next.LogId != stored.LogId { // Ballots start again in each Raft log.
		return next.BeganRevision >= stored.BeganRevision
	}
	if order := lineage.CompareBallots(next.Ballot, stored.Ballot); order != 0 {
		return order > 0
	}
	return next.Released || !stored.Released
}
