package script

import (
	"sync"
	"sync/atomic"
	"time"
)

// Turns is the queue in which the long-running scripts of one namespace wait for CPU time. The zero value is ready to
// use.
//
// A long-running script needs a slot of the engine's semaphore. Slots are granted in order of arrival, so a namespace
// with many connections would get most of them. To prevent that, a script first acquires its namespace's semaphore,
// which has the same size. This limits how many scripts of one namespace can be in the engine's queue.
type Turns struct {
	once  sync.Once
	slots chan struct{}
}

// slotHoldMax bounds how long a script can hold a CPU slot. The limit is only reached if one of the script's commands
// blocks. It prevents a deadlock: the command may be waiting for another script, which in turn is waiting for the slot.
const slotHoldMax = 5 * slice

// slot is a long-running script's permission to use a processor. It holds one unit of the engine's semaphore and one of
// the namespace's.
type slot struct {
	engine *Engine
	held   atomic.Pointer[Turns] // It is nil while the script holds no slot.
	expiry *time.Timer           // Releases the slot after slotHoldMax.
}

// acquire waits for a slot.
func (t *slot) acquire(namespace *Turns) {
	namespace.once.Do(func() { namespace.slots = make(chan struct{}, cap(t.engine.slots)) })
	namespace.slots <- struct{}{}
	t.engine.slots <- struct{}{}
	t.held.Store(namespace)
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
	if namespace := t.held.Swap(nil); namespace != nil {
		<-t.engine.slots
		<-namespace.slots
	}
}
