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
			of("atoll_resp_connections", "Connections of Redis clients now.", func(e *Executor) float64 { return float64(e.sessions.Len()) }),
			of("atoll_resp_connections_max", "Connections that the node takes at once.", func(e *Executor) float64 { return float64(e.Edge().MaxClients.Load()) }),
			of("atoll_resp_connections_accepted_total", "Connections that were taken.", func(e *Executor) float64 { return float64(e.sessions.total.Load()) }),
			of("atoll_resp_connections_rejected_total", "Connections that were turned away, or made way, at the most that the node takes.", func(e *Executor) float64 { return float64(e.sessions.rejected.Load()) }),
			of("atoll_resp_connections_evicted_total", "Connections that were cut since clients' buffers held too much.", func(e *Executor) float64 { return float64(e.sessions.evicted.Load()) }),
			of("atoll_resp_connections_stuck_total", "Connections that were cut since their peer was gone without a word, or sent commands without reading replies until there was no room for more.", func(e *Executor) float64 { return float64(e.sessions.stuck.Load()) }),
			of("atoll_pubsub_published_total", "Messages that clients of this node have published, and events of keys.", func(e *Executor) float64 { return float64(e.stats.published.Load()) }),
			of("atoll_pubsub_delivered_total", "Messages to clients of this node: one counts for each that it is for.", func(e *Executor) float64 { return float64(e.stats.delivered.Load()) }),
			of("atoll_pubsub_waiting_bytes", "Bytes of messages, and of lines of MONITOR, that wait to be sent to clients.", func(e *Executor) float64 { return float64(e.sessions.Pushed()) }),
			of("atoll_pubsub_untold_total", "Messages of replicated and durable writes that were dropped: the group may not have kept the write, or too many waited for that.", func(e *Executor) float64 { return float64(e.stats.droppedMessages.Load()) }),
			of("atoll_pubsub_unmatched_total", "Messages that were not held against all patterns of their namespace, since those take too many steps.", func(e *Executor) float64 { return float64(e.stats.patternBudgetExceeded.Load()) }),
			of("atoll_pubsub_dropped_subscribers_total", "Connections that were cut since they read too little of what was published, or of MONITOR.", func(e *Executor) float64 { return float64(e.stats.slowClients.Load()) }),
			of("atoll_scripts_long", "Scripts that run now, and have for more than a millisecond.", func(e *Executor) float64 { return float64(e.stats.longScripts.Load()) }),
			of("atoll_scripts_ended_total", "Scripts that were ended: by SCRIPT KILL, their time, their memory, a limit, or a full disk.", func(e *Executor) float64 { return float64(e.stats.scriptsEnded.Load()) }),
			of("atoll_scripts_memory_bytes", "Memory that is reserved for the Lua values of running scripts.", func(e *Executor) float64 { return float64(e.scripts.Held()) }),
			of("atoll_scripts_kept_bytes", "Memory of compiled scripts and libraries of functions, for later calls.", func(e *Executor) float64 { return float64(e.stats.scripts.Load()) }),
			of("atoll_tracking_clients", "Connections that have client-side caching switched on.", func(e *Executor) float64 { return float64(e.sessions.tracked.clients.Load()) }),
			of("atoll_tracking_keys", "Keys that such connections have read, and are to be told of.", func(e *Executor) float64 { return float64(e.sessions.tracked.keys.Load()) }),
			of("atoll_tracking_bytes", "Memory that tracked keys take, about.", func(e *Executor) float64 { return float64(e.sessions.tracked.bytes.Load()) }),
			of("atoll_tracking_invalidations_total", "Invalidations that were sent to connections.", func(e *Executor) float64 { return float64(e.sessions.tracked.sent.Load()) }),
			of("atoll_tracking_evicted_keys_total", "Keys that were forgotten to make room for others.", func(e *Executor) float64 { return float64(e.sessions.tracked.evicted.Load()) }),
			of("atoll_resp_auth_failures_total", "AUTH and HELLO AUTH with a wrong token.", func(e *Executor) float64 { return float64(e.stats.authFailures.Load()) }),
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
	// The "_other" counters must not decrease or jump when a namespace gains or loses its label. So they keep what a
	// namespace counted before it got its label, and exclude what a namespace counted while it had one.
	labelled map[uint64]*metricSums // For each labelled namespace, its counts under "_other".
	lost     map[uint64]*metricSums // For each formerly labelled namespace, its counts under its label.
	crowded  bool                   // An earlier scrape had namespaces without a label.

	perName             map[string]*prometheus.Desc
	commands, durations *prometheus.Desc
	errors              *prometheus.Desc
}

