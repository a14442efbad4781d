package store

import (
	"errors"

	"github.com/atolldb/atoll/datanode/store/internal/disk/pebblecheck"
)

var (
	// ErrNotPrimary is returned by Commit on a node that isn't the primary of its replication group. Nothing was
	// written.
	ErrNotPrimary = errors.New("this node is not the primary")
	// ErrQuiesced is returned by Commit during a planned switchover to another primary. Nothing was written.
	ErrQuiesced = errors.New("writes are paused for a switchover")
	// ErrPrimaryUnconfirmed is returned by Commit while the node can't be sure that it is still the primary, because it
	// has no lease or hasn't yet heard from enough replicas. Nothing was written.
	ErrPrimaryUnconfirmed = errors.New("this node can't confirm that it is still the primary of its group")
	// ErrUncommitted is returned by Commit on a former or future primary, for a read that may have seen a write which the
	// group can still lose. The caller must discard the result, and may try again.
	ErrUncommitted = errors.New("the transaction has read a write that is not committed")
	// ErrDiskFull is returned by Commit when free disk space is below Options.ReserveBytes. Nothing was written.
	ErrDiskFull = errors.New("the disk is full")
	// ErrMaybe is returned by Commit when the write may or may not have happened.
	ErrMaybe = errors.New("the write may or may not have happened")
	// ErrTooLarge is returned by Commit for a transaction whose writes don't fit into one log entry. Nothing was
	// written.
	ErrTooLarge = errors.New("the write exceeds the maximum size of one log entry")
	// ErrPurged is returned by Commit for a namespace whose data has been permanently deleted. Either the namespace was
	// just deleted, or the cluster metadata was restored from a backup that predates the deletion. Nothing was written.
	ErrPurged = errors.New("the namespace is deleted")
	// ErrImporting is returned by Commit while data from another server is being imported into the namespace, and other
	// writes are forbidden. Nothing was written.
	ErrImporting = errors.New("the namespace is being imported")
	// ErrCopyChanged is returned by the steps of a move if the namespace's placement.Copy isn't in the state that the
	// step needs. Nothing was written.
	ErrCopyChanged = errors.New("this group's copy of the namespace is no longer in the state that this step of the move requires")
	// errNotReplica is returned when a store that isn't a replica is asked to append or apply a primary's entries.
	errNotReplica = errors.New("this node is not a replica")
	// ErrClosed is returned by Commit after Close. Nothing was written.
	ErrClosed = errors.New("store is closed")
	// ErrReadOnly is returned by Commit after corrupt data was found. Nothing was written.
	ErrReadOnly = errors.New("damaged data was found, so writes are refused")
	// ErrLost is returned by Commit if the store's files were removed or replaced while it is open. Nothing was
	// written.
	ErrLost = errors.New("the data directory was removed or replaced")
	// ErrFrozen is returned by FreezeFlushesAtApplied while another FreezePoint hasn't been released.
	ErrFrozen = errors.New("another checkpoint of the store is in progress")
	// ErrDamage means that stored data is corrupt or missing.
	ErrDamage = pebblecheck.ErrDamage
	// ErrUnreadable means that a read failed with an I/O error. The stored data may still be intact.
	ErrUnreadable = errors.New("stored data can't be read")
	// ErrFormat is returned for a store whose format version this program can't read.
	ErrFormat = pebblecheck.ErrFormat
)

// Refusal is the panic value with which the store rejects a transaction before Commit, for example when a memory limit
// is reached or an early write of part of a large value fails. The transaction has no visible effect, and the command
// executor recovers from the panic.
type Refusal struct{ Err error }

func (r Refusal) Error() string { return r.Err.Error() }

func (r Refusal) Unwrap() error { return r.Err }
