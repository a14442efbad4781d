package vector

import (
	"math"
	"math/rand/v2"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

const (
	surveySamples   = 128
	surveyNeighbors = 10
	recallTarget    = 0.98
	probesMin       = 16

	// These bound a step: the samples that it draws or ranks, the elements of codes that it compares with each sample, and the vectors
	// that it reads for a sample.
	stepSamples          = 4
	stepElements         = 16 * 256 * 768
	drawReads, scanReads = 128, 8
)

// measurement is the result of a survey. It is zero before the first.
type measurement struct {
	probes, partitions int
	recallPermille     int
}

func (v *view) probesAll() bool { return v.options.Algorithm == schema.Flat || v.vectors < v.surveyMin }

// probes returns the number of partitions that a query for ten neighbors scans. Between surveys, it grows with the field.
func (v *view) probes() int {
	m := v.measured
	if v.probesAll() || m.partitions == 0 {
		return v.partitions
	}
	return min(max(m.probes, m.probes*v.partitions/m.partitions), v.partitions)
}

func (v *view) needsSurvey() bool { return !v.probesAll() && v.changes > v.vectors/4 }

// surveyOverdue reports whether the survey must go on although writers are waiting. A long load would otherwise prevent it.
func (v *view) surveyOverdue() bool { return v.changes > v.vectors*2/3 }

// survey measures how many probes a field needs. It takes stored vectors as queries, finds their true neighbors, and looks how far
// down the order of probes these are. It has three phases of many steps each: it draws samples, scans all partitions once for all
// samples, and ranks the neighbors.
type survey struct {
	changes int // state.changes at the start.
	drawn   int // The attempts to draw a sample.
	scanned int // The next partition to scan.
	ranks   []int
	samples []sample // Those that aren't ranked yet.
}

// sample is a document, whose first vector is the query, and its nearest other documents so far.
type sample struct {
	doc       uint64
	neighbors []Hit
}

func (v *view) advanceSurvey() {
	s := survey{changes: v.changes}
	if row, ok := v.t.Get(rowName(surveyRow, 0)); ok {
		s = decodeSurvey(row)
	}
	switch {
	case s.drawn < surveySamples:
		s.draw(v)
	case s.scanned < v.partitions && len(s.ranks) == 0:
		s.scan(v)
	case len(s.samples) > 0:
		s.rank(v)
	default:
		v.changes, v.measured = max(v.changes-s.changes, 0), s.result(v.partitions)
		v.t.Set(rowName(surveyRow, 0), nil)
		return
	}
	v.t.Set(rowName(surveyRow, 0), s.encode())
}

// resume continues the search for a sample's neighbors. It returns nil if the sample's vector was removed.
func (v *view) resume(s sample, reads int) *scan {
	blob, _ := v.vector(newID(s.doc, 0))
	if blob == nil {
		return nil
	}
	v.setTarget(blob)
	scan := v.newScan(surveyNeighbors, nearestMargin, Filter{})
	scan.readsLeft, scan.seen[s.doc] = reads, struct{}{}
	for _, h := range s.neighbors {
		scan.consider(h)
	}
	return scan
}

// draw adds samples with their neighbors in the nearest partitions, so that the next phase has few vectors to read.
func (s *survey) draw(v *view) {
	random := rand.New(rand.NewPCG(uint64(v.changes)<<32|uint64(v.vectors), uint64(s.drawn)))
	for range stepSamples {
		s.drawn++
		_, entries := v.load(random.IntN(max(v.partitions, 1)))
		if len(entries) == 0 {
			continue
		}
		doc := vectorID(entries[random.IntN(len(entries)/v.entryBytes())*v.entryBytes():]).doc()
		scan, left := v.resume(sample{doc: doc}, drawReads), probesMin
		if scan == nil {
			continue
		}
		for partition := range v.probeOrder {
			scan.probe(partition)
			if left--; left == 0 {
				break
			}
		}
		scan.rerank()
		s.samples = append(s.samples, sample{doc, scan.hits()})
	}
}

func (s *survey) scan(v *view) {
	first := s.scanned
	s.scanned = min(first+stepElements/(v.partitionMax*max(v.width, 512)), v.partitions)
	for i, sample := range s.samples {
		if scan := v.resume(sample, scanReads); scan != nil {
			for partition := first; partition < s.scanned; partition++ {
				scan.probe(partition)
			}
			scan.rerank()
			// A tie is no better, and among duplicates it would stand for a neighbor that no query needs.
			if hits := scan.hits(); !slices.EqualFunc(hits, sample.neighbors, func(a, b Hit) bool { return a.Distance == b.Distance }) {
				s.samples[i].neighbors = hits
			}
		}
	}
}

// rank replaces some samples by the number of probes that reach each of their neighbors.
func (s *survey) rank(v *view) {
	n := min(stepSamples, len(s.samples))
	for _, sample := range s.samples[:n] {
		if v.resume(sample, 0) == nil {
			continue
		}
		order := slices.Collect(v.probeOrder)
		for _, h := range sample.neighbors {
			if partition, ok := v.locate(h); ok {
				s.ranks = append(s.ranks, slices.Index(order, partition)+1)
			}
		}
	}
	s.samples = s.samples[n:]
}

// locate returns the partition of the vector that gave a hit its distance. It fails if that vector or the target has changed since.
func (v *view) locate(h Hit) (partition int, ok bool) {
	for position := range drawReads {
		id := newID(h.Doc, position)
		blob, _ := v.vector(id)
		if blob == nil {
			break
		}
		if v.distance(blob) == h.Distance {
			return v.location(id)
		}
	}
	return 0, false
}

func (s *survey) result(partitions int) measurement {
	if len(s.ranks) < surveySamples { // Too few neighbors are left to tell.
		return measurement{}
	}
	slices.Sort(s.ranks)
	probes := max(s.ranks[int(recallTarget*float64(len(s.ranks)))], probesMin)
	found, _ := slices.BinarySearch(s.ranks, probes+1)
	return measurement{probes, partitions, 1000 * found / len(s.ranks)}
}

func (s *survey) encode() []byte {
	b := appendCounts(appendCounts(nil, s.changes, s.drawn, s.scanned, len(s.ranks)), s.ranks...)
	for _, sample := range s.samples {
		b = appendCounts(appendNumber(b, sample.doc), len(sample.neighbors))
		for _, h := range sample.neighbors {
			b = appendNumber(appendNumber(b, h.Doc), math.Float64bits(h.Distance))
		}
	}
	return b
}

func decodeSurvey(r decoder) survey {
	s := survey{changes: r.count(), drawn: r.count(), scanned: r.count()}
	for range r.count() {
		s.ranks = append(s.ranks, r.count())
	}
	for len(r) > 0 {
		sample := sample{doc: r.number()}
		for range r.count() {
			sample.neighbors = append(sample.neighbors, Hit{r.number(), math.Float64frombits(r.number())})
		}
		s.samples = append(s.samples, sample)
	}
	return s
}
