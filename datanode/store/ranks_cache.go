package store

import (
	"container/list"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/fence"
)

// rankCache is an LRU cache of the in-memory indexes that speed up rank queries such as ZRANK. There is one index per
// sorted set, or per hash with expiring fields, keyed by the common prefix of the indexed rows. Every change to these
// rows is reported to the cache, which keeps the indexes exact. After an index is evicted, the next query rebuilds it
// with a scan.
type rankCache struct {
	limit    int // The memory limit in bytes. A single index may exceed it.
	nonEmpty atomic.Bool

	mu    sync.Mutex
	bytes int
	sets  map[string]*list.Element // The elements' values are of type *rankedSet.
	used  list.List                // The most recently used set comes first.
}

type rankedSet struct {
	prefix string
	index  *fence.Index
	bytes  int // The set's memory as of the last updateSizeAndEvict.
}

const (
	rankedRows  = 1024 // Sets with fewer rows aren't cached, but scanned each time.
	rankedBytes = 256  // The approximate memory of a cache entry, without its prefix and fences.
)

// open returns the rank index for the rows with a prefix, and creates the index if needed. rows is the number of
// committed rows with that prefix.
func (t *rankCache) open(prefix []byte, rows int64) *fence.Index {
	if rows < rankedRows {
		return fence.New(rows)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.sets[string(prefix)]
	if e == nil {
		if t.sets == nil {
			t.sets = make(map[string]*list.Element)
		}
		e = t.used.PushFront(&rankedSet{prefix: string(prefix)})
		t.sets[string(prefix)] = e
		t.nonEmpty.Store(true)
	}
	t.used.MoveToFront(e)
	s := e.Value.(*rankedSet)
	// The count can be wrong if the primary runs an older release, which may log a write of a row that already exists.
	if s.index == nil || s.index.RowCount() != rows {
		s.index = fence.New(rows)
		t.updateSizeAndEvict(s)
	}
	return s.index
}

// accountIndexGrowth updates the memory accounting after an index has grown, and evicts other indexes if necessary.
func (t *rankCache) accountIndexGrowth(prefix []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.sets[string(prefix)]; e != nil {
		t.updateSizeAndEvict(e.Value.(*rankedSet))
	}
}

func (t *rankCache) updateSizeAndEvict(s *rankedSet) {
	bytes := s.index.Bytes() + len(s.prefix) + rankedBytes
	t.bytes += bytes - s.bytes
	s.bytes = bytes
	for t.bytes > t.limit && t.used.Len() > 1 {
		last := t.used.Remove(t.used.Back()).(*rankedSet)
		t.bytes -= last.bytes
		delete(t.sets, last.prefix)
	}
}

// rowChanged updates the cached rank index, if there is one, after the row of a sorted set's score or of a hash field's
// expiry time has changed. came is true for an insertion and false for a deletion. Each call changes the count by
// exactly one, because transactions never log a write to such a row that changes nothing.
func (t *rankCache) rowChanged(s Sub, key []byte, came bool) {
	if !t.nonEmpty.Load() {
		return
	}
	n := splitKey(key)
	if !s.isRanked(key[n:]) {
		return
	}
	t.mu.Lock()
	e := t.sets[string(key[:n])]
	t.mu.Unlock()
	if e != nil {
		e.Value.(*rankedSet).index.RecordInsertOrDelete(key[n:], came)
	}
}

// evictPrefix evicts the indexes of all rows with a prefix.
func (t *rankCache) evictPrefix(prefix []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, e := range t.sets {
		if strings.HasPrefix(key, string(prefix)) {
			t.bytes -= t.used.Remove(e).(*rankedSet).bytes
			delete(t.sets, key)
		}
	}
}
