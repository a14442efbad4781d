package blockmap

import "sync/atomic"

// recentShare says which repeated reads show demand for a block: those within 1/recentShare as many reads as the block cache has
// blocks. With a longer window, random reads would often repeat a block by chance, and pay for Pebble's lookup.
const recentShare = 8

// demand decides which blocks belong in the block cache. Its tables have one fingerprint in each slot, and a new one replaces the old.
type demand struct {
	recent []atomic.Uint32 // Blocks that were read once.
	cached []atomic.Uint32 // Blocks that were left to Pebble, which has probably cached them.
}

func newDemand(cacheBlocks int) demand {
	return demand{
		recent: make([]atomic.Uint32, (cacheBlocks+recentShare-1)/recentShare),
		cached: make([]atomic.Uint32, cacheBlocks),
	}
}

func (d *demand) bytes() int { return 4 * (len(d.recent) + len(d.cached)) }

// wantsCaching records that a lookup needs the block at an offset of an sstable, and reports whether Pebble should read it.
func (d *demand) wantsCaching(number, offset uint64) bool {
	if len(d.cached) == 0 {
		return false
	}
	const multiplier = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio.
	hash := (number<<32 + offset) * multiplier
	hash = (hash ^ hash>>32) * multiplier
	fingerprint := uint32(hash) | 1 // An empty slot has 0.
	cached := slotOf(d.cached, hash)
	if cached.Load() == fingerprint {
		return true
	}
	if slotOf(d.recent, hash).Swap(fingerprint) != fingerprint {
		return false
	}
	cached.Store(fingerprint)
	return true
}

func slotOf(table []atomic.Uint32, hash uint64) *atomic.Uint32 {
	return &table[(hash>>32)*uint64(len(table))>>32]
}
