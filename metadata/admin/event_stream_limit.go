package admin

import (
	"maps"
	"sync"

	"github.com/atolldb/atoll/internal/base/fairshare"
)

// streamSlots divides a metadata node's event stream slots fairly among tokens. A token may take any number of free
// slots. Once all are taken, a token with fewer streams evicts the newest stream of the token with the most, so no
// client can lock out the others. An evicted client can resume on any metadata node with Last-Event-ID.
type streamSlots struct {
	mu    sync.Mutex
	taken map[string][]*streamSlot // by token, the newest last
	count int
}

type streamSlot struct {
	token   string
	evicted chan struct{} // closed when another token has taken over the slot
}

// acquire returns a slot for a token, or nil if all slots are taken and the token already has its fair share.
func (p *streamSlots) acquire(token string) *streamSlot {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count >= streamsMax {
		list, found := fairshare.LargestAbove(len(p.taken[token])+1, maps.Values(p.taken), func(list []*streamSlot) int { return len(list) })
		if !found {
			return nil
		}
		newest := list[len(list)-1]
		close(newest.evicted)
		p.remove(newest)
	}
	if p.taken == nil {
		p.taken = map[string][]*streamSlot{}
	}
	got := &streamSlot{token, make(chan struct{})}
	p.taken[token] = append(p.taken[token], got)
	p.count++
	return got
}

// release frees a slot. It does nothing if another token has already taken the slot over.
func (p *streamSlots) release(of *streamSlot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.remove(of)
}

func (p *streamSlots) remove(of *streamSlot) {
	list := p.taken[of.token]
	for i, has := range list {
		if has != of {
			continue
		}
		if list = append(list[:i:i], list[i+1:]...); len(list) == 0 {
			delete(p.taken, of.token)
		} else {
			p.taken[of.token] = list
		}
		p.count--
	}
}
