package command

import (
	"cmp"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/command/family"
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
			of("atoll_pubsub_published_total", "Messages published by this node's clients, plus keyspace notifications.", func(e *Executor) float64 { return float64(e.stats.published.Load()) }),
			of("atoll_pubsub_delivered_total", "Messages delivered to this node's clients, counted once per recipient.", func(e *Executor) float64 { return float64(e.stats.delivered.Load()) }),
			of("atoll_pubsub_waiting_bytes", "Bytes of messages and MONITOR output waiting to be sent to clients.", func(e *Executor) float64 { return float64(e.sessions.PushQueueBytes()) }),
			of("atoll_pubsub_untold_total", "Messages from replicated and durable writes that were dropped because the write may not have been committed, or because too many messages were waiting for a commit.", func(e *Executor) float64 { return float64(e.stats.droppedMessages.Load()) }),
			of("atoll_pubsub_unmatched_total", "Messages not matched against all pattern subscriptions of their namespace because matching took too many steps.", func(e *Executor) float64 { return float64(e.stats.patternBudgetExceeded.Load()) }),
			of("atoll_pubsub_dropped_subscribers_total", "Connections closed because they read published messages or MONITOR output too slowly.", func(e *Executor) float64 { return float64(e.sessions.pushed.Disconnected()) }),
			of("atoll_scripts_long", "Running scripts that have been running for more than a millisecond.", func(e *Executor) float64 { return float64(e.stats.longScripts.Load()) }),
			of("atoll_scripts_ended_total", "Scripts aborted by SCRIPT KILL, the time limit, the memory limit, another limit, or a full disk.", func(e *Executor) float64 { return float64(e.stats.scriptsEnded.Load()) }),
			of("atoll_scripts_memory_bytes", "Memory that is reserved for the Lua values of running scripts.", func(e *Executor) float64 { return float64(e.scripts.Held()) }),
			of("atoll_scripts_kept_bytes", "Memory used by cached compiled scripts and function libraries.", func(e *Executor) float64 { return float64(e.stats.scripts.Load()) }),
			of("atoll_eviction_memory_bytes", "Memory used to record accesses and key names in namespaces with an eviction policy.", func(e *Executor) float64 { return float64(e.eviction.Pool().Used()) }),
			of("atoll_eviction_memory_limit_bytes", "Memory that eviction may use. Near this limit, caches keep records only for their hottest keys.", func(e *Executor) float64 { return float64(e.eviction.Pool().Limit()) }),
			of("atoll_tracking_clients", "Connections with client-side caching enabled.", func(e *Executor) float64 { return float64(e.sessions.tracked.clients.Load()) }),
			of("atoll_tracking_keys", "Keys tracked for invalidation because connections with client-side caching have read them.", func(e *Executor) float64 { return float64(e.sessions.tracked.keys.Load()) }),
			of("atoll_tracking_bytes", "Approximate memory used by tracked keys.", func(e *Executor) float64 { return float64(e.sessions.tracked.bytes.Load()) }),
			of("atoll_tracking_invalidations_total", "Invalidation messages sent to connections.", func(e *Executor) float64 { return float64(e.sessions.tracked.sent.Load()) }),
			of("atoll_tracking_evicted_keys_total", "Keys evicted from the tracking table to make room for others.", func(e *Executor) float64 { return float64(e.sessions.tracked.evicted.Load()) }),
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

// otherNamespaces is the label for the sum of all namespaces without a label of their own. A namespace that is really
// named "_other" is always part of that sum.
const otherNamespaces = "_other"

// MetricsSource holds the objects that a scrape reads. View and Store are nil until the node has them.
type MetricsSource struct {
	Executor *Executor
	View     *tenant.View
	Store    *store.Store
}

// metricSums is a snapshot of the counters of one namespace, or the sum for several.
type metricSums struct {
	counts
	families [familiesMax]familySums
}

type familySums struct {
	buckets [len(durationBounds) + 1]uint64
	nanos   uint64
}

// plus adds o if by is 1, and subtracts o if by is ^uint64(0), which is -1 modulo 2^64.
func (s *metricSums) plus(o *metricSums, by uint64) {
	s.counts.plus(&o.counts, by)
	for i := range o.families {
		f, of := &s.families[i], &o.families[i]
		for k, n := range of.buckets {
			f.buckets[k] += by * n
		}
		f.nanos += by * of.nanos
	}
}

// sums returns a snapshot of the counters that are exported as metrics.
func (nc *namespaceCounters) sums() *metricSums {
	s := &metricSums{counts: nc.snapshot()}
	for i := range nc.families {
		if f := nc.families[i].Load(); f != nil {
			for k := range f.buckets {
				s.families[i].buckets[k] = f.buckets[k].Load()
			}
			s.families[i].nanos = f.nanos.Load()
		}
	}
	return s
}

// gauges are a namespace's current keys, bytes and sessions.
type gauges struct {
	counters store.Counters
	sessions int
}

// NamespaceMetrics is a prometheus.Collector for the activity and size of each namespace on this node. The namespaces
// that have executed the most commands since the node started get their own label. The rest are summed under the label
// "_other".
type NamespaceMetrics struct {
	source    func() MetricsSource
	labelsMax int

	mu sync.Mutex // Serializes scrapes.
	// The busiest namespaces have their own Prometheus label, and the rest are summed under "_other". That sum must not
	// jump when a namespace gains or loses its label. So it keeps what a namespace counted before it got a label, and
	// excludes what the namespace counted while it had a label.
	labelled map[uint64]*metricSums // For each labelled namespace, its counts under "_other".
	lost     map[uint64]*metricSums // For each formerly labelled namespace, its counts under its label.
	crowded  bool                   // An earlier scrape had namespaces without a label.

	perName             map[string]*prometheus.Desc
	commands, durations *prometheus.Desc
	errors              *prometheus.Desc
}

// plainMetric is a metric whose only label is the namespace.
type plainMetric struct {
	name, help string
	value      float64
}

func plainMetrics(s *metricSums, g gauges) []plainMetric {
	return []plainMetric{
		{"atoll_namespace_in_bytes_total", "Request bytes received from this node's clients.", float64(s.in)},
		{"atoll_namespace_out_bytes_total", "Reply bytes sent to this node's clients.", float64(s.out)},
		{"atoll_namespace_limited_total", "Commands and connections refused by a hard limit of the namespace.", float64(s.limited)},
		{"atoll_namespace_connections_opened_total", "Connections that authenticated for the namespace.", float64(s.connections)},
		{"atoll_namespace_connections", "Current connections in the namespace.", float64(g.sessions)},
		{"atoll_namespace_keys", "Keys of the namespace on this node.", float64(max(0, g.counters.Keys))},
		{"atoll_namespace_stored_bytes", "Bytes of keys and values of the namespace on this node, before compression.", float64(max(0, g.counters.Bytes))},
		{"atoll_namespace_keyspace_hits_total", "Key lookups for reads on this node that found the key.", float64(s.hits)},
		{"atoll_namespace_keyspace_misses_total", "Key lookups for reads on this node that did not find the key.", float64(s.misses)},
		{"atoll_namespace_evicted_keys_total", "Keys deleted by the namespace's eviction policy. Counted on the primary.", float64(s.evictedKeys)},
		{"atoll_namespace_expired_keys_total", "Keys deleted or replaced because they expired. Counted on the primary.", float64(s.expired)},
		{"atoll_namespace_expired_fields_total", "Hash fields deleted because they expired. Counted on the primary.", float64(s.fields)},
	}
}

// NewNamespaceMetrics returns a collector that gives at most limit namespaces a label of their own.
func NewNamespaceMetrics(source func() MetricsSource, limit int) *NamespaceMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append([]string{"namespace"}, labels...), nil)
	}
	perName := make(map[string]*prometheus.Desc)
	for _, p := range plainMetrics(new(metricSums), gauges{}) {
		perName[p.name] = desc(p.name, p.help)
	}
	return &NamespaceMetrics{
		source: source, labelsMax: limit, labelled: map[uint64]*metricSums{}, lost: map[uint64]*metricSums{},
		perName:   perName,
		commands:  desc("atoll_namespace_commands_total", "Commands that this node executed for its clients, by command family (the group in COMMAND DOCS).", "family"),
		durations: desc("atoll_namespace_command_duration_seconds", "Command execution time, excluding socket reads and writes. The time of a batch is divided evenly among its commands.", "family"),
		errors:    desc("atoll_namespace_errors_total", "Error replies to this node's clients, by error code. Rare codes are labelled other.", "code"),
	}
}

