package family

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/internal/access/acl"
)

const selectedLabelsMax = 50 // As in Redis.

// The words that end a list. Options may follow the filter, as in Kvrocks.
const (
	endsLabelNames = "aggregation count excludeempty filter filter_by_ts filter_by_value groupby limit reduce"
	endsConditions = "aggregation align count excludeempty filter_by_ts filter_by_value groupby latest selected_labels withlabels"
)

// listAfter returns the arguments after a position, up to the first of some words.
func (w queryWords) listAfter(at int, ends string) [][]byte {
	list := w.args[at+1:]
	for word := range strings.FieldsSeq(ends) {
		if i := slices.IndexFunc(list, func(arg []byte) bool { return is(arg, word) }); i >= 0 {
			list = list[:i]
		}
	}
	return list
}

// strayCondition reports whether a condition is separated from the filter at a position. Ignoring it would select other series.
func (w queryWords) strayCondition(at int) bool {
	rest := w.args[at+1+len(w.listAfter(at, endsConditions)):]
	return slices.ContainsFunc(rest, func(arg []byte) bool { return bytes.Contains(arg, []byte("=")) })
}

// labelSelection says which labels a reply shows.
type labelSelection struct {
	all   bool
	names [][]byte
}

func (l *labelSelection) parse(w queryWords) error {
	at := w.find("selected_labels")
	if l.all = w.find("withlabels") >= 0; at < 0 {
		return nil
	}
	switch l.names = w.listAfter(at, endsLabelNames); {
	case l.all:
		return Error("ERR TSDB: cannot accept WITHLABELS and SELECT_LABELS together")
	case len(l.names) > selectedLabelsMax:
		return Error("ERR TSDB: reached max size for SELECT_LABELS")
	case len(l.names) == 0:
		return Error("ERR TSDB: SELECT_LABELS should have at least 1 parameter")
	}
	return nil
}

// beginEntry writes the name and the labels of a series or a group. The caller then writes the given number of attributes, and the samples.
func (l *labelSelection) beginEntry(out *Reply, name []byte, labels []timeseries.Label, attributes int) {
	if out.Proto() < 3 {
		out.Array(3)
	}
	if out.Bulk(name); out.Proto() >= 3 {
		out.Array(2 + attributes)
	}
	if l.all {
		out.seriesLabels(labels)
		return
	}
	selected := make([]timeseries.Label, len(l.names))
	for i, name := range l.names {
		selected[i].Name = name
		if at := slices.IndexFunc(labels, func(l timeseries.Label) bool { return bytes.EqualFold(l.Name, name) }); at >= 0 {
			selected[i] = labels[at]
		}
	}
	out.seriesLabels(selected)
}

// entriesKind returns the type of a list of named entries: a map in RESP3, and an array of arrays in RESP2.
func entriesKind(out *Reply) byte {
	if out.Proto() >= 3 {
		return '%'
	}
	return '*'
}

// writeAttribute writes a named list that only RESP3 has in an entry.
func writeAttribute[T any](out *Reply, name string, list []T, write func(*Reply, T)) {
	if out.Proto() >= 3 {
		out.Map(1)
		out.BulkString(name)
		out.Array(len(list))
		for _, element := range list {
			write(out, element)
		}
	}
}

func writeFuncName(out *Reply, f aggregate.Func) { out.BulkString(f.String()) }

// writeMatches writes an entry for each series that matches. write reports whether its entry stays in the reply.
func (q *seriesQuery) writeMatches(filter []labelCondition, latest bool, write func(seriesMatch) bool) error {
	start, n := q.Out.Len(), 0
	for m := range q.matches(filter, latest) {
		if !q.client.MayUseKey(m.key, acl.Read, true) {
			return errMatchUnreadable
		}
		if entry := q.Out.Len(); write(m) {
			n++
		} else {
			q.Out.Truncate(entry)
		}
	}
	q.Out.insertHeader(start, entriesKind(q.Out), n)
	return nil
}

func tsMGetCommand(q *seriesQuery) error {
	w := q.seriesWords(1)
	at := w.find("filter")
	if at < 0 {
		return w.arityError()
	} else if w.strayCondition(at) {
		return errLabelFilter
	}
	var labels labelSelection
	filter, err := q.parseFilter(w.listAfter(at, endsConditions))
	if err = cmp.Or(labels.parse(w), err); err != nil {
		return err
	}
	return q.writeMatches(filter, w.find("latest") >= 0, func(m seriesMatch) bool {
		labels.beginEntry(q.Out, m.key, m.labels, 0)
		if last, ok := q.series.Last(); ok || m.latest != nil {
			q.Out.sample(*cmp.Or(m.latest, &last))
		} else {
			q.Out.Array(0)
		}
		return true
	})
}

