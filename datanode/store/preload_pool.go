package store

import "sync"

// loadersMax is the number of rows that are preloaded at a time. An SSD reaches its full rate at 32 to 128 reads in flight.
const loadersMax = 64

// preloadQueue identifies one queue of requests. The sweeper serves all namespaces, so it must not wait behind the backlog of
// one namespace's clients.
type preloadQueue struct {
	ns      *Namespace
	sweeper bool
}

// preloadRequest is a started Preload. The pool's mutex guards it.
type preloadRequest struct {
	queue preloadQueue
	rows  [][]byte // The keys of the rows that no loader has taken yet.
	left  int      // Number of rows that aren't finished.
	bytes int      // Size of the values that have been read.
	done  func()
}

// loaderPool runs the reads of all Preloads. It takes one row from each queue in round-robin order, so a tenant with
// thousands of queued reads delays another tenant's read by one read at most. Within a queue, requests are served in order.
//
// Loaders start on demand, and then stay until the store is closed, because a new goroutine would have to grow its stack for
// Pebble again.
type loaderPool struct {
	mu         sync.Mutex
	work       sync.Cond // Signaled for each queued row.
	queues     map[preloadQueue][]*preloadRequest
	roundRobin []preloadQueue // The queues that aren't empty, starting with the next to be served.
	started    int
	idle       int // Loaders that wait for work and haven't been signaled.
	closed     bool
	loaders    sync.WaitGroup
}

func (p *loaderPool) init() {
	p.work.L, p.queues = &p.mu, make(map[preloadQueue][]*preloadRequest)
}

// submit queues a request. The pool must not be closed.
func (p *loaderPool) submit(r *preloadRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queues[r.queue]) == 0 {
		p.roundRobin = append(p.roundRobin, r.queue)
	}
	p.queues[r.queue] = append(p.queues[r.queue], r)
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

// load is the body of a loader. It skips all rows while a role change or Close waits for their requests to end.
func (p *loaderPool) load() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.roundRobin) > 0 || !p.closed {
		if len(p.roundRobin) == 0 {
			p.idle++
			p.work.Wait()
			continue
		}
		r, key := p.take()
		if r.bytes < requestValueBytesMax && !r.queue.ns.store.Awaited() {
			p.mu.Unlock()
			size := r.queue.ns.preloadRow(key)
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
	id := p.roundRobin[0]
	queue := p.queues[id]
	r = queue[0]
	if key, r.rows = r.rows[0], r.rows[1:]; len(r.rows) == 0 {
		queue[0], queue = nil, queue[1:]
	}
	if p.roundRobin = p.roundRobin[1:]; len(queue) == 0 {
		delete(p.queues, id)
	} else {
		p.queues[id], p.roundRobin = queue, append(p.roundRobin, id)
	}
	return r, key
}

// close waits until the queued requests and the loaders have ended.
func (p *loaderPool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.work.Broadcast()
	p.loaders.Wait()
}
