package store

import "sync"

// loadersMax is the number of rows that are preloaded at a time. An SSD reaches its full rate at 32 to 128 reads in flight.
const loadersMax = 64

// preloadRequest is a started Preload. The pool's mutex guards it.
type preloadRequest struct {
	ns    *Namespace
	rows  [][]byte // The keys of the rows that no loader has taken yet.
	left  int      // Number of rows that aren't finished.
	bytes int      // Size of the values that have been read.
	done  func()
}

// loaderPool runs the reads of all Preloads. Namespaces take turns, one row at a time, so a tenant with thousands of queued
// reads delays another tenant's read by one read at most. Within a namespace, requests are served in order.
//
// Loaders start on demand, and then stay until the store is closed, because a new goroutine would have to grow its stack for
// Pebble again.
type loaderPool struct {
	mu      sync.Mutex
	work    sync.Cond // Signaled for each queued row.
	queues  map[*Namespace][]*preloadRequest
	turns   []*Namespace // The namespaces with queued rows, starting with the next to be served.
	started int
	idle    int // Loaders that wait for work and haven't been signaled.
	closed  bool
	loaders sync.WaitGroup
}

func (p *loaderPool) init() {
	p.work.L, p.queues = &p.mu, make(map[*Namespace][]*preloadRequest)
}

// submit queues a request. The pool must not be closed.
func (p *loaderPool) submit(r *preloadRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queues[r.ns]) == 0 {
		p.turns = append(p.turns, r.ns)
	}
	p.queues[r.ns] = append(p.queues[r.ns], r)
	for range r.rows {
		switch {
		case p.idle > 0:
			p.idle--
			p.work.Signal()
		case p.started < loadersMax:
			p.started++
			p.loaders.Go(p.load)
		default:
			return
		}
	}
}

// load is the body of a loader.
func (p *loaderPool) load() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.turns) > 0 || !p.closed {
		if len(p.turns) == 0 {
			p.idle++
			p.work.Wait()
			continue
		}
		r, key := p.take()
		if r.bytes < preloadBytesMax && !p.closed {
			p.mu.Unlock()
			size := r.ns.store.preloadRow(key)
			p.mu.Lock()
			r.bytes += size
		}
		if r.left--; r.left == 0 {
			p.mu.Unlock()
			r.done()
			p.mu.Lock()
		}
	}
}

// take removes the next row from the queues. p.mu must be held.
func (p *loaderPool) take() (r *preloadRequest, key []byte) {
	ns := p.turns[0]
	queue := p.queues[ns]
	r = queue[0]
	if key, r.rows = r.rows[0], r.rows[1:]; len(r.rows) == 0 {
		queue[0], queue = nil, queue[1:]
	}
	if p.turns = p.turns[1:]; len(queue) == 0 {
		delete(p.queues, ns)
	} else {
		p.queues[ns], p.turns = queue, append(p.turns, ns)
	}
	return r, key
}

// close ends the queued requests without reading their rows, and waits for the loaders.
func (p *loaderPool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.work.Broadcast()
	p.loaders.Wait()
}
