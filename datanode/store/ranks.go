package store

import (
	"bytes"
	"iter"
	"slices"

	"github.com/atolldb/atoll/datanode/store/fence"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
)

// Ranks answers rank and count queries over the score rows of a sorted set, or the expiry rows of a hash's fields,
// without scanning most of them.
//
// Each scan leaves fences in a shared fence.Index. A fence is a position in the row order whose rank is known, and
// later scans start at the nearest fence. A first query costs no more than a plain scan. Later queries scan only the
// few hundred rows between two fences, plus the rows that were inserted there since.
//
// A Ranks is valid until the transaction's next write.
type Ranks struct {
	tx      *Tx
	db      DB
	key     []byte
	version uint64
	sub     Sub
	first   []byte // A lower bound for the names of all rows.
	rows    int64
	prefix  []byte
	index   *fence.Index
	// own has the transaction's changes that the index doesn't count, from the key ownFrom on. A shared index counts only
	// committed rows.
	own     writeindex.View
	ownFrom []byte
	private bool // The index belongs to the transaction, and counts its changes too.
}

// ownRanksMin is the number of changes to a collection from which a transaction uses its own copy of the rank index. In
// the shared index, no fence can divide the rows that the transaction has inserted.
const ownRanksMin = 256

// Ranks returns a Ranks, which answers rank queries over a sorted set's scores (SubScore) or a hash's field expiry
// times (SubTime). rows is the number of these scores or times, including the transaction's own changes. No row's name
// may sort before the parameter from.
func (tx *Tx) Ranks(db DB, key []byte, version uint64, s Sub, from []byte, rows int64) *Ranks {
	r := &Ranks{tx: tx, db: db, key: key, version: version, sub: s, first: from, rows: rows}
	r.prefix = appendSubPrefix(nil, db.ks.prefix, s.kind(), key, version)
	r.index = tx.reader.ranks[string(r.prefix)]
	if r.index != nil && r.index.RowCount() == rows {
		r.private = true
		return r
	}
	r.own = tx.orderedWrites(&tx.others)
	r.ownFrom = r.prefix
	if s == SubTime {
		r.ownFrom = append(slices.Clip(r.prefix), TimeAt)
	}
	var changes writeindex.Counts
	if r.own != (writeindex.View{}) {
		changes = r.own.Count(r.ownFrom, prefixEnd(r.prefix))
	}
	r.index = tx.rankIndex(r.prefix, rows-int64(changes.Written-changes.Deleted))
	if changes.Written+changes.Deleted >= ownRanksMin {
		r.cloneIndexForTx()
	}
	return r
}

// cloneIndexForTx gives the transaction a copy of the index, and adds the transaction's changes to it.
func (r *Ranks) cloneIndexForTx() {
	tx := r.tx
	tx.ChargeUntilEnd(r.index.Bytes() + len(r.prefix) + rankedBytes)
	r.index = r.index.Clone()
	r.private = true
	tx.eachWriteSetRow(&tx.others, r.ownFrom, prefixEnd(r.prefix), writeindex.Written|writeindex.Deleted, func(p *txRow) {
		r.index.RecordInsertOrDelete(p.key[len(r.prefix):], p.exists)
	})
	r.own = writeindex.View{}
	if tx.reader.ranks == nil {
		tx.reader.ranks = make(map[string]*fence.Index)
	}
	tx.reader.ranks[string(r.prefix)] = r.index
}

// rankChanged updates the transaction's own rank index, if it has one, after it has inserted or deleted a counted row.
func (r *txReader) rankChanged(key []byte, inserted bool) {
	if r.ranks == nil {
		return
	}
	n := splitKey(key)
	if index := r.ranks[string(key[:n])]; index != nil {
		index.RecordInsertOrDelete(key[n:], inserted)
	}
}

// rowNames yields the rows within the bounds, starting no earlier than r.first.
func (r *Ranks) rowNames(b Bounds) iter.Seq2[[]byte, []byte] {
	if bytes.Compare(b.From, r.first) < 0 {
		b.From = r.first
	}
	return r.tx.SubRows(r.db, r.key, r.version, r.sub, b)
}

// uncommittedBelow returns the net number of rows that the transaction has inserted before a name, and that the index doesn't
// count.
func (r *Ranks) uncommittedBelow(name string) int64 {
	if r.own == (writeindex.View{}) {
		return 0
	}
	r.tx.key = append(append(r.tx.key[:0], r.prefix...), name...)
	c := r.own.Count(r.ownFrom, r.tx.key)
	return int64(c.Written - c.Deleted)
}

// fenceRange is the range of rows between two adjacent fences, which are positions whose ranks are known. The bound
// from or to is nil at either end of the collection. The ranks include the transaction's own changes.
type fenceRange struct {
	from, to   []byte
	below, end int64 // The number of rows before from, and before to.
}

func (r *Ranks) rankRangeOfBlock(b fence.Block) fenceRange {
	s := fenceRange{below: b.Below + r.uncommittedBelow(b.From), end: r.rows}
	if b.From != "" {
		s.from = []byte(b.From)
	}
	if !b.Last {
		s.to = []byte(b.To)
		s.end = b.Below + b.Rows + r.uncommittedBelow(b.To)
	}
	return s
}

// fenceCandidate is a row name that a scan has passed and that could be added to the rank index. rows is the number of
// rows between the start of the scan and that name.
type fenceCandidate struct {
	name string
	rows int64
}

// nameMax is the maximum length, in bytes, of a row name that the rank index stores as a block boundary. Most
// boundaries are much shorter than a member, because they need only the prefix that separates two adjacent rows.
const nameMax = 256

