package store

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	// loadersMax is the number of rows that are preloaded at a time. An SSD reaches its full rate at 32 to 128 reads in flight.
	loadersMax = 64
	// A request of 64 rows or more whose keys are in order is divided into at least chunksMin chunks of up to chunkRowsMax rows,
	// and one loader reads a chunk with one iterator. That takes far less processor time than separate lookups, and keeps the
	// loaders from all waiting for the same few blocks. In other requests, each row is a chunk.
	chunksMin, chunkRowsMax = 32, 8
)

// preloadQueue identifies one queue of requests. The sweeper serves all namespaces, so it must not wait behind the backlog of
// one namespace's clients.
type preloadQueue struct {
	ns      *Namespace
	sweeper bool
}

// preloadRequest is a started Preload.
type preloadRequest struct {
	queue     preloadQueue
	rows      [][]byte     // The keys of the rows that no loader has taken yet. Guarded by the pool's mutex.
	chunkRows int          // Number of rows that a loader takes at a time.
	left      atomic.Int64 // Number of rows that aren't finished.
	bytes     atomic.Int64 // Size of the values that have been read.
	done      func()
}

// loaderPool runs the reads of all Preloads. It takes about chunkRowsMax rows from each queue in round-robin order, so
// tenants get equal shares, however many reads each has queued. Within a queue, requests are served in order.
//
// Loaders start on demand, and then stay until the store is closed, because a new goroutine would have to grow its stack for
// Pebble again.
type loaderPool struct {
	mu         sync.Mutex
	work       sync.Cond // Signaled for each queued chunk.
	queues     map[preloadQueue][]*preloadRequest
	roundRobin []preloadQueue // The queues that aren't empty, starting with the next to be served.
	servedRows int            // Number of rows taken from roundRobin[0] since it became the first.
	started    int
	idle       int // Loaders that wait for work and haven't been signaled.
	closed     bool
	loaders    sync.WaitGroup
}

func (p *loaderPool) init() {
	p.work.L = &p.mu
	p.queues = make(map[preloadQueue][]*preloadRequest)
}

// submit queues a request. The pool must not be closed.
func (p *loaderPool) submit(r *preloadRequest) {
	r.chunkRows = 1
	if len(r.rows) >= 2*chunksMin && slices.IsSortedFunc(r.rows, bytes.Compare) {
		r.chunkRows = min(len(r.rows)/chunksMin, chunkRowsMax)
	}
	r.left.Store(int64(len(r.rows)))
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queues[r.queue]) == 0 {
		p.roundRobin = append(p.roundRobin, r.queue)
	}
	p.queues[r.queue] = append(p.queues[r.queue], r)
	for i := 0; i < len(r.rows); i += r.chunkRows {
		switch {
		case p.idle > 0:
			p.idle--
			p.work.Signal()
		case p.started < loadersMax:
			p.started++
			p.loaders.Go(p.runLoader)
		default:
			return
		}
	}
}

// runLoader is the body of a loader.
func (p *loaderPool) runLoader() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.roundRobin) > 0 || !p.closed {
		if len(p.roundRobin) == 0 {
			p.idle++
			p.work.Wait()
			continue
		}
		r, chunk := p.takeChunk()
		p.mu.Unlock()
		r.read(chunk)
		if r.left.Add(-int64(len(chunk))) == 0 {
			r.done()
		}
		p.mu.Lock()
	}
}

// takeChunk removes the next chunk from the queues. p.mu must be held.
func (p *loaderPool) takeChunk() (r *preloadRequest, chunk [][]byte) {
	id := p.roundRobin[0]
	queue := p.queues[id]
	r = queue[0]
	n := min(r.chunkRows, len(r.rows))
	chunk = r.rows[:n]
	r.rows = r.rows[n:]
	if len(r.rows) == 0 {
		queue[0] = nil
		queue = queue[1:]
	}
	p.queues[id] = queue
	p.servedRows += n
	switch {
	case len(queue) == 0:
		delete(p.queues, id)
		p.roundRobin = p.roundRobin[1:]
		p.servedRows = 0
	case p.servedRows >= chunkRowsMax:
		p.roundRobin = append(p.roundRobin[1:], id)
		p.servedRows = 0
	}
	return r, chunk
}

// close waits until the queued requests and the loaders have ended.
func (p *loaderPool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.work.Broadcast()
	p.loaders.Wait()
}
