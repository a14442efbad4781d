package script

import (
	"sync"
	"sync/atomic"
	"time"
)

// Turns is the queue in which the long scripts of one namespace wait for a processor. The zero value is ready to use.
//
// The engine grants its slots in order of arrival, so a namespace with many connections would get most of them. A
// script therefore first takes a slot of its namespace. A namespace has as many slots as the engine, so it never has
// more scripts than that in the engine's queue.
type Turns struct {
	once  sync.Once
	slots chan struct{}
}

// slotHoldMax bounds how long a script can hold a slot. A script only reaches it when one of its commands blocks. That
// command may be waiting for another script, which in turn is waiting for the slot.
const slotHoldMax = 5 * slice

// slot is a script's hold on one slot of the engine and one of its namespace.
type slot struct {
	engine *Engine
	held   atomic.Pointer[Turns] // It is nil while the script holds no slot.
	expiry *time.Timer           // Releases the slot after slotHoldMax.
}

// take waits for a slot.
func (t *slot) take(namespace *Turns) {
	namespace.once.Do(func() { namespace.slots = make(chan struct{}, cap(t.engine.slots)) })
	namespace.slots <- struct{}{}
	t.engine.slots <- struct{}{}
	t.held.Store(namespace)
	if t.expiry == nil {
		t.expiry = time.AfterFunc(slotHoldMax, t.free)
	} else {
		t.expiry.Reset(slotHoldMax)
	}
}

// end releases the slot, if the script holds one.
func (t *slot) end() {
	if t.held.Load() != nil {
		t.expiry.Stop()
		t.free()
	}
}

// free may be called by the script and by its timer at the same time.
func (t *slot) free() {
	if namespace := t.held.Swap(nil); namespace != nil {
		<-t.engine.slots
		<-namespace.slots
	}
}
