package store

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// errSnapshotEnded is the cause with which a snapshot transaction's context ends when disk space is low.
var errSnapshotEnded = errors.New("disk space is low, and the snapshot holds files that compactions have replaced")

// snapshotReaders tracks the snapshot transactions. Each keeps all sstables that were live when it began, whichever tenant
// they belong to. The oldest therefore holds most.
type snapshotReaders struct {
	replacedBytes atomic.Uint64 // The inputs of all compactions so far.
	zombieBytes   atomic.Uint64 // The replaced sstables that are still being read, at the last measurement.

	mu   sync.Mutex
	open []*snapshotReader // Oldest first.
}

type snapshotReader struct {
	tenant        uint64
	replacedBytes uint64 // snapshotReaders.replacedBytes when it began.
	ctx           context.Context
	cancel        context.CancelCauseFunc
}

func (r *snapshotReaders) countReplaced(info pebble.CompactionInfo) {
	if info.Err != nil {
		return
	}
	for _, input := range info.Input {
		for i := range input.Tables {
			r.replacedBytes.Add(input.Tables[i].Size)
		}
	}
}

// add registers a reader, whose context ends with ctx at the latest.
func (r *snapshotReaders) add(ctx context.Context, tenant uint64) *snapshotReader {
	reader := &snapshotReader{tenant: tenant, replacedBytes: r.replacedBytes.Load()}
	reader.ctx, reader.cancel = context.WithCancelCause(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = append(r.open, reader)
	return reader
}

// removeReader is called after a snapshot has been closed.
func (s *Store) removeReader(reader *snapshotReader) {
	reader.cancel(nil)
	if s.disk.low.Load() {
		defer s.disk.wake.notify()
	}
	r := &s.disk.readers
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = slices.DeleteFunc(r.open, func(other *snapshotReader) bool { return other == reader })
	if len(r.open) == 0 || r.open[0].replacedBytes > reader.replacedBytes {
		r.zombieBytes.Store(0) // The next reader must not be ended for what this one held.
	}
}

// oldest returns the oldest reader, or nil, and the space that it holds.
func (r *snapshotReaders) oldest() (reader *snapshotReader, bytes uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.open) == 0 {
		return nil, 0
	}
	reader = r.open[0]
	return reader, min(r.zombieBytes.Load(), r.replacedBytes.Load()-reader.replacedBytes)
}

// snapshotParts returns the snapshot that may be ended, if there is one, and the space of one that has been ended already. A
// snapshot of up to a quarter of the reserve is left alone, because measureSpace counts that much as free.
func (s *Store) snapshotParts() (parts []holderPart, freeingBytes uint64) {
	reader, bytes := s.disk.readers.oldest()
	switch {
	case reader == nil || bytes <= s.disk.reserveBytes.Load()/reserveFloorShare:
		return nil, 0
	case reader.ctx.Err() != nil:
		return nil, bytes
	}
	end := func() {
		reader.cancel(errSnapshotEnded)
		s.opts.Logger.Warn("disk space is low; ending an export", "namespace_id", reader.tenant, "bytes", bytes)
	}
	return []holderPart{{bytes: bytes, holderBytes: bytes, end: end}}, 0
}
