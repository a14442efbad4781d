package tables

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
)

type row struct{ id, owner string }

func newRows() *DB {
	return New(Schema{"rows": {
		{"id", func(r any) []string { return []string{r.(row).id} }},
		{"owner", func(r any) []string { return []string{r.(row).owner + r.(row).id} }},
	}})
}

func randomRow(random *rand.Rand) row {
	return row{fmt.Sprint(random.IntN(2000)), fmt.Sprint(random.IntN(10))}
}

func compareWithModel(t *testing.T, db *DB, model map[string]row, probe row) {
	t.Helper()
	rows := slices.SortedFunc(maps.Values(model), func(a, b row) int { return cmp.Compare(a.id, b.id) })
	check := func(name string, got []row, includes func(row) bool) {
		want := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !includes(r) })
		if !slices.Equal(got, want) {
			t.Errorf("%s of %v: got %v, want %v", name, probe, got, want)
		}
	}
	check("prefix", slices.Collect(WithPrefix[row](db, "rows", "id", probe.id)), func(r row) bool { return strings.HasPrefix(r.id, probe.id) })
	check("owner", slices.Collect(WithPrefix[row](db, "rows", "owner", probe.owner)), func(r row) bool { return r.owner == probe.owner })
	check("above", slices.Collect(Above[row](db, "rows", "id", probe.id)), func(r row) bool { return r.id > probe.id })
	below := slices.Collect(Below[row](db, "rows", "id", probe.id))
	slices.Reverse(below)
	check("below", below, func(r row) bool { return r.id < probe.id })
	check("last", []row{Last[row](db, "rows", "id")}, func(r row) bool { return r == rows[len(rows)-1] })
	if got := Get[row](db, "rows", "id", probe.id); got != model[probe.id] {
		t.Errorf("get %s: got %v, want %v", probe.id, got, model[probe.id])
	}
}

// A frozen version keeps its records while other goroutines change forks of it.
func TestVersionsMatchModel(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	db := newRows()
	model := map[string]row{}
	var readers sync.WaitGroup
	defer readers.Wait()
	for range 200 {
		db = db.Fork()
		for i := range 30 {
			r := randomRow(random)
			if i%3 == 0 {
				db.Delete("rows", r)
				delete(model, r.id)
			} else {
				db.Put("rows", r)
				model[r.id] = r
			}
		}
		frozen, want := db.Freeze(), maps.Clone(model)
		probe := randomRow(random)
		readers.Go(func() {
			frozen.Fork().Put("rows", probe)
			compareWithModel(t, frozen, want, probe)
		})
	}
}

func TestIterationIgnoresWrites(t *testing.T) {
	const count = 500
	db := newRows().Fork()
	for i := range count {
		db.Put("rows", row{id: fmt.Sprint(i)})
	}
	seen := 0
	for r := range WithPrefix[row](db, "rows", "id", "") {
		if r.owner != "" {
			t.Fatalf("the iteration yields the new row %v", r)
		}
		db.Delete("rows", r)
		db.Put("rows", row{"new" + r.id, "1"})
		seen++
	}
	if seen != count {
		t.Errorf("got %d rows, want %d", seen, count)
	}
}
