package diskshare

// Cost is what a write to a full disk may take, apart from its growth.
type Cost struct {
	// SpentBytes is the space that the write takes. It is negative if space is freed.
	SpentBytes int64
	// KeptBytes is the deleted data that a save may keep. It makes no room for new data, but doesn't count against further deletions.
	KeptBytes int64
}

// spending is the sum of a tenant's costs.
//
// The store can only estimate that from above. It can't tell, for example, whether a deletion frees a row or leaves it in a save.
// A tenant therefore counts as having spent no more than the disk has really lost since.
type spending struct {
	Cost
	mostFree int64 // The most free space at any of these writes.
}

// ObserveFree is told the disk's free space.
func (g *Growth) ObserveFree(bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.freeBytes = bytes
}

// Spend records the cost of a write. The sums don't fall below zero.
func (g *Growth) Spend(tenant, shard uint64, cost Cost) {
	if cost == (Cost{}) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.spending == nil {
		g.spending = make(map[uint64]spending)
		g.spentIn = make(map[uint64]int64)
	}
	sum := g.spending[tenant]
	sum.SpentBytes = max(sum.SpentBytes+cost.SpentBytes, 0)
	sum.KeptBytes += cost.KeptBytes
	sum.mostFree = max(sum.mostFree, g.freeBytes)
	g.spending[tenant] = sum
	g.spentIn[shard] = max(g.spentIn[shard]+cost.SpentBytes+cost.KeptBytes, 0)
}

// Spent returns what a tenant has spent since the disk became full.
func (g *Growth) Spent(tenant uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	sum := g.spending[tenant]
	return min(sum.SpentBytes, g.lostSince(sum))
}

// costOf returns all of a tenant's costs. The caller holds g.mu.
func (g *Growth) costOf(tenant uint64) int64 {
	sum := g.spending[tenant]
	return min(sum.SpentBytes+sum.KeptBytes, g.lostSince(sum))
}

// lostSince returns how much free space the disk has lost during a tenant's writes. The caller holds g.mu.
func (g *Growth) lostSince(sum spending) int64 { return max(sum.mostFree-g.freeBytes, 0) }

// SpentIn returns the sum of what Spend has recorded for one shard.
func (g *Growth) SpentIn(shard uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.spentIn[shard]
}
