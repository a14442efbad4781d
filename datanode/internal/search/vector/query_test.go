package vector

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestElements(t *testing.T) {
	for _, c := range []struct {
		element schema.Element
		in      float64
		bytes   string
		out     float64 // NaN if Check refuses it.
	}{
		{schema.Float32, -1.5, "0000c0bf", -1.5},
		{schema.Float32, 1e39, "0000807f", math.NaN()},
		{schema.Float64, 2, "0000000000000040", 2},
		{schema.Float64, math.NaN(), "010000000000f87f", math.NaN()},
		{schema.Float16, -2, "00c0", -2},
		{schema.Float16, 65519, "ff7b", 65504},
		{schema.Float16, 65520, "007c", math.NaN()},
		{schema.Float16, 0x1p-24, "0100", 0x1p-24},
		{schema.Float16, 2049, "0068", 2048},
		{schema.Float16, 2051, "0268", 2052},
		{schema.BFloat16, 257, "8043", 256},
		{schema.BFloat16, -259, "82c3", -260},
		{schema.Int8, -3.7, "fd", -3},
		{schema.Int8, 200, "7f", 127},
		{schema.Uint8, 200, "c8", 200},
		{schema.Uint8, -1, "00", 0},
	} {
		f := NewField(schema.VectorOptions{Element: c.element, Dimensions: 1}, 0)
		blob := f.AppendElement(nil, c.in)
		out, err := f.element.value(blob), f.Check(blob)
		if fmt.Sprintf("%x", blob) != c.bytes || (err != nil) != math.IsNaN(c.out) || err == nil && out != c.out {
			t.Errorf("%+v: got %x, %v, %v", c, blob, out, err)
		}
		if f.Check(append(blob, 0)) == nil {
			t.Errorf("%s: a long vector is accepted", c.element)
		}
	}
}

func TestDistances(t *testing.T) {
	type pair [2]float64
	for _, c := range []struct {
		element schema.Element
		metric  schema.Metric
		a, b    pair
		want    float64
	}{
		{schema.Int8, schema.L2, pair{-1, 2}, pair{2, 6}, 25},
		{schema.Float64, schema.L2, pair{1e12, 2}, pair{1e12 + 3, 6}, 25},
		{schema.Float32, schema.L2, pair{1e30, 0}, pair{}, math.Inf(1)},
		{schema.Float16, schema.InnerProduct, pair{1, 2}, pair{3, 4}, -10},
		{schema.Float64, schema.InnerProduct, pair{1, 2}, pair{3, 4}, -10},
		{schema.Float32, schema.InnerProduct, pair{1e30, 1e30}, pair{1e30, -1e30}, 1},
		{schema.Float32, schema.Cosine, pair{3, 4}, pair{2, 0}, float64(1 - float32(0.6))},
		{schema.Float32, schema.Cosine, pair{0.1, 0.7}, pair{0.1, 0.7}, 0},
		{schema.Float32, schema.Cosine, pair{1e30, 0}, pair{-1e-30, 0}, 2},
		{schema.Float64, schema.Cosine, pair{0x3p900, 0x4p900}, pair{0x1p-900, 0}, 0.4},
		{schema.Float32, schema.Cosine, pair{}, pair{1, 2}, 1},
	} {
		m := newModel(t, schema.Flat, c.element, 2, c.metric)
		m.fill(1, func() []byte { return m.blob(func(i int) float64 { return c.a[i] }) })
		m.Query(func(rows table.Table) {
			if got := m.Nearest(rows, m.blob(func(i int) float64 { return c.b[i] }), 1, Filter{}); !slices.Equal(got, []Hit{{0, c.want}}) {
				t.Errorf("%+v: got %v", c, got)
			}
		})
	}
}

// The codes say little about these vectors, which must cost reads and not results.
func TestAwkwardVectors(t *testing.T) {
	for name, blob := range map[string]func(*model) []byte{
		"zero":         func(m *model) []byte { return m.normal(0, 0) },
		"equal":        func(m *model) []byte { return m.normal(3, 0) },
		"offset":       func(m *model) []byte { return m.normal(1e4, 1) },
		"large offset": func(m *model) []byte { return m.normal(1e9, 1) },
		"tiny":         func(m *model) []byte { return m.normal(0, 1e-22) },
		"subnormal":    func(m *model) []byte { return m.normal(0, 1e-42) },
		"huge":         func(m *model) []byte { return m.normal(0, 1e30) },
		"all scales":   func(m *model) []byte { return m.normal(0, math.Pow10(m.random.IntN(60)-30)) },
	} {
		for _, metric := range []schema.Metric{schema.L2, schema.Cosine, schema.InnerProduct} {
			for _, element := range []schema.Element{schema.Float32, schema.Float64} {
				t.Run(fmt.Sprint(name, "/", metric, "/", element), func(t *testing.T) {
					m := newModel(t, schema.HNSW, element, 5, metric)
					m.partitionMax = 24
					m.fill(200, func() []byte { return blob(m) })
					for range 10 {
						m.Query(func(rows table.Table) { m.check(rows, blob(m), 5, Filter{}) })
					}
				})
			}
		}
	}
}

