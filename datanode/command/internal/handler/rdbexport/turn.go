package rdbexport

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/base/fairshare"
)

const (
	// KeepAlive is the empty line that Redis sends to a replica which waits for its file.
	KeepAlive      = "\n"
	keepAliveEvery = time.Second

	// ErrRunning is the reply to a namespace's second request.
	ErrRunning = family.Error("ERR an export of this namespace is already running; try again when it has finished")
)

// ErrYielded means that the pool of exports has ended the export.
var ErrYielded = errors.New("it was too slow, and another namespace was waiting to export")

// Slot is an export's place in the node's pool, whose holders are namespace ids.
type Slot = fairshare.Slot[uint64]

// AwaitTurn blocks until the slot is granted or ctx ends, and calls keepAlive regularly. The first call comes after a crawling export
// would have yielded, because atoll export of release 0.4.0 and earlier doesn't accept an empty line.
func AwaitTurn(ctx context.Context, slot *Slot, keepAlive func() error) error {
	for interval := fairshare.Exports.Limits().Window + keepAliveEvery; ; interval = keepAliveEvery {
		limited, cancel := context.WithTimeout(ctx, interval)
		err := slot.Wait(limited)
		cancel()
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		if err := keepAlive(); err != nil {
			return err
		}
	}
}
