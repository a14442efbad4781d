package vector

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/internal/search/table/tabletest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// model is a field in a store, and the same vectors in a map.
type model struct {
	tabletest.Rows
	Field
	random   *rand.Rand
	docs     map[uint64][][]byte
	receipts map[uint64][]byte
}

func newModel(tb testing.TB, algorithm schema.Algorithm, element schema.Element, dimensions int, metric schema.Metric) *model {
	return &model{
		Rows: tabletest.New(tb), Field: NewField(schema.VectorOptions{Algorithm: algorithm, Element: element, Dimensions: dimensions, Metric: metric}, 7),
		random: rand.New(rand.NewPCG(1, 2)), docs: map[uint64][][]byte{}, receipts: map[uint64][]byte{},
	}
}

func (m *model) blob(element func(i int) float64) (blob []byte) {
	for i := range m.options.Dimensions {
		blob = m.AppendElement(blob, element(i))
	}
	return blob
}

func (m *model) normal(mean, deviation float64) []byte {
	return m.blob(func(int) float64 { return mean + deviation*m.random.NormFloat64() })
}

// set replaces a document's vectors.
func (m *model) set(t table.Table, doc uint64, blobs ...[]byte) {
	if m.docs[doc] != nil {
		m.Remove(t, doc, m.receipts[doc])
		delete(m.docs, doc)
	}
	if len(blobs) > 0 {
		m.docs[doc], m.receipts[doc] = blobs, m.Add(t, doc, blobs)
	}
}

// fill sets the documents below n, and finishes the background work.
func (m *model) fill(n uint64, blob func() []byte) {
	m.Write(func(t table.Table) {
		for doc := range n {
			m.set(t, doc, blob())
		}
	})
	m.settle()
}

func (m *model) step() (more, behind bool) {
	m.Step(func(t table.Table) { more, behind = m.Maintain(t) })
	return more, behind
}

func (m *model) settle() {
	for more := true; more; {
		more, _ = m.step()
	}
	if info := m.info(); info.Backlog != 0 {
		m.TB.Fatalf("Maintain has stopped at %+v", info)
	}
	m.verify()
}

func (m *model) info() (info Info) {
	m.Query(func(t table.Table) { info = m.Info(t) })
	return info
}

func (m *model) verify() {
	m.TB.Helper()
	m.CheckBytes()
	m.Query(func(t table.Table) {
		stored := map[uint64][][]byte{}
		if err := m.Verify(t, func(doc uint64, blobs [][]byte) { stored[doc] = blobs }); err != nil || !reflect.DeepEqual(stored, m.docs) {
			m.TB.Fatalf("%d documents are stored, and the model has %d: %v", len(stored), len(m.docs), err)
		}
	})
}

// exact returns all documents of the model that pass the filter, nearest first. TestDistances checks the distance itself.
func (m *model) exact(t table.Table, query []byte, filter Filter) (hits []Hit) {
	v := m.openQuery(t, query)
	for doc, blobs := range m.docs {
		if filter.Restricted && !slices.Contains(filter.Only, doc) || slices.Contains(filter.Except, doc) {
			continue
		}
		h := Hit{doc, math.Inf(1)}
		for _, blob := range blobs {
			h.Distance = min(h.Distance, v.distance(blob))
		}
		hits = append(hits, h)
	}
	slices.SortFunc(hits, func(a, b Hit) int { return cmp.Or(cmp.Compare(a.Distance, b.Distance), cmp.Compare(a.Doc, b.Doc)) })
	return hits
}

// check compares both kinds of queries with the model. If some partitions aren't probed, it accepts any hits that are correct in themselves.
func (m *model) check(t table.Table, query []byte, k int, filter Filter) {
	m.TB.Helper()
	all, info := m.exact(t, query, filter), m.Info(t)
	compare := func(got, want []Hit) {
		m.TB.Helper()
		if m.options.Algorithm == schema.HNSW && info.Vectors >= m.probeAllBelow && info.Partitions > probesMin {
			want = slices.DeleteFunc(slices.Clone(all), func(h Hit) bool { return !slices.Contains(got, h) })
		}
		if !slices.Equal(got, want) {
			m.TB.Fatalf("k = %d in %+v:\n got %v\nwant %v", k, info, got[:min(len(got), 20)], want[:min(len(want), 20)])
		}
	}
	n, got := min(k, len(all)), m.Nearest(t, query, k, filter)
	if compare(got, all[:n]); len(got) != n {
		m.TB.Fatalf("%d hits, want %d", len(got), n)
	}
	if n > 0 {
		radius := all[n-1].Distance
		compare(m.Within(t, query, radius, filter), slices.DeleteFunc(slices.Clone(all), func(h Hit) bool { return h.Distance > radius }))
	}
}

