package listcache

import (
	"testing"

	"github.com/atolldb/atoll/datanode/store/internal/cache/loan"
	"pgregory.net/rapid"
)

// rows has the version of each row of a list.
type rows [4]int

// TestSnapshotsGetTheirOwnVersion reads lists through old and new snapshots, while they change, also during a build.
func TestSnapshotsGetTheirOwnVersion(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const limit = 8 * loan.StepBytes
		borrowed := 0
		c := New(limit, func(n int) func() {
			borrowed += n
			return func() { borrowed -= n }
		})
		versions, lists := [][3]rows{{}}, rapid.ByteMax(2) // For each log entry, the rows of each list.
		change := func(t *rapid.T) {
			list, next := lists.Draw(t, "list"), versions[len(versions)-1]
			row := rapid.Uint64Max(3).Draw(t, "row")
			next[list][row]++
			for range rapid.SampledFrom([]int{1, 1, changesMax / 3}).Draw(t, "repeats") {
				c.Changed([]byte{list}, row, uint64(len(versions)))
			}
			versions = append(versions, next)
		}
		t.Repeat(map[string]func(*rapid.T){"change": change, "evict": func(*rapid.T) { c.EvictIdle() }, "get": func(t *rapid.T) {
			list, snapshot := lists.Draw(t, "list"), len(versions)-1-rapid.IntRange(0, len(versions)-1).Draw(t, "age")
			build := func() (rows, int) {
				if rapid.Bool().Draw(t, "race") {
					change(t)
				}
				return versions[snapshot][list], 3 * loan.StepBytes
			}
			patch := func(old rows, changed []uint64) (rows, int) {
				current, bytes := build()
				for _, row := range changed {
					old[row] = current[row]
				}
				return old, bytes
			}
			if rapid.Bool().Draw(t, "rebuild") {
				patch = nil
			}
			got := Get(c, []byte{list}, Variant{}, uint64(snapshot), build, patch)
			if got != versions[snapshot][list] || borrowed > limit {
				t.Fatalf("got version %d of %v, with %d bytes", got, versions[snapshot], borrowed)
			}
		}})
		if c.Close(); borrowed != 0 || c.bytes != 0 {
			t.Fatalf("%d bytes are still borrowed", borrowed)
		}
	})
}

func TestListStaysUntilItChangesOrIsIdle(t *testing.T) {
	c, builds := New(1<<16, nil), 0
	expect := func(want int) {
		t.Helper()
		if got := Get(c, []byte("a"), Variant{}, 9, func() (int, int) { builds++; return builds, 1 }, nil); got != want {
			t.Fatalf("got build %d, want %d", got, want)
		}
	}
	expect(1)
	c.Changed([]byte("b"), 0, 1)
	c.EvictIdle()
	expect(1)
	c.Changed([]byte("a"), 0, 2)
	expect(2)
	c.EvictIdle()
	c.EvictIdle()
	expect(3)
}
