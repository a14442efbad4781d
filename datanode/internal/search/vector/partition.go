package vector

import (
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/vector/rabitq"
)

// entryBytes returns the size of an entry, which is a vector's id followed by the code of its residual.
func (v *view) entryBytes() int { return idBytes + rabitq.CodeBytes(v.width) }

func (v *view) appendEntry(dst []byte, m member, c centroid) []byte {
	v.t.Meter.Spend(v.width / 64)
	return rabitq.AppendCode(append(dst, m.id[:]...), v.residual(m.point, c))
}

// codes returns the parts of a partition's large row. They are valid until the next read.
func (v *view) codes(t tail) (c centroid, entries []byte) {
	row, _ := v.t.Get(rowName(codesRow, t.codes))
	size := v.centroidBytes()
	mustBeValid(len(row) >= size && (len(row)-size)%v.entryBytes() == 0, "a partition")
	return row[:size], row[size:]
}

// tail is the recent changes of a partition. It saves rewriting the large row for each of them.
type tail struct {
	// The number of the large row. Each version gets a new one, because a seek reads the old values of a name in all levels of the LSM tree.
	codes uint64

	size    int    // The number of vectors in the whole partition.
	removed []byte // The ids whose entries in the large row no longer count.
	added   []byte // Entries.
}

// tail returns a partition's tail. It is valid until the next read.
func (v *view) tail(partition int) tail {
	row, _ := v.t.Get(rowName(tailRow, partition))
	r := decoder(row)
	codes, size, n := r.number(), r.count(), r.count()
	mustBeValid(n <= len(r) && n%idBytes == 0 && (len(r)-n)%v.entryBytes() == 0, "a partition's tail")
	return tail{codes, size, r[:n], r[n:]}
}

func (t tail) clone() tail {
	return tail{t.codes, t.size, slices.Clone(t.removed), slices.Clone(t.added)}
}

func (t tail) encode() []byte {
	return slices.Concat(appendCounts(appendNumber(nil, t.codes), t.size, len(t.removed)), t.removed, t.added)
}

func (t *tail) remove(id vectorID, entryBytes int) {
	t.size--
	if at := find(t.added, entryBytes, id); at >= 0 {
		t.added = slices.Delete(t.added, at, at+entryBytes)
	} else {
		t.removed = append(t.removed, id[:]...)
	}
}

// find returns the offset of the record that starts with id, or -1.
func find(records []byte, recordBytes int, id vectorID) int {
	for at := 0; at < len(records); at += recordBytes {
		if vectorID(records[at:]) == id {
			return at
		}
	}
	return -1
}

// load returns a copy of a partition, with its tail applied.
func (v *view) load(partition int) (c centroid, entries []byte) {
	t := v.tail(partition).clone()
	c, stored := v.codes(t)
	entries = make([]byte, 0, len(stored)+len(t.added))
	for entry := range slices.Chunk(stored, v.entryBytes()) {
		if find(t.removed, idBytes, vectorID(entry)) < 0 {
			entries = append(entries, entry...)
		}
	}
	entries = append(entries, t.added...)
	mustBeValid(len(entries) == t.size*v.entryBytes(), "a partition's size")
	return slices.Clone(c), entries
}

// take is like load, and deletes the partition's rows.
func (v *view) take(partition int) (c centroid, entries []byte) {
	c, entries = v.load(partition)
	v.t.Set(rowName(codesRow, v.tail(partition).codes), nil)
	v.t.Set(rowName(tailRow, partition), nil)
	return c, entries
}

// store writes a new or taken partition with an empty tail. The directory and the locations are left to the caller.
func (v *view) store(partition int, c centroid, entries []byte) {
	t := tail{codes: v.t.NewNumber(), size: len(entries) / v.entryBytes()}
	v.t.Insert(rowName(codesRow, t.codes), slices.Concat(c, entries))
	v.storeTail(partition, t)
}

// storeTail writes a tail, and notes if the partition needs further work.
func (v *view) storeTail(partition int, t tail) {
	v.t.Set(rowName(tailRow, partition), t.encode())
	if (v.tooLarge(t) || v.tooSmall(t) || v.tooLong(t)) && !slices.Contains(v.due, partition) {
		v.due = append(v.due, partition)
	}
}

func (v *view) tooLarge(t tail) bool { return t.size > v.partitionMax }

func (v *view) tooSmall(t tail) bool {
	return t.size == 0 || t.size < v.partitionMax/8 && v.partitions > 1
}

// tooLong balances the bytes that are written for tails against those for large rows.
func (v *view) tooLong(t tail) bool {
	return len(t.added)/v.entryBytes()+len(t.removed)/idBytes > v.partitionMax/12
}
