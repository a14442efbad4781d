package tenant

import (
	"time"

	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
)

// reading is the data for one scrape of the metrics.
type reading struct {
	view    *View // Nil until the node has received a view.
	silence time.Duration
}

// Metrics returns the collectors for a node's view. They call views at each scrape.
func Metrics(views func() *Views) []prometheus.Collector {
	of := metric.Of[reading]
	return []prometheus.Collector{metric.New(nil, func(emit func(reading, ...string)) {
		s := views()
		emit(reading{s.Current(), s.Silence()})
	},
		of("atoll_view_revision", "Revision of the node's view of the metadata. 0 until it has a view.", func(r reading) float64 {
			if r.view == nil {
				return 0
			}
			return float64(r.view.Revision())
		}),
		of("atoll_view_namespaces", "Namespaces in the node's view of the metadata.", func(r reading) float64 {
			if r.view == nil {
				return 0
			}
			return float64(r.view.Len())
		}),
		of("atoll_view_silence_seconds", "Time since the last contact with a metadata node, or since startup if there has been none.", func(r reading) float64 { return r.silence.Seconds() }),
	)}
}
