package store

import (
	"bytes"
	"iter"
	"slices"
	"sort"

	"github.com/atolldb/atoll/datanode/store/fence"
)

// Ranks counts the score rows of a sorted set, or the times of a hash's fields, without walking over most of them. Whatever is walked over leaves fences, from which the
// next walk begins; what a walk costs is bounded by what it would without any, and then by the few hundred rows between two fences,
// and those that were added there since. It holds until the transaction writes.
type Ranks struct {
	tx      *Tx
	db      DB
	key     []byte
	version uint64
	sub     Sub
	first   []byte // no row lies before it
	rows    int64
	prefix  []byte
	index   *fence.Index // of what is committed
	own     []rankDelta
}

// rankDelta is how many rows more than are committed the transaction sees up to a name, and with it.
type rankDelta struct {
	name []byte
	more int64
}

// Ranks opens the rows of a sorted set's scores (SubScore), or of a hash's fields at their times (SubTime); rows is how many there are, as the
// transaction sees them. Its caller knows that none lies before from.
func (tx *Tx) Ranks(db DB, key []byte, version uint64, s Sub, from []byte, rows int64) *Ranks {
	r := &Ranks{tx: tx, db: db, key: key, version: version, sub: s, first: from, rows: rows}
	r.prefix = appendSubPrefix(nil, db.ks.prefix, s.kind(), key, version)
	for i := range tx.others.rows {
		if p := &tx.others.rows[i]; p.dirty && bytes.HasPrefix(p.key, r.prefix) && s.counted(p.key[len(r.prefix):]) {
			change := rankDelta{p.key[len(r.prefix):], 1}
			if !p.exists {
				change.more = -1
			}
			r.own = append(r.own, change)
		}
	}
	slices.SortFunc(r.own, func(a, b rankDelta) int { return bytes.Compare(a.name, b.name) })
	var sum int64
	for i := range r.own {
		sum += r.own[i].more
		r.own[i].more = sum
	}
	r.index = tx.fenceIndex(r.prefix, rows-sum)
	return r
}

// names yields the names in bounds.
func (r *Ranks) names(b Bounds) iter.Seq2[[]byte, []byte] {
	if bytes.Compare(b.From, r.first) < 0 {
		b.From = r.first
	}
	return r.tx.Subs(r.db, r.key, r.version, r.sub, b)
}

// ownBelow is how many rows more than are committed lie before a name.
func (r *Ranks) ownBelow(name string) int64 {
	i := sort.Search(len(r.own), func(i int) bool { return string(r.own[i].name) >= name })
	if i == 0 {
		return 0
	}
	return r.own[i-1].more
}

// fenceRange is the rows between two fences, nil where there is none, with the ranks that the transaction sees.
type fenceRange struct {
	from, to   []byte
	below, end int64 // rows before from, and before to
}

func (r *Ranks) fenceRange(b fence.Block) fenceRange {
	s := fenceRange{below: b.Below + r.ownBelow(b.From), end: r.rows}
	if b.From != "" {
		s.from = []byte(b.From)
	}
	if !b.Last {
		s.to, s.end = []byte(b.To), b.Below+b.Rows+r.ownBelow(b.To)
	}
	return s
}

// fenceCandidate is a name that a walk could leave a fence at, so many rows after its start.
type fenceCandidate struct {
	name string
	rows int64
}

// nameMax is the longest name of a fence. Most are much shorter than a member: enough to tell two neighbours apart.
const nameMax = 256

// walk counts rows up to the one behind so many others, whose name it returns, or up to the end of the bounds.
func (r *Ranks) walk(b Bounds, most int64) (name []byte, rows int64, trail []fenceCandidate) {
	step := r.index.Step()
	next := step
	var last []byte
	for at := range r.names(b) {
		if rows == next {
			next += step
			low, high := last, at
			if b.Reverse {
				low, high = at, last
			}
			if n := separatorLen(low, high); n <= nameMax {
				trail = append(trail, fenceCandidate{string(high[:n]), rows})
			}
		}
		if rows == most {
			return bytes.Clone(at), rows, trail
		}
		if rows++; rows == next {
			last = append(last[:0], at...)
		}
	}
	return nil, rows, trail
}

// separatorLen returns how much of high it takes to lie behind low, which is less.
func separatorLen(low, high []byte) int {
	n := 0
	for n < len(low) && low[n] == high[n] {
		n++
	}
	return n + 1
}

// addFences puts up fences where a walk has passed that began, in its direction, with so many rows below.
func (r *Ranks) addFences(trail []fenceCandidate, below int64, reverse bool) {
	if len(trail) == 0 {
		return
	}
	for _, p := range trail {
		at := below + p.rows
		if reverse {
			at = below - p.rows
		}
		r.index.Split(p.name, at-r.ownBelow(p.name))
	}
	if r.tx.snapshot == nil {
		r.tx.store.ranks.fencesAdded(r.prefix)
	}
}

// Below returns how many rows lie before a name.
func (r *Ranks) Below(name []byte) int64 {
	s := r.fenceRange(r.index.Find(name))
	_, rows, trail := r.walk(Bounds{From: s.from, To: name}, -1)
	r.addFences(trail, s.below, false)
	return s.below + rows
}

// At returns the name of the row with that many before it, nil if there is none. It walks from the nearer fence.
func (r *Ranks) At(rank int64) []byte {
	if rank < 0 || rank >= r.rows {
		return nil
	}
	s := r.fenceRange(r.index.At(rank))
	b, below := Bounds{From: s.from}, s.below
	if max(rank-s.below, s.below-rank) > max(rank-s.end, s.end-rank) {
		b, below = Bounds{From: s.to}, s.end
	}
	skip := rank - below
	if skip < 0 {
		b, skip = Bounds{To: b.From, Reverse: true}, below-1-rank
	}
	name, _, trail := r.walk(b, skip)
	r.addFences(trail, below, b.Reverse)
	return name
}

// worthFencing says whether to walk from a stretch's fence on, so that the walk leaves others, where one of so many rows would do.
func (r *Ranks) worthFencing(s fenceRange, rows int64) bool {
	return s.end-s.below <= max(rows, 2*r.index.Step()) || r.index.Due()
}

// Count returns how many rows are in bounds. It walks over no others, unless that has become worth it.
func (r *Ranks) Count(b Bounds) int64 {
	end := r.rows
	if b.From == nil {
		if b.To != nil {
			end = r.Below(b.To)
		}
		return end
	}
	s := r.fenceRange(r.index.Find(b.From))
	if b.To != nil {
		if s.to == nil || bytes.Compare(b.To, s.to) < 0 {
			if r.worthFencing(s, 0) {
				return r.Below(b.To) - r.Below(b.From)
			}
			_, rows, _ := r.walk(b, -1)
			r.index.Owe(rows)
			return rows
		}
		end = r.Below(b.To)
	}
	_, rows, trail := r.walk(Bounds{From: b.From, To: s.to}, -1)
	r.addFences(trail, s.end-rows, false)
	return end - (s.end - rows)
}

// Skip returns bounds without their first rows, or in reverse without their last; ok is false if they have no more than that.
func (r *Ranks) Skip(b Bounds, rows int64) (rest Bounds, ok bool) {
	start, below := b.From, int64(0)
	if b.Reverse {
		start, below = b.To, r.rows
	}
	var name []byte
	switch {
	case start != nil && !r.worthFencing(r.fenceRange(r.index.Find(start)), rows):
		name, _, _ = r.walk(b, rows)
		r.index.Owe(rows)
	default:
		if start != nil {
			below = r.Below(start)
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
