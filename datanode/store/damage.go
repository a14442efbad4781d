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

// health records the failures after which the store rejects writes for good.
type health struct {
	damage      atomic.Pointer[error] // The first corruption that was found.
	loggedFiles sync.Map              // Paths of the damaged files that were logged.
	failed      atomic.Bool           // Options.Fatal was called.
}

// check says what keeps the store from writing anything, also what frees space.
func (h *health) check() error {
	switch {
	case h.damage.Load() != nil:
		return ErrReadOnly
	case h.failed.Load():
		return ErrClosed
	}
	return nil
}

// Damage is the panic value of a read that failed inside a run. The executor recovers it.
type Damage struct{ Err error }

func (d Damage) Error() string { return d.Err.Error() }

func (d Damage) Unwrap() error { return d.Err }

// panicOnReadError panics with a Damage: a run can't go on without the row it asked for.
func panicOnReadError(what string, err error) {
	kind := ErrUnreadable
	if isDamage(err) {
		kind = ErrDamage
	}
	panic(Damage{fmt.Errorf("%w: %s: %w", kind, what, err)})
}

// isDamage tells bytes that are wrong or missing from a disk that gives none just now. A read beyond the end
// comes from a file that was cut while it was open.
func isDamage(err error) bool {
	return errors.Is(err, ErrDamage) || errors.Is(err, replog.ErrDamaged) || pebble.IsCorruptionError(err) ||
		oserror.IsNotExist(err) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// NoteDamage makes the store refuse writes for the rest of its life if err says that rows are damaged. The
// in-sync set of this version is the primary alone: what it holds may be the only copy, and a write may rest
// on a read of what is damaged. Reads of everything else go on, and so does a replica's applier.
func (s *Store) NoteDamage(err error) {
	if !isDamage(err) || s.checkDirs() != nil || !s.health.damage.CompareAndSwap(nil, &err) {
		return
	}
	s.opts.Logger.Error("damage was found: this store takes no writes any more; `atoll debug verify` tells what is hit", "err", err.Error())
}

// LogUnreadable is told that the log's entry index can't be read. Where the rows have all of it, that part of the log is dropped, and replicas
// that need it take a full sync; else the store is damaged. What fails on the way is done when the next reader comes to that place.
func (s *Store) LogUnreadable(ctx context.Context, index uint64, why error) {
	if errors.Is(why, replog.ErrGone) || errors.Is(why, replog.ErrClosed) || !s.life.addUser() {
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
	dropped, err := s.log.Forget(index, floor)
	switch {
	case dropped:
		s.opts.Logger.Error("a part of the log can't be read, and was dropped: the rows have all of it, and a replica that needs it takes a full sync",
			"up_to_index", index, "err", errors.Join(why, err))
	case err == nil && index >= s.log.State().First: // else another reader has told
		s.NoteDamage(why)
	}
}

// Damaged returns the first damage that was found since the store was opened, or nil.
func (s *Store) Damaged() error {
	if err := s.health.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// onCorruption is Pebble's word of a damaged file, from a read or a compaction.
func (s *Store) onCorruption(i pebble.DataCorruptionInfo) {
	if _, said := s.health.loggedFiles.LoadOrStore(i.Path, nil); !said {
		args := []any{"file", i.Path, "err", i.Details.Error()} // its long form is a stack trace
		if from, _, ok := decodeNumber(i.Bounds.Start); ok {
			args = append(args, "from_namespace_id", from)
		}
		if to, _, ok := decodeNumber(i.Bounds.End.Key); ok {
			args = append(args, "to_namespace_id", to)
		}
		s.opts.Logger.Error("a file of rows is damaged", args...)
	}
	s.NoteDamage(fmt.Errorf("%w: %s: %w", ErrDamage, i.Path, i.Details))
}
