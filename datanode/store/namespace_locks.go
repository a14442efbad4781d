package store

import (
	"context"
	"errors"
	"math/bits"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/base/retry"
)

// scriptLockTimeout is how long a transaction waits for a lock while a script runs in the namespace. A script may hold
// its locks for a minute, and the waiting goroutine may serve many connections. So the transaction gives up after this
// time, and the command executor retries its commands later.
const scriptLockTimeout = 5 * time.Millisecond

// queryLockTimeout is how long background work waits for a lock in a namespace that uses search. A query may run as long as a
// script, while its batch holds the locks of other commands.
const queryLockTimeout = 100 * time.Millisecond

// lock takes a transaction's locks: the namespace-wide lock, and the key locks (stripes) that r.Hashes selects. It
// replaces r.Hashes with the sorted stripe numbers, and locks the stripes in that order to avoid deadlocks. While a
// script is running, lock gives up after scriptLockTimeout unless r.Patient is set. It then returns false and holds no
// locks.
func (n *Namespace) lock(r *TxOptions) bool {
	if r.Script {
		n.scripts.Add(1)
	}
	if n.acquireLocks(r) {
		return true
	}
	if r.Script {
		n.scripts.Add(-1)
	}
	return false
}

func (n *Namespace) acquireLocks(r *TxOptions) bool {
	if r.Exclusive {
		return n.gate.TryLock() || n.waitForLock(r, n.gate.Lock, n.gate.Unlock)
	}
	if n.txCount.Load() < busyTxCount && n.txCount.Add(1) >= busyTxCount {
		n.growStripes()
	}
	if !n.gate.TryRLock() && !n.waitForLock(r, n.gate.RLock, n.gate.RUnlock) {
		return false
	}
	stripes := n.useStripes()
	r.Hashes = stripesOf(r.Hashes, len(stripes))
	for i, h := range r.Hashes {
		m, got := &stripes[h], false
		if r.Write {
			got = m.TryLock() || n.waitForLock(r, m.Lock, m.Unlock)
		} else {
			got = m.TryRLock() || n.waitForLock(r, m.RLock, m.RUnlock)
		}
		if !got {
			n.unlockStripes(r, r.Hashes[:i])
			return false
		}
	}
	return true
}

// ErrLockTaken is the Refusal of LockKey. The caller must discard the transaction, and repeat its work in an exclusive one.
var ErrLockTaken = errors.New("the lock of a related key is taken")

// LockKey adds the lock of a key that a running transaction has only learned of from another key, such as the destination of a
// compaction rule. Waiting for it could deadlock, so LockKey panics with ErrLockTaken if the lock isn't free. It also does so in
// a script, whose list of locks other goroutines read. A snapshot transaction needs no locks.
func LockKey(tx *Tx, db DB, key []byte) {
	r := &tx.opts
	if r.Exclusive || tx.snapshot != nil {
		return
	}
	stripes := tx.ns.useStripes()
	h := HashKey(db.i, key) & uint64(len(stripes)-1)
	at, held := slices.BinarySearch(r.Hashes, h)
	if held {
		return
	}
	if m := &stripes[h]; r.Script || r.Write && !m.TryLock() || !r.Write && !m.TryRLock() {
		panic(Refusal{ErrLockTaken})
	}
	r.Hashes = slices.Insert(r.Hashes, at, h)
	// The open iterators and the pinned write buffers may be older than the key's last write.
	tx.reader.close()
	tx.spill.count++
}

// stripesOf converts key hashes in place to the numbers of their locks (stripes), sorted and without duplicates.
func stripesOf(hashes []uint64, stripes int) []uint64 {
	var set [manyStripes / 64]uint64
	for _, h := range hashes {
		h &= uint64(stripes - 1)
		set[h/64] |= 1 << (h % 64)
	}
	hashes = hashes[:0]
	for i, word := range &set {
		for ; word != 0; word &= word - 1 {
			hashes = append(hashes, uint64(i*64+bits.TrailingZeros64(word)))
		}
	}
	return hashes
}

// waitForLock blocks on a contended lock, and reports whether it got the lock. While a script is running, it gives up after
// scriptLockTimeout unless r.Patient is set. Waiting for a mutex can't be canceled, so a helper goroutine does the
// waiting, and unlocks again if it gets the lock too late.
func (n *Namespace) waitForLock(r *TxOptions, lock, unlock func()) bool {
	if r.NoWait {
		return false
	}
	r.beforeWait()
	var timeout time.Duration
	switch {
	case !r.Patient && n.scripts.Load() > 0:
		timeout = scriptLockTimeout
	case r.background && n.hasLongWork.Load():
		timeout = queryLockTimeout
	default:
		lock()
		return true
	}
	locked, late, freed := make(chan struct{}), make(chan struct{}), make(chan struct{})
	go func() {
		lock()
		select {
		case locked <- struct{}{}:
		case <-late:
			unlock()
			close(freed)
		}
	}()
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-locked:
		return true
	case <-t.C:
		close(late)
		r.freed = freed
		return false
	}
}

