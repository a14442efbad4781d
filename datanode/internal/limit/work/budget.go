// Package work limits how long a request may run where other clients wait for it, as on an event loop.
//
// The simple way is to flag the commands that are cheap. But HGETALL is cheap on eight fields and expensive on a million, so no
// flag is right. Every request therefore starts with a Budget. Code that reads, writes or computes announces its estimated cost
// with Spend, which interrupts the request once the budget is used up. The executor then undoes the request, and runs it again
// without a budget where it delays nobody.
//
// Estimates alone would miss the work that nobody announces, such as matching a pattern or waiting for the disk. The clock alone
// would cost more than a row does, and would notice a large step only after it. So the estimates divide a request into intervals,
// and an interval costs its estimate or its real duration, whichever is more. Most requests end within their first interval, and
// never read the clock.
//
// A request that runs without a limit announces its work in the same way. Spend then yields the processor at regular intervals.
//
// What must hold:
//
//   - An interruption is a panic. Spend may be called only where a store.Refusal could be raised too, and not under a mutex that
//     no deferred call releases.
//   - A request has no visible effect before its commit, and its budget is stopped by then.
//   - Every loop whose length the request's arguments don't bound calls Spend. The store does so for each row.
package work

import (
	"errors"
	"time"
)

// ErrSpent is the value of the panic that interrupts a request.
var ErrSpent = errors.New("the request has used up its budget of work")

// Estimated costs on a current processor.
const (
	CachedRow  = 15 * time.Nanosecond // In a scan.
	ScannedRow = 60 * time.Nanosecond
	CachedRead = 150 * time.Nanosecond
	Call       = 400 * time.Nanosecond // Of a command.
	WrittenRow = 600 * time.Nanosecond // Includes the row's share of the commit.
	Seek       = 1500 * time.Nanosecond
	Subnormal  = 10 * time.Microsecond // Parsing a number below NormalMin, for which strconv uses arbitrary precision.
)

// NormalMin is the smallest positive float64 that isn't subnormal.
const NormalMin = 0x1p-1022

// Copy returns the estimated cost of copying n bytes.
func Copy(n int) time.Duration { return time.Duration(n / 8) }

// Compute returns the estimated cost of examining or producing n bytes one by one.
func Compute(n int) time.Duration { return time.Duration(n / 2) }

const (
	// intervals is the number of intervals in a budget.
	intervals = 32
	// slowIntervalsMin is the least number of intervals whose real duration uses up a budget. A single slow interval more often
	// means that the thread was preempted.
	slowIntervalsMin = 3
	// A request gets one more interval for this many arguments, and for this many bytes of them.
	argsPerInterval  = 4
	bytesPerInterval = 4 << 10
	// yieldInterval is the estimated work between two yields of a request without a limit.
	yieldInterval = 250 * time.Microsecond
)

// Budget counts the work of one request after the other. A nil Budget, and one that isn't started, is unlimited. It is not safe for
// concurrent use.
type Budget struct {
	// Clock returns a monotonic time.
	Clock func() time.Duration
	// Used is the cost of all completed intervals since the caller last reset it.
	Used time.Duration

	limit      time.Duration // Zero while no request is running.
	left       time.Duration // At the start of the current interval.
	untilCheck time.Duration // The estimated cost that the current interval still has room for.
	checkedAt  time.Duration // The start of the current interval, or zero for the first.
	yield      func()        // Nil unless StartYielding has been called.
}

// Start gives the next request a budget of limit.
func (b *Budget) Start(limit time.Duration) {
	if b == nil {
		return
	}
	b.limit = limit
	b.left = limit
	b.untilCheck = limit / intervals
	b.checkedAt = 0
}

// StartYielding lets the next requests run without a limit, and makes Spend call yield regularly.
func (b *Budget) StartYielding(yield func()) { *b = Budget{untilCheck: yieldInterval, yield: yield} }

// Stop removes the limit until the next Start.
func (b *Budget) Stop() { b.Start(0) }

// Limited reports whether a request is running under the budget.
func (b *Budget) Limited() bool { return b != nil && b.limit > 0 }

// AllowForArguments extends the budget in proportion to a command's size. The server bounds that size when it reads the command, and
// a large MSET is no slower than a pipeline of as many SETs.
func (b *Budget) AllowForArguments(args, bytes int) {
	if b != nil {
		b.left += b.limit / intervals * time.Duration(args/argsPerInterval+bytes/bytesPerInterval)
	}
}

// Spend announces work of an estimated cost. It panics with ErrSpent if the budget is used up.
func (b *Budget) Spend(cost time.Duration) {
	if b == nil {
		return
	}
	b.untilCheck -= cost
	if b.untilCheck < 0 {
		b.endIntervalOrPanic()
	}
}

// TrySpend is like Spend, but returns false instead of panicking.
func (b *Budget) TrySpend(cost time.Duration) bool {
	if b == nil {
		return true
	}
	b.untilCheck -= cost
	return b.untilCheck >= 0 || b.endInterval()
}

// Require interrupts the request unless it can afford the cost. It spends nothing, and so lets a command give up before it begins
// work of a known size.
func (b *Budget) Require(cost time.Duration) {
	if b.Limited() && cost > b.left+b.untilCheck {
		panic(ErrSpent)
	}
}

// RequireUnlimited interrupts the request if it has a budget. It precedes work that is long, or waits for something.
func (b *Budget) RequireUnlimited() {
	if b.Limited() {
		panic(ErrSpent)
	}
}

func (b *Budget) endIntervalOrPanic() {
	if !b.endInterval() {
		panic(ErrSpent)
	}
}

// endInterval charges the current interval, and reports whether the request may go on.
func (b *Budget) endInterval() bool {
	if b.limit == 0 {
		if b.yield != nil {
			b.untilCheck = yieldInterval
			b.yield()
		}
		return true
	}
	now := b.Clock()
	cost := b.limit/intervals - b.untilCheck
	if b.checkedAt != 0 {
		cost = max(cost, min(now-b.checkedAt, b.limit/slowIntervalsMin))
	}
	b.checkedAt = now
	b.untilCheck = b.limit / intervals
	b.left -= cost
	if b.left < 0 {
		return false
	}
	b.Used += cost
	return true
}
