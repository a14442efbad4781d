// Package metrics exports the activity and size of a node's namespaces to Prometheus. It bounds the number of series,
// however many namespaces there are, and keeps every counter from falling when a namespace gains or loses its label.
package metrics

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/internal/shard/shardwatch"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
)

// otherNamespaces is the label for the sum of all namespaces without a label of their own. A namespace that is really
// named "_other" is always part of that sum.
const otherNamespaces = "_other"

// Source is what one scrape reads.
type Source struct {
	View     *tenant.View // If it is nil, the scrape has no metrics.
	Store    *store.Store // May be nil.
	Group    uint32       // This node's.
	Families []string     // The names of the command families, indexed by stats.CommandID.Family.
	// Namespaces lists, by ID, the used namespaces that are active, among the busiest, or wanted. rest is the sum of all others.
	Namespaces func(wanted []uint64) (listed map[uint64]*Namespace, rest stats.Totals)
}

// Namespace is the activity of a namespace on this node.
type Namespace struct {
	Counters *stats.Namespace
	Sessions int
	// HeavyNanos is its recent execution time per second if that is a notable part of a processor, and otherwise 0.
	HeavyNanos uint64
}

// gauges are a namespace's current keys, bytes and sessions.
type gauges struct {
	shardwatch.Size
	sessions int
}

// Collector is a prometheus.Collector for the activity and size of each namespace on this node. The namespaces
// that take the most execution time now, and then those that have executed the most commands since the node started, get
// their own label. The rest are summed under the label "_other".
type Collector struct {
	source    func() Source
	labelsMax int

	mu sync.Mutex // Serializes scrapes.
	// The busiest namespaces have their own Prometheus label, and the rest are summed under "_other". That sum must not
	// jump when a namespace gains or loses its label. So it keeps what a namespace counted before it got a label, and
	// excludes what the namespace counted while it had a label.
	labelled map[uint64]*stats.Totals // For each labelled namespace, its counts under "_other".
	lost     map[uint64]*stats.Totals // For each formerly labelled namespace, its counts under its label.
	crowded  bool                     // An earlier scrape had namespaces without a label.
	sizes    shardwatch.OwnedSizes

	perName             map[string]*prometheus.Desc
	commands, durations *prometheus.Desc
	errors              *prometheus.Desc
}

// plainMetric is a metric whose only label is the namespace.
type plainMetric struct {
	name, help string
	value      float64
}

// plainMetrics returns a namespace's gauges, followed by its counters.
func plainMetrics(s *stats.Totals, g gauges) []plainMetric {
	list := []plainMetric{
		{"atoll_namespace_connections", "Current connections in the namespace.", float64(g.sessions)},
		{"atoll_namespace_keys", "Keys of the namespace on this node.", float64(g.Keys)},
		{"atoll_namespace_stored_bytes", "Bytes of keys and values of the namespace on this node, before compression.", float64(g.Bytes)},
	}
	for _, m := range stats.Metrics() {
		value := float64(s.Of[m.Counter])
		if m.Counter == stats.ExecutionNanos {
			value /= 1e9
		}
		list = append(list, plainMetric{m.Name, m.Help, value})
	}
	return list
}

// New returns a collector that gives at most limit namespaces a label of their own.
func New(source func() Source, limit int) *Collector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append([]string{"namespace"}, labels...), nil)
	}
	perName := make(map[string]*prometheus.Desc)
	for _, p := range plainMetrics(new(stats.Totals), gauges{}) {
		perName[p.name] = desc(p.name, p.help)
	}
	return &Collector{
		source: source, labelsMax: limit, labelled: map[uint64]*stats.Totals{}, lost: map[uint64]*stats.Totals{},
		perName:   perName,
		commands:  desc("atoll_namespace_commands_total", "Commands that this node executed for its clients, by command family (the group in COMMAND DOCS).", "family"),
		durations: desc("atoll_namespace_command_duration_seconds", "Command duration, including waits for locks and the commit, and excluding socket reads and writes. The time of a batch is divided evenly among its commands.", "family"),
		errors:    desc("atoll_namespace_errors_total", "Error replies to this node's clients, by error code. Rare codes are labelled other.", "code"),
	}
}

// Describe implements prometheus.Collector.
func (m *Collector) Describe(c chan<- *prometheus.Desc) {
	for _, d := range m.perName {
		c <- d
	}
	c <- m.commands
	c <- m.durations
	c <- m.errors
}

// Collect implements prometheus.Collector.
func (m *Collector) Collect(c chan<- prometheus.Metric) {
	s := m.source()
	if s.View == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	candidates := m.idleCandidates(s.View)
	all, rest := s.Namespaces(candidates)
	chosen := m.chooseNamespacesToLabel(s, slices.AppendSeq(candidates, maps.Keys(all)), all)
	m.relabel(chosen, all)
	// The counts of a deleted namespace have left the sum.
	maps.DeleteFunc(m.lost, func(id uint64, _ *stats.Totals) bool {
		ns := s.View.Namespace(id)
		return all[id] == nil && (ns == nil || ns.Deleted())
	})
	others := gauges{Size: m.sizes.Update(s.Store, s.View, s.Group)}
	for id, name := range chosen {
		now := new(stats.Totals)
		own := gauges{Size: m.sizes.Of(s.View.Namespace(id))}
		others.Keys -= own.Keys
		others.Bytes -= own.Bytes
		if st := all[id]; st != nil {
			now = st.Counters.Totals()
			now.Subtract(m.labelled[id])
			own.sessions = st.Sessions
		}
		m.emit(c, name, s.Families, now, own)
	}
	m.emitOthers(c, s, chosen, all, rest, others)
	m.crowded = m.crowded || len(chosen) < s.View.NamespaceCount()
}

