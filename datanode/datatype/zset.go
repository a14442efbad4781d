package datatype

import (
	"github.com/atolldb/atoll/datanode/store"
)

// ZSet is a sorted set that one command has opened. Read and modify it, and then call Save. A small set is stored in
// one row. In a large set each member has two rows: one maps the member to its score, and an empty one named
// score|member keeps the order.
type ZSet struct{ collection }

// ZSet opens the sorted set at key, an empty one when nothing is there.
func (s Space) ZSet(key []byte) (z ZSet, err error) {
	err = z.open(&s, key, store.TypeZSet)
	return z, err
}

// NewZSet starts a new sorted set that replaces the value at key when it is saved.
func (s Space) NewZSet(key []byte) ZSet { return ZSet{s.newCollection(key, store.TypeZSet)} }

// Score returns a member's score.
func (z *ZSet) Score(member []byte) (float64, bool) {
	var value []byte
	var ok bool
	switch {
	case z.row.Spread:
		value, ok = z.getSubRow(store.SubMember, z.rowName(member))
	case z.prepareLookup():
		value, ok = z.findInTable(member)
	default:
		w, ok := z.find(member)
		return w.score, ok
	}
	if !ok {
		return 0, false
	}
	return z.scoreInRow(value), true
}

// find searches a single-row sorted set for member, and returns an iterator positioned on it.
func (z *ZSet) find(member []byte) (scores, bool) {
	w := walkScores(z.packed)
	for w.next() {
		if string(w.member) == string(member) {
			return w, true
		}
	}
	check(w.err)
	return scores{}, false
}

// Set sets a member's score, which must not be NaN, and reports whether the member is new. If the member already has
// that score, nothing is written.
func (z *ZSet) Set(member []byte, score float64) bool {
	if z.row.Spread {
		return z.setMemberRows(member, score)
	}
	if z.prepareLookup() {
		return z.setByTable(member, score)
	}
	w, ok := z.find(member)
	if ok && w.score == score {
		return false
	}
	z.beginEdit()
	z.countEdit(1, len(member)+scoreSize)
	if ok {
		z.endEdit(cutPacked(z.packed, w.start, w.at, 1))
	}
	p, err := putScore(z.packed, member, score)
	check(err)
	z.endEdit(p)
	z.spreadIfTooLarge()
	return !ok
}

// setByTable is Set for a packed value that has a table.
func (z *ZSet) setByTable(member []byte, score float64) (created bool) {
	var encoded [scoreSize]byte
	value := appendScore(encoded[:0], score)
	if old, found := z.findInTable(member); found && string(old) == string(value) {
		return false
	}
	z.countEdit(1, len(member)+scoreSize)
	z.beginDraft()
	created = z.putInDraft(member, value)
	z.spreadIfTooLarge()
	return created
}

// AddNew is Set for a member that isn't there.
func (z *ZSet) AddNew(member []byte, score float64) {
	var encoded [scoreSize]byte
	value := appendScore(encoded[:0], score)
	z.makeRoomFor(member, value)
	if !z.row.Spread {
		z.addPacked(member, value)
		return
	}
	z.row.Count++
	z.changed = true
	z.putMember(member, score, false)
}

func (z *ZSet) setMemberRows(member []byte, score float64) bool {
	old, ok := z.Score(member)
	switch {
	case ok && old == score:
		return false
	case ok:
		name := z.scoreRowName(old, member)
		z.deleteSubRow(store.SubScore, name, store.SubSize(name, nil))
	default:
		z.row.Count++
		z.changed = true
	}
	z.putMember(member, score, ok)
	return !ok
}

// putMember writes a member's two rows: one keyed by member, and one keyed by score. If replaces is set, the caller
// must have deleted the row keyed by the old score.
func (z *ZSet) putMember(member []byte, score float64, replaces bool) {
	var size uint64
	if replaces {
		size = hashPrefixSize + store.SubSize(member, nil) + scoreSize
	}
	name := z.scoreRowName(score, member)
	z.putSubRow(store.SubMember, z.rowName(member), name[:scoreSize], size)
	z.putSubRow(store.SubScore, name, nil, 0)
}

func (z *ZSet) scoreRowName(score float64, member []byte) []byte {
	z.Buf.name = append(appendScore(z.Buf.name[:0], score), member...)
	return z.Buf.name
}

// convertToRows converts the sorted set from a single row to separate rows for each member.
func (z *ZSet) convertToRows() {
	z.startMultiRow()
	w := walkScores(z.packed)
	for w.next() {
		z.AddNew(w.member, w.score)
	}
	check(w.err)
}

// Delete removes a member and reports whether it was there.
func (z *ZSet) Delete(member []byte) bool {
	if z.row.Spread {
		score, ok := z.Score(member)
		if ok {
			z.deleteMember(member, score)
		}
		return ok
	}
	if z.prepareLookup() {
		return z.removeByTable(member)
	}
	w, ok := z.find(member)
	if ok {
		z.cut(w.start, w.at, 1)
	}
	return ok
}

// deleteMember removes both rows of a member.
func (z *ZSet) deleteMember(member []byte, score float64) {
	name := z.scoreRowName(score, member)
	z.row.Count--
	z.deleteSubRow(store.SubMember, z.rowName(member), hashPrefixSize+store.SubSize(member, name[:scoreSize]))
	z.deleteSubRow(store.SubScore, name, store.SubSize(name, nil))
}

// Rank returns the number of members before member, or after it if reverse is set.
func (z *ZSet) Rank(member []byte, reverse bool) (int64, bool) {
	score, ok := z.Score(member)
	if !ok {
		return 0, false
	}
	var rank int64
	switch {
	case z.row.Spread:
		rank = z.rankIndex().CountBelow(z.scoreRowName(score, member))
	case z.hasIndex():
		offset, _, _ := z.findIndexed(member)
		rank = int64(z.index.position(offset))
	default:
		z.finishDraft()
		w := walkScores(z.packed)
		for w.next() && string(w.member) != string(member) {
			rank++
		}
	}
	if reverse {
		rank = z.Len() - 1 - rank
	}
	return rank, true
}
