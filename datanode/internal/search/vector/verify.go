package vector

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/internal/search/vector/rabitq"
)

// Verify checks that the field's rows agree with each other, and calls each with the vectors of every document, in ascending order. Like
// any read, it panics if a row can't be decoded.
func (f Field) Verify(t table.Table, each func(doc uint64, blobs [][]byte)) error {
	v := f.open(t)
	v.prepare()
	pending := map[vectorID]bool{}
	want := map[rowKind]int{
		codesRow: v.partitions, tailRow: v.partitions, locationRow: v.vectors,
		directoryRow: (v.partitions + v.pageCentroids() - 1) / v.pageCentroids(), journalRow: 0,
	}
	for _, id := range v.journal {
		pending[id] = true
		want[journalRow]++
	}
	for kind, expected := range want {
		rows := 0
		for range t.Sub(byte(kind)).Scan(nil, nil) {
			rows++
		}
		if rows != expected {
			return fmt.Errorf("vector field has %d rows of kind %c instead of %d", rows, kind, expected)
		}
	}
	vectors := 0
	for partition := range v.partitions {
		if err := v.verifyPartition(partition, pending); err != nil {
			return err
		}
		vectors += v.tail(partition).size
	}
	if vectors != v.vectors {
		return fmt.Errorf("vector field has %d codes instead of %d", vectors, v.vectors)
	}
	return v.verifyVectors(pending, each)
}

func (v *view) verifyPartition(partition int, pending map[vectorID]bool) error {
	c, entries := v.load(partition)
	if !bytes.Equal(c, v.centroid(partition)) {
		return fmt.Errorf("partition %d has another centroid in the directory", partition)
	}
	for at, size := 0, v.entryBytes(); at < len(entries); at += size {
		id := vectorID(entries[at:])
		if location, ok := v.location(id); !ok || location != partition || find(entries, size, id) != at {
			return fmt.Errorf("partition %d has a stray code of document %d", partition, id.doc())
		}
		if !pending[id] && !v.isCurrent(id, entries[at+idBytes:at+size], c) {
			return fmt.Errorf("partition %d has a stale code of document %d", partition, id.doc())
		}
	}
	return nil
}

// isCurrent reports whether a code describes the stored vector. Another processor may have rounded it differently.
func (v *view) isCurrent(id vectorID, code rabitq.Code, c centroid) bool {
	blob, _ := v.vector(id)
	if blob == nil {
		return false
	}
	v.setTarget(blob)
	q := &v.quantized
	q.Set(v.residual(v.target.point, c))
	slack := roundingError*(float64(norm(v.target.point))+float64(norm(v.origin))+q.Norm) + 1/elementMax
	return math.Abs(code.Norm()-q.Norm) <= slack && q.Dot(code) >= q.Norm*(q.Norm/2-4*slack)
}

func (v *view) verifyVectors(pending map[vectorID]bool, each func(doc uint64, blobs [][]byte)) error {
	var doc uint64
	var blobs [][]byte
	for name, row := range v.t.Sub(byte(vectorRow)).Scan(nil, nil) {
		mustBeValid(len(name) == idBytes, "a vector's name")
		id := vectorID(name)
		if len(blobs) == 0 {
			doc = id.doc()
		}
		blob, more := v.decodeVector(row)
		if blobs = append(blobs, slices.Clone(blob)); id != newID(doc, len(blobs)-1) {
			break
		}
		if _, ok := v.location(id); v.hasCodes && !ok && !pending[id] {
			return fmt.Errorf("a vector of document %d has neither a code nor a row in the journal", doc)
		}
		if !more {
			each(doc, blobs)
			blobs = nil
		}
	}
	if len(blobs) > 0 {
		return fmt.Errorf("document %d lacks one of its vectors", doc)
	}
	return nil
}
