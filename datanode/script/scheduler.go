package script

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
)

// Turns identifies a namespace, by its address, in the queue in which long-running scripts wait for CPU time. The zero value is
// ready to use. Namespaces get equal shares of the time slices, however many scripts each runs.
type Turns struct {
	_ byte // Values without a size may share an address.
}

// slotHoldMax bounds how long a script can hold a CPU slot. The limit is only reached if one of the script's commands
// blocks. It prevents a deadlock: the command may be waiting for another script, which in turn is waiting for the slot.
const slotHoldMax = 5 * slice

// slot is a long-running script's permission to use a processor.
type slot struct {
	engine *Engine
	held   atomic.Pointer[fairshare.Slot[*Turns]] // It is nil while the script holds no slot.
	expiry *time.Timer                            // Releases the slot after slotHoldMax.
}

// acquire waits for a slot.
func (t *slot) acquire(namespace *Turns) {
	granted, _ := t.engine.slots.Acquire(context.Background(), namespace) // This pool refuses no request.
	t.held.Store(granted)
	if t.expiry == nil {
		t.expiry = time.AfterFunc(slotHoldMax, t.releaseIfHeld)
	} else {
		t.expiry.Reset(slotHoldMax)
	}
}

// release releases the slot, if the script holds one.
func (t *slot) release() {
	if t.held.Load() != nil {
		t.expiry.Stop()
		t.releaseIfHeld()
	}
}

// releaseIfHeld may be called by the script and by its timer at the same time.
func (t *slot) releaseIfHeld() {
	if granted := t.held.Swap(nil); granted != nil {
		granted.Release()
	}
}
