package store

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rangecache"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
	"github.com/atolldb/atoll/datanode/store/writebuffer"
)

// Scans of a collection through the range cache. Package rangecache explains the design.

const (
	// pageLoadsMax limits the pages that one command loads. A single pass over a large collection therefore evicts little, while repeated
	// passes cache more and more of it.
	pageLoadsMax = 4
	// pagesPerYield is the number of pages that a scan passes in one or two hundred microseconds.
	pagesPerYield = 32
	// cachedBoundMax is the length of the longest row key at which a cached scan may begin or end.
	cachedBoundMax = 1 << 10
)

// subScan is a scan of a collection's rows in [lower, upper).
type subScan struct {
	prefix       []byte // The common prefix of the collection's row keys.
	lower, upper []byte
	reverse      bool
	sub          Sub
	own          ownWrites // The transaction's writes when the scan began.
	committed    bool      // The scan ignores the transaction's writes.
	continued    bool      // Earlier rows have come from the range cache.
}

// start returns the bound at which the scan begins.
func (s *subScan) start() []byte {
	if s.reverse {
		return s.upper
	}
	return s.lower
}

// hasOwnWrites reports whether the transaction may have changed a row in the scan's range.
func (s *subScan) hasOwnWrites(tx *Tx) bool {
	if s.own.order == nil {
		return false
	}
	if len(tx.ranges) > 0 {
		return true
	}
	next := s.own.view.Seek(s.lower, writeindex.Search{States: writeindex.Live | writeindex.Deleted})
	return next != nil && bytes.Compare(next.Key, s.upper) < 0
}

// mayUseRangeCache reports whether the committed rows of a collection can't change while the transaction runs.
func (tx *Tx) mayUseRangeCache(db DB, key []byte, version uint64) bool {
	if !tx.locked || tx.purged || tx.snapshot != nil {
		return false
	}
	if tx.opts.background || tx.opts.anyCopy { // Such work reads each row once.
		return false
	}
	if own, _ := tx.spill.find(version); own != nil {
		return false
	}
	return tx.HoldsLock(HashKey(db.i, key))
}

// scanCached yields the scan's rows as far as the range cache has them or admits them. Unless done is true, s is left with the rest.
func (tx *Tx) scanCached(s *subScan, db DB, key []byte, yield func(name, value []byte) bool) (done bool) {
	if max(len(s.lower), len(s.upper)) > cachedBoundMax {
		return false
	}
	merges := s.hasOwnWrites(tx)
	for pages := 1; bytes.Compare(s.lower, s.upper) < 0; pages++ {
		if pages%pagesPerYield == 0 && tx.opts.Yields {
			tx.yieldUntimed()
		}
		tx.opts.Work.Spend(work.CachedRead)
		page, gap := tx.store.ranges.Find(s.prefix, s.start(), s.reverse)
		if page == nil && gap.Admitted && tx.reader.pageLoads < pageLoadsMax {
			tx.reader.pageLoads++
			page = tx.loadPage(s, gap, tx.listExtentOf(db, key, s.prefix))
		}
		if page == nil || page.TooLarge {
			return false
		}
		if merges {
			if !tx.yieldMergedPage(s, page, yield) {
				return true
			}
		} else if !tx.yieldPage(s, page, yield) {
			return true
		}
		if !s.advancePast(page) {
			return false
		}
	}
	return true
}

// advancePast narrows the scan to the rows beyond a page. It returns false if the transaction has deleted a longer range of them,
// which the store can skip in one step.
func (s *subScan) advancePast(page *rangecache.Page) (stayInCache bool) {
	if s.reverse {
		s.upper = page.From
	} else {
		s.lower = page.To
	}
	s.continued = true
	if s.own.order == nil {
		return true
	}
	if _, hidden := s.own.order.hidden.Find(s.start()); hidden {
		return false
	}
	return s.own.view.Count(page.From, page.To).Deleted <= hiddenSteps
}

// yieldPage yields the scan's rows in a page, and reports whether the scan goes on.
func (tx *Tx) yieldPage(s *subScan, page *rangecache.Page, yield func(name, value []byte) bool) bool {
	i, end, step := pageSpan(page, s.lower, s.upper, s.reverse)
	budget := tx.opts.Work
	for ; i != end; i += step {
		name, value := page.Row(i)
		budget.Spend(work.CachedRow + work.Copy(len(name)+len(value)))
		if !yield(name, value) {
			return false
		}
	}
	return true
}

// pageSpan returns the indexes over which a scan of [lower, upper) steps in a page.
func pageSpan(page *rangecache.Page, lower, upper []byte, reverse bool) (first, end, step int) {
	if reverse {
		return page.Search(upper) - 1, page.Search(lower) - 1, -1
	}
	return page.Search(lower), page.Search(upper), 1
}

// yieldMergedPage is like yieldPage, but the transaction's own writes take precedence over the page's rows.
func (tx *Tx) yieldMergedPage(s *subScan, page *rangecache.Page, yield func(name, value []byte) bool) bool {
	lower, upper := maxKey(s.lower, page.From), minKey(s.upper, page.To)
	v := openPageSnapshot(s.prefix, page)
	defer func() {
		tx.reader.writesScanned += v.own.steps
		v.close()
	}()
	v.own.seek(s.own.view, lower, upper, s.reverse)
	for v.seek(lower, upper, s.reverse); ; v.next() {
		r := tx.advanceToVisibleRow(v, s.own, lower, upper)
		if r == nil {
			return true
		}
		if !yield(r.Key[len(s.prefix):], r.Value) {
			return false
		}
	}
}