// idleCandidates returns the namespaces that may get a label without any activity: those that have one, and the oldest.
func (m *Collector) idleCandidates(v *tenant.View) (ids []uint64) {
	for ns := range v.NamespacesAfter(0) {
		if len(ids) >= m.labelsMax {
			break
		}
		if mayHaveLabel(ns) {
			ids = append(ids, ns.ID)
		}
	}
	return slices.AppendSeq(ids, maps.Keys(m.labelled))
}

func mayHaveLabel(ns *tenant.Namespace) bool {
	return ns != nil && ns.Active() && ns.Name != otherNamespaces
}

// chooseNamespacesToLabel selects the namespaces that get their own label in this scrape, and returns their names by ID.
func (m *Collector) chooseNamespacesToLabel(s Source, candidates []uint64, all map[uint64]*Namespace) map[uint64]string {
	type candidate struct {
		id              uint64
		heavy, commands uint64
		name            string
	}
	var list []candidate
	slices.Sort(candidates)
	for _, id := range slices.Compact(candidates) {
		ns := s.View.Namespace(id)
		if !mayHaveLabel(ns) {
			continue
		}
		n := candidate{id: ns.ID, name: ns.Name}
		if st := all[ns.ID]; st != nil {
			n.heavy, n.commands = st.HeavyNanos, st.Counters.Load(stats.Commands)
		}
		list = append(list, n)
	}
	if len(list) > m.labelsMax { // In a tie, the namespace that already has a label keeps it.
		slices.SortFunc(list, func(a, b candidate) int {
			return cmp.Or(cmp.Compare(b.heavy, a.heavy), cmp.Compare(b.commands, a.commands),
				cmp.Compare(metric.Bool(m.labelled[b.id] != nil), metric.Bool(m.labelled[a.id] != nil)), cmp.Compare(a.id, b.id))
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
func (m *Collector) relabel(chosen map[uint64]string, all map[uint64]*Namespace) {
	for id, before := range m.labelled {
		if _, ok := chosen[id]; ok {
			continue
		}
		delete(m.labelled, id)
		ownCounts := new(stats.Totals)
		if st := all[id]; st != nil {
			ownCounts = st.Counters.Totals()
			ownCounts.Subtract(before)
		}
		m.lost[id] = ownCounts
	}
	for id := range chosen {
		if m.labelled[id] != nil {
			continue
		}
		counted := new(stats.Totals)
		if ownCounts := m.lost[id]; ownCounts != nil { // The namespace had a label before, so its series continues from its last value.
			if st := all[id]; st != nil {
				counted = st.Counters.Totals()
			}
			counted.Subtract(ownCounts)
			delete(m.lost, id)
		} else if st := all[id]; st != nil && m.crowded {
			counted = st.Counters.Totals()
		}
		m.labelled[id] = counted
	}
}

// emitOthers emits the "_other" series, unless every namespace has a label and the sums are zero. sum has the counts of the
// namespaces that aren't in all, and now has the size of those without a label.
func (m *Collector) emitOthers(c chan<- prometheus.Metric, s Source, chosen map[uint64]string, all map[uint64]*Namespace, sum stats.Totals, now gauges) {
	for id, st := range all {
		if chosen[id] == "" {
			sum.Add(st.Counters.Totals())
			now.sessions += st.Sessions
		}
	}
	for _, o := range m.labelled {
		sum.Add(o)
	}
	for _, o := range m.lost {
		sum.Subtract(o)
	}
	if len(chosen) == s.View.NamespaceCount() && sum == (stats.Totals{}) {
		return
	}
	m.emit(c, otherNamespaces, s.Families, &sum, now)
}

// emit emits all metrics for one value of the namespace label.
func (m *Collector) emit(c chan<- prometheus.Metric, name string, families []string, s *stats.Totals, g gauges) {
	for _, p := range plainMetrics(s, g) {
		kind := prometheus.GaugeValue
		if metric.IsCounter(p.name) {
			kind = prometheus.CounterValue
		}
		c <- prometheus.MustNewConstMetric(m.perName[p.name], kind, p.value, name)
	}
	for i, n := range s.Errors {
		if n > 0 {
			c <- prometheus.MustNewConstMetric(m.errors, prometheus.CounterValue, float64(n), name, family.ErrorCode(i))
		}
	}
	for i, family := range families {
		f := &s.Families[i]
		total := f.Calls()
		if total == 0 {
			continue
		}
		c <- prometheus.MustNewConstMetric(m.commands, prometheus.CounterValue, float64(total), name, family)
		c <- prometheus.MustNewConstHistogram(m.durations, total, float64(f.Nanos)/1e9, f.Cumulative(), name, family)
	}
}
