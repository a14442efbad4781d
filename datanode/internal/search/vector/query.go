package vector

import (
	"math"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// Hit is a document, and the exact distance of its nearest vector.
type Hit struct {
	Doc      uint64
	Distance float64
}

// The margin by which a code's estimate may be too high without its vector being missed, in standard deviations. A wider one reads more vectors.
const (
	nearestMargin = 2
	rangeMargin   = 4
	// In few dimensions, distances differ so much that this margin costs little.
	wideMargin, fewDimensions = 8, 32
)

// Nearest returns k documents near blob, or all that the filter allows if they are fewer. They are sorted by distance, and then by
// number. It calls search.Abort if blob is invalid.
func (f Field) Nearest(t table.Table, blob []byte, k int, filter Filter) []Hit {
	s := f.openQuery(t, blob).newScan(k, nearestMargin, filter)
	if k > 0 && !s.readFiltered(filter, k) {
		s.probeNearest(s.probes())
		s.readJournal()
	}
	return s.hits()
}

// Within returns the documents whose distance from blob is at most radius, in the order of Nearest.
func (f Field) Within(t table.Table, blob []byte, radius float64, filter Filter) []Hit {
	s := f.openQuery(t, blob).newScan(math.MaxInt, rangeMargin, filter)
	if s.radius = radius; !s.readFiltered(filter, 0) {
		s.probeRange(s.probes())
		s.readJournal()
	}
	return s.hits()
}

func (f Field) openQuery(t table.Table, blob []byte) *view {
	if len(blob) != f.blobBytes() {
		search.Abort(search.Errorf("Error parsing vector similarity query: query vector blob size (%d) does not match index's expected size (%d).",
			len(blob), f.blobBytes()))
	}
	if err := f.Check(blob); err != nil {
		search.Abort(err)
	}
	v := f.open(t)
	v.prepare()
	v.setTarget(blob)
	return v
}

// readFiltered reads all documents that the filter allows, if that is cheaper than looking for their codes, and reports whether it was.
func (s *scan) readFiltered(filter Filter, k int) bool {
	if !filter.Restricted || len(filter.Only) > max(k, s.partitionMax/2, s.partitions) {
		return false
	}
	for _, doc := range filter.Only {
		if s.filter.allows(doc) {
			s.read(doc)
		}
	}
	return true
}

func (s *scan) readJournal() {
	for _, id := range s.journal {
		if s.filter.allows(id.doc()) {
			s.read(id.doc())
		}
	}
}

// probeNearest probes the nearest partitions, and goes on until it has k hits. probes is what ten neighbors need without a filter. A
// partition counts with the share of its codes that the filter allows.
func (s *scan) probeNearest(probes int) {
	k := float64(max(s.k, surveyNeighbors))
	left := max(float64(probes)*math.Sqrt(k/surveyNeighbors), 8*k/float64(s.partitionMax))
	for partition := range s.probeOrder {
		if left -= s.probe(partition); left <= 0 {
			if s.rerank(); len(s.best) == s.k {
				return
			}
		}
	}
	s.rerank()
}

// probeRange probes the nearest partitions, until the given number of them in a row have had no hit.
func (s *scan) probeRange(probes int) {
	fruitless := 0.0
	for partition := range s.probeOrder {
		before := len(s.best)
		fruitless += s.probe(partition)
		if s.rerank(); len(s.best) > before {
			fruitless = 0
		} else if fruitless >= float64(probes) {
			return
		}
	}
}
