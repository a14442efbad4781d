package sentinel

import (
	"slices"
	"sync"
)

// Names holds at most namesMax names, of at most nameBytesMax bytes each.
const (
	namesMax     = 8
	nameBytesMax = 128
)

// Names lists the master names under which clients have most recently asked for the primary. The zero value is empty.
type Names struct {
	mu   sync.Mutex
	list []string // The most recent is first.
}

// Add records a name, unless it is too long or couldn't be a single word in an event.
func (n *Names) Add(name []byte) {
	if len(name) > nameBytesMax || slices.ContainsFunc(name, func(c byte) bool { return c < '!' || c > '~' }) {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.list) > 0 && n.list[0] == string(name) {
		return
	}
	list := slices.DeleteFunc(n.list, func(s string) bool { return s == string(name) })
	n.list = slices.Insert(list, 0, string(name))
	n.list = n.list[:min(len(n.list), namesMax)]
}

// union returns the recorded names together with those in listed, sorted and without duplicates.
func (n *Names) union(listed []string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := slices.Concat(listed, n.list)
	slices.Sort(list)
	return slices.Compact(list)
}

// IsEmpty reports whether no name was added.
func (n *Names) IsEmpty() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.list) == 0
}
