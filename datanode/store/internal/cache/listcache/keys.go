package listcache

import (
	"slices"
	"sort"
)

// A value may also be derived from the Redis keys of a database. Its entry logs the names of the changed keys instead of the
// numbers of rows, and its readers patch it themselves.

const (
	// A log of keys loses its older half when it takes 1/keyLogShare of the cache. keyBytes is the overhead of a key in it.
	keyLogShare, keyBytes = 32, 48
)

// keyLog lists changed keys in the order of their log entries. Readers share its slices, so their elements never change.
type keyLog struct {
	keys    []string
	indexes []uint64
	bytes   int
}

// after returns the position of the first key that was changed after a log entry.
func (l *keyLog) after(index uint64) int {
	return sort.Search(len(l.indexes), func(i int) bool { return l.indexes[i] > index })
}

// WatchKeys creates an entry, unless it exists, and returns the size that its values should stay below. The caller must report
// all changes after the log entry since to KeyChanged.
func (c *Cache) WatchKeys(name []byte, since uint64) (bytesMax int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.use(name, since)
	return c.limit / 3
}

// UnwatchKeys removes an entry of WatchKeys, if it exists.
func (c *Cache) UnwatchKeys(name []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.lists[string(name)]; e != nil {
		c.evict(e)
		c.fit()
	}
}

// KeyChanged is like Changed for an entry of WatchKeys. It returns false if the entry has been evicted.
func (c *Cache) KeyChanged(name, key []byte, index uint64) (watched bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.lists[string(name)]
	if e == nil {
		return false
	}
	l := &e.keyLog
	if last := len(l.keys) - 1; last >= 0 && l.indexes[last] == index && l.keys[last] == string(key) {
		return true
	}
	before := l.bytes
	l.keys = append(l.keys, string(key))
	l.indexes = append(l.indexes, index)
	l.bytes += len(key) + keyBytes
	for l.bytes > c.limit/keyLogShare {
		e.since = l.dropOlderHalf()
	}
	c.bytes += l.bytes - before
	c.fit()
	return true
}

func (l *keyLog) dropOlderHalf() (lastDropped uint64) {
	half := (len(l.keys) + 1) / 2
	for _, key := range l.keys[:half] {
		l.bytes -= len(key) + keyBytes
	}
	lastDropped = l.indexes[half-1]
	l.keys = slices.Clone(l.keys[half:])
	l.indexes = slices.Clone(l.indexes[half:])
	return lastDropped
}

// Load returns a value of an entry of WatchKeys, or nil, and the keys that may differ between its snapshot and the given one.
func Load[T any](c *Cache, name []byte, v Variant, snapshot uint64) (value *T, changed []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.lists[string(name)]
	if e == nil {
		return nil, nil
	}
	old, found := e.values[v]
	from, to := min(old.snapshot, snapshot), max(old.snapshot, snapshot)
	if !found || from < e.since {
		return nil, nil
	}
	c.touch(e)
	return old.value.(*T), slices.Clip(e.keyLog.keys[e.keyLog.after(from):e.keyLog.after(to)])
}

// Store replaces the value that Load returns, unless that has a later snapshot.
func Store[T any](c *Cache, name []byte, v Variant, snapshot uint64, value *T, bytes int) {
	c.mu.Lock()
	e := c.lists[string(name)]
	c.mu.Unlock()
	if e != nil {
		c.store(e, v, cached{value, bytes + len(v.Name) + overheadBytes, snapshot})
	}
}
