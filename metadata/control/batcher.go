package control

import "sync"

// batcher lets questions that wait at the same time share one answer, which is about a moment after each of them.
type batcher struct {
	running chan struct{} // full while a round is under way

	mu   sync.Mutex
	next *batch // that questions join; nil: the next question begins one
}

type batch struct {
	done chan struct{}
	err  error
}

func newBatcher() *batcher { return &batcher{running: make(chan struct{}, 1)} }

// do calls question, or waits for the answer to another caller's that begins after this call.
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
