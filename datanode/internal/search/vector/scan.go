package vector

import (
	"encoding/binary"
	"math"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/vector/kernel"
	"github.com/atolldb/atoll/datanode/internal/search/vector/rabitq"
)

const (
	// candidatesMax is the number of candidates at which they are reranked. That narrows the radius, so that few codes pass afterwards.
	candidatesMax = 2048
	// roundingError bounds the error of float32 arithmetic on a point, relative to its norm.
	roundingError = 2e-6
	// From normMax, a point's elements may have been limited, so its code gives no bound.
	normMax = elementMax / 4
	// seenBytes is the memory of an element of scan.seen.
	seenBytes = 40
)

// scan collects the k documents that are nearest to the view's target, within a radius.
type scan struct {
	*view
	k      int
	radius float64 // Once there are k hits, it is the distance of the worst.
	margin float64
	filter matcher

	added []byte             // A copy of the entries in the current partition's tail.
	best  heap               // The hits, reversed. It is built when it has k of them.
	seen  map[uint64]float64 // The documents that were read, and the depths at which they were found.

	// depth is the number of partitions that were probed. Each counts with the share of its codes that the filter allows.
	depth  float64
	probed int // The number of partitions that were probed, each counted in full.
}

func (v *view) newScan(r request) *scan {
	s := &scan{view: v, k: r.k, radius: r.radius, margin: r.margin, filter: r.filter.matcher(v.t.Meter), seen: map[uint64]float64{}}
	if v.options.Dimensions <= fewDimensions {
		s.margin = max(s.margin, wideMargin)
	}
	return s
}

// bound has the coefficients of a lower bound for the distances in one partition. With a code's norm n and its estimated inner product
// p with view.quantized, the bound is constant + linear*n + square*n² + product*p.
type bound struct{ constant, linear, square, product float64 }

func (b bound) at(n, p float64) float64 {
	if n > normMax {
		return math.Inf(-1)
	}
	return b.constant + (b.linear+b.square*n)*n + b.product*p
}

// boundFor also sets view.quantized.
func (s *scan) boundFor(c centroid) bound {
	q, point := &s.quantized, s.target.point
	rounding := roundingError * float64(norm(point))
	if s.options.Metric == schema.InnerProduct {
		// 1 - q·x = 1 - q·center - q·residual
		clear(s.scratch)
		s.addCenter(s.scratch, c, 1)
		q.Set(point)
		center := float64(norm(s.scratch))
		slack := roundingError + rounding*center
		if max(q.Norm, center) > normMax {
			slack = math.Inf(1)
		}
		return bound{1 - float64(kernel.Dot(point, s.scratch)) - slack, -s.margin * q.Error, 0, -1}
	}
	// |q - x|² = |q - center|² + |residual|² - 2 (q - center)·residual
	q.Set(s.residual(point, c))
	b := bound{q.Norm*q.Norm*(1-roundingError) - 2*rounding*q.Norm - squareMin, -2 * (s.margin*q.Error + rounding), 1 - roundingError, -2}
	if s.options.Metric == schema.Cosine { // For unit vectors, 1 - q·x = |q - x|² / 2.
		return bound{b.constant/2 - roundingError, b.linear / 2, b.square / 2, b.product / 2}
	}
	return b
}

// probe adds the candidates of a partition.
func (s *scan) probe(partition int) {
	t := s.tail(partition)
	s.added = append(s.added[:0], t.added...)
	c, entries := s.codes(t)
	b := s.boundFor(c)
	s.probed++
	first := len(s.candidates)
	allowed := s.estimate(entries, b) + s.estimate(s.added, b)
	s.depth += float64(allowed*s.entryBytes()) / float64(max(len(entries)+len(s.added), 1))
	for i := first; i < len(s.candidates); i++ {
		s.candidates[i].depth = s.depth
	}
	if len(s.candidates) >= max(candidatesMax, s.k) {
		s.rerank()
	}
}

func (s *scan) estimate(entries []byte, b bound) (allowed int) {
	size := s.entryBytes()
	s.candidates = search.Grow(s.t.Meter, s.candidates, len(entries)/size)
	for ; len(entries) > 0; entries = entries[size:] {
		doc := binary.BigEndian.Uint64(entries)
		if !s.filter.allows(doc) {
			continue
		}
		allowed++
		code := rabitq.Code(entries[idBytes:size])
		if lower := b.at(code.Norm(), s.quantized.Dot(code)); lower <= s.radius {
			s.candidates = append(s.candidates, item{key: lower, number: doc})
		}
	}
	s.t.Meter.Spend(allowed / 16)
	return allowed
}

// rerank reads the candidates in the order of their bounds, until the others can't be within the radius.
func (s *scan) rerank() {
	for s.candidates.build(); len(s.candidates) > 0 && s.candidates[0].key <= s.radius; {
		next := s.candidates.pop()
		s.read(next.number, next.depth)
	}
	s.candidates = s.candidates[:0]
}

// read is like measure, for a document that may be proposed several times.
func (s *scan) read(doc uint64, depth float64) {
	if _, ok := s.seen[doc]; ok {
		return
	}
	s.t.Meter.ChargeWorking(seenBytes)
	s.seen[doc] = depth
	s.measure(doc)
}

// measure considers a document with its exact distance, if it has a vector.
func (s *scan) measure(doc uint64) {
	if distance, vectors := s.documentDistance(doc); vectors > 0 {
		s.consider(Hit{doc, distance})
	}
}

func (s *scan) consider(h Hit) {
	switch it := (item{key: h.Distance, number: h.Doc}).reversed(); {
	case h.Distance > s.radius:
	case len(s.best) < s.k:
		if s.best = append(search.Grow(s.t.Meter, s.best, 1), it); len(s.best) == s.k {
			s.best.build()
		}
	case s.best[0].less(it):
		s.best[0] = it
		s.best.siftDown(0)
	}
	if len(s.best) == s.k {
		s.radius = s.best[0].reversed().key
	}
}

// hits ends the scan.
func (s *scan) hits() []Hit {
	hits := search.Grow[Hit](s.t.Meter, nil, len(s.best))[:len(s.best)]
	for s.best.build(); len(s.best) > 0; {
		s.t.Meter.Spend(1)
		worst := s.best.pop().reversed()
		hits[len(s.best)] = Hit{worst.number, worst.key}
	}
	return hits
}