// multiRange holds the arguments of TS.MRANGE and TS.MREVRANGE.
type multiRange struct {
	seriesRange
	labels       labelSelection
	excludeEmpty bool
	conditions   [][]byte
	groupBy      []byte
	reducer      aggregate.Func // Zero without GROUPBY.
}

func (r *multiRange) parse(args [][]byte) error {
	w := queryWords{string(bytes.ToLower(args[0])), args[1:]}
	group := w.find("groupby")
	if group >= 0 && group+1 < len(w.args) { // The label may be named like an option.
		r.groupBy, w.args = w.args[group+1], slices.Clone(w.args)
		w.args[group+1] = nil
	}
	filter := w.find("filter")
	r.Reverse, r.excludeEmpty = w.command == "ts.mrevrange", w.find("excludeempty") >= 0
	switch err, errLabels := r.seriesRange.parse(w, 1), r.labels.parse(w); {
	case err != nil:
		return err
	case filter < 0:
		return Error("ERR TSDB: missing FILTER argument")
	case errLabels != nil:
		return errLabels
	case filter+1 == group || filter+1 == len(w.args):
		return Error("ERR TSDB: missing labels for filter argument")
	}
	r.conditions = w.listAfter(filter, endsConditions)
	switch r.reducer, _ = aggregate.Parse(w.at(group + 3)); {
	case group < 0:
		r.reducer = 0
	case r.excludeEmpty:
		return Error("ERR TSDB: EXCLUDEEMPTY is not allowed with GROUPBY")
	case len(w.args) < group+4 || !is(w.at(group+2), "reduce") || len(w.listAfter(group+3, endsConditions+" filter")) > 0:
		return w.arityError()
	case !r.reducer.Reduces():
		return Error("ERR TSDB: Invalid reducer type")
	case len(r.Funcs) > 1:
		return Error("ERR TSDB: GROUPBY is not allowed when multiple aggregators are specified")
	}
	if w.strayCondition(filter) {
		return errLabelFilter
	}
	return nil
}

func tsMRangeCommand(q *seriesQuery) error {
	var r multiRange
	err := r.parse(q.Args)
	if r.conditions == nil {
		return err
	}
	filter, errFilter := q.parseFilter(r.conditions)
	if err = cmp.Or(errFilter, err); err != nil { // As in Redis, an error in the filter comes before one in GROUPBY.
		return err
	}
	if r.reducer != 0 {
		return q.writeGroups(&r, filter)
	}
	return q.writeMatches(filter, r.latest, func(m seriesMatch) bool {
		r.labels.beginEntry(q.Out, m.key, m.labels, 1)
		writeAttribute(q.Out, "aggregators", r.Funcs, writeFuncName)
		return writeSampleRows(q.Out, q.rows(&r.Query, m.latest), q.spend) > 0 || !r.excludeEmpty
	})
}

// tsQueryIndexCommand also lists the keys that the token may not read, as Redis does, and as KEYS does.
func tsQueryIndexCommand(q *seriesQuery) error {
	filter, err := q.parseFilter(q.Args[1:])
	if err != nil {
		return err
	}
	for m := range q.matches(filter, false) {
		q.collectForReply(q.data, m.key)
	}
	q.Out.Set(q.data.found.len())
	q.Out.bulkStrings(&q.data.found)
	return nil
}

func tsQueryLabelsCommand(q *seriesQuery) (err error) {
	var filter []labelCondition
	values := is(q.Args[1], "values")
	switch at := 2 + int(bit(values)); {
	case !values && !is(q.Args[1], "labels"):
		return Error("ERR TSDB: unknown subtype, must be one of LABELS|VALUES")
	case at > len(q.Args):
		return q.seriesWords(0).arityError()
	case at == len(q.Args):
	case !is(q.Args[at], "filter"):
		return Error("ERR TSDB: unknown argument, expected FILTER")
	case at+1 == len(q.Args):
		return Error("ERR TSDB: FILTER given with no filter expressions")
	default:
		if filter, err = q.parseFilter(q.Args[at+1:]); err != nil {
			return err
		}
	}
	found := make(map[string]bool)
	for m := range q.matches(filter, false) {
		if !q.client.MayUseKey(m.key, acl.Read, false) {
			continue
		}
		for _, l := range m.labels {
			word := l.Name
			if values {
				word = l.Value
			}
			if (!values || bytes.Equal(l.Name, q.Args[2])) && !found[string(word)] {
				q.Tx.ChargeWorking(len(word) + mapEntryBytes + wordBytes)
				found[string(word)] = true
			}
		}
	}
	q.Out.Set(len(found))
	for _, word := range slices.Sorted(maps.Keys(found)) {
		q.Out.BulkString(word)
	}
	return nil
}
