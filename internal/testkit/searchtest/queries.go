package searchtest

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// filter is a query's text, and what it means.
type filter struct {
	text    string
	matches func(document) bool
}

func (w *Workload) filter(depth int) filter {
	if depth == 0 {
		return pick(w, w.textFilter, w.valueFilter)()
	}
	a, b := w.filter(depth-1), w.filter(w.Rand.IntN(depth))
	return pick(w,
		filter{"(" + a.text + ") (" + b.text + ")", func(d document) bool { return a.matches(d) && b.matches(d) }},
		filter{"(" + a.text + ") | (" + b.text + ")", func(d document) bool { return a.matches(d) || b.matches(d) }},
		filter{"(" + a.text + ") ~(" + b.text + ")", a.matches},
		filter{"-(" + a.text + ")", func(d document) bool { return !a.matches(d) }})
}

func (w *Workload) textFilter() filter {
	title, a, b := w.titleWord(), w.bodyWord(), w.bodyWord()
	inBody := func(has func(word, part string) bool, part string) func(document) bool {
		return func(d document) bool {
			return slices.ContainsFunc(words(d.Body), func(word string) bool { return has(word, part) })
		}
	}
	return pick(w,
		filter{pick(w, "", "@title:") + title, func(d document) bool { return strings.Contains(d.Title, title[:4]) }}, // Words of one stem begin alike.
		filter{"@title:" + a, func(document) bool { return false }},
		filter{"@body:" + a, inBody(strings.EqualFold, a)},
		filter{"@body:" + a[:3] + "*", inBody(strings.HasPrefix, a[:3])},
		filter{"@body:*" + a[2:], inBody(strings.HasSuffix, a[2:])},
		filter{"@body:*" + a[2:4] + "*", inBody(strings.Contains, a[2:4])},
		filter{"@body:%applo%", inBody(strings.HasPrefix, "appl")},
		filter{`@body:"` + a + " " + b + `"`, func(d document) bool { return strings.Contains(strings.Join(words(d.Body), " "), a+" "+b) }})
}

func (w *Workload) valueFilter() filter {
	a, b, low := w.tag(), w.tag(), w.number()
	high := low + math.Abs(w.number())
	return pick(w,
		filter{"@tags:{" + a + "|" + b + "}", func(d document) bool { return slices.Contains(d.Tags, a) || slices.Contains(d.Tags, b) }},
		filter{"@tags:{" + a[:2] + "*}", func(d document) bool { return strings.Contains(","+strings.Join(d.Tags, ","), ","+a[:2]) }},
		filter{"ismissing(@tags)", func(d document) bool { return d.Tags == nil }},
		filter{fmt.Sprintf("@n:[%v %v]", low, high), func(d document) bool { return d.N != nil && *d.N >= low && *d.N <= high }},
		filter{fmt.Sprintf("@n:[(%v +inf]", low), func(d document) bool { return d.N != nil && *d.N > low }},
		filter{fmt.Sprintf("@n:[-inf (%v]", low), func(d document) bool { return d.N != nil && *d.N < low }},
		filter{"@at:[0 0 150 km]", func(d document) bool { return d.At == "-1,0" || d.At == "0,0" || d.At == "1,0" }}) // A degree is 111 km.
}

// query is a command, and a function that turns its reply and the documents that pass its filter into two texts that must be equal.
type query struct {
	filter
	args    []string
	compare func(reply []string, found map[string]document) (got, want string)
}

func (w *Workload) query(index string) query {
	q := query{filter: w.filter(w.Rand.IntN(3))}
	if w.Rand.IntN(8) == 0 {
		q.filter = filter{"*", func(document) bool { return true }}
	}
	pick(w, w.listKeys, w.listKeys, w.sortByNumber, w.nearest, w.within, w.sumNumbers)(&q)
	q.args = append(slices.Insert(q.args, 1, index), "DIALECT", "2", "TIMEOUT", "0")
	return q
}

func (w *Workload) listKeys(q *query) {
	q.args = []string{"FT.SEARCH", q.text, "NOCONTENT", "LIMIT", "0", strconv.Itoa(w.Keys)}
	q.compare = func(reply []string, found map[string]document) (got, want string) {
		return fmt.Sprintln(reply[0], slices.Sorted(slices.Values(reply[1:]))), fmt.Sprintln(len(found), slices.Sorted(maps.Keys(found)))
	}
}

