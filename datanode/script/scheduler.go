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
	once   sync.Once
	places chan struct{}
}

// turnMax is how long a script can keep a place. A script reaches it when one of its commands blocks: that command may be waiting for another
// script, which is waiting for the place.
const turnMax = 5 * slice

// turn is a script's hold on a place of the engine and one of its namespace.
type turn struct {
	engine *Engine
	held   atomic.Pointer[Turns] // nil while the script has no place
	expiry *time.Timer           // ends the turn after turnMax
}

// take waits for a place.
func (t *turn) take(namespace *Turns) {
	namespace.once.Do(func() { namespace.places = make(chan struct{}, cap(t.engine.places)) })
	namespace.places <- struct{}{}
	t.engine.places <- struct{}{}
	t.held.Store(namespace)
	if t.expiry == nil {
		t.expiry = time.AfterFunc(turnMax, t.free)
	} else {
		t.expiry.Reset(turnMax)
	}
}

// end gives the place, if there is one, to the next script.
func (t *turn) end() {
	if t.held.Load() != nil {
		t.expiry.Stop()
		t.free()
	}
}

// free may be called by the script and by its timer at the same time.
func (t *turn) free() {
	if namespace := t.held.Swap(nil); namespace != nil {
		<-t.engine.places
		<-namespace.places
	}
}
