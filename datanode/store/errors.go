package store

import (
	"errors"

	"github.com/atolldb/atoll/datanode/store/internal/pebblecheck"
)

var (
	// ErrNotPrimary is returned by Commit on a node that doesn't hold the group's epoch. Nothing happened.
	ErrNotPrimary = errors.New("this node is not the primary")
	// ErrQuiesced is returned by Commit while a planned promotion is under way. Nothing happened.
	ErrQuiesced = errors.New("writes are paused for a promotion")
	// ErrPrimaryUnconfirmed is returned by Commit while the group may have another primary, or is about to. Nothing happened.
	ErrPrimaryUnconfirmed = errors.New("the group may have another primary")
	// ErrDiskFull is returned by Commit when the disk is short of space. Nothing happened.
	ErrDiskFull = errors.New("the disk is full")
	// ErrMaybe is returned by Commit when the write may or may not have happened.
	ErrMaybe = errors.New("the write may or may not have happened")
	// ErrTooLarge is returned by Commit for a run whose effects exceed one entry. Nothing happened.
	ErrTooLarge = errors.New("the effects exceed the size of one log entry")
	// ErrPurged is returned by Commit for a namespace that was deleted meanwhile, or since the backup from which the metadata was
	// restored. Nothing happened.
	ErrPurged = errors.New("the namespace is deleted")
	// ErrImporting is returned by Commit while an import has the namespace to itself. Nothing happened.
	ErrImporting = errors.New("the namespace is being imported")
	// errNotReplica is returned where a replica's part is asked of a primary.
	errNotReplica = errors.New("this node is not a replica")
	// ErrClosed is returned by Commit after Close. Nothing happened.
	ErrClosed = errors.New("store is closed")
	// ErrReadOnly is returned by Commit once damage was found. Nothing happened.
	ErrReadOnly = errors.New("damaged data was found, and no writes are taken")
	// ErrLost is returned by Commit while the store's files aren't where they were. Nothing happened.
	ErrLost = errors.New("the data directory was removed or replaced")
	// ErrFrozen is returned by Freeze while another moment is held.
	ErrFrozen = errors.New("another moment of the store is held")
	// ErrDamage marks rows that are damaged.
	ErrDamage = pebblecheck.ErrDamage
	// ErrUnreadable marks rows that the disk doesn't give, whatever they are.
	ErrUnreadable = errors.New("stored data can't be read")
	// ErrFormat is returned for a store of another version of the format.
	ErrFormat = pebblecheck.ErrFormat
)

// Refusal is the panic value of a write inside a run that the store doesn't take: rows that go ahead of the run. Nothing of the run happened.
// The executor recovers it.
type Refusal struct{ Err error }

func (r Refusal) Error() string { return r.Err.Error() }

func (r Refusal) Unwrap() error { return r.Err }
