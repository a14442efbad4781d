package store

import (
	"runtime"
	"sync/atomic"
)

// Two compactions may always run, unless disk space is low. A larger node may run more, up to the least of these limits.
const (
	compactionsMin = 2
	// One flush at a time feeds the compactions, so more than this would only help at an extreme write amplification. They also take
	// at most half of the free space if each stays within stepBytes.
	compactionsMax = stepFreeShare / 2
	// The other half of the processors is left to the event loops.
	processorsPerCompaction = 2
	// A compaction holds a few MiB, which no budget covers. The size of the block cache stands for the node's memory.
	cacheBytesPerCompaction = 32 << 20
	// The reserve is sized for one compaction. The margin keeps several of them, and the writes meanwhile, from making space short.
	reservesPerCompaction = shortFactor
)

// compactionLimits holds the number of compactions that may run at once. measureSpace updates it.
type compactionLimits struct {
	processors func() int // Guarded by diskSpace.mu.
	allowed    atomic.Int32
	ceiling    atomic.Int32 // Pebble may exceed allowed up to this, by its own estimates of debt and garbage.
}

func (c *compactionLimits) init() {
	c.processors = availableProcessors
	c.allowed.Store(1)
	c.ceiling.Store(compactionsMin)
}

// availableProcessors follows a container's CPU limit, as GOMAXPROCS does. Package resp may raise that beyond the machine's processors.
func availableProcessors() int { return min(runtime.GOMAXPROCS(0), runtime.NumCPU()) }

// updateCompactionLimits is told the number of L0 sublevels. The caller holds s.disk.mu.
//
// A higher ceiling alone would have little effect, because Pebble adds only one compaction for every ten sublevels, and writers are
// slowed down from paceSublevels on. So the compactions above compactionsMin are added as L0 deepens, and all are allowed by then.
func (s *Store) updateCompactionLimits(sublevels int) {
	limits := &s.lsm.compactions
	ceiling := min(compactionsMax, limits.processors()/processorsPerCompaction)
	ceiling = int(min(int64(ceiling), s.opts.BlockCache.MaxSize()/cacheBytesPerCompaction))
	if reserve := s.disk.reserveBytes.Load(); reserve > 0 {
		ceiling = int(min(uint64(ceiling), s.disk.free.Load()/reserve/reservesPerCompaction))
	}
	ceiling = max(ceiling, compactionsMin)
	added := (ceiling - compactionsMin) * min(sublevels, paceSublevels) / paceSublevels
	limits.allowed.Store(int32(1 + added))
	limits.ceiling.Store(int32(ceiling))
}

// compactionConcurrency returns the range for Pebble's number of concurrent compactions. It allows none while Pebble is
// opening: pebble.Open waits for the compactions that it starts, so a restart or a full sync would have to wait for a
// rewrite of L0.
func (s *Store) compactionConcurrency() (low, high int) {
	if !s.lsm.opened.Load() {
		return 0, 1 // The upper bound can't be 0, because Pebble divides by it.
	}
	if s.disk.low.Load() { // Two compactions might not fit.
		return 1, 1
	}
	// The two values may be from different updates. Pebble uses high for both if low exceeds it.
	return int(s.lsm.compactions.allowed.Load()), int(s.lsm.compactions.ceiling.Load())
}
