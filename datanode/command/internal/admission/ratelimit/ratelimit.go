// Package ratelimit has the lock-free rate limiters of a namespace. Rates are in units per second, and times in Unix
// nanoseconds.
package ratelimit

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
)

const (
	limitBurst = int64(time.Second)
	// limitDebt is the longest time for which one large command or reply can exhaust a rate limit.
	limitDebt = int64(time.Minute)
)

// Namespace holds the rate limiters of one namespace on this node.
type Namespace struct {
	Commands, InBytes, OutBytes   Bucket
	ConfigChanges                 Bucket // CONFIG SET notify-keyspace-events with a new value.
	ConfigNoOps                   Bucket // CONFIG SET notify-keyspace-events with the current value.
	ScriptLogLines                Bucket
	PreloadCommands, PreloadBytes Bucket // The commands, and their bytes, for which rows were preloaded.
}

// Bucket is a rate limiter that allows a burst of one second (the generic cell rate algorithm). paid is a time in
// Unix nanoseconds. Each use advances paid by the time that the use takes at the allowed rate. The debt is how far paid
// lies in the future.
type Bucket struct{ paid atomic.Int64 }

// cost returns the nanoseconds that n units take at rate units per second, capped at limitDebt.
func cost(n int, rate uint64) int64 {
	return int64(min(float64(n)*float64(time.Second)/float64(rate), float64(limitDebt)))
}

// exhaustedUntil returns b.paid, the time until which the rate is used up. It first limits that time to limitDebt after now. A
// later time means that the clock was set back.
func (b *Bucket) exhaustedUntil(now int64) int64 {
	paid := b.paid.Load()
	if limit := now + limitDebt; paid > limit {
		b.paid.CompareAndSwap(paid, limit)
		return limit
	}
	return paid
}

// TryCharge reports whether the rate limit allows n more units now, and charges them if so. If earlier uses have been fully
// paid off, any n is allowed.
func (b *Bucket) TryCharge(n int, rate uint64, now int64) bool {
	for {
		paid := b.exhaustedUntil(now)
		next := max(paid, now) + cost(n, rate)
		if paid > now && next-now > limitBurst {
			return false
		}
		if b.paid.CompareAndSwap(paid, next) {
			return true
		}
	}
}

// Charge counts n units that were already used, even if they exceed the rate. They delay later uses by at most
// limitDebt.
func (b *Bucket) Charge(n int, rate uint64, now int64) {
	for {
		paid := b.paid.Load()
		if b.paid.CompareAndSwap(paid, min(max(paid, now)+cost(n, rate), now+limitDebt)) {
			return
		}
	}
}

// HasCapacity reports whether the rate limit allows further use now, that is, whether the burst is not yet used up.
func (b *Bucket) HasCapacity(now int64) bool { return b.exhaustedUntil(now)-now < limitBurst }

// ChargeUsed charges commands that have already run, and the bytes of their requests and replies.
func (r *Namespace) ChargeUsed(l *tenant.Limits, commands, inBytes, outBytes uint64, now int64) {
	charge := func(b *Bucket, n, rate uint64) {
		if rate != 0 && n != 0 {
			b.Charge(int(min(n, math.MaxInt)), rate, now)
		}
	}
	charge(&r.Commands, commands, l.Commands.Hard)
	charge(&r.InBytes, inBytes, l.InBytes.Hard)
	charge(&r.OutBytes, outBytes, l.OutBytes.Hard)
}

// InDebt reports whether any of the limiters allows less than a new one would.
func (r *Namespace) InDebt(now int64) bool {
	for _, b := range [...]*Bucket{&r.Commands, &r.InBytes, &r.OutBytes, &r.ConfigChanges, &r.ConfigNoOps, &r.ScriptLogLines, &r.PreloadCommands, &r.PreloadBytes} {
		if b.exhaustedUntil(now) > now {
			return true
		}
	}
	return false
}
