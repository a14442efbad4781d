package fairshare

import (
	"cmp"
	"slices"
	"time"
)

const (
	// crawlLevels is the number of speeds that crawling slots are sorted into. A finer measure would be noise, because sockets accept
	// bytes in bursts.
	crawlLevels = 4
	// A window ends at most 1/endedShare of the slots, and the newest of a speed first. The older half of the work therefore finishes,
	// even if all clients are slow and retry at once.
	endedShare = 4
)

// openWindow begins to observe the slots that are held now.
func (p *Pool[H]) openWindow() {
	now := time.Now()
	for _, h := range p.holders {
		for _, slot := range h.slots {
			fresh := progress{wholeWindow: true}
			if !slot.progress.stalledSince.IsZero() {
				fresh.stalledSince = now
			}
			slot.progress = fresh
		}
	}
	p.watching = true
	time.AfterFunc(p.limits.Window, p.closeWindow)
}

// closeWindow ends work for the requests that still wait.
func (p *Pool[H]) closeWindow() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watching = false
	if p.queue.Len() == 0 {
		return
	}
	candidates := p.candidates()
	held := p.slotsHeldByWaiters()
	for _, has := range held[:min(len(held), max(1, p.limits.Slots/endedShare))] {
		slot := chooseSlotToEnd(candidates, has)
		if slot == nil {
			break
		}
		slot.ended = true
		slot.holder.ended++
		slot.end()
	}
	p.openWindow()
}

// slotsHeldByWaiters returns, for each waiting request, how many slots its holder has before that request is served. The smallest come first.
// It leaves out the requests that will get the slots of work which has already been ended.
func (p *Pool[H]) slotsHeldByWaiters() []int {
	var held []int
	for e := p.queue.Front(); e != nil; e = e.Next() {
		h := e.Value.(*holder[H])
		for earlier := range h.waiting.Len() {
			held = append(held, len(h.slots)+earlier)
		}
	}
	slices.Sort(held)
	ended := 0
	for _, h := range p.holders {
		ended += h.ended
	}
	return held[min(ended, len(held)):]
}

// candidate is a slot whose work may be ended.
type candidate[H comparable] struct {
	slot  *Slot[H]
	speed int // Below crawlLevels if the work crawls, and otherwise crawlLevels.
}

// candidates returns the slots that may be ended: the slowest first, and among those the newest, which loses the least work.
func (p *Pool[H]) candidates() []candidate[H] {
	var all []candidate[H]
	for _, h := range p.holders {
		for _, slot := range h.slots {
			if slot.end != nil && slot.progress.wholeWindow {
				all = append(all, candidate[H]{slot, slot.progress.speed(p.limits)})
			}
		}
	}
	slices.SortFunc(all, func(a, b candidate[H]) int {
		return cmp.Or(cmp.Compare(a.speed, b.speed), cmp.Compare(b.slot.number, a.slot.number))
	})
	return all
}

// speed returns candidate.speed at the end of a window.
func (w progress) speed(limits Limits) int {
	stalled := w.stalled
	if !w.stalledSince.IsZero() {
		stalled += time.Since(w.stalledSince)
	}
	bytesMin := int(float64(limits.CrawlBytesPerSecond) * limits.Window.Seconds())
	if stalled <= limits.Window/2 || w.bytes >= bytesMin {
		return crawlLevels
	}
	return crawlLevels * w.bytes / bytesMin
}

// chooseSlotToEnd returns the slot that must yield to a waiting holder which already has this many slots, or nil.
func chooseSlotToEnd[H comparable](candidates []candidate[H], has int) *Slot[H] {
	chosen, _ := Largest(slices.Values(candidates), func(c candidate[H]) int {
		size := len(c.slot.holder.slots) - c.slot.holder.ended
		switch {
		case c.slot.ended, size <= has:
			return 0
		case size == has+1 && c.speed == crawlLevels:
			return 0
		}
		return size
	})
	return chosen.slot
}
