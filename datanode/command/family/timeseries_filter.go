package family

import (
	"bytes"
	"iter"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
)

// Finding series by their labels.
//
// The tag index lists the keys that have a label with a certain value. The simple way is to intersect the lists of all conditions.
// But in "host=a env=prod", the second list may have nearly every series, and the index doesn't know the lengths of its lists. So
// a query reads each list up to a limit, and raises the limit until one of them ends. The lists that have ended are intersected.
// The cost is therefore proportional to the shortest list.
//
// The result is only a set of candidates, because tags are hashes, and the index has rows of deleted values. The labels of each
// candidate decide. A query locks no keys, and reads the index and all series from one snapshot.

const (
	errLabelFilter     = Error("ERR TSDB: failed parsing labels")
	errMatchUnreadable = Error("NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter")

	listRowsFirst, listRowsGrowth = 64, 8 // The first limit on the rows of a list, and its factor.
	filterValueBytes              = 32    // The memory of a condition's value and its tag.
)

// labelCondition requires that a series has a label with one of some values or, if it is negated, that it doesn't.
type labelCondition struct {
	name              []byte
	values            [][]byte // Sorted.
	anyValue, negated bool
}

func (c labelCondition) usesIndex() bool { return !c.negated && !c.anyValue }

func (c labelCondition) holds(labels []timeseries.Label) bool {
	return c.negated != slices.ContainsFunc(labels, func(l timeseries.Label) bool {
		if !bytes.Equal(l.Name, c.name) {
			return false
		}
		_, found := slices.BinarySearchFunc(c.values, l.Value, bytes.Compare)
		return found || c.anyValue
	})
}

// parseFilter parses conditions of the forms l=v, l=(v,w) and l=, each also with != for =.
func (q *seriesQuery) parseFilter(args [][]byte) ([]labelCondition, error) {
	filter := allocate[labelCondition](q.Ctx, len(args))
	for i, arg := range args {
		c := &filter[i]
		name, value, ok := bytes.Cut(arg, []byte("="))
		c.name, c.negated = bytes.CutSuffix(name, []byte("!"))
		switch value = bytes.TrimLeft(value, "="); {
		case len(value) == 0:
			c.anyValue, c.negated = true, !c.negated
		case value[0] != '(':
			c.values = [][]byte{value}
		case value[len(value)-1] != ')':
			ok = false
		case len(value) > len("()"):
			q.Tx.ChargeWorking(filterValueBytes * bytes.Count(value, []byte(",")))
			c.values = slices.DeleteFunc(bytes.Split(value[1:len(value)-1], []byte(",")), func(v []byte) bool { return len(v) == 0 })
			slices.SortFunc(c.values, bytes.Compare)
			c.values, ok = slices.CompactFunc(c.values, bytes.Equal), len(c.values) > 0
		}
		if !ok || len(c.name) == 0 {
			return nil, errLabelFilter
		}
	}
	if !slices.ContainsFunc(filter, labelCondition.usesIndex) {
		return nil, Error("ERR TSDB: please provide at least one matcher")
	}
	return filter, nil
}

// taggedKeys yields the keys in the index that may meet a condition. For the zero condition these are all keys with labels.
func (q *seriesQuery) taggedKeys(index store.IndexRows, c labelCondition) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		scan := func(tag store.Tag) bool {
			for key := range index.Tagged(tag) {
				if !q.spend(stepsPerValue) || !yield(key) {
					return false
				}
			}
			return q.spend(stepsPerSeek)
		}
		if c.name == nil {
			scan(timeseries.TagLabeled)
		}
		for _, value := range c.values {
			if !scan(timeseries.LabelTag(c.name, value)) {
				return
			}
		}
	}
}

// shortLists returns some of the conditions that have lists in the index, including the one with the shortest list.
func (q *seriesQuery) shortLists(index store.IndexRows, filter []labelCondition) (short []labelCondition) {
	if filter == nil {
		return []labelCondition{{}}
	}
	listed := slices.DeleteFunc(slices.Clone(filter), func(c labelCondition) bool { return !c.usesIndex() })
	if len(listed) == 1 {
		return listed
	}
	for limit := listRowsFirst; short == nil; limit *= listRowsGrowth {
		for _, c := range listed {
			left := limit
			q.taggedKeys(index, c)(func([]byte) bool { left--; return left > 0 })
			if left > 0 {
				short = append(short, c)
			}
		}
	}
	return short
}

// candidates returns, in order, keys that include all that match. A nil filter matches every series with labels.
func (q *seriesQuery) candidates(index store.IndexRows, filter []labelCondition) []string {
	lists, inLists := q.shortLists(index, filter), make(map[string]int)
	for i, c := range lists {
		for key := range q.taggedKeys(index, c) {
			if i == 0 {
				q.Tx.ChargeWorking(len(key) + mapEntryBytes + wordBytes)
			}
			if inLists[string(key)] == i {
				inLists[string(key)] = i + 1
			}
		}
	}
	maps.DeleteFunc(inLists, func(_ string, n int) bool { return n < len(lists) })
	return slices.Sorted(maps.Keys(inLists))
}

// seriesMatch describes the open series of a query by label. The labels are valid until the next series is opened.
type seriesMatch struct {
	key    []byte
	labels []timeseries.Label
	latest *chunk.Sample // The open bucket of its rule, if the query has asked for it.
}

// matches yields the series that meet all conditions, in the order of their keys.
func (q *seriesQuery) matches(filter []labelCondition, latest bool) iter.Seq[seriesMatch] {
	return func(yield func(seriesMatch) bool) {
		index := store.Indexes(q.Tx, q.DB).Snapshot()
		for _, key := range q.candidates(index, filter) {
			m := q.openMatch(index, []byte(key), latest)
			if m.key != nil {
				m.labels = q.series.Labels()
			}
			fails := m.key == nil || slices.ContainsFunc(filter, func(c labelCondition) bool { return !c.holds(m.labels) })
			if !q.spend(stepsPerSeek+len(filter)*len(m.labels)) || !fails && !yield(m) {
				return
			}
		}
	}
}

// openMatch opens a key in the snapshot, without its labels. The result is zero if the key holds no series.
func (q *seriesQuery) openMatch(index store.IndexRows, key []byte, latest bool) (m seriesMatch) {
	open := func(key []byte) bool {
		tx, db := index.ReadKey(key)
		return q.series.Open(tx, db, key)
	}
	if !open(key) {
		return m
	}
	if latest && q.mayReadSource() {
		if open(bytes.Clone(q.series.Links().Source)) {
			if x, ok := q.series.OpenBucket(key); ok {
				m.latest = &x
			}
		}
		open(key) // A snapshot holds one key at a time.
	}
	m.key = key
	return m
}
