// Package budget bounds the memory that tenants can make a data node hold. The node has one budget, and each namespace
// gets a share of it.
//
// Code that allocates memory whose size or count a client chooses first charges it to the namespace's Account, and
// releases it once the memory is garbage. A charge either succeeds or returns an *Error, and the
// command then fails without writing anything.
//
// A single limit for the node would let one namespace take everything, so three rules apply:
//
//   - One namespace may hold three quarters of the budget, so that a node with a single tenant can use large values.
//   - The last eighth is reserved for namespaces that hold at most 1/64 of the budget, so that several large namespaces
//     together can't lock out small ones.
//   - A Meter charges nothing for its first Free bytes. Ordinary commands therefore touch no shared counter, and are
//     never refused.
//
// Memory that outlives a command, such as a cached script, is retained instead of charged. It counts toward the budget
// too, but may take only a quarter of it, which is shared by the same rules. Caches therefore can't leave commands
// without memory.
//
// When the budget is exhausted, the largest holder yields (reclaim.go). Its retained memory is evicted, and its long
// commands are ended, for which a charge may wait briefly.
//
// Connection buffers are not charged here. Package resp limits them to client-memory, and frees memory by closing
// connections.
package budget

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// DefaultBytes is the default memory budget of a node. With it, one namespace can hold two strings of the maximum size.
const DefaultBytes = 1536 << 20

// Error means that a request for memory exceeded the budget. Its text is a RESP error, and says nothing about other
// namespaces.
type Error struct {
	// Max is the limit in bytes that the namespace would have exceeded, or 0 if the node's whole budget is exhausted.
	Max int
}

func (e *Error) Error() string {
	if e.Max == 0 {
		return "LIMIT memory: the node has no memory left for this command at the moment, nothing was written"
	}
	return fmt.Sprintf("LIMIT memory: the namespace's commands would use more than the %d bytes of memory that this node allows them, nothing was written", e.Max)
}

// pool is a number of bytes that namespaces share.
type pool struct {
	limit, used int
	awaited     int // What waiting charges need. Large namespaces must leave it free.
}

// namespaceLimit is the most that one namespace may hold.
func (p *pool) namespaceLimit() int { return p.limit / 4 * 3 }

// checkRoom returns an error unless a namespace that holds own bytes may take n more.
func (p *pool) checkRoom(own, n int) error {
	if n > p.namespaceLimit()-own {
		return &Error{Max: p.namespaceLimit()}
	}
	limit := p.limit
	if own+n > p.limit/64 {
		limit -= p.limit/8 + p.awaited
	}
	if n > limit-p.used {
		return &Error{}
	}
	return nil
}

// Node is the budget of a data node. It and its accounts are safe for concurrent use.
type Node struct {
	mu            sync.Mutex
	all, retained pool
	holders       map[*Account]struct{} // The accounts that aren't empty.
}

// New returns a budget of the given size.
func New(bytes int) *Node {
	return &Node{all: pool{limit: bytes}, retained: pool{limit: bytes / 4}, holders: make(map[*Account]struct{})}
}

// NewAccount returns an empty account for a namespace. An account needs no closing, but everything charged to it must be released.
func (b *Node) NewAccount() *Account { return &Account{node: b} }

// Limit returns the size of the budget, in bytes.
func (b *Node) Limit() int { return b.all.limit }

// Used returns how many bytes all namespaces hold.
func (b *Node) Used() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.all.used
}

// Account tracks one namespace's part of a node's memory budget. A nil Account accepts every charge.
type Account struct {
	// Retainers own the retained memory that can be evicted. They must be set before the first charge.
	Retainers []Retainer

	node           *Node
	used, retained int          // Guarded by node.mu. used includes retained.
	noWaitUntil    time.Time    // Guarded by node.mu.
	meters         atomic.Int64 // The number of meters that hold a charge.
	yieldFrom      atomic.Int64 // If it isn't 0, one command whose meter holds at least that many bytes must end.
}

// Charge takes n bytes for a running command, or returns an *Error and takes nothing. It may wait for up to a second while
// a much larger namespace yields, so the caller must not hold a lock that other namespaces need.
func (a *Account) Charge(n int) error {
	if a == nil {
		return nil
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	err := a.charge(n)
	if nodeIsFull(err) {
		return a.chargeAfterYield(n)
	}
	return err
}

// TryCharge is like Charge, but never waits.
func (a *Account) TryCharge(n int) error {
	if a == nil {
		return nil
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	return a.charge(n)
}

// addMeters changes the number of meters that have charged the account.
func (a *Account) addMeters(n int64) {
	if a != nil {
		a.meters.Add(n)
	}
}

func (a *Account) charge(n int) error {
	if err := a.node.all.checkRoom(a.used, n); err != nil {
		return err
	}
	a.addUsed(n)
	return nil
}

// addUsed adds n bytes, which may be negative. The caller holds node.mu.
func (a *Account) addUsed(n int) {
	if a.used == 0 {
		a.node.holders[a] = struct{}{}
	}
	a.used += n
	a.node.all.used += n
	if a.used == 0 {
		delete(a.node.holders, a)
	}
}

// Release returns n bytes that Charge has taken.
func (a *Account) Release(n int) {
	if a == nil || n == 0 {
		return
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	a.addUsed(-n)
}

// ChargeRetained takes n bytes that outlive a command, or returns an *Error and takes nothing. After an error, the caller should
// Reclaim and retry.
func (a *Account) ChargeRetained(n int) error {
	if a == nil {
		return nil
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	if err := a.node.retained.checkRoom(a.retained, n); err != nil {
		return err
	}
	if err := a.charge(n); err != nil {
		return err
	}
	a.retained += n
	a.node.retained.used += n
	return nil
}

// ReleaseRetained returns n bytes that ChargeRetained has taken.
func (a *Account) ReleaseRetained(n int) {
	if a == nil || n == 0 {
		return
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	a.addUsed(-n)
	a.retained -= n
	a.node.retained.used -= n
}

// Used returns how many bytes the namespace holds, from both Charge and ChargeRetained.
func (a *Account) Used() int {
	if a == nil {
		return 0
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	return a.used
}