// Describe implements prometheus.Collector.
func (m *NamespaceMetrics) Describe(c chan<- *prometheus.Desc) {
	for _, d := range m.perName {
		c <- d
	}
	c <- m.commands
	c <- m.durations
	c <- m.errors
}

// Collect implements prometheus.Collector.
func (m *NamespaceMetrics) Collect(c chan<- prometheus.Metric) {
	s := m.source()
	if s.Executor == nil || s.View == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[uint64]*namespaceState{}
	for st := range s.Executor.namespaceStates {
		all[st.id] = st
	}
	chosen := m.choose(s, all)
	m.relabel(chosen, all)
	families := s.Executor.table.families
	for id, name := range chosen {
		now := new(metricSums)
		if st := all[id]; st != nil {
			now = st.counters.sums()
			now.plus(m.labelled[id], ^uint64(0))
		}
		m.emit(c, name, families, now, s.gauges(id, all[id]))
	}
	m.emitOthers(c, s, chosen, all)
	m.crowded = m.crowded || len(chosen) < s.View.Len()
}

// choose selects the namespaces that get their own label in this scrape, and returns their names by ID.
func (m *NamespaceMetrics) choose(s MetricsSource, all map[uint64]*namespaceState) map[uint64]string {
	type candidate struct {
		id       uint64
		commands uint64
		name     string
	}
	var list []candidate
	for ns := range s.View.Namespaces() {
		if ns.Name == otherNamespaces {
			continue
		}
		n := candidate{id: ns.ID, name: ns.Name}
		if st := all[ns.ID]; st != nil {
			n.commands = st.counters.commands.Load()
		}
		list = append(list, n)
	}
	if len(list) > m.labelsMax { // In a tie, the namespace that already has a label keeps it.
		slices.SortFunc(list, func(a, b candidate) int {
			return cmp.Or(cmp.Compare(b.commands, a.commands), cmp.Compare(bit(m.labelled[b.id] != nil), bit(m.labelled[a.id] != nil)), cmp.Compare(a.id, b.id))
		})
		list = list[:m.labelsMax]
	}
	chosen := make(map[uint64]string, len(list))
	for _, n := range list {
		chosen[n.id] = n.name
	}
	return chosen
}

