package command

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store"
)

const (
	trackingShards = 16
	// The tracking tables of all namespaces together may use 1/trackingShare of the client-memory setting.
	trackingShare = 8
	// trackedKeyOverhead is the estimated memory of a tracked key without its name, and trackerOverhead that of each of
	// its readers, in bytes.
	trackedKeyOverhead = 128
	trackerOverhead    = 16
	// prefixOverhead is the estimated memory of a BCAST prefix without its text, in bytes.
	prefixOverhead = 256
	// trackersFew is the number of readers up to which a key's list is searched linearly, without an index.
	trackersFew = 32
	// trackedKeysMaxDefault is the default of the tracking-table-max-keys setting.
	trackedKeysMaxDefault = 1_000_000
	// trackingEvicts is the usual limit on the keys that are evicted from the tracking tables to make room for one new
	// key. Eviction goes on beyond the limit until it has freed as many bytes as the new key's name takes.
	trackingEvicts = 16
)

// trackingTable maps each key of a namespace that clients have cached to the sessions that have read it. Sessions that
// have ended are removed lazily, when the key changes or gets more readers.
type trackingTable struct {
	of          *namespaceState
	account     *trackingAccount
	keys, items atomic.Int64
	bytes       atomic.Int64
	next        atomic.Uint32 // Selects the shard for the next eviction, in rotation.
	seed        maphash.Seed
	shards      []trackingShard
}

type trackingShard struct {
	mu   sync.Mutex
	keys map[string]*keyReaders
}

// keyReaders are the sessions that have read a key. Most keys have few.
type keyReaders struct {
	last  *tracker // The most recent reader, as a shortcut: most keys have only one.
	list  []*tracker
	index map[*tracker]struct{} // The members of list, if it is longer than trackersFew.
	// ended is true if all readers found the key already expired, so that its deletion needs no invalidation.
	ended bool
}

// trackingAccount holds the totals and limits for all tracking tables of a node.
type trackingAccount struct {
	clients  atomic.Int32 // The number of sessions with tracking on.
	keys     atomic.Int64
	bytes    atomic.Int64
	deferred atomic.Int64  // The bytes of invalidations that are deferred for NOLOOP clients.
	evicted  atomic.Uint64 // The number of keys evicted from the tables.
	sent     atomic.Uint64 // The number of invalidations sent.
	keysMax  atomic.Int64  // The tracking-table-max-keys setting; 0 means no limit.
	memory   *atomic.Int64 // The client-memory setting.

	mu     sync.Mutex
	tables map[*trackingTable]struct{}
	large  *trackingTable // The last result of largest.
}

// full reports whether the tables exceed the limit on keys or on memory.
func (a *trackingAccount) full() bool {
	limit := a.keysMax.Load()
	return limit != 0 && a.keys.Load() > limit || a.bytes.Load() > a.memory.Load()/trackingShare
}

// largest returns the table to evict from. To avoid a search each time, it keeps returning the table that was last
// found to be the largest, for as long as that is larger than the average.
func (a *trackingAccount) largest() *trackingTable {
	a.mu.Lock()
	defer a.mu.Unlock()
	if t := a.large; t != nil && t.bytes.Load()*int64(len(a.tables)) > a.bytes.Load() {
		return t
	}
	a.large = nil
	for t := range a.tables {
		if a.large == nil || t.bytes.Load() > a.large.bytes.Load() {
			a.large = t
		}
	}
	return a.large
}

// begin prepares and registers a namespace's table when the first session turns tracking on.
func (t *trackingTable) begin(of *namespaceState, a *trackingAccount) {
	if t.shards == nil {
		t.of, t.account, t.seed, t.shards = of, a, maphash.MakeSeed(), make([]trackingShard, trackingShards)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.tables == nil {
		a.tables = make(map[*trackingTable]struct{})
	}
	a.tables[t] = struct{}{}
}

// end empties and unregisters the table when the last session turns tracking off.
func (t *trackingTable) end() {
	t.clear()
	a := t.account
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.tables, t)
	if a.large == t {
		a.large = nil
	}
}

// clear forgets all keys.
func (t *trackingTable) clear() {
	for i := range t.shards {
		part := &t.shards[i]
		part.mu.Lock()
		for key, c := range part.keys {
			t.count(-1, -len(c.list), -c.size(len(key)))
		}
		part.keys = nil
		part.mu.Unlock()
	}
}

