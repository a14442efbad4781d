// Package compaction keeps Pebble's compactions small enough for a nearly full disk.
//
// A compaction deletes its inputs only after it has written all of its output. It therefore needs as much free space as its
// inputs have live data. One small sstable of tombstones that spans a whole tenant makes a compaction that rewrites that
// whole tenant, and a full disk would stay full.
//
// Pebble limits the width of the sstables that its compactions write, but not of those that the store ingests. A Splitter
// does that: it tells a flush where to end an sstable. A Tree then divides the work into Steps, each with an estimate of the space
// that it needs and frees, so that the store can run the best one that fits.
//
// An sstable is held if it has another hard link, as in a save. A compaction doesn't free such an input, so its output takes
// space for good. A Guard stops the compactions for which that space isn't there.
package compaction

import (
	"bytes"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"
)

// unit is the smallest input of a compaction: an sstable or, in L0, a set of sstables that overlap each other.
type unit struct {
	first, last  []byte // Both are inclusive.
	bytes        uint64
	heldBytes    uint64
	garbageBytes uint64 // Pebble's estimate of the bytes that the unit's tombstones delete in all lower levels.
	oldest       pebble.SeqNum
}

// level is a list of units in key order, which don't overlap.
type level []unit

// overlapping returns the units that have keys between first and last, inclusive.
func (l level) overlapping(first, last []byte) level {
	begin := sort.Search(len(l), func(i int) bool { return bytes.Compare(l[i].last, first) >= 0 })
	end := sort.Search(len(l), func(i int) bool { return bytes.Compare(l[i].first, last) > 0 })
	return l[begin:max(begin, end)]
}

func (l level) bytes() (sum uint64) {
	for i := range l {
		sum += l[i].bytes
	}
	return sum
}

func (l level) heldBytes() (sum uint64) {
	for i := range l {
		sum += l[i].heldBytes
	}
	return sum
}

func (l level) sort() {
	slices.SortFunc(l, func(a, b unit) int { return bytes.Compare(a.first, b.first) })
}

// Tree is the shape of an LSM tree at one moment.
type Tree struct {
	levels   []level
	l0Tables level // The single sstables of L0, which may overlap.
	// Newest is the highest sequence number of all sstables.
	Newest pebble.SeqNum
	// HeldBytes is the size of the held sstables.
	HeldBytes uint64
}

// NewTree takes the result of pebble.DB.SSTables. No sstable counts as held.
func NewTree(levels [][]pebble.SSTableInfo) Tree {
	return NewHeldTree(levels, func(pebble.TableNum) bool { return false })
}

// NewHeldTree is like NewTree, and asks which sstables are held.
func NewHeldTree(levels [][]pebble.SSTableInfo, isHeld func(pebble.TableNum) bool) Tree {
	tree := Tree{levels: make([]level, len(levels))}
	for number, tables := range levels {
		for i := range tables {
			u := unitOf(&tables[i])
			if isHeld(tables[i].FileNum) {
				u.heldBytes = u.bytes
			}
			tree.HeldBytes += u.heldBytes
			tree.levels[number] = append(tree.levels[number], u)
			tree.Newest = max(tree.Newest, tables[i].LargestSeqNum)
		}
	}
	tree.l0Tables = tree.levels[0]
	tree.levels[0] = mergeOverlapping(tree.l0Tables)
	return tree
}

// HeldL0Bytes returns the size of the held sstables in L0.
func (t Tree) HeldL0Bytes() uint64 { return t.l0Tables.heldBytes() }

// HeldShare returns which part of the sstables that overlap a key range is held, from 0 to 1. The range excludes the key to.
func (t Tree) HeldShare(from, to []byte) float64 {
	if t.HeldBytes == 0 {
		return 0
	}
	var all, held uint64
	last := keyBefore(to)
	for _, units := range t.levels {
		overlap := units.overlapping(from, last)
		all += overlap.bytes()
		held += overlap.heldBytes()
	}
	return float64(held) / float64(max(all, 1))
}

func unitOf(table *pebble.SSTableInfo) unit {
	u := unit{
		first:        table.Smallest.UserKey,
		last:         table.Largest.UserKey,
		bytes:        table.Size,
		garbageBytes: table.TableStats.PointDeletionsBytesEstimate + table.TableStats.RangeDeletionsBytesEstimate,
		oldest:       table.SmallestSeqNum,
	}
	if table.Largest.IsExclusiveSentinel() {
		u.last = slices.MaxFunc([][]byte{u.first, keyBefore(u.last)}, bytes.Compare)
	}
	return u
}

