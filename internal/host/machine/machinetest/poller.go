package machinetest

import (
	"net"
	"slices"
	"sync"
	"syscall"

	"github.com/atolldb/atoll/internal/host/machine"
)

// poller implements machine.Poller. When its process ends, it reports one hangup for each socket, and Wake keeps working, so that
// an event loop can finish.
type poller struct {
	table   *descriptorTable
	trigger machine.Trigger
	cond    sync.Cond
	ready   []*registration // Their sockets may have been drained since.
	woken   bool
}

type registration struct {
	poller *poller
	socket *socket
	fd     int
	key    int32
	queued bool // It is in poller.ready.
}

func (t *descriptorTable) NewPoller(trigger machine.Trigger) (machine.Poller, error) {
	if t.process.Ended() {
		return nil, net.ErrClosed
	}
	return &poller{table: t, trigger: trigger, cond: sync.Cond{L: &t.network.mu}}, nil
}

func (r *registration) enqueue() {
	if !r.queued {
		r.queued = true
		r.poller.ready = append(r.poller.ready, r)
		r.poller.cond.Broadcast()
	}
}

func (r *registration) remove() {
	same := func(other *registration) bool { return other == r }
	r.socket.registrations = slices.DeleteFunc(r.socket.registrations, same)
	r.poller.ready = slices.DeleteFunc(r.poller.ready, same)
}

func (p *poller) find(s *socket, fd int) *registration {
	for _, r := range s.registrations {
		if r.poller == p && r.fd == fd {
			return r
		}
	}
	return nil
}

func (p *poller) Add(fd int, key int32) error {
	return p.table.call(fd, func(s *socket) error {
		if p.find(s, fd) != nil {
			return syscall.EEXIST
		}
		r := &registration{poller: p, socket: s, fd: fd, key: key}
		s.registrations = append(s.registrations, r)
		r.enqueue()
		return nil
	})
}

func (p *poller) Remove(fd int) error {
	return p.table.call(fd, func(s *socket) error {
		r := p.find(s, fd)
		if r == nil {
			return syscall.ENOENT
		}
		r.remove()
		return nil
	})
}

// hasEvents first drops the drained sockets from p.ready.
func (p *poller) hasEvents() bool {
	p.ready = slices.DeleteFunc(p.ready, func(r *registration) bool {
		r.queued = r.socket.readable()
		return !r.queued
	})
	return p.woken || len(p.ready) > 0
}

func (p *poller) Wait(events []machine.Event) int {
	p.cond.L.Lock()
	defer p.cond.L.Unlock()
	p.table.await(p.hasEvents, p.cond.Wait)
	return p.take(events)
}

// TryWait doesn't wait for the processor, because long computations call it all the time. Reading a reported socket does wait.
func (p *poller) TryWait(events []machine.Event) int {
	p.cond.L.Lock()
	defer p.cond.L.Unlock()
	if !p.hasEvents() {
		return 0
	}
	return p.take(events)
}

func (p *poller) take(events []machine.Event) int {
	n := min(len(events), len(p.ready))
	for i, r := range p.ready[:n] {
		events[i] = machine.NewEvent(r.key, r.socket.inputEnded)
		r.queued = false
		if p.trigger == machine.LevelTriggered && !p.table.ended {
			r.enqueue()
		}
	}
	p.ready = slices.Delete(p.ready, 0, n)
	if p.woken && n < len(events) {
		p.woken = false
		events[n] = machine.NewEvent(machine.WakeKey, false)
		n++
	}
	return n
}

func (p *poller) Wake() {
	p.cond.L.Lock()
	defer p.cond.L.Unlock()
	p.woken = true
	p.cond.Broadcast()
}

func (p *poller) Close() {
	p.cond.L.Lock()
	defer p.cond.L.Unlock()
	for _, s := range p.table.byFD {
		if s != nil {
			s.registrations = slices.DeleteFunc(s.registrations, func(r *registration) bool { return r.poller == p })
		}
	}
}
