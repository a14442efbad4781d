package store

import (
	"math/bits"
	"time"
)

// scriptLockTimeout is how long a run waits for a lock beside scripts, which may keep theirs for a minute. Then it gives up, since a worker that serves
// many waits with it, and its commands are planned anew: whoever plans knows the long scripts.
const scriptLockTimeout = 5 * time.Millisecond

// lock takes the gate and the stripes of hashes, which it sorts. Stripes are taken in ascending order, so that two runs never wait for each other. It
// reports false, and has taken nothing, where the run would have to wait for a script, and isn't patient.
func (n *Namespace) lock(r *TxOptions) bool {
	if r.Script {
		n.scripts.Add(1)
	}
	if n.tryLock(r) {
		return true
	}
	if r.Script {
		n.scripts.Add(-1)
	}
	return false
}

func (n *Namespace) tryLock(r *TxOptions) bool {
	if r.Exclusive {
		return n.gate.TryLock() || n.wait(r, n.gate.Lock, n.gate.Unlock)
	}
	if n.txCount.Load() < busyTxCount && n.txCount.Add(1) >= busyTxCount {
		n.growStripes()
	}
	if !n.gate.TryRLock() && !n.wait(r, n.gate.RLock, n.gate.RUnlock) {
		return false
	}
	r.Hashes = stripesOf(r.Hashes, len(n.stripes))
	for i, h := range r.Hashes {
		m, got := &n.stripes[h], false
		if r.Write {
			got = m.TryLock() || n.wait(r, m.Lock, m.Unlock)
		} else {
			got = m.TryRLock() || n.wait(r, m.RLock, m.RUnlock)
		}
		if !got {
			n.release(r, r.Hashes[:i])
			return false
		}
	}
	return true
}

// stripesOf turns hashes into the numbers of their stripes, ascending and each once, in the same memory.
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

// wait takes a lock that is taken. Beside scripts, a goroutine of its own waits for it, and gives it back if that is too late: a mutex can't be given
// up.
func (n *Namespace) wait(r *TxOptions, lock, unlock func()) bool {
	r.beforeWait()
	if r.Patient || n.scripts.Load() == 0 {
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
	t := time.NewTimer(scriptLockTimeout)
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
		n.release(r, r.Hashes)
	}
	if r.Script {
		n.scripts.Add(-1)
	}
}

// release gives back the gate, and the stripes that a run has.
func (n *Namespace) release(r *TxOptions, stripes []uint64) {
	for _, h := range stripes {
		if r.Write {
			n.stripes[h].Unlock()
		} else {
			n.stripes[h].RUnlock()
		}
	}
	n.gate.RUnlock()
}

// growStripes gives the namespace many stripes. While a run is in it a later one does that: nobody is to wait for a long one because of it.
func (n *Namespace) growStripes() {
	if !n.gate.TryLock() {
		n.txCount.Store(busyTxCount - 1) // also if others have counted beyond that meanwhile
		return
	}
	if len(n.stripes) < manyStripes {
		n.lastExclusiveWrite = n.lastWrite.Load()
		n.stripes = make([]stripe, manyStripes)
	}
	n.txCount.Store(busyTxCount)
	n.gate.Unlock()
}

// gateFree says that no run has the namespace for itself, or waits for that.
func (n *Namespace) gateFree() bool {
	if !n.gate.TryRLock() {
		return false
	}
	n.gate.RUnlock()
	return true
}
