package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/observe/metrics"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics returns the Prometheus collectors for a node's clients and namespaces. At most limit namespaces get a label
// of their own.
func Metrics(source func() MetricsSource, limit int) []prometheus.Collector {
	of := metric.Of[*Executor]
	return []prometheus.Collector{
		NewNamespaceMetrics(source, limit),
		metric.New(nil, func(emit func(*Executor, ...string)) {
			if s := source(); s.Executor != nil {
				emit(s.Executor)
			}
		},
			of("atoll_resp_connections", "Current Redis client connections.", func(e *Executor) float64 { return float64(e.sessions.Len()) }),
			of("atoll_resp_connections_max", "Maximum number of concurrent connections.", func(e *Executor) float64 { return float64(e.ConnLimits().MaxClients.Load()) }),
			of("atoll_resp_connections_accepted_total", "Connections accepted.", func(e *Executor) float64 { return float64(e.sessions.total.Load()) }),
			of("atoll_resp_connections_rejected_total", "Connections rejected, or closed to admit another, because the node was at its connection limit.", func(e *Executor) float64 { return float64(e.sessions.rejected.Load()) }),
			of("atoll_resp_connections_evicted_total", "Connections closed because client buffers used too much memory.", func(e *Executor) float64 { return float64(e.sessions.evicted.Load()) }),
			of("atoll_resp_connections_stuck_total", "Connections closed because the peer disappeared without closing them, or kept sending commands without reading replies until the buffers were full.", func(e *Executor) float64 { return float64(e.sessions.stuck.Load()) }),
			of("atoll_pubsub_published_total", "Messages published by this node's clients, plus keyspace notifications.", func(e *Executor) float64 { return float64(e.broker.Published.Load()) }),
			of("atoll_pubsub_delivered_total", "Messages delivered to this node's clients, counted once per recipient.", func(e *Executor) float64 { return float64(e.broker.Delivered.Load()) }),
			of("atoll_pubsub_waiting_bytes", "Bytes of messages and MONITOR output waiting to be sent to clients.", func(e *Executor) float64 { return float64(e.sessions.PushQueueBytes()) }),
			of("atoll_pubsub_untold_total", "Messages from replicated and durable writes that were dropped because the write may not have been committed, or because too many messages were waiting for a commit.", func(e *Executor) float64 { return float64(e.broker.Dropped.Load()) }),
			of("atoll_pubsub_unmatched_total", "Messages not matched against all pattern subscriptions of their namespace because matching took too many steps.", func(e *Executor) float64 { return float64(e.broker.Unmatched.Load()) }),
			of("atoll_pubsub_dropped_subscribers_total", "Connections closed because they read published messages or MONITOR output too slowly.", func(e *Executor) float64 { return float64(e.sessions.pushed.DisconnectCount()) }),
			of("atoll_scripts_long", "Running scripts that have been running for more than a millisecond.", func(e *Executor) float64 { return float64(e.stats.longScripts.Load()) }),
			of("atoll_scripts_ended_total", "Scripts aborted by SCRIPT KILL, the time limit, the memory limit, another limit, or a full disk.", func(e *Executor) float64 { return float64(e.stats.scriptsEnded.Load()) }),
			of("atoll_scripts_memory_bytes", "Memory that is reserved for the Lua values of running scripts.", func(e *Executor) float64 { return float64(e.scripts.ReservedBytes()) }),
			of("atoll_scripts_kept_bytes", "Memory used by cached compiled scripts and function libraries.", func(e *Executor) float64 { return float64(e.stats.scripts.Load()) }),
			of("atoll_eviction_memory_bytes", "Memory used to record accesses and key names in namespaces with an eviction policy.", func(e *Executor) float64 { return float64(e.eviction.Pool().Used()) }),
			of("atoll_eviction_memory_limit_bytes", "Memory that eviction may use. Near this limit, caches keep records only for their hottest keys.", func(e *Executor) float64 { return float64(e.eviction.Pool().Limit()) }),
			of("atoll_tracking_clients", "Connections with client-side caching enabled.", func(e *Executor) float64 { return float64(e.sessions.tracked.Stats().Clients) }),
			of("atoll_tracking_keys", "Keys tracked for invalidation because connections with client-side caching have read them.", func(e *Executor) float64 { return float64(e.sessions.tracked.Stats().Keys) }),
			of("atoll_tracking_bytes", "Approximate memory used by tracked keys.", func(e *Executor) float64 { return float64(e.sessions.tracked.Stats().TableBytes) }),
			of("atoll_tracking_invalidations_total", "Invalidation messages sent to connections.", func(e *Executor) float64 { return float64(e.sessions.tracked.Stats().Sent) }),
			of("atoll_tracking_evicted_keys_total", "Keys evicted from the tracking table to make room for others.", func(e *Executor) float64 { return float64(e.sessions.tracked.Stats().Evicted) }),
			of("atoll_resp_auth_failures_total", "AUTH and HELLO AUTH attempts with an invalid token.", func(e *Executor) float64 { return float64(e.stats.authFailures.Load()) }),
			of("atoll_handoff_proxies", "Client connections whose session a node of another group serves, and whose bytes this node copies.", func(e *Executor) float64 { return float64(e.stats.handoffs.proxies.Load()) }),
			of("atoll_handoff_sent_total", "Sessions handed off to the group that owns their namespace.", func(e *Executor) float64 { return float64(e.stats.handoffs.sent.Load()) }),
			of("atoll_handoff_received_total", "Sessions that other nodes have handed off to this node.", func(e *Executor) float64 { return float64(e.stats.handoffs.received.Load()) }),
			of("atoll_handoff_failed_total", "Sessions that got an error because the primary of their namespace's group was unreachable or refused them.", func(e *Executor) float64 { return float64(e.stats.handoffs.failed.Load()) }),
			of("atoll_handoff_held_total", "Times that a session began to wait because its namespace was being moved.", func(e *Executor) float64 { return float64(e.stats.handoffs.held.Load()) }),
			of("atoll_handoff_closed_total", "Connections closed because they could not follow their namespace: they tracked keys, monitored or exported, or would have missed pub/sub messages.", func(e *Executor) float64 { return float64(e.stats.handoffs.closed.Load()) }),
		),
	}
}

