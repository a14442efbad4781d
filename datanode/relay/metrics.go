package relay

import (
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics returns the relay's collectors. They call relay at each scrape.
func Metrics(relay func() *Relay) []prometheus.Collector {
	of := metric.Of[*Relay]
	return []prometheus.Collector{metric.New(nil, func(emit func(*Relay, ...string)) { emit(relay()) },
		of("atoll_pubsub_peer_sent_total", "Published messages sent to other nodes of the group.", func(r *Relay) float64 { return float64(r.sent.Load()) }),
		of("atoll_pubsub_peer_received_total", "Published messages received from other nodes of the group.", func(r *Relay) float64 { return float64(r.received.Load()) }),
		of("atoll_pubsub_peer_dropped_total", "Published messages not delivered to another node of the group because too many were queued or they waited too long.", func(r *Relay) float64 { return float64(r.dropped.Load()) }),
	)}
}