const modelDocs = 600

// randomBlob returns zero vectors and duplicates among the others.
func (m *model) randomBlob() []byte {
	if m.random.IntN(8) == 0 {
		return m.normal(float64(m.random.IntN(2)), 0)
	}
	return m.normal(10, 30)
}

func (m *model) randomDocs(oneIn int) (docs []uint64) {
	for doc := range uint64(modelDocs) {
		if m.random.IntN(oneIn) == 0 {
			docs = append(docs, doc)
		}
	}
	return docs
}

func (m *model) randomQuery(t table.Table) {
	filter := Filter{
		Restricted: m.random.IntN(2) == 0, Only: m.randomDocs(1 << m.random.IntN(10)),
		Except: m.randomDocs(2 << m.random.IntN(12)), Documents: modelDocs,
	}
	m.check(t, m.randomBlob(), m.random.IntN(1<<m.random.IntN(10)), filter)
}

// randomWrites changes even or odd documents, so that two writers can overlap as if they held different locks.
func (m *model) randomWrites(t table.Table, parity uint64, deleting bool) {
	for range m.random.IntN(8) {
		doc := m.random.Uint64N(modelDocs)&^1 | parity
		for range 1 + m.random.IntN(5)/4 {
			var blobs [][]byte
			for !deleting && (blobs == nil || m.random.IntN(5) == 0) {
				blobs = append(blobs, m.randomBlob())
			}
			m.set(t, doc, blobs...)
		}
	}
}

func (m *model) randomOperation(deleting bool) {
	write := func() { m.Write(func(t table.Table) { m.randomWrites(t, 0, deleting) }) }
	switch m.random.IntN(7) {
	case 0: // A writer commits after the step's snapshot.
		m.Step(func(t table.Table) { write(); m.Maintain(t) })
	case 1: // A writer commits after a later one, whose journal rows are gone by then.
		m.Write(func(t table.Table) { m.randomWrites(t, 1, deleting); write(); m.step(); m.step() })
	case 2: // A step fails to commit.
		_ = search.Catch(func() error {
			m.Step(func(t table.Table) { m.Maintain(t); search.Abort(errors.ErrUnsupported) })
			return nil
		})
	case 3: // A query follows writes in its own transaction.
		m.Step(func(t table.Table) { m.randomWrites(t, 1, deleting); m.randomQuery(t) })
	case 4: // A step commits after the query's snapshot.
		m.Query(func(t table.Table) { m.step(); m.randomQuery(t) })
	default:
		m.step()
	}
}

func TestModel(t *testing.T) {
	metrics, algorithms := []schema.Metric{schema.L2, schema.Cosine, schema.InnerProduct}, []schema.Algorithm{schema.Flat, schema.HNSW}
	phases := sizetest.Pick(t, 2, 7)
	elements := []schema.Element{schema.Float32, schema.Float64, schema.Float16, schema.BFloat16, schema.Int8, schema.Uint8}
	for _, element := range sizetest.Sample(t, 2, elements) {
		i := slices.Index(elements, element)
		t.Run(fmt.Sprint(element, "/", metrics[i%3], "/", algorithms[i%2]), func(t *testing.T) {
			m := newModel(t, algorithms[i%2], element, 1+3*i, metrics[i%3])
			m.random, m.partitionMax, m.probeAllBelow = rand.New(rand.NewPCG(seedtest.Seed(t), uint64(i))), 24, 300
			for phase := range phases {
				for n := range 500 {
					if m.randomOperation(phase%2 == 1); n%100 == 0 {
						m.verify()
					}
				}
			}
			m.settle()
			m.Write(func(t table.Table) {
				for _, doc := range slices.Sorted(maps.Keys(m.docs)) {
					m.set(t, doc)
				}
			})
			m.settle()
			m.Query(func(rows table.Table) {
				for name := range rows.Scan(rowName(stateRow, 1), nil) {
					t.Errorf("an empty field has the row %q", name)
				}
			})
		})
	}
}
