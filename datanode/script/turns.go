package script

import (
	"sync"
)

// Turns is the queue in which the long scripts of one namespace wait for a processor. The zero value is ready to use.
//
// The engine hands out its places in order of arrival, so a namespace with many connections would get most of them. A script therefore takes a
// place of its namespace first. A namespace has as many places as the engine, and never has more scripts than that in the engine's queue.
type Turns struct {
	once   sync.Once
	places chan struct{}
}