func (w *Workload) within(q *query) {
	const radius = 200_000.5
	to, blob := w.vector()
	inner := w.filter(0)
	q.filter = filter{fmt.Sprintf("@v:[VECTOR_RANGE %v $v] (%s)", radius, inner.text), func(d document) bool { return inner.matches(d) && d.distance(to) < radius }}
	w.listKeys(q)
	q.args = append(q.args, "PARAMS", "2", "v", blob)
}

const pageSize = 5

// comparePage compares the values by which a page is sorted, because the order of equal ones is unspecified.
func comparePage(reply []string, found map[string]document, total int, by func(document) float64) (got, want string) {
	var page, all []float64
	for i, key := range reply[1:] {
		if d, ok := found[key]; ok && !slices.Contains(reply[1:1+i], key) {
			page = append(page, by(d))
		}
	}
	for _, d := range found {
		all = append(all, by(d))
	}
	slices.Sort(all)
	return fmt.Sprintln(reply[0], len(reply)-1, page), fmt.Sprintln(total, min(total, pageSize), all[:min(total, pageSize)])
}

func (w *Workload) sortByNumber(q *query) {
	order := pick(w, "ASC", "DESC")
	q.args = []string{"FT.SEARCH", q.text, "NOCONTENT", "SORTBY", "n", order, "LIMIT", "0", strconv.Itoa(pageSize)}
	q.compare = func(reply []string, found map[string]document) (got, want string) {
		return comparePage(reply, found, len(found), func(d document) float64 {
			switch {
			case d.N == nil:
				return math.Inf(1)
			case order == "DESC":
				return -*d.N
			}
			return *d.N
		})
	}
}

func (w *Workload) nearest(q *query) {
	to, blob := w.vector()
	q.args = []string{"FT.SEARCH", fmt.Sprintf("(%s)=>[KNN %d @v $v AS d]", q.text, pageSize), "NOCONTENT", "SORTBY", "d", "PARAMS", "2", "v", blob}
	q.compare = func(reply []string, found map[string]document) (got, want string) {
		maps.DeleteFunc(found, func(_ string, d document) bool { return d.V == nil })
		return comparePage(reply, found, min(len(found), pageSize), func(d document) float64 { return d.distance(to) })
	}
}

func (w *Workload) sumNumbers(q *query) {
	q.args = append([]string{"FT.AGGREGATE", q.text}, strings.Fields("LOAD 1 @n FILTER exists(@n) GROUPBY 0 REDUCE SUM 1 @n AS sum")...)
	q.compare = func(reply []string, found map[string]document) (got, want string) {
		sum := 0.0
		for _, d := range found {
			if d.N != nil {
				sum += *d.N
			}
		}
		return reply[len(reply)-1], fmt.Sprint(sum) // Without a group, the reply is its count of 0.
	}
}

func (w *Workload) check(q query, reply []string, documents map[string]document) {
	w.TB.Helper()
	found := maps.Clone(documents)
	maps.DeleteFunc(found, func(_ string, d document) bool { return !q.matches(d) })
	w.Matches += len(found)
	if got, want := q.compare(reply, found); got != want {
		w.TB.Fatalf("%.200q\n got %.2000s\nwant %.2000s", q.args, got, want)
	}
}

// Info returns a value of FT.INFO.
func (w *Workload) Info(index, name string) string {
	reply := w.Must("FT.INFO", index)
	return reply[slices.Index(reply, name)+1]
}

// Check compares the counts of both indexes, and random queries, with a scan. No backfill may be running, and nothing may change or
// expire meanwhile.
func (w *Workload) Check(queries int) {
	w.TB.Helper()
	for _, index := range []string{HashIndex, JSONIndex} {
		documents, failures := w.scan(index)
		for range queries {
			q := w.query(index)
			w.check(q, w.Must(q.args...), documents)
		}
		if got, want := w.Info(index, "num_docs")+" "+w.Info(index, "hash_indexing_failures"), fmt.Sprint(len(documents), failures); got != want {
			w.TB.Fatalf("%s has %s documents and failures, want %s", index, got, want)
		}
	}
}

// CheckTransaction runs the writes in a transaction, with queries between them. The last query must see all of them.
func (w *Workload) CheckTransaction(writes [][]string) {
	w.TB.Helper()
	const marker = "the last query follows"
	index := pick(w, HashIndex, JSONIndex)
	q := w.query(index)
	w.Must("MULTI")
	for _, write := range writes {
		if w.Rand.IntN(3) == 0 {
			w.Must(q.args...)
		}
		w.Must(write...)
	}
	w.Must("ECHO", marker)
	w.Must(q.args...)
	reply := w.Do("EXEC")
	documents, _ := w.scan(index)
	w.check(q, reply[slices.Index(reply, marker)+1:], documents)
}