// relabel updates m.labelled and m.lost for the namespaces that gain or lose their label.
func (m *NamespaceMetrics) relabel(chosen map[uint64]string, all map[uint64]*namespaceState) {
	for id, before := range m.labelled {
		if _, ok := chosen[id]; ok {
			continue
		}
		delete(m.labelled, id)
		ownCounts := new(metricSums)
		if st := all[id]; st != nil {
			ownCounts = st.counters.sums()
			ownCounts.plus(before, ^uint64(0))
		}
		m.lost[id] = ownCounts
	}
	for id := range chosen {
		if m.labelled[id] != nil {
			continue
		}
		counted := new(metricSums)
		if ownCounts := m.lost[id]; ownCounts != nil { // The namespace had a label before, so its series continues from its last value.
			if st := all[id]; st != nil {
				counted = st.counters.sums()
			}
			counted.plus(ownCounts, ^uint64(0))
			delete(m.lost, id)
		} else if st := all[id]; st != nil && m.crowded {
			counted = st.counters.sums()
		}
		m.labelled[id] = counted
	}
}

// gauges returns the current gauges of a namespace. st may be nil.
func (s MetricsSource) gauges(id uint64, st *namespaceState) (g gauges) {
	if s.Store != nil {
		g.counters = s.Store.Usage(id)
	}
	if st != nil {
		g.sessions = st.count()
	}
	return g
}

// emitOthers emits the "_other" series, unless every namespace has a label and the sums are zero.
func (m *NamespaceMetrics) emitOthers(c chan<- prometheus.Metric, s MetricsSource, chosen map[uint64]string, all map[uint64]*namespaceState) {
	var sum metricSums
	var now gauges
	for id, st := range all {
		if chosen[id] == "" {
			sum.plus(st.counters.sums(), 1)
			now.sessions += st.count()
		}
	}
	for _, o := range m.labelled {
		sum.plus(o, 1)
	}
	for _, o := range m.lost {
		sum.plus(o, ^uint64(0))
	}
	for ns := range s.View.Namespaces() {
		if chosen[ns.ID] == "" && s.Store != nil {
			n := s.Store.Usage(ns.ID)
			now.counters.Keys += n.Keys
			now.counters.Bytes += n.Bytes
		}
	}
	if len(chosen) == s.View.Len() && sum == (metricSums{}) {
		return
	}
	m.emit(c, otherNamespaces, s.Executor.table.families, &sum, now)
}

// emit emits all metrics for one value of the namespace label.
func (m *NamespaceMetrics) emit(c chan<- prometheus.Metric, name string, families []string, s *metricSums, g gauges) {
	for _, p := range plainMetrics(s, g) {
		kind := prometheus.GaugeValue
		if metric.IsCounter(p.name) {
			kind = prometheus.CounterValue
		}
		c <- prometheus.MustNewConstMetric(m.perName[p.name], kind, p.value, name)
	}
	for i, n := range s.errors {
		if n > 0 {
			c <- prometheus.MustNewConstMetric(m.errors, prometheus.CounterValue, float64(n), name, family.ErrorCode(i))
		}
	}
	for i, family := range families {
		f, total, buckets := &s.families[i], uint64(0), make(map[float64]uint64, len(durationBounds))
		for k, n := range f.buckets {
			if total += n; k < len(durationBounds) {
				buckets[durationBounds[k].Seconds()] = total
			}
		}
		if total == 0 {
			continue
		}
		c <- prometheus.MustNewConstMetric(m.commands, prometheus.CounterValue, float64(total), name, family)
		c <- prometheus.MustNewConstHistogram(m.durations, total, float64(f.nanos)/1e9, buckets, name, family)
	}
}
