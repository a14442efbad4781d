package fairshare

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

var (
	// ErrHolderLimit means that the holder already has Limits.HolderRequestsMax requests.
	ErrHolderLimit = errors.New("the holder has its maximum number of slots")
	// ErrFull means that no slot has become free within Limits.WaitMax.
	ErrFull = errors.New("no slot is free")
)

// Pool is a semaphore whose slots are shared fairly among holders, which are usually namespaces. It is safe for concurrent use.
//
// A plain semaphore serves requests in their order of arrival, so the holder with the most connections gets the most slots, and a
// few holders with slow clients keep all of them. A Pool follows three rules instead:
//
//   - A request for a full pool waits. A freed slot goes to the waiting holder that has the fewest slots. Equal holders take turns.
//   - The largest holder yields. If it has at least two slots more than a waiting holder, the pool ends the work of one of them.
//     With a difference of one, two holders would take the same slot from each other in turn.
//   - Otherwise the pool ends only work that crawls: it has mostly waited for its own client or limits, and has transferred little.
//     Work that is slow because the node is busy doesn't crawl, since a newcomer would be no faster.
//
// The pool ends work only for a waiting request, and only after it has observed that work for a whole Limits.Window. Short work is
// therefore never ended, and a pool without waiting requests has no timer. Work can be ended only after Slot.AllowEnd. Its slot is
// passed on when it is released, so the bound holds at all times.
type Pool[H comparable] struct {
	mu       sync.Mutex
	limits   Limits
	holders  map[H]*holder[H] // Those that have or wait for a slot.
	queue    list.List        // Of *holder[H] that may get a slot, in the order of their turns.
	held     int
	granted  uint64 // The number of slots that have ever been granted.
	watching bool   // A window is open, and its timer is set.
}

type holder[H comparable] struct {
	key     H
	slots   []*Slot[H]
	ended   int           // The slots whose work has been ended, and that aren't released yet.
	waiting list.List     // Of *Slot[H], oldest first.
	turn    *list.Element // In Pool.queue, or nil.
}

// NewPool returns an empty pool with the limits of its kind.
func NewPool[H comparable](kind Kind) *Pool[H] {
	return &Pool[H]{limits: kind.Limits(), holders: make(map[H]*holder[H])}
}

// Resize changes the number of slots. If more are held, the surplus disappears as it is released.
func (p *Pool[H]) Resize(slots int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limits.Slots = slots
	p.serveQueue()
}

// Acquire returns a slot, which the caller must release. It waits if the pool is full. The error is ErrHolderLimit, ErrFull or
// that of ctx.
func (p *Pool[H]) Acquire(ctx context.Context, key H) (*Slot[H], error) {
	slot, err := p.Request(key)
	if err != nil {
		return nil, err
	}
	if err := slot.Wait(ctx); err != nil {
		slot.Release()
		return nil, err
	}
	return slot, nil
}

// Request is the first half of Acquire, and never blocks. It takes a free slot, or else a place in the queue. The caller must
// release either, and may begin its work once Slot.Wait has returned nil. The error is ErrHolderLimit.
func (p *Pool[H]) Request(key H) (*Slot[H], error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.holders[key]
	if h == nil {
		h = &holder[H]{key: key}
		p.holders[key] = h
	} else if len(h.slots)+h.waiting.Len() == p.limits.HolderRequestsMax {
		return nil, ErrHolderLimit
	}
	slot := &Slot[H]{pool: p, holder: h}
	if p.held < p.limits.Slots && !p.hasSlotsMax(h) {
		p.grant(slot)
		return slot, nil
	}
	slot.ready = make(chan struct{})
	slot.place = h.waiting.PushBack(slot)
	if p.limits.WaitMax > 0 {
		slot.deadline = time.Now().Add(p.limits.WaitMax)
	}
	if h.turn == nil {
		p.moveToBack(h)
	}
	if !p.watching && p.limits.Window > 0 {
		p.openWindow()
	}
	return slot, nil
}

func (p *Pool[H]) hasSlotsMax(h *holder[H]) bool {
	return p.limits.HolderSlotsMax > 0 && len(h.slots) >= p.limits.HolderSlotsMax
}

func (p *Pool[H]) grant(slot *Slot[H]) {
	p.held++
	p.granted++
	slot.number = p.granted
	slot.holder.slots = append(slot.holder.slots, slot)
}

// moveToBack ends a holder's turn. The holder stays in the queue only if it waits for a slot that it may have.
func (p *Pool[H]) moveToBack(h *holder[H]) {
	if h.turn != nil {
		p.queue.Remove(h.turn)
		h.turn = nil
	}
	if h.waiting.Len() > 0 && !p.hasSlotsMax(h) {
		h.turn = p.queue.PushBack(h)
	}
}

// serveQueue grants the free slots to waiting requests.
func (p *Pool[H]) serveQueue() {
	for p.held < p.limits.Slots && p.queue.Len() > 0 {
		h := p.smallestWaiting()
		slot := h.waiting.Remove(h.waiting.Front()).(*Slot[H])
		slot.place = nil
		p.grant(slot)
		p.moveToBack(h)
		close(slot.ready)
	}
}

// smallestWaiting returns the first of the queued holders with the fewest slots. It stops at a holder without any, so a long queue
// doesn't make it slow.
func (p *Pool[H]) smallestWaiting() *holder[H] {
	smallest := p.queue.Front().Value.(*holder[H])
	for e := p.queue.Front(); e != nil && len(smallest.slots) > 0; e = e.Next() {
		if h := e.Value.(*holder[H]); len(h.slots) < len(smallest.slots) {
			smallest = h
		}
	}
	return smallest
}

// release frees a slot or a place in the queue.
func (p *Pool[H]) release(slot *Slot[H]) {
	h := slot.holder
	if slot.place != nil {
		h.waiting.Remove(slot.place)
		if h.waiting.Len() == 0 {
			p.moveToBack(h)
		}
	} else {
		i := slices.Index(h.slots, slot)
		h.slots = slices.Delete(h.slots, i, i+1)
		p.held--
		p.moveToBack(h)
	}
	if slot.ended {
		h.ended--
	}
	if len(h.slots) == 0 && h.waiting.Len() == 0 {
		delete(p.holders, h.key)
	}
	p.serveQueue()
}
