package vector

import (
	"math"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// Choosing the number of probes.
//
// The simple way is to try stored vectors as queries. But a stored vector has its duplicates and the other chunks of its document
// in its own partition, whereas a question is about equally far from many partitions. Only real queries show what they need.
//
// So some queries are audited: after the ordinary search, they search again far more thoroughly, and return that result. The
// difference between the two is the measured recall. The positions of the true neighbors in the order of probes give the number
// of probes for later queries.
//
// Each node tunes for its own queries, in memory, and forgets that when the field is idle. The first queries are all audited, so
// they don't depend on any tuning. The interval then doubles after each audit, and starts again while the recall is bad. If the data
// or the queries become harder, more hits come from the last partitions that are probed, and that causes an audit at once.

const (
	recallTarget = 0.98
	badRecall    = 0.93 // As the mean of the last badAudits audits.
	badAudits    = 8
	probesMin    = 16

	firstAudits   = 32  // These follow each other without an interval.
	tuningAudits  = 128 // The most recent audits that determine the probes,
	recallAudits  = 64  // and that determine the reported recall.
	auditHitsMax  = 10_000
	auditMargin   = 3
	auditFactor   = 8    // An audit probes this many times as much as its query,
	auditProbeMin = 1024 // and at least this many partitions.

	// The recent lateness is an average over about latenessQueries queries. It is suspicious if it exceeds that of the audits
	// by latenessFactor and latenessSlack.
	latenessQueries = 8
	latenessFactor  = 1.5
	latenessSlack   = 0.06

	// In the long run, audits take 1/auditShare of the time. The fixed work of a query counts as queryProbes probes.
	auditShare  = 40
	queryProbes = 32

	suspendedQueries = 100
	tunerBytes       = 16 << 10
)

// queryKind tells apart the queries that need different numbers of probes.
type queryKind string

const (
	nearestQuery  queryKind = "nearest"
	filteredQuery queryKind = "filtered"
	rangeQuery    queryKind = "range"
)

// audit is the result of checking one query.
type audit struct {
	wasTuned bool // An earlier audit had chosen its probes. Otherwise its recall says nothing about other queries.
	recall   float64
	lateness float64   // See scan.lateness.
	cost     int       // Of the ordinary search.
	needs    []float64 // For some of its true neighbors, the share of the partitions that must be probed to find each.
}

// tuner chooses the probes for one kind of queries on one field. It is safe for concurrent use.
type tuner struct {
	mu        sync.Mutex
	audits    []audit // The newest is last.
	share     float64 // Of the partitions that a query probes.
	interval  int     // The queries between two audits.
	skipped   int     // The queries since the last audit.
	suspended int     // The queries until audits may resume.

	usualLateness  float64 // The mean of the audits.
	recentLateness float64
}

func (v *view) tuner(kind queryKind) *tuner {
	return table.Cached(v.t.Sub(byte(tunerList)), string(kind), func() (*tuner, int) { return new(tuner), tunerBytes })
}

// probes returns the number of partitions that a query for ten neighbors scans.
func (v *view) probes(t *tuner) (probes float64, isTuned bool) {
	if v.vectors < v.probeAllBelow {
		return float64(v.partitions), true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return min(max(t.share*float64(v.partitions), probesMin), float64(v.partitions)), len(t.audits) > 0
}

// suspend stops the audits for a while, so that a query whose audit has failed succeeds when it is sent again. If nothing is known
// about the queries yet, they probe the share of the partitions that the audit had planned.
func (t *tuner) suspend(auditedShare float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.suspended = suspendedQueries
	if t.share == 0 {
		t.share = auditedShare
	}
}

// takeAudit counts a query, and reports whether it must be audited.
func (t *tuner) takeAudit(lateness float64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.suspended > 0 {
		t.suspended--
		return false
	}
	t.recentLateness += (lateness - t.recentLateness) / latenessQueries
	if t.skipped < t.interval && t.recentLateness <= latenessFactor*t.usualLateness+latenessSlack {
		t.skipped++
		return false
	}
	t.skipped = 0
	return true
}

func (t *tuner) add(a audit, intervalMax int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.audits) == tuningAudits {
		t.audits = slices.Delete(t.audits, 0, 1)
	}
	t.audits = append(t.audits, a)
	t.interval = min(2*t.interval+1, intervalMax)
	if recall, _ := t.meanRecall(badAudits); len(t.audits) < firstAudits || recall < badRecall {
		t.interval = 0
	}
	var needs []float64
	t.usualLateness = 0
	for _, a := range t.audits {
		t.usualLateness += a.lateness / float64(len(t.audits))
		needs = append(needs, a.needs...)
	}
	if a.recall >= badRecall {
		t.recentLateness = t.usualLateness
	}
	if len(needs) > 0 {
		slices.Sort(needs)
		t.share = needs[int(recallTarget*float64(len(needs)))]
	}
}

// recall returns the mean recall of the recent audits, and their number.
func (t *tuner) recall() (mean float64, audits int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.meanRecall(recallAudits)
}

// meanRecall returns the mean and the number of the tuned audits among the last n. The caller holds t.mu.
func (t *tuner) meanRecall(n int) (mean float64, audits int) {
	sum := 0.0
	for _, a := range t.audits[max(0, len(t.audits)-n):] {
		if a.wasTuned {
			sum += a.recall
			audits++
		}
	}
	return sum / float64(audits), audits
}

// cost estimates the time that the scan has taken, in probes. Reading a vector takes about as long as one.
func (s *scan) cost() int { return queryProbes + s.probed + len(s.seen) }

// lateness returns the share of the hits that the scan has found only after half of its planned probes.
func (s *scan) lateness(hits []Hit, probes float64) float64 {
	late := 0
	for _, h := range hits {
		if s.seen[h.Doc] > probes/2 {
			late++
		}
	}
	return float64(late) / float64(max(len(hits), 1))
}

// audit searches again, completes a with what the ordinary search with the given probes has missed, and returns the better hits.
func (v *view) audit(t *tuner, a audit, r request, probes float64, found []Hit) (best []Hit) {
	defer v.t.Meter.StopClock()()
	thorough := min(max(auditFactor*probes, auditProbeMin), float64(v.partitions))
	finished := false
	defer func() {
		if !finished { // It has exceeded the command's memory or time.
			t.suspend(thorough / float64(v.partitions))
		}
	}()
	r.margin = max(r.margin, auditMargin)
	s := v.approximate(r, thorough)
	best = s.hits()
	a.recall = recallOf(found, best)
	if a.recall == 1 { // Among equally distant neighbors, the nearer partitions' are enough.
		best = found
	}
	a.needs = s.needs(r, best)
	t.add(a, auditShare*s.cost()/a.cost)
	finished = true
	return best
}

// recallOf returns the share of the best hits for which found has an equally near one.
func recallOf(found, best []Hit) float64 {
	if len(best) == 0 {
		return 1
	}
	matched := 0
	for _, h := range best {
		if matched < len(found) && found[matched].Distance <= h.Distance {
			matched++
		}
	}
	return float64(matched) / float64(len(best))
}

// needs returns audit.needs for hits that the scan has passed.
func (s *scan) needs(r request, hits []Hit) (needs []float64) {
	var depths []float64
	for _, h := range hits {
		depths = append(depths, s.seen[h.Doc])
	}
	slices.Sort(depths)
	if r.kind == rangeQuery { // It must get past the longest run of partitions without a hit.
		previous, longest := 0.0, 0.0
		for i, depth := range depths {
			longest = max(longest, depth-previous)
			previous = depth
			depths[i] = longest
		}
	}
	step := int(math.Ceil(float64(len(depths)) / baseNeighbors))
	for i := len(depths) - 1; i >= 0; i -= step {
		needs = append(needs, depths[i]/r.breadth()/float64(s.partitions))
	}
	return needs
}
