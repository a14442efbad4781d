package budget

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
)

// Class says what a namespace loses when retained memory is evicted.
type Class uint8

const (
	// Cached memory, such as the compiled code of EVAL, only saves time.
	Cached Class = iota
	// Pinned memory is there because a client has asked for it, such as a cursor. The client gets an error, and must create it again.
	Pinned
)

// Retainer owns retained memory of an account. Its methods are called without a lock of this package.
type Retainer interface {
	// Evictable returns how many bytes of the class Evict could free.
	Evictable(Class) int
	// Evict frees some of these bytes, if there are any.
	Evict(Class)
}

const (
	// A cache is small if it takes at most 1/smallCachePart of the budget. Small caches are evicted only for a namespace that
	// needs no more than that itself.
	smallCachePart = 256

	// A running command yields only to a namespace that wants less than 1/yieldFactor of what its own namespace holds.
	yieldFactor = 2
	// A charge waits at most yieldWait for that, and ends one command in each yieldPoll. After a wait in vain, the namespace's
	// charges don't wait for yieldBackoff.
	yieldWait    = time.Second
	yieldPoll    = 2 * time.Millisecond
	yieldBackoff = 10 * time.Second
)

// Reclaim evicts retained memory after ChargeRetained has returned err for n bytes of a class, and reports whether a retry is
// worthwhile. The caller must not hold a lock of any Retainer.
//
// The largest cache goes first. Pinned memory is evicted only for pinned memory, and from a namespace that has more of it.
func (a *Account) Reclaim(n int, class Class, err error) bool {
	refused, ok := errors.AsType[*Error](err)
	if !ok {
		return false
	}
	holders, retained, poolIsFull := a.retainedState(n)
	ownCache := a.evictable(Cached)
	wanted := retained - ownCache + n
	if refused.Max != 0 {
		return wanted <= refused.Max && a.evict(Cached)
	}
	spared := ownCache
	if small := a.node.Limit() / smallCachePart; wanted > small {
		spared = max(spared, small)
	}
	if evictFromLargest(holders, Cached, spared) || a.evict(Cached) {
		return true
	}
	if wanted == n { // A namespace's first cursor also takes the place of an equal one.
		wanted--
	}
	return class == Pinned && poolIsFull && evictFromLargest(holders, Pinned, wanted)
}

// retainedState returns all accounts that hold memory, the bytes that a retains, and whether retained memory is what leaves no
// room for n more.
func (a *Account) retainedState(n int) (holders []*Account, retained int, poolIsFull bool) {
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	return slices.Collect(maps.Keys(a.node.holders)), a.retained, a.node.retained.checkRoom(a.retained, n) != nil
}

func evictFromLargest(holders []*Account, class Class, above int) (found bool) {
	largest, found := fairshare.LargestAbove(above, slices.Values(holders), func(a *Account) int { return a.evictable(class) })
	if found {
		largest.evict(class)
	}
	return found
}

func (a *Account) evictable(class Class) (bytes int) {
	for _, r := range a.Retainers {
		bytes += r.Evictable(class)
	}
	return bytes
}

func (a *Account) evict(class Class) (found bool) {
	largest, found := fairshare.Largest(slices.Values(a.Retainers), func(r Retainer) int { return r.Evictable(class) })
	if found {
		largest.Evict(class)
	}
	return found
}

// running returns the memory of the namespace's running commands. The caller holds node.mu.
func (a *Account) running() int { return a.used - a.retained }

// chargeAfterYield waits until the commands of much larger namespaces have left room for n bytes, and charges them. The caller
// holds node.mu, which is released during the wait.
func (a *Account) chargeAfterYield(n int) error {
	node := a.node
	began := time.Now()
	for time.Now().After(a.noWaitUntil) {
		largest, found := fairshare.LargestAbove(yieldFactor*(a.running()+n), maps.Keys(node.holders), (*Account).running)
		if !found {
			break
		}
		average := int64(largest.running()) / max(1, largest.meters.Load())
		largest.yieldFrom.Store(average / 2)
		node.all.awaited += n
		node.mu.Unlock()
		time.Sleep(yieldPoll)
		node.mu.Lock()
		node.all.awaited -= n
		largest.yieldFrom.Store(0)
		if err := a.charge(n); !nodeIsFull(err) {
			return err
		}
		if time.Since(began) >= yieldWait {
			a.noWaitUntil = time.Now().Add(yieldBackoff)
		}
	}
	return &Error{}
}

func nodeIsFull(err error) bool {
	refused, ok := errors.AsType[*Error](err)
	return ok && refused.Max == 0
}

// CheckYield returns an *Error if the calling command must end, because a smaller namespace waits for memory. Commands that may
// run for long call it about once a millisecond. A meter that holds less than half of its namespace's average is spared.
func (m *Meter) CheckYield() error {
	if m.account == nil {
		return nil
	}
	from := m.account.yieldFrom.Load()
	if from == 0 || int64(m.charged) < from {
		return nil
	}
	if m.account.yieldFrom.CompareAndSwap(from, 0) {
		return &Error{}
	}
	return nil
}
