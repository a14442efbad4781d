package evict

import (
	"slices"
	"sync/atomic"
)

const (
	// DefaultBytes is the memory of a node's trackers if the node has no memory budget.
	DefaultBytes = 64 << 20

	// A table is sized for slotsPerKey slots per key, and grows when the keys have increased by a quarter. The spare
	// slots hold the records of evicted keys, and make full buckets rare, in which a new key displaces a hot key's record.
	// The queue gets memory only if that leaves the table slotsPerKeyMin.
	slotsPerKey    = 3
	slotsPerKeyMin = 2
	tableBytesMin  = 1 << 10
	queueBytesMin  = 1 << 10
	// trackerBytes is the memory of a tracker without its buckets and its queue.
	trackerBytes     = 384
	nameBytesDefault = 32
)

// Pool divides a node's memory for eviction among its trackers, by max-min fairness: no tracker gets more than the
// share, and the share is the largest that fits, given that some trackers need less. A tracker's traffic has no
// influence on it, only its number of keys. Every tracker gets at least one bucket, whatever the limit.
type Pool struct {
	limit       int64
	used, share atomic.Int64
}

// NewPool returns a pool of the given size in bytes. It allocates nothing until it has trackers.
func NewPool(bytes int64) *Pool {
	p := &Pool{limit: bytes}
	p.share.Store(bytes)
	return p
}

// Limit returns the pool's size in bytes.
func (p *Pool) Limit() int64 { return p.limit }

// Used returns the bytes that the trackers hold.
func (p *Pool) Used() int64 { return p.used.Load() }

// RecomputeShare sets the share from the results of BytesNeeded for all trackers, and reorders needs. Trackers adapt
// to it in Resize.
func (p *Pool) RecomputeShare(needs []int64) {
	slices.Sort(needs)
	left, share := p.limit, p.limit
	for i, need := range needs {
		if share = left / int64(len(needs)-i); need >= share {
			break
		}
		left -= need
	}
	p.share.Store(share)
}

// NewTracker returns a tracker for a namespace that has the given number of keys. The caller must Close it.
func (p *Pool) NewTracker(policy Policy, keys, nowMS int64) *Tracker {
	t := &Tracker{policy: policy, pool: p, createdMS: nowMS}
	t.nameBytes.Store(nameBytesDefault)
	t.table.Store(&table{buckets: make([]bucket, 1)})
	t.held.Store(trackerBytes + bucketBytes)
	p.used.Add(trackerBytes + bucketBytes)
	t.Resize(min(keys, keysAtStart))
	return t
}

// keysAtStart limits a new table, which a client's command waits for. Resize grows it later.
const keysAtStart = 16 << 10

// Close returns the tracker's memory to the pool. Late calls of the other methods are harmless.
func (t *Tracker) Close() {
	t.pool.used.Add(-max(t.held.Swap(-1), 0))
	t.names.drop()
}

// BytesNeeded returns the bytes that the tracker of a namespace with this many keys can use.
func (t *Tracker) BytesNeeded(keys int64) int64 {
	return trackerBytes + tableBytesFor(keys) + t.queueBytesFor(keys)
}

func tableBytesFor(keys int64) int64 { return max(keys*slotsPerKey*slotBytes, tableBytesMin) }

// queueBytesFor leaves as much room again for new keys and for the names of deleted keys.
func (t *Tracker) queueBytesFor(keys int64) int64 {
	return 2*keys*(entryHeader+t.nameBytes.Load()) + queueBytesMin
}

// tableAndQueueBudgets divides the tracker's share between the table and the queue. The queue only saves time, so it gets nothing
// unless the table has enough.
func (t *Tracker) tableAndQueueBudgets(keys int64) (tableBytes, queueBytes int64) {
	share := t.pool.share.Load() - trackerBytes
	if queueBytes = t.queueBytesFor(keys); t.policy.Order == TTL || keys*slotsPerKeyMin*slotBytes+queueBytes > share {
		queueBytes = 0
	}
	return max(min(tableBytesFor(keys), share-queueBytes)/bucketBytes, 1) * bucketBytes, queueBytes
}

// tryResizeReservation changes the memory that the tracker has taken from the pool. It returns false if the pool has too little.
func (t *Tracker) tryResizeReservation(tableBytes, queueBytes int64) bool {
	was, now := t.held.Load(), trackerBytes+tableBytes+queueBytes
	if was < 0 {
		return false
	}
	if t.pool.used.Add(now-was) > t.pool.limit && now > was || !t.held.CompareAndSwap(was, now) {
		t.pool.used.Add(was - now)
		return false
	}
	return true
}

// NeedsResize reports whether Resize would enlarge the table for this many keys.
func (t *Tracker) NeedsResize(keys int64) bool {
	have := t.table.Load().bytes()
	if tableBytesFor(keys) <= have+have/4 {
		return false
	}
	want, _ := t.tableAndQueueBudgets(keys)
	return want > have+have/4 && t.pool.Used()+want-have <= t.pool.limit
}

// Resize adapts the tracker's memory to its number of keys and to its share of the pool. It takes time in proportion to
// the table if that changes, and accesses during that time may be lost.
func (t *Tracker) Resize(keys int64) {
	old := t.table.Load()
	want, wantQueue := t.tableAndQueueBudgets(keys)
	queueBytes, _, _ := t.names.status()
	over := trackerBytes+old.bytes()+queueBytes > t.pool.share.Load()
	if over && queueBytes > wantQueue || queueBytes > 4*wantQueue {
		t.names.drop()
		queueBytes = 0
	}
	shrinks := want < old.bytes() && (over || want < old.bytes()/4)
	if over && shrinks { // Go a little further, so that a share that keeps sinking doesn't cause a copy every time.
		want = max(want-want/8, bucketBytes) / bucketBytes * bucketBytes
	}
	if !shrinks && !t.NeedsResize(keys) || !t.tryResizeReservation(want, queueBytes) {
		t.tryResizeReservation(old.bytes(), queueBytes)
		return
	}
	next, by := &table{buckets: make([]bucket, want/bucketBytes)}, t.ranking()
	for i := range old.buckets {
		for k := range ways {
			if r := record(old.buckets[i].records[k].Load()); r.state() != unused {
				next.insert(old.buckets[i].hashes[k].Load(), r, by, false)
			}
		}
	}
	t.table.Store(next)
	// A key that was added during the copy may still have the state gone here, and the queue would then drop its name.
	t.names.drop()
}

// startCandidateQueue begins a new queue at the start of a pass, if the tracker's share has room for it.
func (t *Tracker) startCandidateQueue(keys int64) {
	t.names.drop()
	if _, bytes := t.tableAndQueueBudgets(keys); bytes > 0 && t.tryResizeReservation(t.table.Load().bytes(), bytes) {
		t.names.start(bytes)
	}
}