// MetricsSource holds the objects that a scrape reads. View and Store are nil until the node has them.
type MetricsSource struct {
	Executor *Executor
	View     *tenant.View
	Store    *store.Store
}

// NamespaceMetrics is a prometheus.Collector for the activity and size of each namespace on this node. The namespaces
// that take the most execution time now, and then those that have executed the most commands since the node started, get
// their own label. The rest are summed under the label "_other".
type NamespaceMetrics = metrics.Collector

// NewNamespaceMetrics returns a collector that gives at most limit namespaces a label of their own.
func NewNamespaceMetrics(source func() MetricsSource, limit int) *NamespaceMetrics {
	return metrics.New(func() metrics.Source {
		s := source()
		if s.Executor == nil {
			return metrics.Source{}
		}
		return metrics.Source{View: s.View, Store: s.Store, Group: s.Executor.groupID(), Families: s.Executor.table.families, Namespaces: s.Executor.stats.namespaces.forMetrics}
	}, limit)
}

// forMetrics implements metrics.Source.Namespaces.
func (t *namespaceTable) forMetrics(wanted []uint64) (listed map[uint64]*metrics.Namespace, rest stats.Totals) {
	t.mu.Lock()
	defer t.mu.Unlock()
	listed = make(map[uint64]*metrics.Namespace)
	for st := range t.states {
		listed[st.id] = &metrics.Namespace{Counters: &st.counters, Sessions: st.sessionCount(), HeavyNanos: st.usage.HeavyNanos()}
	}
	rest = t.ex.stats.counters.PackedTotals()
	for _, id := range wanted {
		if packed := t.packed[id]; packed != nil && listed[id] == nil {
			totals := packed.counters.Totals()
			rest.Subtract(totals)
			listed[id] = &metrics.Namespace{Counters: new(stats.Namespace)}
			listed[id].Counters.Restore(totals)
		}
	}
	return listed, rest
}
