package vector

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
)

var update = flag.Bool("update", false, "record testdata/rows.txt again, which a released format doesn't allow")

const recordedRows = "testdata/rows.txt"

// recordedModel returns a field that has rows of every kind, as amd64 wrote them in format version 4.
func recordedModel(tb testing.TB) (m *model, names, values [][]byte) {
	m = newModel(tb, schema.HNSW, schema.Int8, 3, schema.L2)
	m.partitionMax, m.probeAllBelow = 24, 20
	write := func(doc uint64, vectors int) {
		var blobs [][]byte
		for i := range byte(vectors) {
			blobs = append(blobs, []byte{byte(doc * 37), byte(doc * doc), i})
		}
		m.Write(func(t table.Table) { m.set(t, doc, blobs...) })
	}
	for doc := range uint64(30) {
		write(doc, 1)
	}
	m.step()
	m.step()
	m.step()
	write(3, 0)
	write(30, 1)
	m.step()
	write(4, 2)

	var current []byte
	m.Step(func(t table.Table) {
		for name, value := range t.Scan(nil, nil) {
			current = fmt.Appendf(current, "%x %x\n", name, value)
			t.Delete(name, len(value))
		}
	})
	if *update {
		os.WriteFile(recordedRows, current, 0o644)
	}
	text, err := os.ReadFile(recordedRows)
	if err != nil {
		tb.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var name, value []byte
		fmt.Sscanf(line, "%x %x", &name, &value)
		m.Write(func(t table.Table) { t.Insert(name, value) })
		names, values = append(names, name), append(values, value)
	}
	return m, names, values
}

func TestRecordedRows(t *testing.T) {
	m, _, _ := recordedModel(t)
	m.verify()
	for range 20 {
		m.Query(func(rows table.Table) { m.check(rows, m.randomBlob(), 3, Filter{}) })
	}
	m.settle()
}

// withRow calls f while a row has another value or none. It returns the error of f, or the damage that f has reported.
func (m *model) withRow(name, value []byte, f func(table.Table) error) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case store.Damage:
			err = r.Err
		default:
			panic(r)
		}
	}()
	return search.Catch(func() error {
		m.Step(func(t table.Table) { t.Set(name, value); search.Abort(f(t)) })
		return nil
	})
}

func TestVerifyFindsDamage(t *testing.T) {
	m, names, values := recordedModel(t)
	verify := func(rows table.Table) error { return m.Verify(rows, func(uint64, [][]byte) {}) }
	for i, name := range names {
		// Nothing depends on a survey, or on one of several pending changes.
		if kind := rowKind(name[0]); kind != surveyRow && kind != journalRow && m.withRow(name, nil, verify) == nil {
			t.Errorf("the row %x isn't missed", name)
		}
		if err := m.withRow(name, values[i], verify); err != nil {
			t.Fatal(err)
		}
	}
	if m.withRow(newID(7, 0).name(vectorRow), []byte{1, 2, 3}, verify) == nil {
		t.Error("a stale code isn't noticed")
	}
}

func FuzzRows(f *testing.F) {
	m, names, values := recordedModel(f)
	for i, name := range names {
		if i == 0 || name[0] != names[i-1][0] {
			f.Add(uint8(i), values[i])
		}
	}
	f.Fuzz(func(t *testing.T, row uint8, value []byte) {
		err := m.withRow(names[int(row)%len(names)], value, func(rows table.Table) error {
			m.Nearest(rows, []byte{1, 2, 3}, 5, Filter{})
			m.Within(rows, []byte{1, 2, 3}, 1000, Filter{})
			m.Maintain(rows)
			m.Info(rows)
			m.Verify(rows, func(uint64, [][]byte) {})
			return nil
		})
		if err != nil && !errors.Is(err, store.ErrDamage) {
			t.Fatal(err)
		}
	})
}
