package eviction

import (
	"math"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// A full cache keeps 1/SpareShare of its limits free, up to the two bounds below. Once less is free, eviction continues
// until 1.5 times that amount is free.
const (
	SpareShare    = 64
	spareKeysMax  = 16 << 10
	spareBytesMax = 64 << 20
)

// Usage is an amount of keys and bytes.
type Usage struct{ Keys, Bytes int64 }

// Plus returns the sum of u and o.
func (u Usage) Plus(o Usage) Usage { return Usage{u.Keys + o.Keys, u.Bytes + o.Bytes} }

func (u Usage) half() Usage    { return Usage{u.Keys / 2, u.Bytes / 2} }
func (u Usage) positive() bool { return u.Keys > 0 || u.Bytes > 0 }

// Limits are a shard's hard limits on keys and bytes. The zero value has no limits.
type Limits struct{ keys, bytes uint64 }

// LimitsOf returns the share of the hard limits on keys and bytes in l that belongs to a shard with these slots.
func LimitsOf(l *tenant.Limits, slots hashslot.Range) Limits {
	return Limits{slots.Share(l.Keys.Hard), slots.Share(l.Bytes.Hard)}
}

// Max returns the largest usage that the limits allow. A missing limit is far above any usage.
func (l Limits) Max() Usage {
	bound := func(hard uint64) int64 { return int64(min(hard-1, math.MaxInt64/2)) + 1 }
	return Usage{bound(l.keys), bound(l.bytes)}
}

// excess returns by how much the counters would exceed the limits after adding more. Free room is negative.
func (l Limits) excess(now store.Counters, more Usage) Usage {
	limit := l.Max()
	return Usage{now.Keys + more.Keys - limit.Keys, now.Bytes + more.Bytes - limit.Bytes}
}

// WouldExceed reports whether the counters would exceed a limit after adding more.
func (l Limits) WouldExceed(now store.Counters, more Usage) bool {
	return l.excess(now, more).positive()
}

// LacksRoom reports whether adding total would exceed a limit that matters to a write, which adds need.
func (l Limits) LacksRoom(now store.Counters, need, total Usage) bool {
	over := l.excess(now, total)
	return need.Keys > 0 && over.Keys > 0 || need.Bytes > 0 && over.Bytes > 0
}

// SpareRoomMax returns the room that eviction keeps free in a cache that is full and has many keys.
func (l Limits) SpareRoomMax() Usage {
	limit := l.Max()
	return Usage{min(limit.Keys/SpareShare, spareKeysMax), min(limit.Bytes/SpareShare, spareBytesMax)}
}
