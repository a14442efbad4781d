package family

import (
	"bytes"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/access/acl"
)

// A group's series may be in several shards, and results such as averages can't be merged. Sending all series to one node would
// take memory for each of their samples. So a shard answers GROUPBY with an array of partial groups. Each is an array of strings:
// the label's value, the result of aggregate.Group.Partial, and the keys of the series.

// writeGroups answers a query with GROUPBY. It holds the rows of one group at a time.
func (q *seriesQuery) writeGroups(r *multiRange, filter []labelCondition) error {
	groups := make(map[string][][]byte)
	for m := range q.matches(filter, false) {
		if !q.client.MayUseKey(m.key, acl.Read, true) {
			return errMatchUnreadable
		}
		if i := slices.IndexFunc(m.labels, func(l timeseries.Label) bool { return bytes.Equal(l.Name, r.groupBy) }); i >= 0 {
			value := string(m.labels[i].Value)
			q.Tx.ChargeWorking(2*len(m.key) + len(value) + mapEntryBytes + wordBytes)
			groups[value] = append(groups[value], m.key)
		}
	}
	if q.client.Routed() {
		q.Out.Array(len(groups))
	} else {
		q.Out.writeHeader(entriesKind(q.Out), len(groups))
	}
	for _, value := range slices.Sorted(maps.Keys(groups)) {
		g := q.reduce(r, groups[value])
		if q.client.Routed() {
			q.Out.Array(2 + len(groups[value]))
			for _, field := range append([][]byte{[]byte(value), g.Partial(&r.Query)}, groups[value]...) {
				q.Out.Bulk(field)
			}
		} else {
			r.writeGroup(q.Out, []byte(value), groups[value], g, q.spend)
		}
		q.Tx.ReleaseWorking(g.Len() * aggregate.GroupRowBytes)
	}
	return nil
}

// reduce combines the series at keys into a group, whose working memory the caller must release. COUNT also limits each series,
// because the group's first n rows depend only on the first n rows of each series.
func (q *seriesQuery) reduce(r *multiRange, keys [][]byte) *aggregate.Group {
	g, index := &aggregate.Group{Func: r.reducer}, store.Indexes(q.Tx, q.DB).Snapshot()
	for i := 0; i < len(keys) && q.spend(stepsPerSeek); i++ {
		m := q.openMatch(index, keys[i], r.latest)
		q.emptyBytes = 0 // The series share their rows.
		for t, values := range q.rows(&r.Query, m.latest) {
			before := g.Len()
			if g.Add(chunk.Sample{Time: t, Value: values[0]}); g.Len() > before {
				q.Tx.ChargeWorking(aggregate.GroupRowBytes)
			}
			if !q.spend(stepsPerValue) {
				break
			}
		}
	}
	return g
}

func (r *multiRange) writeGroup(out *Reply, value []byte, keys [][]byte, g *aggregate.Group, spend func(int) bool) {
	labels := []timeseries.Label{
		{Name: r.groupBy, Value: value},
		{Name: []byte("__reducer__"), Value: []byte(r.reducer.String())},
		{Name: []byte("__source__"), Value: bytes.Join(keys, []byte(","))},
	}
	if r.labels.all && out.Proto() >= 3 {
		labels = labels[:1]
	}
	r.labels.beginEntry(out, slices.Concat(r.groupBy, []byte("="), value), labels, 2)
	writeAttribute(out, "reducers", []aggregate.Func{r.reducer}, writeFuncName)
	writeAttribute(out, "sources", keys, (*Reply).Bulk)
	writeSampleRows(out, g.Rows(&r.Query), spend)
}

// SeriesGroupMerger returns nil unless args are a valid TS.MRANGE or TS.MREVRANGE with GROUPBY. Its result writes the entry of one
// group, given each shard's strings for that group, and reports whether these were well-formed. It needs up to
// SeriesGroupMemoryFactor times their size in memory.
func SeriesGroupMerger(args [][]byte) func(out *Reply, partials [][][]byte) bool {
	var r multiRange
	if r.parse(args) != nil || r.reducer == 0 {
		return nil
	}
	return func(out *Reply, partials [][][]byte) bool {
		g, keys := &aggregate.Group{Func: r.reducer}, [][]byte(nil)
		for _, fields := range partials {
			if len(fields) < 2 || !g.Merge(fields[1]) {
				return false
			}
			keys = append(keys, fields[2:]...)
		}
		slices.SortFunc(keys, bytes.Compare)
		r.writeGroup(out, partials[0][0], keys, g, func(int) bool { return !out.Overflowed() })
		return true
	}
}

// SeriesGroupMemoryFactor bounds the memory of a SeriesGroupMerger.
const SeriesGroupMemoryFactor = aggregate.GroupRowBytes/aggregate.PartialRowBytes + 1