// keyBefore returns a key that is slightly smaller than key, which must not be empty.
func keyBefore(key []byte) []byte {
	end := len(key) - 1
	if key[end] == 0 {
		return key[:end]
	}
	return slices.Concat(key[:end], []byte{key[end] - 1, 0xff, 0xff})
}

func mergeOverlapping(tables level) (merged level) {
	tables.sort()
	for _, table := range tables {
		if len(merged) == 0 || bytes.Compare(table.first, merged[len(merged)-1].last) > 0 {
			merged = append(merged, table)
			continue
		}
		u := &merged[len(merged)-1]
		if bytes.Compare(table.last, u.last) > 0 {
			u.last = table.last
		}
		u.bytes += table.bytes
		u.heldBytes += table.heldBytes
		u.garbageBytes += table.garbageBytes
		u.oldest = min(u.oldest, table.oldest)
	}
	return merged
}

// Step is the compaction of one unit into the levels below it.
type Step struct {
	// Key selects the step. A manual compaction of this single key takes the unit that contains it, in one level after the other.
	Key []byte
	// NeedBytes estimates the free space that the step needs.
	NeedBytes uint64
	// GarbageBytes estimates the space that is freed once the unit's tombstones have reached the last level.
	GarbageBytes uint64
	// LossBytes estimates how much free space the step takes for good, at least, because its inputs are held.
	LossBytes uint64
	// Oldest is the unit's lowest sequence number.
	Oldest pebble.SeqNum

	last  []byte
	bytes uint64
}

// Overlaps reports whether the step's unit has keys from the key from up to, but excluding, the key to.
func (s Step) Overlaps(from, to []byte) bool {
	return bytes.Compare(s.last, from) >= 0 && bytes.Compare(s.Key, to) < 0
}

// ID identifies a step for as long as its unit doesn't change.
type ID struct {
	key   string
	bytes uint64
}

// ID returns the step's ID.
func (s Step) ID() ID { return ID{string(s.Key), s.bytes} }

// gain is the space that the step may free for each byte that it writes. Each of the unit's rows may replace an older one.
func (s Step) gain() float64 { return float64(s.GarbageBytes+s.bytes) / float64(s.NeedBytes+1) }

// Best returns the most profitable of the steps that wanted accepts. It ignores units that can't free any space.
func (t Tree) Best(wanted func(Step) bool) (best Step, found bool) {
	for number, units := range t.levels[:len(t.levels)-1] {
		for _, u := range units {
			need, below := t.measure(number, u)
			if below == 0 && u.garbageBytes == 0 {
				continue
			}
			step := Step{Key: u.first, GarbageBytes: u.garbageBytes, Oldest: u.oldest, last: u.last, bytes: u.bytes}
			step.NeedBytes = max(need, t.needAbove(number, u.first))
			step.LossBytes = t.loss(number, u)
			if wanted(step) && (!found || step.gain() > best.gain()) {
				best = step
				found = true
			}
		}
	}
	return best, found
}

// measure returns the size of the output if u is compacted with the first level that it overlaps, and the bytes that it overlaps
// in all lower levels.
func (t Tree) measure(number int, u unit) (need, below uint64) {
	var next uint64
	for _, lower := range t.levels[number+1:] {
		below += lower.overlapping(u.first, u.last).bytes()
		if next == 0 {
			next = below
		}
	}
	all := u.bytes + below
	liveShare := float64(all-min(u.garbageBytes, all)) / float64(max(all, 1))
	return uint64(float64(u.bytes+next) * liveShare), below
}

// loss returns the held inputs of u's compaction, less the most that it can free. Each of u's rows may replace an older one.
func (t Tree) loss(number int, u unit) uint64 {
	held := u.heldBytes
	for _, lower := range t.levels[number+1:] {
		if overlap := lower.overlapping(u.first, u.last); len(overlap) > 0 {
			held += overlap.heldBytes()
			break
		}
	}
	return held - min(held, u.garbageBytes+u.bytes)
}

// needAbove returns the largest need of the units above a level that contain key. A step compacts those first.
func (t Tree) needAbove(number int, key []byte) (most uint64) {
	for above, units := range t.levels[:number] {
		for _, u := range units.overlapping(key, key) {
			need, _ := t.measure(above, u)
			most = max(most, need)
		}
	}
	return most
}
