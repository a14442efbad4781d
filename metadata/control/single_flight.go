package control

import "sync"

// batcher lets concurrent callers share one call of a function. Each caller gets the result of a call that started
// after the caller arrived, as a leadership check requires.
type batcher struct {
	running chan struct{} // A semaphore that is held while a call runs.

	mu   sync.Mutex
	next *batch // The batch that new callers join. If it is nil, the next caller starts a batch.
}

type batch struct {
	done chan struct{}
	err  error
}

func newBatcher() *batcher { return &batcher{running: make(chan struct{}, 1)} }

// do returns the result of a call that starts after do was entered: either its own call, or that of another caller in
// the same batch.
func (b *batcher) do(call func() error) error {
	b.mu.Lock()
	if r := b.next; r != nil {
		b.mu.Unlock()
		<-r.done
		return r.err
	}
	r := &batch{done: make(chan struct{})}
	b.next = r
	b.mu.Unlock()
	b.running <- struct{}{}
	b.mu.Lock()
	b.next = nil
	b.mu.Unlock()
	r.err = call()
	<-b.running
	close(r.done)
	return r.err
}
