package stats

import (
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// Namespace counts what one namespace has done on this node since the node started. The zero value is ready for use.
type Namespace struct {
	counters  [counterCount]atomic.Uint64
	families  [FamiliesMax]atomic.Pointer[familyTimes] // Indexed by CommandID.Family; nil before the first call.
	errors    atomic.Pointer[errorCounters]            // Nil before the first error reply.
	byCommand atomic.Pointer[byCommand]                // Nil if the namespace has no counters per command.
	base      atomic.Pointer[Counts]                   // The counts at the last Reset.
	rates     atomic.Pointer[rateMeter]                // Nil before the first call of Rates.
}

// errorCounters counts error replies, by the index of their code.
type errorCounters [family.ErrorCodesMax]atomic.Uint64

// loadOrCreate returns the value that p points to, and allocates it on first use. p must never be cleared.
func loadOrCreate[T any](p *atomic.Pointer[T]) *T {
	if value := p.Load(); value != nil {
		return value
	}
	p.CompareAndSwap(nil, new(T))
	return p.Load()
}

// Add adds n to a counter.
func (ns *Namespace) Add(c Counter, n uint64) { ns.counters[c].Add(n) }

// Load returns a counter's value since the node started.
func (ns *Namespace) Load(c Counter) uint64 { return ns.counters[c].Load() }

// CountLookups adds a batch's keyspace hits and misses.
func (ns *Namespace) CountLookups(l *datatype.Lookups) {
	if l.Hits > 0 {
		ns.Add(Hits, l.Hits)
	}
	if l.Misses > 0 {
		ns.Add(Misses, l.Misses)
	}
}

// CountEvicted counts the evicted keys among those that the store has deleted in the background.
func (ns *Namespace) CountEvicted(keys []store.SweptKey) {
	n := uint64(0)
	for i := range keys {
		if keys[i].Evicted {
			n++
		}
	}
	ns.Add(EvictedKeys, n)
}

// CountErrors adds error replies, by the index of their code.
func (ns *Namespace) CountErrors(byCode *[family.ErrorCodesMax]uint32) {
	for i, n := range byCode {
		if n > 0 {
			loadOrCreate(&ns.errors)[i].Add(uint64(n))
		}
	}
}

// snapshot returns the counts since the node started.
func (ns *Namespace) snapshot() (c Counts) {
	for i := range ns.counters {
		c.Of[i] = ns.counters[i].Load()
	}
	if errors := ns.errors.Load(); errors != nil {
		for i := range errors {
			c.Errors[i] = errors[i].Load()
		}
	}
	return c
}

// Counts implements View.
func (ns *Namespace) Counts() Counts { return ns.snapshot().since(ns.base.Load()) }

// Rates implements View.
func (ns *Namespace) Rates(now time.Duration, c *Counts) Rates {
	return loadOrCreate(&ns.rates).Rates(now, c)
}

// Command implements View.
func (ns *Namespace) Command(index int) *Command {
	if b := ns.byCommand.Load(); b != nil {
		return (*b)[index].Load()
	}
	return nil
}

// Reset implements View.
func (ns *Namespace) Reset() {
	now := ns.snapshot()
	ns.base.Store(&now)
	if b := ns.byCommand.Load(); b != nil {
		for i := range *b {
			(*b)[i].Store(nil)
		}
	}
}
