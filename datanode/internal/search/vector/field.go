// Package vector stores the vectors of one field of a search index, and finds those nearest to a query.
//
// The simple way is to compare the query with every vector, which reads 300 MB for 100,000 embeddings. A graph such as HNSW reads far
// less, but an insert rewrites rows that other documents share, and a query is a chain of dependent reads. Instead, each vector gets
// a code of one bit for each dimension, and the codes of similar vectors are stored together in a partition. A query scans the nearest
// partitions, and reads only the vectors whose codes show that they might be in the result.
//
// A client's write holds only its key's lock, so it can't change a partition. It stores or deletes the vector, and names it in a
// journal. Maintain later brings the partitions up to date, and deletes the journal's row in the same transaction.
//
// A FLAT field must be exact, so it takes the simple way.
//
// What must hold:
//
//   - Writers read nothing. They own the vectors' rows, and never touch a journal row after inserting it. Maintain owns all other rows.
//   - A vector is named in the journal, or its current code is in a partition. A query reads both, so it sees every committed write.
//   - Codes and journal rows only propose documents. A result's distance always comes from the document's current vectors, so a stale
//     code costs a read and does no other harm.
//   - Only the tuning of queries is kept in memory. A step that fails to commit, or a new primary, starts again from the rows.
//
// DESIGN.md has the formats and the trade-offs.
package vector

import (
	"encoding/binary"
	"math"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/internal/search/vector/kernel"
)

// Field is a VECTOR field of an index. It is immutable. Its methods take the table that has the field's rows and no others.
type Field struct {
	options  schema.VectorOptions
	seed     uint64
	element  element
	width    int // The dimensions, padded for the kernels.
	hasCodes bool

	partitionMax  int // A partition with more vectors is split.
	probeAllBelow int // An HNSW field with fewer vectors probes all partitions.
}

// NewField returns a field with valid options. The seed chooses the rotation of its codes, and must never change.
func NewField(o schema.VectorOptions, seed uint64) Field {
	width := (o.Dimensions + kernel.Width - 1) / kernel.Width * kernel.Width
	const splitElements = 256 * 2048 // A split holds all vectors of a partition in memory.
	return Field{
		options: o, seed: seed, element: elementOf(o.Element), width: width, hasCodes: o.Algorithm != schema.Flat,
		partitionMax: min(max(splitElements/width, 32), 256), probeAllBelow: 20_000,
	}
}

// WithCodes returns a field that maintains codes even if it is FLAT. Atoll 0.3 needs them to answer queries.
func (f Field) WithCodes() Field {
	f.hasCodes = true
	return f
}

// Add stores the vectors of a document that has none. They must have passed Check. The caller keeps the receipt for Remove.
func (f Field) Add(t table.Table, doc uint64, blobs [][]byte) (receipt []byte) {
	for i, blob := range blobs {
		id := newID(doc, i)
		if i < len(blobs)-1 {
			blob = append(blob[:len(blob):len(blob)], 0)
		}
		t.Insert(id.name(vectorRow), blob)
		if f.hasCodes {
			addToJournal(t, id)
		}
	}
	return binary.AppendUvarint(nil, uint64(len(blobs)))
}

// Count returns the number of vectors in a receipt of Add.
func Count(receipt []byte) int {
	count, n := binary.Uvarint(receipt)
	mustBeValid(n > 0 && n == len(receipt), "the receipt")
	return int(count)
}

// Remove deletes the vectors that Add has stored.
func (f Field) Remove(t table.Table, doc uint64, receipt []byte) {
	count := Count(receipt)
	for i := range count {
		id, size := newID(doc, i), f.blobBytes()
		if i < count-1 {
			size++
		}
		t.Delete(id.name(vectorRow), size)
		if f.hasCodes {
			addToJournal(t, id)
		}
	}
}

// Info is the state of a field's background work.
type Info struct {
	Vectors    int // The vectors that have a code.
	Partitions int
	Probes     int     // The partitions that a query for ten neighbors scans.
	Recall     float64 // As measured on this node, for the kind of query with the lowest. It is NaN until one is measured.
	Audits     int     // The queries on which Recall was measured.
	Backlog    int     // The changes of vectors that Maintain hasn't reached, plus 1 if it has other work left.
}

// Info returns the state of the field's background work.
func (f Field) Info(t table.Table) Info {
	v := f.open(t)
	info := Info{Vectors: v.vectors, Partitions: v.partitions, Probes: v.partitions, Recall: 1}
	if !v.isExact() {
		info.Recall = math.NaN()
		for _, kind := range []queryKind{nearestQuery, filteredQuery, rangeQuery} {
			info.addTuner(v, v.tuner(kind))
		}
	}
	for range v.journal {
		info.Backlog++
	}
	if len(v.due) > 0 {
		info.Backlog++
	}
	return info
}

func (info *Info) addTuner(v *view, t *tuner) {
	recall, audits := t.recall()
	if audits > 0 && (info.Audits == 0 || recall < info.Recall) {
		info.Recall = math.Round(1000*recall) / 1000
		info.Audits = audits
		probes, _ := v.probes(t)
		info.Probes = int(math.Ceil(probes))
	}
}
