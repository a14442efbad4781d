package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
)

// health records the failures after which the store rejects all writes until it is reopened.
type health struct {
	damage      atomic.Pointer[error] // The first corruption that was found.
	loggedFiles sync.Map              // Paths of the damaged files that were logged.
	failed      atomic.Bool           // Options.Fatal was called.
}

// checkWritable returns an error if the store must reject all writes, including those that free space.
func (h *health) checkWritable() error {
	switch {
	case h.damage.Load() != nil:
		return ErrReadOnly
	case h.failed.Load():
		return ErrClosed
	}
	return nil
}

// Damage is the panic value of a read that fails inside a transaction. The command executor recovers from the panic.
type Damage struct{ Err error }

func (d Damage) Error() string { return d.Err.Error() }

func (d Damage) Unwrap() error { return d.Err }

// panicOnReadError panics with a Damage, because a transaction can't continue without the row that it asked for.
func panicOnReadError(what string, err error) {
	kind := ErrUnreadable
	if isDamage(err) {
		kind = ErrDamage
	}
	panic(Damage{fmt.Errorf("%w: %s: %w", kind, what, err)})
}

// isDamage reports whether err means that stored data is corrupt or missing, as opposed to an I/O error that may be
// temporary. EOF counts as corruption, because it means that a file was truncated while it was open.
func isDamage(err error) bool {
	return errors.Is(err, ErrDamage) || errors.Is(err, replog.ErrDamaged) || pebble.IsCorruptionError(err) ||
		oserror.IsNotExist(err) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// SetReadOnlyIfCorrupt checks whether err means that stored data is corrupt. If so, the store rejects writes until it is
// reopened, because a write could depend on a read of corrupt data. Reads of intact data continue, since this store may
// hold the only copy. A replica also keeps applying entries.
func (s *Store) SetReadOnlyIfCorrupt(err error) {
	if !isDamage(err) || s.checkDirs() != nil || !s.health.damage.CompareAndSwap(nil, &err) {
		return
	}
	s.opts.Logger.Error("damage was found: this store takes no writes any more; `atoll debug verify` lists what is affected", "err", err.Error())
}

// RecoverFromUnreadableEntry must be called when the log entry at index can't be read. It first flushes the write buffers. If Pebble
// then has all entries of the damaged log segment, the log is dropped up to the end of that segment, and replicas that
// still need it will do a full sync. If not, the store is marked as damaged. After a failed step, the next reader that
// reaches the entry tries again.
func (s *Store) RecoverFromUnreadableEntry(ctx context.Context, index uint64, why error) {
	if errors.Is(why, replog.ErrGone) || errors.Is(why, replog.ErrClosed) || !s.life.tryHoldOpen() {
		return
	}
	defer s.life.users.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.life.ctx, cancel)()
	floor, err := s.Flush(ctx)
	if err != nil {
		return
	}
	dropped, err := s.log.DropThrough(index, floor)
	switch {
	case dropped:
		s.opts.Logger.Error("dropped an unreadable part of the log; its entries are already flushed, and replicas that need them will do a full sync",
			"up_to_index", index, "err", errors.Join(why, err))
	// Report damage only if the entry is still in the log. A concurrent call may have dropped it already.
	case err == nil && index >= s.log.State().First:
		s.SetReadOnlyIfCorrupt(why)
	}
}

// FirstCorruption returns the first corruption that was found since the store was opened, or nil.
func (s *Store) FirstCorruption() error {
	if err := s.health.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// onCorruption is called by Pebble when a read or a compaction finds a corrupt file.
func (s *Store) onCorruption(i pebble.DataCorruptionInfo) {
	if _, reported := s.health.loggedFiles.LoadOrStore(i.Path, nil); !reported {
		// Log only the message, because the error's verbose form includes a stack trace.
		args := []any{"file", i.Path, "err", i.Details.Error()}
		if from, _, ok := decodeNumber(i.Bounds.Start); ok {
			args = append(args, "from_namespace_id", from)
		}
		if to, _, ok := decodeNumber(i.Bounds.End.Key); ok {
			args = append(args, "to_namespace_id", to)
		}
		s.opts.Logger.Error("a file of rows is damaged", args...)
	}
	s.SetReadOnlyIfCorrupt(fmt.Errorf("%w: %s: %w", ErrDamage, i.Path, i.Details))
}
