package tenant

import (
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics returns the collectors for a node's view. They call views at each scrape.
func Metrics(views func() *Views) []prometheus.Collector {
	of := metric.Of[*Views]
	return []prometheus.Collector{metric.New(nil, func(emit func(*Views, ...string)) { emit(views()) },
		of("atoll_view_revision", "Revision of the node's view of the metadata. 0 until it has a view.", func(s *Views) float64 { return float64(s.Revision()) }),
		of("atoll_view_namespaces", "Namespaces in the node's view of the metadata.", func(s *Views) float64 {
			if v := s.Current(); v != nil {
				return float64(v.NamespaceCount())
			}
			return 0
		}),
		of("atoll_view_silence_seconds", "Time since the last contact with a metadata node, or since startup if there has been none.", func(s *Views) float64 { return s.SinceLastContact().Seconds() }),
	)}
}
