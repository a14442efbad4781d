// Package monitor sends the commands that a node executes to the clients that have sent MONITOR.
//
// What must hold:
//
//   - A tenant's monitor sees only the commands of its own namespace, and none of an admin. An admin's monitor sees all.
//   - Secrets are redacted.
//   - Without monitors, a command costs one atomic load (Set.Active).
//   - Nothing here waits for a client or logs, because the caller may hold a batch's key locks. A monitor that doesn't
//     read its lines is disconnected.
package monitor

import (
	"iter"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/datanode/tenant"
)

// ClientsMax is the maximum number of monitors per namespace. Each of them slows down all of the namespace's commands.
const ClientsMax = 16

// queueBytesMax is the maximum size of a monitor's queue of unsent lines. A monitor that exceeds it is disconnected.
const queueBytesMax = 1 << 20

// Set holds the monitors of a node. The zero value is an empty set, and any goroutine may call its methods.
type Set struct {
	active atomic.Bool
	mu     sync.RWMutex
	// byScope keeps the monitors of one namespace from slowing down the commands of others.
	byScope map[scope]map[*push.Client]tenant.Grant
	scopeOf map[*push.Client]scope
}

// scope is whose commands a monitor sees. All admins have the same.
type scope struct {
	namespace uint64
	isAdmin   bool
}

func scopeFor(g *tenant.Grant) scope {
	if g.IsAdmin() {
		return scope{isAdmin: true}
	}
	return scope{namespace: g.NamespaceID}
}

// Active reports whether there is any monitor.
func (s *Set) Active() bool { return s.active.Load() }

// Add makes c a monitor with the permissions g. c must have a queue. Add returns false if the namespace already has
// ClientsMax other monitors. Admins are counted separately.
func (s *Set) Add(c *push.Client, g tenant.Grant) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	others := s.byScope[scopeFor(&g)]
	if _, has := others[c]; !has && len(others) >= ClientsMax {
		return false
	}
	s.put(c, g)
	return true
}

// put adds a monitor, or changes its permissions. The caller holds s.mu.
func (s *Set) put(c *push.Client, g tenant.Grant) {
	s.remove(c)
	if s.scopeOf == nil {
		s.byScope = make(map[scope]map[*push.Client]tenant.Grant)
		s.scopeOf = make(map[*push.Client]scope)
	}
	key := scopeFor(&g)
	if s.byScope[key] == nil {
		s.byScope[key] = make(map[*push.Client]tenant.Grant)
	}
	s.byScope[key][c] = g
	s.scopeOf[c] = key
	s.active.Store(true)
}

// remove undoes put, except for s.active. The caller holds s.mu.
func (s *Set) remove(c *push.Client) {
	key, ok := s.scopeOf[c]
	if !ok {
		return
	}
	delete(s.scopeOf, c)
	delete(s.byScope[key], c)
	if len(s.byScope[key]) == 0 {
		delete(s.byScope, key)
	}
}

// watching yields the monitors that may see the commands of a session with the permissions caller. The caller holds s.mu.
func (s *Set) watching(caller *tenant.Grant) iter.Seq2[*push.Client, tenant.Grant] {
	return func(yield func(*push.Client, tenant.Grant) bool) {
		for _, key := range [...]scope{{isAdmin: true}, {namespace: caller.NamespaceID}} {
			for c, g := range s.byScope[key] {
				if maySee(&g, caller) && !yield(c, g) {
					return
				}
			}
		}
	}
}

// SetGrant changes the permissions of c, if it is a monitor. When SetGrant returns, all lines that the former
// permissions allowed have been queued.
func (s *Set) SetGrant(c *push.Client, g tenant.Grant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.scopeOf[c]; ok {
		s.put(c, g)
	}
}

// Remove stops sending lines to c, if it is a monitor.
func (s *Set) Remove(c *push.Client) {
	if !s.Active() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(c)
	s.active.Store(len(s.scopeOf) > 0)
}

// HasMonitorFor reports whether any monitor may see the commands of a session with the permissions caller.
func (s *Set) HasMonitorFor(caller *tenant.Grant) bool {
	if !s.Active() {
		return false
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	for range s.watching(caller) {
		return true
	}
	return false
}

// CountVisibleTo returns the number of monitors that a session with the permissions viewer may see.
func (s *Set) CountVisibleTo(viewer *tenant.Grant) (n int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, grants := range s.byScope {
		for _, g := range grants {
			if maySee(viewer, &g) {
				n++
			}
		}
	}
	return n
}

// maySee reports whether a monitor may see a caller's commands. A tenant sees the same sessions as in CLIENT LIST.
func maySee(monitor, caller *tenant.Grant) bool {
	return monitor.IsAdmin() || monitor.Valid() && monitor.NamespaceID == caller.NamespaceID && !caller.IsAdmin()
}

// Send sends a line to the monitors that may see it.
func (s *Set) Send(l *Line) {
	var forms push.Forms // The line for tenants, and the line for admins.
	defer forms.Release()
	s.mu.RLock()
	defer s.mu.RUnlock()
	for c, g := range s.watching(&l.Grant) {
		admin := g.IsAdmin()
		c.Send(forms.GetOrEncode(admin, c.Account(), func() []byte { return l.encode(admin) }), queueBytesMax)
	}
}
