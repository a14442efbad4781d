package diskshare

// spending is the disk space that a tenant's writes to a full disk may have taken, apart from its growth.
//
// The store can only estimate that from above. It can't tell, for example, whether a deletion frees a row or leaves it in a save.
// A tenant therefore counts as having spent no more than the disk has really lost since.
type spending struct {
	bytes    int64
	mostFree int64 // The most free space at any of these writes.
}

// ObserveFree is told the disk's free space.
func (g *Growth) ObserveFree(bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.freeBytes = bytes
}

// Spend records disk space that a write to a full disk takes or frees, apart from what Add records. The sums don't fall below zero.
func (g *Growth) Spend(tenant, shard uint64, bytes int64) {
	if bytes == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.spending == nil {
		g.spending = make(map[uint64]spending)
		g.spentIn = make(map[uint64]int64)
	}
	before := g.spending[tenant]
	g.spending[tenant] = spending{bytes: max(before.bytes+bytes, 0), mostFree: max(before.mostFree, g.freeBytes)}
	g.spentIn[shard] = max(g.spentIn[shard]+bytes, 0)
}

// Spent returns what a tenant has spent since the disk became full.
func (g *Growth) Spent(tenant uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.spentLocked(tenant)
}

func (g *Growth) spentLocked(tenant uint64) int64 {
	s := g.spending[tenant]
	return min(s.bytes, max(s.mostFree-g.freeBytes, 0))
}

// SpentIn returns the sum of what Spend has recorded for one shard.
func (g *Growth) SpentIn(shard uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.spentIn[shard]
}
