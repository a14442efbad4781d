package aggregate

import (
	"hash/maphash"
	"math"

	"github.com/atolldb/atoll/datanode/internal/search/expr"
)

// A GROUPBY that a SORTBY follows needs memory only for the best groups, but knows them only at the end. If all groups don't fit,
// it reads its input several times. Each pass collects the groups whose keys hash into one range, and offers them to the sort.

const (
	// passGroupsMin is the number of groups below which a pass isn't divided further.
	passGroupsMin = 16
	// passFill is the share of its memory that a pass aims to use.
	passFill = 0.85
	// The factors by which a range that didn't fit becomes narrower.
	shrinkLeast = 1.0 / 2
	shrinkMost  = 1.0 / 16
)

// hashRange is the part [from, to) of all groups, whose hashes are spread from 0 to 1.
type hashRange struct {
	seed     maphash.Seed
	from, to float64
}

func (h hashRange) contains(identity []byte) bool {
	if h.from == 0 && h.to >= 1 {
		return true
	}
	x := float64(maphash.Bytes(h.seed, identity)>>32) / (1 << 32)
	return h.from <= x && x < h.to
}

// groupAndSort executes a stage that ends with a GROUPBY, and the next one, which ends with a SORTBY.
func (r *run) groupAndSort(first, second *stage, input *Result) []Row {
	passBytes := math.MaxInt
	if r.meter.MemoryBytes > 0 {
		passBytes = r.meter.MemoryBytes / 2
	}
	sorted := sorter{run: r, sorting: *second.sorting}
	total := 0
	for part := (hashRange{maphash.MakeSeed(), 0, 1}); part.from < 1; {
		g := r.newGrouper(first.grouping, part)
		heldBefore := r.held
		fits := true
		r.Position = Position{}
		r.execute(first, input, func(row Row) bool {
			g.expand(row, 0)
			fits = r.held-heldBefore <= passBytes || len(g.groups) < passGroupsMin
			return fits
		})
		used, width := r.held-heldBefore, part.to-part.from
		if fits {
			total += g.offer(second, &sorted, input.width)
			part.from = part.to
			width *= max(shrinkLeast, passFill*float64(passBytes)/float64(used+1))
		} else {
			progress := float64(r.next) / float64(input.length())
			width *= min(shrinkLeast, max(progress, shrinkMost))
		}
		part.to = min(part.from+width, 1)
		r.held -= used
	}
	r.Total = total
	return sorted.finish()
}

// offer passes the groups through the steps of a stage to its sorter, and returns how many have arrived.
func (g *grouper) offer(s *stage, sorted *sorter, width int) (passed int) {
	values := make([]expr.Value, width)
	for i := range g.groups {
		g.meter.Spend(1 + width)
		if row := g.result(i, values); s.process(g.run, row) {
			sorted.add(row)
			passed++
		}
		g.endRow()
	}
	return passed
}
