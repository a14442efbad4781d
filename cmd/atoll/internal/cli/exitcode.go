package cli

import (
	"errors"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// exitUpgradePending is the exit code of a command that waits for nodes to be upgraded; all other errors end with 1.
const exitUpgradePending = 3

// exitNotApplied is the exit code of a revocation that is made, and that some data nodes don't know of.
const exitNotApplied = 4

// ErrNotApplied marks what ends with that code.
var ErrNotApplied = errors.New("committed, but not applied everywhere")

// exitIncomplete is the exit code of a command that ran to its end, and left something out.
const exitIncomplete = 5

// ErrIncomplete marks the errors that end with that code.
var ErrIncomplete = errors.New("the result is incomplete")

// exitDiffers is the exit code of a dry run that found a difference, with --exit-code. It isn't 2, which is the exit code of a Go panic.
const exitDiffers = 6

// ErrDiffers marks the errors that end with that code.
var ErrDiffers = errors.New("the cluster differs from the file")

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
