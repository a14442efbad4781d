package command

import (
	"errors"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/internal/replica"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

var (
	// ErrLoading means that the node has no view of the cluster's metadata yet, or no data to serve.
	ErrLoading = errors.New("the node is not ready")
	// ErrNotForwarded means that the request was never sent to the primary or the metadata leader, so it had no effect.
	ErrNotForwarded = errors.New("the request was not sent to the other node")
	// ErrSessionsUnsupported means that the primary runs an older release without forwarded sessions. The request had
	// no effect.
	ErrSessionsUnsupported = errors.New("the primary does not support forwarded sessions")
	// ErrRevoked means that the session's token is revoked, although this node's view doesn't show that yet. The
	// request had no effect.
	ErrRevoked = errors.New("the token is revoked")
	// ErrSaving means that a save is already in progress.
	ErrSaving = errors.New("a save is already in progress")
)

// Error is an error whose text is a complete RESP error message, beginning with the error code.
type Error = family.Error

// Reply is a buffer into which commands write their RESP replies.
type Reply = family.Reply

// These error replies are shared by prechecks and commands. Where Redis has the same error, the text is Redis' own.
const (
	errLoading            = Error("LOADING Atoll is loading the dataset in memory")
	errNoAuth             = Error("NOAUTH Authentication required.")
	errWrongPass          = Error("WRONGPASS invalid username-password pair or user is disabled.")
	errAdmin              = Error("ERR admin permission required to perform the command")
	errReadOnly           = Error("READONLY You can't write against a read only replica.")
	errRevoked            = Error("NOAUTH this connection's token was revoked or has expired, or its namespace was deleted")
	errMaybe              = Error("MAYBE the write may or may not have been done")
	errReadUnconfirmed    = Error("TRYAGAIN the command would read a write that is not yet safely replicated, because too few members of the group are reachable")
	errNoReplicas         = Error("NOREPLICAS Not enough good replicas to write.")
	errNotApplied         = Error("ERR this replica has not applied the session's last write yet, try again")
	errDamage             = Error("DAMAGED the data that the command reads is damaged on this node, nothing was written: see atoll status")
	errDamaged            = Error("DAMAGED this node has damaged data and refuses writes, nothing was written: see atoll status")
	errUnreadable         = Error("ERR the disk can't be read, nothing was written")
	errNoCluster          = Error("ERR This instance has cluster support disabled")
	errPrimaryChanging    = Error("TRYAGAIN the group's primary is being moved, nothing was written")
	errPrimaryUnconfirmed = Error("TRYAGAIN this node can't reach its group, which may have another primary by now, nothing was written")
	errCutOff             = Error("READONLY this node can't reach its group, which may have another primary by now, nothing was written: connect to another node")
	errDiskFull           = Error("MISCONF the disk is full, writes are refused")
	errLost               = Error("MISCONF the node's data directory was removed or replaced, writes are refused")
	errPurged             = Error("ERR the data of this namespace was permanently deleted, nothing was written: delete the namespace and create it again")
	errRolledBack         = Error("LOADING this node's disk may be an older copy, nothing was executed: see atoll status")
	errClosed             = Error("LOADING the node is closing or replacing its data store, nothing was written")
	errSaving             = Error("ERR Background save already in progress")
	errReplyLarge         = Error("LIMIT reply: the reply exceeds the node's output-max or client-memory limit, the connection ends")
	errReplyLost          = Error("MAYBE the command may have been executed: its reply exceeds the node's output-max or client-memory limit, the connection ends")
	errFailingOver        = Error("TRYAGAIN the primary can't be reached from this replica, and no new primary has been chosen yet, nothing was written: see atoll group status")
	errNoPrimary          = Error("READONLY the primary can't be reached from this replica, nothing was written: start the primary, or choose another with atoll group set-primary")
	errNoPrimaryOnStandby = Error("READONLY the primary can't be reached from this replica, nothing was written: " + standby.Advice)
)

// failures maps the errors of the store and the node to the error replies that clients see.
var failures = []struct {
	err  error
	text Error
}{
	{replica.ErrRolledBack, errRolledBack}, // It comes wrapped together with ErrLoading.
	{ErrLoading, errLoading},
	{store.ErrNotPrimary, errPrimaryChanging}, // Only a node that its view names as the primary tries to commit.
	{store.ErrQuiesced, errPrimaryChanging},
	{store.ErrPrimaryUnconfirmed, errPrimaryUnconfirmed},
	{store.ErrUncommitted, errReadUnconfirmed},
	{store.ErrDiskFull, errDiskFull},
	{store.ErrLost, errLost},
	// The namespace's data was deleted. This lasts if a metadata backup has brought the namespace back.
	{store.ErrPurged, errPurged},
	{store.ErrClosed, errClosed},
	{store.ErrMaybe, errMaybe},
	{store.ErrImporting, errHeld},
	{store.ErrReadOnly, errDamaged},
	{store.ErrDamage, errDamage},
	{store.ErrUnreadable, errUnreadable},
	{placement.ErrSealed, errSealed},
	{placement.ErrInactive, errSealed},
	{placement.ErrNotArrived, errNotArrived},
	{ErrNotForwarded, errNoPrimary},
	{ErrSaving, errSaving},
}

// ErrorText returns the RESP error message for err. Errors that are not in the failures table get the text that a data
// command would reply with, which reveals nothing about other tenants.
func ErrorText(err error) string {
	for _, f := range failures {
		if errors.Is(err, f.err) {
			return string(f.text)
		}
	}
	return family.ErrorText(err)
}