func minKey(a, b []byte) []byte {
	if bytes.Compare(a, b) < 0 {
		return a
	}
	return b
}

func maxKey(a, b []byte) []byte {
	if bytes.Compare(a, b) > 0 {
		return a
	}
	return b
}

// pageCursor adapts a page to the cursor interface.
type pageCursor struct {
	page         *rangecache.Page
	prefixLen    int
	i, end, step int
	row          writebuffer.Row // Its Key is a buffer that begins with the collection's prefix.
}

func (c *pageCursor) Row() *writebuffer.Row {
	if c.i == c.end {
		return nil
	}
	name, value := c.page.Row(c.i)
	c.row.Key = append(c.row.Key[:c.prefixLen], name...)
	c.row.Value = value
	c.row.Here = true
	return &c.row
}

func (c *pageCursor) Next() { c.i += c.step }

// listExtentOf returns the range of row keys that the committed elements of the list at key occupy. Beyond it lie the tombstones of
// all elements that were ever popped. The result is nil if the rows with this prefix aren't a list's elements.
func (tx *Tx) listExtentOf(db DB, key, prefix []byte) *span {
	tx.key = appendKeyRow(tx.key[:0], db.ks.prefix, key)
	p := tx.keys.findKey(tx.key)
	if p == nil || !p.loaded || !p.exists {
		return nil
	}
	var r Row
	r.mustDecode(p.value)
	if r.Type == TypeList && p.dirty {
		r = Row{}
		if committed, exists := tx.readUncached(&tx.others, p.key); exists {
			r.mustDecode(committed)
		}
	}
	tx.key = appendSubPrefix(tx.key[:0], db.ks.prefix, kindMember, key, r.Version)
	if r.Type != TypeList || !r.Spread || !bytes.Equal(tx.key, prefix) {
		return nil
	}
	end := r.Head
	for index, count := range r.ListRuns {
		end = index + count
	}
	prefix = slices.Clip(prefix)
	return &span{from: binary.BigEndian.AppendUint64(prefix, r.Head), to: binary.BigEndian.AppendUint64(prefix, end)}
}

var pageBuilders = sync.Pool{New: func() any { return new(rangecache.Builder) }}

// loadPage reads the committed rows from the scan's start into a new page within gap, and caches it. It reads on beyond the scan's
// end, because the next scan's end is often a little further, as when it is the current time. list may be nil.
func (tx *Tx) loadPage(s *subScan, gap rangecache.Gap, list *span) *rangecache.Page {
	if gap.From == nil {
		gap.From = s.prefix
	}
	if gap.To == nil {
		gap.To = prefixEnd(s.prefix)
	}
	load := subScan{prefix: s.prefix, lower: s.lower, upper: gap.To, committed: true}
	if s.reverse {
		load = subScan{prefix: s.prefix, lower: gap.From, upper: s.upper, reverse: true, committed: true}
	}
	if s.sub == SubGroup || s.sub == SubEntry && s.reverse { // Acknowledged or trimmed entries have left their tombstones there.
		load.lower = maxKey(load.lower, s.lower)
		load.upper = minKey(load.upper, s.upper)
	}
	if list != nil {
		load.lower = maxKey(load.lower, minKey(s.lower, list.from))
		load.upper = minKey(load.upper, maxKey(s.upper, list.to))
	}
	builder := pageBuilders.Get().(*rangecache.Builder)
	covered, tooLarge := tx.fillPage(builder, load)
	if list != nil { // Later pushes then go into the page.
		if bytes.Compare(covered.from, list.from) <= 0 {
			covered.from = gap.From
		}
		if bytes.Compare(covered.to, list.to) >= 0 {
			covered.to = gap.To
		}
	}
	if tooLarge {
		covered = span{gap.From, gap.To}
	}
	page := builder.Finish(len(s.prefix), covered.from, covered.to, s.reverse)
	pageBuilders.Put(builder)
	page.TooLarge = tooLarge
	tx.store.ranges.Add(page)
	return page
}

// fillPage adds a scan's first rows to builder, and returns the range that they cover. tooLarge means that not even one has fitted.
func (tx *Tx) fillPage(builder *rangecache.Builder, load subScan) (covered span, tooLarge bool) {
	covered = span{load.lower, load.upper}
	rows := 0
	tx.reader.countSkipped = true
	defer func() { tx.reader.countSkipped = false }()
	tx.scanSubRows(load, func(name, value []byte) bool {
		if builder.Add(name, value) {
			rows++
			return true
		}
		tooLarge = rows == 0
		if load.reverse {
			covered.from = slices.Concat(load.prefix, name, []byte{0})
		} else {
			covered.to = slices.Concat(load.prefix, name)
		}
		return false
	})
	return covered, tooLarge
}

// updateRangeCache applies a changed sub row to the range cache.
func (s *Store) updateRangeCache(key, value []byte, set bool) {
	switch {
	case s.ranges.IsEmpty():
	case set:
		s.ranges.Set(key, subPrefixLen(key), value)
	default:
		s.ranges.Delete(key, subPrefixLen(key))
	}
}
