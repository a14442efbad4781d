// Package pause keeps a node's pauses, which CLIENT PAUSE sets and CLIENT UNPAUSE clears.
package pause

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Node is the scope of an admin's pause, which applies to all namespaces. Every other scope is a namespace's id.
const Node = 0

// pause is an active CLIENT PAUSE.
type pause struct {
	untilMS int64 // End of the pause in Unix milliseconds.
	all     bool  // All commands are paused. If false, only commands that may write are.
}

// Pauses holds the active pauses by their scopes. The zero value has none.
type Pauses struct {
	active  atomic.Bool // False if there is no pause, which is the usual case.
	mu      sync.Mutex
	byScope map[uint64]pause
	nextMS  int64         // No pause expires before this time, in Unix milliseconds.
	changed chan struct{} // Closed when a pause is next set or cleared.
}

// Any reports whether there may be a pause. It is cheap, and nearly always false.
func (p *Pauses) Any() bool { return p.active.Load() }

// Set pauses a scope until untilMS, in Unix milliseconds. If all is false, only commands that may write are paused. As in
// Redis, an active pause is never shortened, nor reduced from ALL to WRITE.
func (p *Pauses) Set(scope uint64, untilMS int64, all bool, nowMS int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeExpired(nowMS)
	old := p.byScope[scope]
	n := pause{max(untilMS, old.untilMS), all || old.all}
	if p.byScope == nil {
		p.byScope = make(map[uint64]pause)
	}
	p.byScope[scope] = n
	p.nextMS = min(p.nextMS, n.untilMS)
	p.active.Store(true)
	p.wakeWaiters()
}

// Clear ends the pause of a scope.
func (p *Pauses) Clear(scope uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byScope, scope)
	p.active.Store(len(p.byScope) > 0)
	p.wakeWaiters()
}

// removeExpired deletes the expired pauses of all namespaces, because a namespace's own clients may never send another
// command. The caller holds p.mu.
func (p *Pauses) removeExpired(nowMS int64) {
	if nowMS < p.nextMS {
		return
	}
	p.nextMS = math.MaxInt64
	for scope, old := range p.byScope {
		if old.untilMS <= nowMS {
			delete(p.byScope, scope)
		} else {
			p.nextMS = min(p.nextMS, old.untilMS)
		}
	}
	p.active.Store(len(p.byScope) > 0)
}

// wakeWaiters makes the paused sessions check their pauses again. The caller holds p.mu.
func (p *Pauses) wakeWaiters() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// Remaining returns how long the clients of a scope stay paused, whether the pause covers all commands, and a channel that
// is closed when either may have changed. The scope of an admin is Node, so a tenant's pause doesn't apply to admins.
func (p *Pauses) Remaining(scope uint64, nowMS int64) (left time.Duration, all bool, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var untilMS int64
	for _, active := range [...]pause{p.byScope[Node], p.byScope[scope]} {
		if active.untilMS > nowMS {
			all = all || active.all
			if untilMS == 0 || active.untilMS < untilMS {
				untilMS = active.untilMS // When the earlier pause ends, the session checks the other one again.
			}
		}
	}
	if untilMS == 0 {
		p.removeExpired(nowMS)
		return 0, false, nil
	}
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return time.Duration(min(untilMS-nowMS, int64(math.MaxInt64/time.Millisecond))) * time.Millisecond, all, p.changed
}

// Applies reports whether any pause applies to a scope, including a pause of writes only.
func (p *Pauses) Applies(scope uint64, nowMS int64) bool {
	left, _, _ := p.Remaining(scope, nowMS)
	return left > 0
}
