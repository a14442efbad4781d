// Package budget bounds the memory that tenants make a data node hold: one budget for the node, and a share of it for each namespace.
//
// Code that allocates memory whose size or count a client chooses charges it to the namespace's Account first, and releases it once
// the memory is garbage. A charge never waits: it succeeds, or returns an *Error, and the command then fails without writing anything.
//
// A plain limit for the node would let one namespace take all of it. So three rules apply:
//
//   - One namespace may hold three quarters of the budget, so that a node with a single tenant can use large values.
//   - The last eighth is reserved for namespaces that hold at most a sixty-fourth. Several large namespaces together can't lock out small ones.
//   - A Meter charges nothing for its first Free bytes. Ordinary commands therefore touch no shared counter, and are never refused.
//
// Memory that stays between commands, such as cached scripts, is retained rather than charged. It counts for the budget as well, and may take
// only a quarter of it, divided by the same rules: caches can't leave commands without memory.
//
// The buffers of connections are not charged here. Package resp bounds them by client-memory, and makes room by closing connections.
package budget

import (
	"fmt"
	"sync"
)

// DefaultBytes is the budget of a node whose memory is not configured. One namespace's share has room for two strings of the largest size.
const DefaultBytes = 1536 << 20

// Error is a refused charge. Its text is a RESP error, and says nothing about other namespaces.
type Error struct {
	// Max is the bound that the namespace would have exceeded, in bytes; 0 if the node as a whole had no room.
	Max int
}

func (e *Error) Error() string {
	if e.Max == 0 {
		return "LIMIT memory: the node has no memory left for this command at the moment, nothing was written"
	}
	return fmt.Sprintf("LIMIT memory: the namespace would hold more than the %d bytes that this node allows it, nothing was written", e.Max)
}

// pool is a number of bytes that namespaces share.
type pool struct{ limit, used int }

// share is the most that one namespace may hold.
func (p *pool) share() int { return p.limit / 4 * 3 }

// check returns an error unless a namespace that holds own bytes may take n more.
func (p *pool) check(own, n int) error {
	if n > p.share()-own {
		return &Error{Max: p.share()}
	}
	limit := p.limit
	if own+n > p.limit/64 {
		limit -= p.limit / 8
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
}

// New returns a budget of so many bytes.
func New(bytes int) *Node { return &Node{all: pool{limit: bytes}, retained: pool{limit: bytes / 4}} }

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

// Account is what one namespace holds of a node's budget. A nil Account accepts every charge.
type Account struct {
	node           *Node
	used, retained int // guarded by node.mu; used includes retained
}

// Charge takes n bytes for a command under way, or returns an *Error and takes nothing.
func (a *Account) Charge(n int) error {
	if a == nil {
		return nil
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	return a.charge(n)
}

func (a *Account) charge(n int) error {
	if err := a.node.all.check(a.used, n); err != nil {
		return err
	}
	a.used += n
	a.node.all.used += n
	return nil
}

// Release gives back n bytes of Charge.
func (a *Account) Release(n int) {
	if a == nil || n == 0 {
		return
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	a.used -= n
	a.node.all.used -= n
}

// Retain takes n bytes that stay between commands, or returns an *Error and takes nothing. A cache evicts entries and tries again.
func (a *Account) Retain(n int) error {
	if a == nil {
		return nil
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	if err := a.node.retained.check(a.retained, n); err != nil {
		return err
	}
	if err := a.charge(n); err != nil {
		return err
	}
	a.retained += n
	a.node.retained.used += n
	return nil
}

// Drop gives back n bytes of Retain.
func (a *Account) Drop(n int) {
	if a == nil || n == 0 {
		return
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	a.used, a.retained = a.used-n, a.retained-n
	a.node.all.used -= n
	a.node.retained.used -= n
}

// Used returns how many bytes the namespace holds, retained ones included.
func (a *Account) Used() int {
	if a == nil {
		return 0
	}
	a.node.mu.Lock()
	defer a.node.mu.Unlock()
	return a.used
}