// skipAndCountRows scans the rows within b, passes over the first skip rows, and returns the name of the next row. The name is nil
// if the rows run out first, or if skip is -1. The result rows is the number of rows that were passed. candidates lists
// the positions along the way that could be added to the rank index.
func (r *Ranks) skipAndCountRows(b Bounds, skip int64) (name []byte, rows int64, candidates []fenceCandidate) {
	step := r.index.TargetBlockRows()
	next := step
	var last []byte
	for at := range r.rowNames(b) {
		if rows == next {
			next += step
			low, high := last, at
			if b.Reverse {
				low, high = at, last
			}
			if n := separatorLen(low, high); n <= nameMax {
				candidates = append(candidates, fenceCandidate{string(high[:n]), rows})
			}
		}
		if rows == skip {
			return bytes.Clone(at), rows, candidates
		}
		rows++
		if rows == next {
			last = append(last[:0], at...)
		}
	}
	return nil, rows, candidates
}

// separatorLen returns the length of the shortest prefix of high that sorts after low. low must be less than high.
func separatorLen(low, high []byte) int {
	n := 0
	for n < len(low) && low[n] == high[n] {
		n++
	}
	return n + 1
}

// addIndexPositions adds the positions that a scan has found to the rank index, so that later scans can start there. below is
// the number of rows that sort before the scan's starting point.
func (r *Ranks) addIndexPositions(candidates []fenceCandidate, below int64, reverse bool) {
	if len(candidates) == 0 {
		return
	}
	before := r.index.Bytes()
	for _, p := range candidates {
		at := below + p.rows
		if reverse {
			at = below - p.rows
		}
		r.index.Split(p.name, at-r.uncommittedBelow(p.name))
	}
	if r.private {
		r.tx.ChargeUntilEnd(r.index.Bytes() - before)
	} else if r.tx.snapshot == nil {
		r.tx.store.ranks.accountIndexGrowth(r.prefix)
	}
}

// CountBelow returns the number of rows that sort before name.
func (r *Ranks) CountBelow(name []byte) int64 {
	s := r.rankRangeOfBlock(r.index.Find(name))
	_, rows, candidates := r.skipAndCountRows(Bounds{From: s.from, To: name}, -1)
	r.addIndexPositions(candidates, s.below, false)
	return s.below + rows
}

// At returns the name of the row with the given zero-based rank, or nil if there is none. It scans from the nearest
// position whose rank the index knows.
func (r *Ranks) At(rank int64) []byte {
	if rank < 0 || rank >= r.rows {
		return nil
	}
	s := r.rankRangeOfBlock(r.index.At(rank))
	b, below := Bounds{From: s.from}, s.below
	if max(rank-s.below, s.below-rank) > max(rank-s.end, s.end-rank) {
		b, below = Bounds{From: s.to}, s.end
	}
	skip := rank - below
	if skip < 0 {
		b, skip = Bounds{To: b.From, Reverse: true}, below-1-rank
	}
	name, _, candidates := r.skipAndCountRows(b, skip)
	r.addIndexPositions(candidates, below, b.Reverse)
	return name
}

// shouldScanFromBlockStart reports whether a query that starts inside the block s of the rank index should scan from the start of
// that block. Such a scan may be longer than a direct scan of the given number of rows. But it knows the ranks of the
// rows that it passes, so it can refine the index. That is worthwhile if s is short, or if direct scans have already
// cost enough.
func (r *Ranks) shouldScanFromBlockStart(s fenceRange, rows int64) bool {
	return s.end-s.below <= max(rows, 2*r.index.TargetBlockRows()) || r.index.ResetScanCostIfSplitDue()
}

// Count returns the number of rows within the bounds. It may also scan rows outside of the bounds, if that refines the
// rank index enough to be worth the cost.
func (r *Ranks) Count(b Bounds) int64 {
	end := r.rows
	if b.From == nil {
		if b.To != nil {
			end = r.CountBelow(b.To)
		}
		return end
	}
	s := r.rankRangeOfBlock(r.index.Find(b.From))
	if b.To != nil {
		if s.to == nil || bytes.Compare(b.To, s.to) < 0 {
			if r.shouldScanFromBlockStart(s, 0) {
				return r.CountBelow(b.To) - r.CountBelow(b.From)
			}
			_, rows, _ := r.skipAndCountRows(b, -1)
			r.index.AddScanCost(rows)
			return rows
		}
		end = r.CountBelow(b.To)
	}
	_, rows, candidates := r.skipAndCountRows(Bounds{From: b.From, To: s.to}, -1)
	r.addIndexPositions(candidates, s.end-rows, false)
	return end - (s.end - rows)
}

// Skip returns b narrowed to exclude the given number of rows at its start, or at its end if b.Reverse is set. ok is
// false if no rows remain.
func (r *Ranks) Skip(b Bounds, rows int64) (rest Bounds, ok bool) {
	start, below := b.From, int64(0)
	if b.Reverse {
		start, below = b.To, r.rows
	}
	var name []byte
	switch {
	case start != nil && !r.shouldScanFromBlockStart(r.rankRangeOfBlock(r.index.Find(start)), rows):
		name, _, _ = r.skipAndCountRows(b, rows)
		r.index.AddScanCost(rows)
	default:
		if start != nil {
			below = r.CountBelow(start)
		}
		if b.Reverse {
			name = r.At(below - 1 - rows)
		} else {
			name = r.At(below + rows)
		}
	}
	switch {
	case name == nil:
		return b, false
	case b.Reverse:
		b.To = append(name, 0)
		return b, bytes.Compare(name, b.From) >= 0
	}
	b.From = name
	return b, b.To == nil || bytes.Compare(name, b.To) < 0
}
