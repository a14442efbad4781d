package vector

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

const duplicatedVectors = 2400

// newDuplicates returns a field in which each vector has 15 near duplicates, which are its neighbors and share its partition.
func newDuplicates(t *testing.T) *model {
	m := newModel(t, schema.HNSW, schema.Float32, 64, schema.L2)
	m.partitionMax = 32
	m.probeAllBelow = 1000
	var original [64]float64
	count := 0
	m.fill(duplicatedVectors, func() []byte {
		defer func() { count++ }()
		return m.blob(func(i int) float64 {
			if count%16 == 0 {
				original[i] = m.random.NormFloat64()
			}
			return original[i] + 0.6*m.random.NormFloat64()
		})
	})
	return m
}

func (m *model) storedVector() []byte { return m.docs[m.random.Uint64N(duplicatedVectors)][0] }

func (m *model) newVector() []byte { return m.normal(0, 1) }

// recall returns the share of the ten nearest neighbors that queries find.
func (m *model) recall(queries int, next func() []byte, find func(rows table.Table, query []byte, radius float64) []Hit) float64 {
	found := 0
	m.Query(func(rows table.Table) {
		for range queries {
			query := next()
			want := m.exact(rows, query, Filter{})[:10]
			for _, h := range find(rows, query, want[9].Distance) {
				if slices.Contains(want, h) {
					found++
				}
			}
		}
	})
	return float64(found) / float64(10*queries)
}

func nearestIn(f Field) func(table.Table, []byte, float64) []Hit {
	return func(rows table.Table, query []byte, _ float64) []Hit { return f.Nearest(rows, query, 10, Filter{}) }
}

func withinIn(f Field) func(table.Table, []byte, float64) []Hit {
	return func(rows table.Table, query []byte, radius float64) []Hit {
		return f.Within(rows, query, radius, Filter{})
	}
}

func TestProbesFollowTheQueries(t *testing.T) {
	m := newDuplicates(t)
	if info := m.info(); !math.IsNaN(info.Recall) {
		t.Errorf("before any query, the recall is %v", info.Recall)
	}
	m.recall(100, m.storedVector, nearestIn(m.Field))
	easy := m.info()
	recall, hard := m.recall(200, m.newVector, nearestIn(m.Field)), m.info()
	if recall < 0.93 || math.Abs(recall-hard.Recall) > 0.05 || hard.Probes <= easy.Probes {
		t.Errorf("new vectors have a recall of %.3f with %+v, after stored ones with %+v", recall, hard, easy)
	}
}

func TestEffortRaisesRecall(t *testing.T) {
	m := newDuplicates(t)
	m.Query(func(rows table.Table) { // Keep the fewest probes.
		for _, kind := range []queryKind{nearestQuery, rangeQuery} {
			tuner := m.open(rows).tuner(kind)
			tuner.interval = math.MaxInt
			tuner.usualLateness = math.Inf(1)
		}
	})
	var nearest, within []float64
	for _, f := range []Field{m.Field, m.Tuned(60, 0.06), m.Tuned(duplicatedVectors, exactEpsilon)} {
		nearest = append(nearest, m.recall(60, m.newVector, nearestIn(f)))
		within = append(within, m.recall(60, m.newVector, withinIn(f)))
	}
	for name, recalls := range map[string][]float64{"EF_RUNTIME": nearest, "EPSILON": within} {
		if recalls[0] >= recalls[1] || recalls[2] != 1 {
			t.Errorf("%s gives the recalls %.3f", name, recalls)
		}
	}
}

func TestFlatIsExact(t *testing.T) {
	for _, legacy := range []bool{false, true} {
		m := newModel(t, schema.Flat, schema.Float32, 64, schema.Cosine)
		if legacy {
			m.Field = m.WithCodes()
		}
		m.fill(1000, m.newVector)
		if partitions := m.info().Partitions; legacy != (partitions > 0) {
			t.Errorf("legacy = %t: %d partitions", legacy, partitions)
		}
		half := Filter{Restricted: true, Only: m.randomDocs(2), Documents: 1000}
		m.Query(func(rows table.Table) {
			for range 100 {
				m.check(rows, m.newVector(), 10, Filter{})
				m.check(rows, m.newVector(), 10, half)
			}
		})
	}
}

// failingClock aborts the work that stops it, which is an audit.
type failingClock struct{ meter *search.Meter }

func (c failingClock) StopClock() (restart func()) {
	c.meter.Check = func() error { return errors.New("the audit is too large") }
	return func() { c.meter.Check = nil }
}

func TestRecallAfterAFailedFirstAudit(t *testing.T) {
	m := newDuplicates(t)
	m.Query(func(rows table.Table) {
		defer func() {
			if recover() == nil {
				t.Error("the first audit has not failed")
			}
		}()
		rows.Meter.Clock = failingClock{rows.Meter}
		m.Nearest(rows, m.newVector(), 10, Filter{})
	})
	if recall := m.recall(suspendedQueries/2, m.newVector, nearestIn(m.Field)); recall < 0.9 {
		t.Errorf("while audits are suspended, the recall is %.2f", recall)
	}
}
