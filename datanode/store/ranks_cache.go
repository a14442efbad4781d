package store

import (
	"container/list"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/fence"
)

// rankCache holds the fences of the sorted sets that were asked for ranks, by the prefix of their score rows, and of the hashes whose fields were counted
// that have run out, by that of their times. It hears of every such row that is
// applied. The sets that were not asked for the longest time go first; to be asked again costs them a walk.
type rankCache struct {
	limit    int // bytes; one set alone may take more
	nonEmpty atomic.Bool

	mu    sync.Mutex
	bytes int
	sets  map[string]*list.Element // of *rankedSet
	used  list.List                // the last one asked first
}

type rankedSet struct {
	prefix string
	index  *fence.Index
	bytes  int // as they were last counted
}

const (
	rankedRows  = 1024 // smaller sets are walked over
	rankedBytes = 256  // of memory, beside prefix and fences, about
)

// open returns the fences of a set that has so many committed rows.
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
	if s.index == nil || s.index.Rows() != rows { // a primary of an older version may log a row that comes back as no change
		s.index = fence.New(rows)
		t.updateSize(s)
	}
	return s.index
}

// fencesAdded is called after fences were added.
func (t *rankCache) fencesAdded(prefix []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.sets[string(prefix)]; e != nil {
		t.updateSize(e.Value.(*rankedSet))
	}
}

func (t *rankCache) updateSize(s *rankedSet) {
	bytes := s.index.Bytes() + len(s.prefix) + rankedBytes
	t.bytes += bytes - s.bytes
	s.bytes = bytes
	for t.bytes > t.limit && t.used.Len() > 1 {
		last := t.used.Remove(t.used.Back()).(*rankedSet)
		t.bytes -= last.bytes
		delete(t.sets, last.prefix)
	}
}

// rowChanged takes a row of a score or a time that was applied. Each one that is counted comes or goes: flip has left out what is no change.
func (t *rankCache) rowChanged(s Sub, key []byte, came bool) {
	if !t.nonEmpty.Load() {
		return
	}
	n := splitKey(key)
	if !s.counted(key[n:]) {
		return
	}
	t.mu.Lock()
	e := t.sets[string(key[:n])]
	t.mu.Unlock()
	if e != nil {
		e.Value.(*rankedSet).index.Add(key[n:], came)
	}
}
