package vector

import (
	"cmp"
	"math"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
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

const (
	// baseNeighbors is the k for which numbers of probes are stated. It is also Redis' default EF_RUNTIME.
	baseNeighbors = 10
	// baseEpsilon is Redis' default EPSILON. From exactEpsilon on, a range query is exact.
	baseEpsilon  = 0.01
	exactEpsilon = 1
	// A lookup takes as long as scanning this many bytes of vectors, each of which counts with scanRowBytes more.
	lookupBytes  = 8 << 10
	scanRowBytes = 512
)

// Tuned returns the field with a query's own EF_RUNTIME and EPSILON. Zero keeps the field's value.
func (f Field) Tuned(efRuntime int, epsilon float64) Field {
	f.options.Tuning.EFRuntime = cmp.Or(efRuntime, f.options.Tuning.EFRuntime)
	f.options.Tuning.Epsilon = cmp.Or(epsilon, f.options.Tuning.Epsilon)
	return f
}

// request describes the hits that a query wants, and how hard it looks for them.
type request struct {
	kind   queryKind
	k      int
	radius float64
	filter Filter

	margin float64
	effort float64 // The factor by which EF_RUNTIME or EPSILON raises the probes. It is at least 1.
	exact  bool
}

// breadth returns the factor by which the number of neighbors raises the probes.
func (r *request) breadth() float64 {
	if r.kind == rangeQuery {
		return 1
	}
	return math.Sqrt(float64(max(r.k, baseNeighbors)) / baseNeighbors)
}

// Nearest returns k documents near blob, or all that the filter allows if they are fewer. They are sorted by distance, and then by
// number. It calls search.Abort if blob is invalid.
func (f Field) Nearest(t table.Table, blob []byte, k int, filter Filter) []Hit {
	v := f.openQuery(t, blob)
	if k == 0 {
		return nil
	}
	r := request{kind: nearestQuery, k: k, radius: math.Inf(1), filter: filter, margin: nearestMargin}
	if filter.Restricted {
		r.kind = filteredQuery
	}
	ef := f.options.Tuning.EFRuntime
	r.effort = math.Sqrt(max(1, float64(ef)/float64(max(k, baseNeighbors))))
	r.exact = ef >= v.vectors || filter.Restricted && len(filter.Only) <= max(k, ef)
	return v.answer(r)
}

// Within returns the documents whose distance from blob is at most radius, in the order of Nearest.
func (f Field) Within(t table.Table, blob []byte, radius float64, filter Filter) []Hit {
	r := request{kind: rangeQuery, k: math.MaxInt, radius: radius, filter: filter, margin: rangeMargin}
	epsilon := f.options.Tuning.Epsilon
	r.effort = math.Sqrt(max(1, epsilon/baseEpsilon))
	r.exact = epsilon >= exactEpsilon
	return f.openQuery(t, blob).answer(r)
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

// isExact reports whether all of the field's queries read every vector.
func (v *view) isExact() bool { return v.options.Algorithm == schema.Flat || v.partitions <= 1 }

func (v *view) answer(r request) []Hit {
	fewPass := r.filter.Restricted && (len(r.filter.Only) <= max(v.partitionMax/2, v.partitions) || r.filter.LeavesFew())
	if r.exact || fewPass || v.isExact() {
		return v.answerExactly(r)
	}
	r.margin += math.Log2(r.effort)
	tuner := v.tuner(r.kind)
	probes, isTuned := v.probes(tuner)
	probes *= r.effort
	s := v.approximate(r, probes)
	hits := s.hits()
	lateness := s.lateness(hits, probes*r.breadth())
	if len(hits) <= auditHitsMax && tuner.takeAudit(lateness) {
		return v.audit(tuner, audit{wasTuned: isTuned, lateness: lateness, cost: s.cost()}, r, probes, hits)
	}
	return hits
}

// answerExactly reads the vectors of all documents that the filter allows.
func (v *view) answerExactly(r request) []Hit {
	s := v.newScan(r)
	rowBytes := v.blobBytes() + scanRowBytes
	scanIsFaster := r.filter.Documents > 0 && r.filter.Documents*rowBytes < len(r.filter.Only)*(rowBytes+lookupBytes)
	if !r.filter.Restricted || scanIsFaster {
		s.readAll(r.filter.Mask)
		return s.hits()
	}
	for _, doc := range r.filter.Only {
		if s.filter.allows(doc) {
			s.measure(doc)
		}
	}
	return s.hits()
}

// readAll considers every document that the filter allows.
func (s *scan) readAll(mask table.Mask) {
	if len(s.filter.except.docs) > 0 {
		mask.Hides = func(name, _ []byte) bool { return len(name) == idBytes && s.filter.except.has(vectorID(name).doc()) }
	}
	nearest := math.Inf(1)
	for name, row := range s.t.Sub(byte(vectorRow)).ScanVisible(nil, nil, mask) {
		mustBeValid(len(name) == idBytes, "a vector's name")
		doc := vectorID(name).doc()
		if !s.filter.allows(doc) {
			continue
		}
		blob, more := s.decodeVector(row)
		nearest = min(nearest, s.distance(blob))
		if !more {
			s.consider(Hit{doc, nearest})
			nearest = math.Inf(1)
		}
	}
}

// approximate searches the journal and the nearest partitions. probes is the number that ten neighbors need without a filter.
func (v *view) approximate(r request, probes float64) *scan {
	s := v.newScan(r)
	if r.kind == rangeQuery {
		s.probeRange(probes)
	} else {
		s.probeNearest(max(probes*r.breadth(), 8*float64(r.k)/float64(v.partitionMax)))
	}
	for _, id := range s.journal {
		if s.filter.allows(id.doc()) {
			s.read(id.doc(), 0)
		}
	}
	return s
}

// probeNearest probes the given number of partitions, and goes on until it has k hits.
func (s *scan) probeNearest(probes float64) {
	for partition := range s.probeOrder {
		s.probe(partition)
		if s.depth < probes {
			continue
		}
		s.rerank()
		if len(s.best) == s.k {
			return
		}
	}
	s.rerank()
}

// probeRange probes the nearest partitions, until the given number of them in a row have had no hit.
func (s *scan) probeRange(probes float64) {
	lastHit := 0.0
	for partition := range s.probeOrder {
		before := len(s.best)
		s.probe(partition)
		s.rerank()
		if len(s.best) > before {
			lastHit = s.depth
		} else if s.depth-lastHit >= probes {
			return
		}
	}
}
