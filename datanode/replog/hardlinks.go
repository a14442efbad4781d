package replog

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// links maintains hard links to the log's segment files in another directory, so that the data survives when retention
// deletes a segment. A hard link also shows the entries that are appended later.
type links struct {
	mu   sync.Mutex
	dir  string          // Empty if linking is off.
	made map[uint64]bool // The sequence numbers of the segments that this process has linked.
}

// HardLinkSegments hard-links the log's segments into dir, which must exist. From then on, retention links each segment before it
// removes it. Call HardLinkSegments again to link the segments that were started since. An empty dir turns linking off, and leaves
// the existing links.
//
// HardLinkSegments fsyncs the log before it links a new segment. Otherwise a power failure could drop that segment from the log
// while its link survives, and the link's lost entries would hide the new entries with the same indexes.
func (l *Log) HardLinkSegments(dir string) error {
	l.mu.Lock()
	fresh := slices.ContainsFunc(l.segs, isFresh)
	l.mu.Unlock()
	if fresh && dir != "" {
		if err := l.Sync(); err != nil {
			return err
		}
	}
	l.links.mu.Lock()
	defer l.links.mu.Unlock()
	if dir != l.links.dir {
		l.links.dir = dir
		l.links.made = make(map[uint64]bool)
	}
	l.mu.Lock()
	// A segment that the fsync didn't cover is left to the next call.
	segs, closed := slices.DeleteFunc(slices.Clone(l.segs), isFresh), l.closed
	l.mu.Unlock()
	if closed {
		return ErrClosed
	}
	return l.links.link(l.opts.FS, segs)
}

func isFresh(s *segment) bool { return s.fresh }

// add links a segment that is about to be removed. Retention only removes segments that are fsynced.
func (k *links) add(fs vfs.FS, s *segment) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.link(fs, []*segment{s})
}

// link creates hard links to the segments that this process hasn't linked yet. A link left by an earlier process is
// replaced, because a segment's file name can be reused after a crash. k.mu must be held.
func (k *links) link(f vfs.FS, segs []*segment) error {
	if k.dir == "" {
		return nil
	}
	added := false
	for _, s := range segs {
		if k.made[s.seq] {
			continue
		}
		if _, err := f.Stat(s.path); errors.Is(err, fs.ErrNotExist) {
			continue // Retention or a truncation has removed it.
		}
		to := f.PathJoin(k.dir, segmentName(s.seq))
		if err := f.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("link log segment: %w", err)
		}
		if err := f.Link(s.path, to); err != nil {
			return fmt.Errorf("link log segment: %w", err)
		}
		k.made[s.seq] = true
		added = true
	}
	if !added {
		return nil
	}
	if err := diskfile.SyncDir(f, k.dir); err != nil {
		k.made = make(map[uint64]bool)
		return fmt.Errorf("link log segment: %w", err)
	}
	return nil
}
