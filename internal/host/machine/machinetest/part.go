package machinetest

import (
	"sync"
	"time"
)

// Manner is the way in which a Part works or doesn't.
type Manner int

// The manners. Each Part says what failing and refusing mean for it.
const (
	Works Manner = iota
	Fails
	Refuses
	Hangs // Operations wait until the manner changes, and then go on.
	Slow
	Crawls // Each operation takes crawlDelay, or ends when the manner changes. A link can't crawl.
)

// crawlDelay is longer than the time in which a node notices a stalled disk.
const crawlDelay = 20 * time.Second

// Part is something that can be broken: a computer's processor or log output, one function of its disk, or a link.
// The zero value works.
type Part struct {
	onSet func() // If it is not nil, Set calls it without mu.

	mu      sync.Mutex
	manner  Manner
	hits    int
	changed chan struct{} // Closed by the next Set. nil while nobody waits for that.
}

// Set changes how the part works from now on.
func (p *Part) Set(manner Manner) {
	p.mu.Lock()
	p.manner = manner
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
	p.mu.Unlock()
	if p.onSet != nil {
		p.onSet()
	}
}

// Hits returns how often the part was used while it didn't work. An open connection counts as a use of its link.
func (p *Part) Hits() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hits
}

// current returns the manner for one use of the part.
func (p *Part) current() Manner {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.manner != Works {
		p.hits++
	}
	return p.manner
}

// state returns the current manner, and a channel that is closed when it changes.
func (p *Part) state() (Manner, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return p.manner, p.changed
}

// await blocks while the part hangs or crawls, and for slowDelay if it is slow. It returns the manner in which the operation then
// happens. It gives up when canceled is closed.
func (p *Part) await(slowDelay time.Duration, canceled <-chan struct{}) Manner {
	if p.current() == Slow {
		time.Sleep(slowDelay)
	}
	manner, changed := p.state()
	for manner == Hangs || manner == Crawls {
		var done <-chan time.Time
		if manner == Crawls {
			done = time.After(crawlDelay)
		}
		select {
		case <-changed:
		case <-done:
			return manner
		case <-canceled:
			return manner
		}
		manner, changed = p.state()
	}
	return manner
}