func (n *Namespace) unlock(r *TxOptions) {
	if r.Exclusive {
		n.gate.Unlock()
	} else {
		n.unlockStripes(r, r.Hashes)
	}
	if r.Script {
		n.scripts.Add(-1)
	}
}

// unlockStripes unlocks the given key locks (stripes), and then the shared namespace-wide lock.
func (n *Namespace) unlockStripes(r *TxOptions, stripes []uint64) {
	locks := n.stripes.Load().locks
	for _, h := range stripes {
		if r.Write {
			locks[h].Unlock()
		} else {
			locks[h].RUnlock()
		}
	}
	n.gate.RUnlock()
}

// growStripes raises the number of the namespace's key locks to manyStripes. That needs the namespace-wide lock. If
// another transaction is running, growStripes leaves the work to a later call, because waiting would block all new
// transactions too.
func (n *Namespace) growStripes() {
	if !n.gate.TryLock() {
		// Make the next transaction try again, even if others have raised the count further in the meantime.
		n.txCount.Store(busyTxCount - 1)
		return
	}
	if len(n.useStripes()) < manyStripes {
		n.lastExclusiveWrite = n.lastWrite.Load()
		n.stripes.Store(&stripeSet{locks: make([]stripe, manyStripes)})
	}
	n.txCount.Store(busyTxCount)
	n.gate.Unlock()
}

// exclusiveLockFree reports whether no transaction holds or waits for the namespace's exclusive lock.
func (n *Namespace) exclusiveLockFree() bool {
	if !n.gate.TryRLock() {
		return false
	}
	n.gate.RUnlock()
	return true
}

const (
	// stripeIdleTime is how long, at least, a namespace without transactions keeps its stripes.
	stripeIdleTime = time.Second
	// costlyIdleChecks is how many times as long it keeps them if their release has a cost.
	costlyIdleChecks = 10
)

// stripeSet holds the stripes of an active namespace.
type stripeSet struct {
	locks      []stripe
	idleChecks atomic.Int32 // How often releaseIdleStripes has looked since a transaction last began.
}

// useStripes returns the namespace's stripes, and allocates them if it was idle. The caller holds the gate in either mode.
func (n *Namespace) useStripes() []stripe {
	set := n.stripes.Load()
	if set == nil {
		set = n.store.namespaces.allocateStripes(n)
	}
	if set.idleChecks.Load() != 0 {
		set.idleChecks.Store(0)
	}
	return set.locks
}

func (t *namespaceTable) allocateStripes(n *Namespace) *stripeSet {
	if n.stripes.CompareAndSwap(nil, &stripeSet{locks: make([]stripe, fewStripes)}) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.withStripes = append(t.withStripes, n)
	}
	return n.stripes.Load()
}

// releaseIdleStripes frees the stripes of idle namespaces until ctx ends.
func (t *namespaceTable) releaseIdleStripes(ctx context.Context, log *replog.Log) {
	var active []*Namespace
	for range retry.Ticks(ctx, stripeIdleTime) {
		t.mu.Lock()
		added := t.withStripes
		t.withStripes = nil
		t.mu.Unlock()
		active = append(active, added...)
		committed := log.Committed() // It takes the log's mutex, which writers need.
		active = slices.DeleteFunc(active, func(n *Namespace) bool { return n.releaseStripesIfIdle(committed) })
	}
}

// releaseStripesIfIdle counts one idle check. committed is the log's committed index; a stale one only delays the release.
func (n *Namespace) releaseStripesIfIdle(committed uint64) (released bool) {
	set := n.stripes.Load()
	checksMin := int32(1)
	// It takes busyTxCount transactions to get manyStripes back. And without stripes, all reads wait for an uncommitted write.
	if len(set.locks) == manyStripes || n.lastWrite.Load() > committed {
		checksMin = costlyIdleChecks
	}
	checks := set.idleChecks.Add(1)
	if checks <= checksMin || !n.gate.TryLock() {
		return false
	}
	defer n.gate.Unlock()
	n.lastExclusiveWrite = n.lastWrite.Load() // It stands for the stripes' last writes.
	n.stripes.Store(nil)
	n.txCount.Store(0)
	return true
}