func TestLargestSizes(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, c := range []struct{ dimensions, vectors, k int }{{4, 11_000, 10_000}, {32768, 70, 70}} {
		m := newModel(t, schema.HNSW, schema.Int8, c.dimensions, schema.L2)
		m.fill(uint64(c.vectors), m.randomBlob)
		m.Query(func(rows table.Table) { m.check(rows, m.randomBlob(), c.k, Filter{}) })
	}
}

func TestProbesFollowTheData(t *testing.T) {
	sizetest.MediumOrLong(t)
	const vectors, queries = 3000, 60
	m := newModel(t, schema.HNSW, schema.Float32, 48, schema.L2)
	m.partitionMax, m.probeAllBelow = 32, 1000
	var tenth []uint64
	for doc := range uint64(vectors / 10) {
		tenth = append(tenth, 10*doc)
	}
	probes := func(blob func() []byte) int {
		m.fill(vectors, blob)
		for _, filter := range []Filter{{}, {Restricted: true, Only: tenth}} {
			nearest, within := 0, 0
			m.Query(func(rows table.Table) {
				for range queries {
					query := blob()
					radius := m.exact(rows, query, filter)[9].Distance
					nearest += len(slices.DeleteFunc(m.Nearest(rows, query, 10, filter), func(h Hit) bool { return h.Distance > radius }))
					within += len(m.Within(rows, query, radius, filter))
				}
			})
			if min(nearest, within) < 0.95*10*queries {
				t.Errorf("%+v: found %d and %d of %d neighbors", m.info(), nearest, within, 10*queries)
			}
		}
		return m.info().Probes
	}
	inClusters := probes(func() []byte {
		cluster := m.random.IntN(48)
		return m.blob(func(i int) float64 { return m.random.NormFloat64() + 30*float64(1-min(i^cluster, 1)) })
	})
	inNoise := probes(func() []byte { return m.normal(5, 1) })
	if inNoise < 2*inClusters {
		t.Errorf("%d probes for clusters, and %d for noise", inClusters, inNoise)
	}
}

func TestBacklog(t *testing.T) {
	m := newModel(t, schema.HNSW, schema.Float32, 4, schema.L2)
	m.Write(func(rows table.Table) {
		for doc := range uint64(backlogMax) {
			m.set(rows, doc, m.randomBlob())
		}
	})
	if got := m.info().Backlog; got != backlogMax {
		t.Errorf("the backlog is %d", got)
	}
	for _, want := range []bool{true, false} {
		if more, behind := m.step(); !more || behind != want {
			t.Errorf("more = %t and behind = %t, want behind = %t", more, behind, want)
		}
	}
	m.settle()
	m.Query(func(rows table.Table) {
		m.Maintain(rows) // A write would panic.
		if start := m.open(rows).journalStart; start < backlogMax {
			t.Errorf("queries scan the journal's tombstones from %d", start)
		}
	})
}

// Pebble answers an ascending seek by stepping over the next rows, unless the store prevents it.
func TestOneDiskReadForEachVector(t *testing.T) {
	m := newModel(t, schema.Flat, schema.Float32, 1024, schema.L2)
	var disk *storetest.SlowDisk
	m.Store, disk = storetest.OpenCold(t, func(s *store.Store) {
		m.Store = s
		m.Write(func(rows table.Table) { // A step's tombstones would start a compaction, whose reads would count too.
			for doc := range uint64(200) {
				m.set(rows, doc, m.normal(0, 1))
			}
		})
	})
	filter := Filter{Restricted: true}
	for doc := range uint64(40) {
		filter.Only = append(filter.Only, 5*doc)
	}
	before := disk.Reads.Load()
	m.Query(func(rows table.Table) { m.Nearest(rows, m.normal(0, 1), 1, filter) })
	if reads := disk.Reads.Load() - before; reads < 30 || reads > 50 {
		t.Errorf("%d reads for 40 vectors", reads)
	}
}

func TestQueriesAbort(t *testing.T) {
	m := newModel(t, schema.HNSW, schema.Float32, 4, schema.L2)
	m.fill(500, m.randomBlob)
	for want, query := range map[search.Error][]byte{
		"Error parsing vector similarity query: query vector blob size (1) does not match index's expected size (16).": {0},

		"Element 0 of the vector is not a finite FLOAT32": m.normal(math.NaN(), 0),
		"timeout": m.randomBlob(),
	} {
		m.Query(func(rows table.Table) {
			rows.Meter.Check = func() error { return search.Error("timeout") }
			if err := search.Catch(func() error { m.Nearest(rows, query, 500, Filter{}); return nil }); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}
