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
	// trackingShare of client-memory is what the tables of all namespaces may take.
	trackingShare = 8
	// trackedKeyOverhead is what a key takes beside its name, and trackerOverhead what each session does that has read it, in bytes, about.
	trackedKeyOverhead = 128
	trackerOverhead    = 16
	// prefixOverhead is what a BCAST prefix takes beside its name, in bytes, about.
	prefixOverhead = 256
	// trackersFew are looked through one by one.
	trackersFew = 32
	// trackedKeysMaxDefault is tracking-table-max-keys until CONFIG SET.
	trackedKeysMaxDefault = 1_000_000
	// trackingEvicts is how many keys make room for one, unless its name takes more than they do.
	trackingEvicts = 16
)

// trackingTable has the keys of a namespace that sessions have copies of, and which sessions these are. A session that ends stays in it until the
// key changes, or others read it.
type trackingTable struct {
	of          *namespaceState
	account     *trackingAccount
	keys, items atomic.Int64
	bytes       atomic.Int64
	next        atomic.Uint32 // the shard that makes room next
	seed        maphash.Seed
	shards      []trackingShard
}

type trackingShard struct {
	mu   sync.Mutex
	keys map[string]*keyReaders
}

// keyReaders are the sessions that have read a key. Most keys have few.
type keyReaders struct {
	last  *tracker // to read it; most keys have one reader
	list  []*tracker
	index map[*tracker]struct{} // of the list, if it is long
	// ended says that all of them have found the key run out, so that its end is no news.
	ended bool
}

// trackingAccount is what the tables of a node take.
type trackingAccount struct {
	clients  atomic.Int32 // sessions that track
	keys     atomic.Int64
	bytes    atomic.Int64
	deferred atomic.Int64  // bytes of invalidations that wait for the replies to NOLOOP clients
	evicted  atomic.Uint64 // keys that made room for others
	sent     atomic.Uint64 // invalidations
	keysMax  atomic.Int64  // keys; 0 is no bound
	memory   *atomic.Int64 // client-memory

	mu     sync.Mutex
	tables map[*trackingTable]struct{}
	large  *trackingTable // that had most when somebody looked
}

// full reports whether a key has to go.
func (a *trackingAccount) full() bool {
	limit := a.keysMax.Load()
	return limit != 0 && a.keys.Load() > limit || a.bytes.Load() > a.memory.Load()/trackingShare
}

// largest returns the table that is to make room: one that has more than its part.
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

// begin makes a namespace's table ready for the first session.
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

// end lets go of everything after the last session.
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

// size is what the key takes in memory, about.
func (c *keyReaders) size(name int) int {
	return name + trackedKeyOverhead + trackerOverhead*len(c.list)
}

// has reports whether a session is among them.
func (c *keyReaders) has(who *tracker) bool {
	if c.index != nil {
		_, known := c.index[who]
		return known
	}
	return slices.Contains(c.list, who)
}

// add adds a session that is new, and lets go of those that track no more before it takes more memory.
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

// all returns the sessions, but for one that changes the key itself and wants to hear nothing of that; it is returned by itself.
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

// add notes that a session has read a key, which may have run out, and reports whether that takes memory.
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

// changed forgets a key, and returns who is to be told. Whoever has changed it, and wants to hear nothing of that, is kept: what others do is news.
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

// put adds a key. The shard's lock is held.
func (t *trackingTable) put(part *trackingShard, key []byte, c *keyReaders) {
	if part.keys == nil {
		part.keys = make(map[string]*keyReaders)
	}
	part.keys[string(key)] = c
	t.count(1, 1, c.size(len(key)))
}

// drop forgets a key. The shard's lock is held.
func (t *trackingTable) drop(part *trackingShard, key []byte, c *keyReaders) {
	t.count(-1, -len(c.list), -c.size(len(key)))
	delete(part.keys, string(key))
}

// evict forgets any key, and returns who is to be told; ok is false if there was none.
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
