package cli

import (
	"errors"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// The special exit codes. Any other error exits with 1, and 2 is left to Go's panics.
const (
	exitUpgradePending = 3 // The command needs all nodes to be upgraded first.
	exitNotApplied     = 4
	exitIncomplete     = 5
	exitDiffers        = 6
)

var (
	// ErrNotApplied means that a change that ends or narrows access is committed, but some data nodes have not applied it.
	ErrNotApplied = errors.New("the change is committed, but not all data nodes have applied it yet")
	// ErrIncomplete means that the command finished, but left something out.
	ErrIncomplete = errors.New("the result is incomplete")
	// ErrDiffers means that a dry run with --exit-code found a difference.
	ErrDiffers = errors.New("the cluster differs from the file")
)

// exitCode maps the result of a command to the process's exit code.
func exitCode(err error) int {
	switch {
	case err == nil:
		return 0
	case HasCode(err, adminapi.CodeUpgradePending):
		return exitUpgradePending
	case errors.Is(err, ErrNotApplied):
		return exitNotApplied
	case errors.Is(err, ErrIncomplete):
		return exitIncomplete
	case errors.Is(err, ErrDiffers):
		return exitDiffers
	}
	return 1
}
