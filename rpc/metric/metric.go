// Package metric builds Prometheus collectors from tables with one row per metric. At scrape time, each row reads state
// that the process maintains anyway. Names have the form atoll_<component>_<quantity>_<unit>. Counter names end in
// _total, and histogram names in _duration_seconds.
package metric

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// Row is one metric of a component whose state has the type T.
type Row[T any] struct {
	name, help string
	value      func(T) float64
	desc       *prometheus.Desc
}

// Of returns a row. It is a counter if the name ends in _total, else a gauge.
func Of[T any](name, help string, value func(T) float64) Row[T] {
	return Row[T]{name: name, help: help, value: value}
}

// Table holds the metrics of one component. It implements prometheus.Collector.
type Table[T any] struct {
	rows []Row[T]
	read func(emit func(state T, labels ...string))
}

// New returns a table whose rows have the given label names. On each scrape, read calls emit with the component's state
// once per combination of label values, or not at all if there is nothing to report.
func New[T any](labels []string, read func(emit func(state T, labels ...string)), rows ...Row[T]) *Table[T] {
	for i := range rows {
		rows[i].desc = prometheus.NewDesc(rows[i].name, rows[i].help, labels, nil)
	}
	return &Table[T]{rows, read}
}

// Describe implements prometheus.Collector.
func (t *Table[T]) Describe(c chan<- *prometheus.Desc) {
	for i := range t.rows {
		c <- t.rows[i].desc
	}
}

// Collect implements prometheus.Collector.
func (t *Table[T]) Collect(c chan<- prometheus.Metric) {
	t.read(func(state T, labels ...string) {
		for i := range t.rows {
			r := &t.rows[i]
			kind := prometheus.GaugeValue
			if IsCounter(r.name) {
				kind = prometheus.CounterValue
			}
			c <- prometheus.MustNewConstMetric(r.desc, kind, r.value(state), labels...)
		}
	})
}

// IsCounter says whether a metric of that name is a counter.
func IsCounter(name string) bool { return strings.HasSuffix(name, "_total") }

// IsHistogram says whether a metric of that name is a histogram.
func IsHistogram(name string) bool { return strings.HasSuffix(name, "_duration_seconds") }

// Bool returns 1 for true and 0 for false.
func Bool(v bool) float64 {
	if v {
		return 1
	}
	return 0
}