func (t *trackingTable) count(keys, items, bytes int) {
	t.keys.Add(int64(keys))
	t.items.Add(int64(items))
	t.bytes.Add(int64(bytes))
	t.account.keys.Add(int64(keys))
	t.account.bytes.Add(int64(bytes))
}

// size estimates the memory of the table entry in bytes. name is the length of the key.
func (c *keyReaders) size(name int) int {
	return name + trackedKeyOverhead + trackerOverhead*len(c.list)
}

// has reports whether who is one of the key's readers.
func (c *keyReaders) has(who *tracker) bool {
	if c.index != nil {
		_, known := c.index[who]
		return known
	}
	return slices.Contains(c.list, who)
}

// add adds a new reader. Before it grows the list, it removes the readers that have turned tracking off.
func (c *keyReaders) add(who *tracker) {
	if len(c.list) == cap(c.list) {
		c.list = slices.DeleteFunc(c.list, func(t *tracker) bool { return t.mode.Load() == nil })
		c.index = nil
	}
	c.list = append(c.list, who)
	switch {
	case len(c.list) <= trackersFew:
	case c.index != nil:
		c.index[who] = struct{}{}
	default:
		c.index = make(map[*tracker]struct{}, cap(c.list))
		for _, t := range c.list {
			c.index[t] = struct{}{}
		}
	}
}

// all returns the clients to notify of a change to the key. by is the session that made the change. If that session has
// itself read the key with NOLOOP, it is not notified, and is returned as own instead.
func (c *keyReaders) all(by *Session) (to []*tracker, own *tracker) {
	for _, t := range c.list {
		if mode := t.mode.Load(); mode != nil && mode.noLoop && t.session == by {
			own = t
		} else if mode != nil && !mode.bcast {
			to = append(to, t)
		}
	}
	return to, own
}

func (t *trackingTable) shard(key []byte) *trackingShard {
	return &t.shards[maphash.Bytes(t.seed, key)%trackingShards]
}

// add records that a session has read a key; ended is true if it found the key expired. It reports whether the session
// is a new reader of the key, so that the table may have grown.
func (t *trackingTable) add(who *tracker, key []byte, ended bool) bool {
	part := t.shard(key)
	part.mu.Lock()
	defer part.mu.Unlock()
	c := part.keys[string(key)]
	if c == nil {
		t.put(part, key, &keyReaders{last: who, list: []*tracker{who}, ended: ended})
		return true
	}
	if c.ended && !ended {
		c.ended = false
	}
	if c.last == who {
		return false
	}
	if c.last = who; c.has(who) {
		return false
	}
	before := len(c.list)
	c.add(who)
	t.count(0, len(c.list)-before, trackerOverhead*(len(c.list)-before))
	return true
}

// changed removes a changed key from the table, and returns the clients to notify. by is the session that made the
// change. If that session has read the key with NOLOOP, it stays in the table, because it must still be notified of
// other clients' changes.
func (t *trackingTable) changed(key []byte, what store.Change, by *Session) (to []*tracker) {
	part := t.shard(key)
	part.mu.Lock()
	defer part.mu.Unlock()
	c := part.keys[string(key)]
	if c == nil || c.ended && what != store.Written {
		return nil
	}
	to, own := c.all(by)
	t.drop(part, key, c)
	if own != nil {
		t.put(part, key, &keyReaders{last: own, list: []*tracker{own}})
	}
	return to
}

// put adds a key. The caller holds the shard's lock.
func (t *trackingTable) put(part *trackingShard, key []byte, c *keyReaders) {
	if part.keys == nil {
		part.keys = make(map[string]*keyReaders)
	}
	part.keys[string(key)] = c
	t.count(1, 1, c.size(len(key)))
}

// drop removes a key. The caller holds the shard's lock.
func (t *trackingTable) drop(part *trackingShard, key []byte, c *keyReaders) {
	t.count(-1, -len(c.list), -c.size(len(key)))
	delete(part.keys, string(key))
}

// evict removes an arbitrary key, and returns it with the readers to notify. ok is false if the table is empty.
func (t *trackingTable) evict() (key string, to []*tracker, ok bool) {
	for range t.shards {
		part := &t.shards[t.next.Add(1)%trackingShards]
		part.mu.Lock()
		for key, c := range part.keys {
			to, _ = c.all(nil)
			t.drop(part, []byte(key), c)
			part.mu.Unlock()
			return key, to, true
		}
		part.mu.Unlock()
	}
	return "", nil, false
}
