package datatype

import (
	"bytes"
	"slices"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// joinRatio is the number of members that a scan passes in the time of one lookup.
const joinRatio = 8

// Join iterates over the first of several sets or sorted sets, and finds each member in the others.
//
// The rows of all large collections are ordered by their members' hash codes. So a spread source that isn't much larger than the first is
// scanned in step with it. In the others, each member is looked up.
type Join struct {
	sources []Members
	cursors []mergeCursor // By source. A source with lookups has the zero value.
	member  []byte        // The current member of the first source.
	name    []byte        // Its row name, if it has a row.
}

// NewJoin prepares a join of at least one source.
func NewJoin(sources []Members) Join {
	j := Join{sources: sources}
	first := sources[0].of
	isScanned := func(s Members) bool { return s.of.row.Spread && s.of.Len() <= joinRatio*first.Len() }
	if !first.IsLarge() || !slices.ContainsFunc(sources[1:], isScanned) {
		return j
	}
	first.Tx.ChargeWorking(len(sources) * int(unsafe.Sizeof(mergeCursor{})))
	j.cursors = make([]mergeCursor, len(sources))
	for i := 1; i < len(sources); i++ {
		if of := sources[i].of; isScanned(sources[i]) {
			j.cursors[i] = mergeCursor{of: of, room: of.mergeRoom(len(sources))}
		}
	}
	return j
}

// Each calls fn for each member of the first source, until fn returns false. It may be called only once.
func (j *Join) Each(fn func(member []byte, score float64) bool) {
	first := j.sources[0].of
	if !first.row.Spread && j.cursors == nil {
		first.eachPacked(func(member []byte, score float64) bool {
			j.member = member
			return fn(member, score)
		})
		return
	}
	for name, value := range first.memberRows(nil) {
		j.name = name
		j.member = first.memberFromRowName(name)
		if !fn(j.member, first.scoreInRow(value)) {
			return
		}
	}
}

// Find returns the score that the current member has in another source.
func (j *Join) Find(source int) (score float64, found bool) {
	if j.cursors != nil && j.cursors[source].of != nil {
		return j.cursors[source].seek(j.name)
	}
	s := &j.sources[source]
	switch {
	case s.of.hasIndex():
		store.WorkBudget(s.of.Tx).Spend(work.CachedRow)
	case !s.of.row.Spread:
		store.WorkBudget(s.of.Tx).Spend(work.Compute(len(s.of.packed)))
	}
	if s.zset != nil {
		return s.zset.Score(j.member)
	}
	return 1, s.set.Has(j.member)
}

// seek advances to a row name, which must not be less than the previous one.
func (c *mergeCursor) seek(name []byte) (score float64, found bool) {
	for more := c.at > 0 || c.next(); more; more = c.next() {
		item := &c.read[c.at-1]
		if order := bytes.Compare(item.name, name); order >= 0 {
			return item.score, order == 0
		}
	}
	return 0, false
}
