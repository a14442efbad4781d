package store

import (
	"sync/atomic"
	"time"
)

const (
	// queueBytesMax is the size of the commit queue above which new writers wait. The queue then has several full groups,
	// so more transactions in it would only take memory.
	queueBytesMax = 4 * groupBytes
	// queuedTxOverhead is added to the size of each transaction, so that the bound also limits their number.
	queuedTxOverhead = 1 << 10
	// reservationMax is how long the reservations of slow transactions can keep other writers waiting.
	reservationMax = 250 * time.Millisecond
)

// backpressure bounds the memory of the transactions that wait for their commit.
//
// While the leader waits for a flush or for the disk, every connection with a write could execute it and join the queue.
// Each transaction is too small for its namespace's memory budget to notice, but thousands of them hold several times the
// size of their rows. So a writer waits before it begins, when it holds neither locks nor memory. Readers never wait.
//
// A writer that has waited reserves its place in the queue. Otherwise all waiting writers would begin as soon as there
// is room for one. The namespaces take turns, so that one with many connections doesn't starve the others (P9).
type backpressure struct {
	queued atomic.Int64 // The size of the commit queue.
	// turn is held by the first waiting writer. One writer of each namespace waits for it, in the order of their arrival.
	turn   chan struct{}
	shrunk chan struct{} // Tells the holder of turn that the queue or the reservations have shrunk.
	// reserved counts the bytes of the reservations. It is a pointer so that they can all expire at once: the holder of
	// turn replaces the counter after waiting for reservationMax. Each reservation remembers its own counter, so
	// cancelling an expired one doesn't affect the new counter. Only the holder of turn accesses the pointer.
	reserved *atomic.Int64
}

// reservation is a transaction's place in the commit queue before it joins. The zero value is none.
type reservation struct {
	in   *atomic.Int64 // The value of backpressure.reserved that counts this reservation.
	size int64
}

func (b *backpressure) init() {
	b.turn = make(chan struct{}, 1)
	b.shrunk = make(chan struct{}, 1)
	b.reserved = new(atomic.Int64)
}

// queuedSize returns what a transaction of this many bytes counts for. Admission control limits the large transactions,
// so one of them alone doesn't stop the others.
func queuedSize(bytes int) int64 { return int64(min(bytes, largeBytes) + queuedTxOverhead) }

// mustWait reports whether the queue is full, or other writers are already waiting.
func (b *backpressure) mustWait() bool { return b.queued.Load() >= queueBytesMax || len(b.turn) > 0 }

// reserve waits until there is room for a transaction whose commands have this many bytes. The queue always drains, also
// while the store closes.
func (b *backpressure) reserve(ns *Namespace, bytes int) reservation {
	ns.queueTurn.Slot() <- struct{}{}
	defer ns.queueTurn.Release()
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	for b.queued.Load()+b.reserved.Load() >= queueBytesMax {
		select {
		case <-b.shrunk:
		case <-time.After(reservationMax):
			b.reserved = new(atomic.Int64)
		}
	}
	r := reservation{b.reserved, queuedSize(bytes)}
	r.in.Add(r.size)
	return r
}

// cancelReservation ends tx's reservation, if it has one.
func (b *backpressure) cancelReservation(tx *Tx) {
	if r := tx.queue.reservation; r.in != nil {
		r.in.Add(-r.size)
		tx.queue.reservation = reservation{}
		b.wake()
	}
}

func (b *backpressure) enqueued(tx *Tx) {
	b.queued.Add(queuedSize(len(tx.entry.records)))
	b.cancelReservation(tx)
}

func (b *backpressure) dequeued(group []*Tx) {
	for _, tx := range group {
		b.queued.Add(-queuedSize(len(tx.entry.records)))
	}
	b.wake()
}

func (b *backpressure) wake() {
	select {
	case b.shrunk <- struct{}{}:
	default:
	}
}
