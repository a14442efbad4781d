package vector

import (
	"maps"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/table"
)

const (
	// backlogMax is the length of the journal from which writers are slowed, because a query reads the vectors of all its rows.
	backlogMax = 1024
	// rewritesMax is the number of large rows after which a step starts no further compaction, split or merge.
	rewritesMax = 16
	// splitRewrites is what a split or a merge counts as.
	splitRewrites = 6
)

// Maintain does one bounded step of background work. t must read a snapshot that includes all earlier steps. Writers may run
// beside it. more says that work is left, and behind that writers should be slowed.
func (f Field) Maintain(t table.Table) (more, behind bool) {
	v := f.open(t)
	var numbers []uint64
	var ids []vectorID
	for number, id := range v.journal {
		if numbers, ids = append(numbers, number), append(ids, id); len(ids) == backlogMax {
			behind = true
			break
		}
	}
	if len(ids) == 0 && len(v.due) == 0 {
		return false, false
	}

	v.prepare()
	applied := 0
	if len(v.due) < rewritesMax/2 {
		applied = min(len(ids), v.partitionMax/2)
		v.apply(ids[:applied])
	}
	for _, number := range numbers[:applied] {
		t.Delete(rowName(journalRow, number), idBytes)
		// A writer that hasn't committed yet may have a lower number than this row.
		v.journalStart = max(v.journalStart, min(number+1, t.Settled()))
	}
	merged := v.rebalance()
	t.Set(rowName(surveyRow, 0), nil)
	t.Set(rowName(stateRow, 0), v.encode())
	return applied < len(ids) || merged || len(v.due) > 0, behind
}

// apply makes the partitions agree with the current state of some vectors. Neither the order nor the kind of their changes matters.
func (v *view) apply(ids []vectorID) {
	v.changes = min(v.changes, math.MaxInt32-len(ids)) + len(ids)
	tails := map[int]*tail{}
	edit := func(partition int) *tail {
		if tails[partition] == nil {
			tails[partition] = new(v.tail(partition).clone())
		}
		return tails[partition]
	}

	var members []member
	for i, id := range ids {
		if slices.Contains(ids[:i], id) {
			continue
		}
		if partition, ok := v.location(id); ok {
			edit(partition).remove(id, v.entryBytes())
			v.t.Delete(id.name(locationRow), locationBytes)
			v.vectors--
		}
		if blob, _ := v.vector(id); blob != nil {
			members = append(members, member{id: id, point: v.toPoint(v.newPoint(), blob)})
		}
	}

	if v.partitions == 0 && len(members) > 0 {
		c := v.newCentroid(members)
		v.setCentroid(0, c)
		v.store(0, c, nil)
	}
	for i, partition := range v.nearestPartitions(members) {
		t := edit(partition)
		t.added = v.appendEntry(t.added, members[i], v.centroid(partition))
		t.size++
		v.t.Insert(members[i].id.name(locationRow), encodeLocation(partition))
		v.vectors++
	}
	for _, partition := range slices.Sorted(maps.Keys(tails)) {
		v.storeTail(partition, *tails[partition])
	}
}

// rebalance splits, merges or compacts some of the partitions that are due. It reports whether a merge has added to the journal.
func (v *view) rebalance() (merged bool) {
	for rewrites := 0; len(v.due) > 0 && rewrites < rewritesMax; {
		partition := v.due[0]
		if v.due = v.due[1:]; partition >= v.partitions { // A merge has renumbered it.
			continue
		}
		switch t := v.tail(partition); {
		case v.tooLarge(t):
			v.split(partition)
			rewrites += splitRewrites
		case v.tooSmall(t):
			v.merge(partition)
			rewrites, merged = rewrites+splitRewrites, true
		case v.tooLong(t):
			c, entries := v.take(partition)
			v.store(partition, c, entries)
			rewrites++
		}
	}
	return merged
}

// merge returns a partition's vectors to the journal, from where each goes to its nearest other partition. The last partition takes
// the free number.
func (v *view) merge(partition int) {
	_, entries := v.take(partition)
	for entry := range slices.Chunk(entries, v.entryBytes()) {
		v.t.Delete(vectorID(entry).name(locationRow), locationBytes)
		addToJournal(v.t, vectorID(entry))
		v.vectors--
	}
	last := v.partitions - 1
	if partition != last {
		c, entries := v.take(last)
		v.setCentroid(partition, c)
		v.store(partition, c, entries)
		v.relocate(entries, partition)
	}
	v.setCentroid(last, nil)
	if v.partitions == 0 {
		v.t.Set(rowName(originRow, 0), nil)
	}
}

func (v *view) relocate(entries []byte, partition int) {
	location := encodeLocation(partition)
	for entry := range slices.Chunk(entries, v.entryBytes()) {
		v.t.Replace(vectorID(entry).name(locationRow), location, locationBytes)
	}
}
