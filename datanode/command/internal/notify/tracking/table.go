package tracking

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store"
)

const (
	shards = 16
	// trackedKeyOverhead is the estimated memory of a tracked key without its name, and trackerOverhead that of each of
	// its readers, in bytes.
	trackedKeyOverhead = 128
	trackerOverhead    = 16
	// trackersFew is the number of readers up to which a key's list is searched linearly, without an index.
	trackersFew = 32
)

// table maps each key of a namespace that clients have cached to the sessions that have read it. Sessions that
// have ended are removed lazily, when the key changes or gets more readers.
type table struct {
	of          *Namespace
	keys, items atomic.Int64
	bytes       atomic.Int64
	next        atomic.Uint32 // Selects the shard for the next eviction, in rotation.
	seed        maphash.Seed
	shards      []shard
}

type shard struct {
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

// register prepares and registers a namespace's table when the first session turns tracking on.
func (t *table) register(of *Namespace) {
	if t.shards == nil {
		t.of, t.seed, t.shards = of, maphash.MakeSeed(), make([]shard, shards)
	}
	n := of.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tables == nil {
		n.tables = make(map[*table]struct{})
	}
	n.tables[t] = struct{}{}
}

// unregister empties and unregisters the table when the last session turns tracking off.
func (t *table) unregister() {
	t.clear()
	n := t.of.node
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.tables, t)
	if n.large == t {
		n.large = nil
	}
}

// clear forgets all keys.
func (t *table) clear() {
	for i := range t.shards {
		part := &t.shards[i]
		part.mu.Lock()
		for key, c := range part.keys {
			t.updateCounts(-1, -len(c.list), -c.size(len(key)))
		}
		part.keys = nil
		part.mu.Unlock()
	}
}

func (t *table) updateCounts(keys, items, bytes int) {
	t.keys.Add(int64(keys))
	t.items.Add(int64(items))
	t.bytes.Add(int64(bytes))
	t.of.node.keys.Add(int64(keys))
	t.of.node.bytes.Add(int64(bytes))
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

// toNotify returns the clients to notify of a change to the key. by is the session that made the change. If that session has
// itself read the key with NOLOOP, it is not notified, and is returned as own instead.
func (c *keyReaders) toNotify(by *Client) (to []*tracker, own *tracker) {
	for _, t := range c.list {
		if mode := t.mode.Load(); mode != nil && mode.NoLoop && t.client == by {
			own = t
		} else if mode != nil && !mode.Broadcast {
			to = append(to, t)
		}
	}
	return to, own
}

func (t *table) shard(key []byte) *shard {
	return &t.shards[maphash.Bytes(t.seed, key)%shards]
}

// add records that a session has read a key; ended is true if it found the key expired. It reports whether the session
// is a new reader of the key, so that the table may have grown.
func (t *table) add(who *tracker, key []byte, ended bool) bool {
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
	t.updateCounts(0, len(c.list)-before, trackerOverhead*(len(c.list)-before))
	return true
}

// takeReaders removes a changed key from the table, and returns the clients to notify. by is the session that made the
// change. If that session has read the key with NOLOOP, it stays in the table, because it must still be notified of
// other clients' changes.
func (t *table) takeReaders(key []byte, what store.Change, by *Client) (to []*tracker) {
	part := t.shard(key)
	part.mu.Lock()
	defer part.mu.Unlock()
	c := part.keys[string(key)]
	if c == nil || c.ended && what != store.Written {
		return nil
	}
	to, own := c.toNotify(by)
	t.drop(part, key, c)
	if own != nil {
		t.put(part, key, &keyReaders{last: own, list: []*tracker{own}})
	}
	return to
}

// put adds a key. The caller holds the shard's lock.
func (t *table) put(part *shard, key []byte, c *keyReaders) {
	if part.keys == nil {
		part.keys = make(map[string]*keyReaders)
	}
	part.keys[string(key)] = c
	t.updateCounts(1, 1, c.size(len(key)))
}

// drop removes a key. The caller holds the shard's lock.
func (t *table) drop(part *shard, key []byte, c *keyReaders) {
	t.updateCounts(-1, -len(c.list), -c.size(len(key)))
	delete(part.keys, string(key))
}

// evict removes an arbitrary key, and returns it with the readers to notify. ok is false if the table is empty.
func (t *table) evict() (key string, to []*tracker, ok bool) {
	for range t.shards {
		part := &t.shards[t.next.Add(1)%shards]
		part.mu.Lock()
		for key, c := range part.keys {
			to, _ = c.toNotify(nil)
			t.drop(part, []byte(key), c)
			part.mu.Unlock()
			return key, to, true
		}
		part.mu.Unlock()
	}
	return "", nil, false
}
