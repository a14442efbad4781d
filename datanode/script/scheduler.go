package script

import (
	"sync"
	"sync/atomic"
	"time"
)

// Turns is the queue in which the long scripts of one namespace wait for a processor. The zero value is ready to use.
//
// The engine hands out its places in order of arrival, so a namespace with many connections would get most of them. A script therefore takes a
// place of its namespace first. A namespace has as many places as the engine, and never has more scripts than that in the engine's queue.
type Turns struct {
	once  sync.Once
	slots chan struct{}
}

// slotHoldMax is how long a script can keep a place. A script reaches it when one of its commands blocks: that command may be waiting for another
// script, which is waiting for the place.
const slotHoldMax = 5 * slice

// slot is a script's hold on a place of the engine and one of its namespace.
type slot struct {
	engine *Engine
	held   atomic.Pointer[Turns] // nil while the script has no place
	expiry *time.Timer           // ends the turn after slotHoldMax
}

// take waits for a place.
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

// end gives the place, if there is one, to the next script.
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
