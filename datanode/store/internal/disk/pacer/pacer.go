// Package pacer slows down the namespaces that write most, while the disk can't keep up.
//
// Without it, writes run at full speed until the write buffers are full, and then every tenant waits for a flush, which may
// itself wait for a compaction. The store instead lowers a rate limit as it approaches that point.
//
// The limit is shared by fair queueing. A namespace owes the bytes that it has written, and all debts are repaid at the same
// speed. A writer waits only while its own namespace owes more than a small burst. A tenant that writes less than an equal share
// therefore never waits, and a tenant that is alone gets the whole rate.
package pacer

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/base/broadcast"
)

// Cause is a reason to limit writes. The lowest of the causes' limits applies.
type Cause int

// The causes.
const (
	Flush      Cause = iota // The write buffer fills faster than the previous one is flushed.
	Compaction              // Compactions are behind.
	Space                   // The disk is nearly full.
	causes
)

// String describes the cause for a log message.
func (c Cause) String() string {
	return [...]string{"flushes are behind", "compactions are behind", "the disk is nearly full"}[c]
}

const (
	// Unlimited removes a cause's limit.
	Unlimited = 0
	// pruneInterval is how often the namespaces that have repaid their debt stop counting.
	pruneInterval = 10 * time.Millisecond
)

// Ticket is a writer's place in the queue of its namespace.
type Ticket float64

// Pacer shares a rate limit among namespaces. It is safe for concurrent use.
type Pacer struct {
	burstBytes float64
	active     atomic.Bool
	lifted     broadcast.Signal // A limit was removed.

	mu     sync.Mutex
	limits [causes]float64
	cause  Cause // The one with the lowest limit.
	// repaid is the virtual clock: the bytes that a namespace would have repaid if it had always been in debt.
	repaid    float64
	clearAt   map[uint64]float64 // By namespace, the value of repaid at which it has no more debt.
	unused    float64            // The bytes that were repaid beyond a debt, since the last prune.
	updatedAt time.Time
	prunedAt  time.Time
}

// New returns a Pacer without a limit. All namespaces together may owe burstBytes without waiting.
func New(burstBytes int) *Pacer {
	return &Pacer{burstBytes: float64(burstBytes), clearAt: make(map[uint64]float64)}
}

// Active reports whether there is a limit. It takes no lock.
func (p *Pacer) Active() bool { return p.active.Load() }

// SetLimit sets one cause's limit.
func (p *Pacer) SetLimit(cause Cause, bytesPerSecond float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.advance()
	if p.limits[cause] != Unlimited && bytesPerSecond == Unlimited {
		p.lifted.Wake()
	}
	p.limits[cause] = bytesPerSecond
	for other, limit := range p.limits {
		lowest := p.limits[p.cause]
		if limit != Unlimited && (lowest == Unlimited || limit < lowest) {
			p.cause = Cause(other)
		}
	}
	p.active.Store(p.limits[p.cause] != Unlimited)
	if !p.Active() {
		// Release the writers that are waiting, even if a limit returns before they wake up.
		for _, at := range p.clearAt {
			p.repaid = max(p.repaid, at)
		}
		clear(p.clearAt)
	}
}

// Limit returns the limit that applies, and its cause.
func (p *Pacer) Limit() (bytesPerSecond float64, cause Cause) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.limits[p.cause], p.cause
}

func (p *Pacer) debtors() float64 { return float64(max(len(p.clearAt), 1)) }

// share returns the bytes per second that each namespace repays.
func (p *Pacer) share() float64 { return p.limits[p.cause] / p.debtors() }

func (p *Pacer) advance() {
	now := time.Now()
	p.repaid += p.share() * now.Sub(p.updatedAt).Seconds()
	p.updatedAt = now
	if now.Sub(p.prunedAt) >= pruneInterval {
		p.prunedAt = now
		p.prune()
	}
}

// prune removes the namespaces that have repaid their debt, and gives the others what these didn't need of their shares.
func (p *Pacer) prune() {
	for namespace, at := range p.clearAt {
		if at <= p.repaid {
			p.unused += p.repaid - at
			delete(p.clearAt, namespace)
		}
	}
	p.repaid += p.unused / p.debtors()
	p.unused = 0
}

// Charge adds to a namespace's debt, or refunds a negative amount. The ticket is due when the earlier debt is repaid.
func (p *Pacer) Charge(namespace uint64, bytes int) Ticket {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.Active() {
		return 0
	}
	p.advance()
	at, counted := p.clearAt[namespace]
	before := max(at, p.repaid)
	if counted {
		p.unused += before - at
	}
	p.clearAt[namespace] = max(before+float64(bytes), p.repaid)
	return Ticket(before)
}

// MustWait reports whether the namespace's next writer has to wait.
func (p *Pacer) MustWait(namespace uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.delay(Ticket(p.clearAt[namespace])) > 0
}

// Wait reports whether a ticket is due. If it isn't, Wait first sleeps until that may have changed, and for at most sleepMax.
func (p *Pacer) Wait(ticket Ticket, sleepMax time.Duration) (due bool) {
	lifted := p.lifted.Next()
	p.mu.Lock()
	delay := p.delay(ticket)
	p.mu.Unlock()
	if delay <= 0 {
		return true
	}
	select {
	case <-lifted:
	case <-time.After(min(delay, sleepMax)):
	}
	return false
}

func (p *Pacer) delay(ticket Ticket) time.Duration {
	if !p.Active() {
		return 0
	}
	p.advance()
	excess := max(float64(ticket)-p.repaid-p.burstBytes/p.debtors(), 0)
	return time.Duration(excess / p.share() * float64(time.Second))
}