// These are the metrics whose only label is the namespace.
const (
	metricIn          = "atoll_namespace_in_bytes_total"
	metricOut         = "atoll_namespace_out_bytes_total"
	metricLimited     = "atoll_namespace_limited_total"
	metricOpened      = "atoll_namespace_connections_opened_total"
	metricConnections = "atoll_namespace_connections"
	metricKeys        = "atoll_namespace_keys"
	metricBytes       = "atoll_namespace_stored_bytes"
	metricHits        = "atoll_namespace_keyspace_hits_total"
	metricMisses      = "atoll_namespace_keyspace_misses_total"
	metricExpired     = "atoll_namespace_expired_keys_total"
	metricFields      = "atoll_namespace_expired_fields_total"
)

// NewNamespaceMetrics returns a collector that gives at most limit namespaces a label of their own.
func NewNamespaceMetrics(source func() MetricsSource, limit int) *NamespaceMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append([]string{"namespace"}, labels...), nil)
	}
	return &NamespaceMetrics{
		source: source, labelsMax: limit, labelled: map[uint64]*metricSums{}, lost: map[uint64]*metricSums{},
		perName: map[string]*prometheus.Desc{
			metricIn:          desc(metricIn, "Bytes of requests of this node's clients."),
			metricOut:         desc(metricOut, "Bytes of replies to this node's clients."),
			metricLimited:     desc(metricLimited, "Commands and connections that a hard limit of the namespace refused."),
			metricOpened:      desc(metricOpened, "Connections that authenticated for the namespace."),
			metricConnections: desc(metricConnections, "Connections that are in the namespace now."),
			metricKeys:        desc(metricKeys, "Keys of the namespace on this node."),
			metricBytes:       desc(metricBytes, "Bytes of keys and values of the namespace on this node, before compression."),
			metricHits:        desc(metricHits, "Keys that commands looked up on this node to read them, and that were there."),
			metricMisses:      desc(metricMisses, "Keys that commands looked up on this node to read them, and that were not there."),
			metricExpired:     desc(metricExpired, "Keys that were deleted, or replaced, since their time had run out; the primary counts them."),
			metricFields:      desc(metricFields, "Fields of hashes that were deleted since their time had run out; the primary counts them."),
		},
		commands:  desc("atoll_namespace_commands_total", "Commands that this node executed for its clients, by the family of COMMAND DOCS.", "family"),
		durations: desc("atoll_namespace_command_duration_seconds", "Time of a command, a run's shared evenly by its commands, without reading and writing the socket.", "family"),
		errors:    desc("atoll_namespace_errors_total", "Error replies to this node's clients, by their code; rare codes are other.", "code"),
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
	s.Executor.stats.namespaces.Range(func(id, st any) bool {
		all[id.(uint64)] = st.(*namespaceState)
		return true
	})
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
			return cmp.Or(cmp.Compare(b.commands, a.commands), m.has(b.id)-m.has(a.id), cmp.Compare(a.id, b.id))
		})
		list = list[:m.labelsMax]
	}
	chosen := make(map[uint64]string, len(list))
	for _, n := range list {
		chosen[n.id] = n.name
	}
	return chosen
}

// has returns 1 if the namespace has its own label, and otherwise 0.
func (m *NamespaceMetrics) has(id uint64) int {
	if m.labelled[id] != nil {
		return 1
	}
	return 0
}

// relabel updates m.labelled and m.lost for the namespaces that gain or lose their label.
func (m *NamespaceMetrics) relabel(chosen map[uint64]string, all map[uint64]*namespaceState) {
	for id, before := range m.labelled {
		if _, ok := chosen[id]; ok {
			continue
		}
		delete(m.labelled, id)
		kept := new(metricSums)
		if st := all[id]; st != nil {
			kept = st.counters.sums()
			kept.plus(before, ^uint64(0))
		}
		m.lost[id] = kept
	}
	for id := range chosen {
		if m.labelled[id] != nil {
			continue
		}
		counted := new(metricSums)
		if kept := m.lost[id]; kept != nil { // The namespace had a label before, so its series continues from its last value.
			if st := all[id]; st != nil {
				counted = st.counters.sums()
			}
			counted.plus(kept, ^uint64(0))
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
	for metricName, value := range map[string]float64{
		metricIn: float64(s.in), metricOut: float64(s.out), metricLimited: float64(s.limited), metricOpened: float64(s.connections),
		metricConnections: float64(g.sessions), metricKeys: float64(max(0, g.counters.Keys)), metricBytes: float64(max(0, g.counters.Bytes)),
		metricHits: float64(s.hits), metricMisses: float64(s.misses), metricExpired: float64(s.expired), metricFields: float64(s.fields),
	} {
		kind := prometheus.GaugeValue
		if metric.IsCounter(metricName) {
			kind = prometheus.CounterValue
		}
		c <- prometheus.MustNewConstMetric(m.perName[metricName], kind, value, name)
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
