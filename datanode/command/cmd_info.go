package command

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/stats"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
)

// infoWriter builds the reply to INFO. For a tenant, each section shows only the figures of the tenant's namespace.
type infoWriter struct {
	*Ctx
	strings.Builder
	facts Facts
	admin bool
}

// infoSection is one section of INFO.
type infoSection struct {
	name    string // In lower case.
	title   string
	always  bool // The section is part of a plain INFO without arguments.
	admins  bool // Only admins see the section.
	section func(*infoWriter)
}

func infoSections() []infoSection {
	return []infoSection{
		{"server", "Server", true, false, infoServer},
		{"clients", "Clients", true, false, infoClients},
		{"memory", "Memory", true, false, infoMemory},
		{"persistence", "Persistence", true, false, infoPersistence},
		{"stats", "Stats", true, false, infoStats},
		{"replication", "Replication", true, false, infoReplication},
		{"cpu", "CPU", true, true, infoCPU},
		{"modules", "Modules", true, false, infoModules},
		{"commandstats", "Commandstats", false, false, infoCommandStats},
		{"node", "Node", true, true, infoNode},
		{"group", "Group", true, true, infoGroup},
		{"namespace", "Namespace", true, false, infoNamespace},
		{"errorstats", "Errorstats", true, false, infoErrorStats},
		{"latencystats", "Latencystats", false, false, infoLatencyStats},
		{"cluster", "Cluster", true, false, infoCluster},
		{"keyspace", "Keyspace", true, false, infoKeyspace},
	}
}

func info(c *Ctx) {
	if c.Session.Peer.Sentinel {
		infoSentinel(c)
		return
	}
	w := &infoWriter{Ctx: c, facts: c.ex.node.Facts(), admin: c.Session.auth.grant.Admin()}
	if c.Session.outsideShard(c.handle) {
		infoOutsideShard(w)
		return
	}
	w.reply(infoSections())
}

// reply replies with those of the sections that the client has asked for and may see.
func (w *infoWriter) reply(sections []infoSection) {
	for _, s := range sections {
		if (s.admins && !w.admin) || !infoAsked(w.Args[1:], &s) {
			continue
		}
		if w.Len() > 0 {
			w.WriteString("\r\n")
		}
		w.WriteString("# " + s.title + "\r\n")
		s.section(w)
	}
	w.Out.Verbatim("txt", w.String())
}

func infoAsked(names [][]byte, s *infoSection) bool {
	if len(names) == 0 {
		return s.always
	}
	return slices.ContainsFunc(names, func(n []byte) bool {
		return is(n, "all") || is(n, "everything") || (is(n, "default") && s.always) || is(n, s.name)
	})
}

// line writes one field.
func (w *infoWriter) line(name string, value any) { fmt.Fprintf(w, "%s:%v\r\n", name, value) }

func infoServer(w *infoWriter) {
	up := max(0, int64(w.Env.Clock().Sub(w.ex.started).Seconds()))
	_, port, _ := net.SplitHostPort(w.facts.RESPAddr)
	w.line("redis_version", redisVersion)
	w.line("atoll_version", w.ex.version)
	w.line("atoll_format_version", w.Session.ns.format)
	w.line("redis_mode", w.Session.redisMode())
	w.line("os", runtime.GOOS+" "+runtime.GOARCH)
	w.line("arch_bits", strconv.IntSize)
	w.line("multiplexing_api", "go")
	w.line("go_version", runtime.Version())
	w.line("process_id", os.Getpid())
	w.line("run_id", w.facts.Incarnation)
	w.line("tcp_port", port)
	w.line("server_time_usec", w.Env.Clock().UnixMicro())
	w.line("uptime_in_seconds", up)
	w.line("uptime_in_days", up/86400)
	w.line("hz", 10)
	w.line("configured_hz", 10)
}

func infoClients(w *infoWriter) {
	if w.admin {
		w.line("connected_clients", w.ex.sessions.Len())
	} else {
		w.line("connected_clients", w.Session.ns.state.tenants())
	}
	w.line("maxclients", w.ex.ConnLimits().MaxClients.Load())
	if w.admin {
		w.line("blocked_clients", w.ex.blocked.Load()+w.ex.delayed.Load())
	} else {
		w.line("blocked_clients", int64(w.Session.ns.state.blocked.total.Load())+w.Session.ns.state.delayed.Load())
	}
	w.line("tracking_clients", w.sum(func(st *namespaceState) int { return st.tracking.Clients() }))
	w.line("pubsub_clients", w.sum(func(st *namespaceState) int { return st.hub.Subscribers() }))
	watching, watched := 0, 0
	for st := range w.namespaces {
		sessions, keys := w.handle.Store().WatchCounts(st.id)
		watching, watched = watching+sessions, watched+keys
	}
	w.line("watching_clients", watching)
	w.line("total_watched_keys", watched)
	w.line("clients_in_timeout_table", w.sum(func(st *namespaceState) int { return int(st.blocked.timed.Load()) }))
	keys, wokenIfDeleted := 0, 0
	for st := range w.namespaces {
		k, woken := st.blocked.countKeys()
		keys, wokenIfDeleted = keys+k, wokenIfDeleted+woken
	}
	w.line("total_blocking_keys", keys)
	w.line("total_blocking_keys_on_nokey", wokenIfDeleted)
}

// namespaces yields the session's namespace or, for an admin, all namespaces. INFO must not iterate over connections
// instead, which would take quadratic time if every connection sends INFO.
func (w *infoWriter) namespaces(yield func(*namespaceState) bool) {
	if w.admin {
		w.ex.namespaceStates(yield)
	} else {
		yield(w.Session.ns.state)
	}
}

// sum adds up a figure of the namespaces that the session may see.
func (w *infoWriter) sum(of func(*namespaceState) int) (n int) {
	for st := range w.namespaces {
		n += of(st)
	}
	return n
}

// counters returns the store's key and byte counts for the session's namespace.
func (w *infoWriter) counters() store.Counters {
	return w.Session.namespaceIn(w.handle.Store()).Counters()
}

func infoPersistence(w *infoWriter) {
	w.line("loading", 0)
	w.line("async_loading", 0)
	saves, status, took, busy := w.ex.node.Saves(), "ok", int64(-1), int64(-1)
	unsaved := uint64(0) // Tenants see 0: they can't start a save, and must not learn about others' writes.
	if written := w.facts.Written.Index; w.admin && written > saves.Index {
		unsaved = written - saves.Index
	}
	w.line("rdb_changes_since_last_save", unsaved)
	if saves.Failed {
		status = "err"
	}
	if saves.Took >= 0 {
		took = int64(saves.Took.Seconds())
	}
	if saves.Busy {
		busy = int64(w.Env.Clock().Sub(saves.Began).Seconds())
	}
	w.line("rdb_bgsave_in_progress", bit(saves.Busy))
	w.line("rdb_last_save_time", w.ex.lastSave(saves))
	w.line("rdb_last_bgsave_status", status)
	w.line("rdb_last_bgsave_time_sec", took)
	w.line("rdb_current_bgsave_time_sec", busy)
	w.line("aof_enabled", 1)
	w.line("aof_rewrite_in_progress", 0)
	w.line("aof_last_bgrewrite_status", "ok")
	w.line("aof_last_write_status", "ok")
	if w.admin {
		log := w.handle.Store().Log().State()
		w.line("log_first_index", log.First)
		w.line("log_last_index", log.Last)
		w.line("log_synced_index", log.SyncedIndex)
		w.line("log_fsyncs", log.Syncs)
	}
}

func infoStats(w *infoWriter) {
	sum := w.visibleStats().Counts()
	w.line("total_connections_received", sum.Of[stats.Connections])
	w.line("total_commands_processed", sum.Of[stats.Commands])
	w.line("total_net_input_bytes", sum.Of[stats.InBytes])
	w.line("total_net_output_bytes", sum.Of[stats.OutBytes])
	flow := w.visibleStats().Rates(w.ex.elapsed(), &sum)
	w.line("instantaneous_ops_per_sec", int64(flow.Commands))
	w.line("instantaneous_input_kbps", strconv.FormatFloat(flow.InBytes/1024, 'f', 2, 64))
	w.line("instantaneous_output_kbps", strconv.FormatFloat(flow.OutBytes/1024, 'f', 2, 64))
	w.line("total_error_replies", sum.ErrorReplies())
	w.line("rejected_connections", sum.Of[stats.RejectedConnections])
	w.line("expired_keys", sum.Of[stats.ExpiredKeys])
	w.line("expired_subkeys", sum.Of[stats.ExpiredFields])
	w.line("expired_stale_perc", "0.00") // Redis estimates this by sampling keys. Atoll's expiry index needs no sampling.
	w.line("evicted_keys", sum.Of[stats.EvictedKeys])
	w.line("evicted_clients", sum.Of[stats.EvictedConnections])
	w.line("keyspace_hits", sum.Of[stats.Hits])
	w.line("keyspace_misses", sum.Of[stats.Misses])
	w.line("pubsub_channels", w.sum(func(st *namespaceState) int { return st.hub.Topics(pubsub.Channel) }))
	w.line("pubsub_patterns", w.sum(func(st *namespaceState) int { return st.hub.Topics(pubsub.Pattern) }))
	w.line("pubsubshard_channels", w.sum(func(st *namespaceState) int { return st.hub.Topics(pubsub.Shard) }))
	w.line("tracking_total_keys", w.sum(func(st *namespaceState) int { return st.tracking.Keys() }))
	w.line("tracking_total_items", w.sum(func(st *namespaceState) int { return st.tracking.Items() }))
	w.line("tracking_total_prefixes", w.sum(func(st *namespaceState) int { return st.tracking.Prefixes() }))
}

func infoCPU(w *infoWriter) {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return
	}
	w.line("used_cpu_sys", fmt.Sprintf("%d.%06d", u.Stime.Sec, u.Stime.Usec))
	w.line("used_cpu_user", fmt.Sprintf("%d.%06d", u.Utime.Sec, u.Utime.Usec))
}

func infoNode(w *infoWriter) {
	f := &w.facts
	total := w.handle.Store().TotalCounters()
	w.line("node_id", f.NodeID)
	w.line("incarnation", f.Incarnation)
	w.line("node_state", f.State)
	w.line("node_note", f.Note)
	w.line("node_damaged", bit(f.Damaged))
	w.line("resp_addr", f.RESPAddr)
	w.line("cluster_addr", f.ClusterAddr)
	w.line("view_revision", w.handle.View().Revision())
	w.line("written_index", f.Written.Index)
	w.line("synced_index", f.SyncedIndex)
	w.line("commit_index", f.CommitIndex)
	w.line("applied_index", f.AppliedIndex)
	w.line("node_keys", total.Keys)
	w.line("node_bytes", total.Bytes)
	h := &w.ex.stats.handoffs
	w.line("handoff_proxies", h.proxies.Load())
	w.line("handoffs_sent", h.sent.Load())
	w.line("handoffs_received", h.received.Load())
	w.line("handoffs_failed", h.failed.Load())
}

func infoGroup(w *infoWriter) {
	g := w.handle.Group()
	role := "replica"
	if w.handle.Primary() {
		role = "primary"
	}
	w.line("group_id", g.GetId())
	w.line("group_role", role)
	w.line("group_primary", g.GetPrimary())
	w.line("group_replicas", strings.Join(g.GetReplicas(), ","))
	w.line("group_epoch", g.GetEpoch())
	w.line("log_epoch", w.facts.Written.Epoch)
	w.line("group_history", g.GetHistoryId())
}

func infoNamespace(w *infoWriter) {
	ns := w.handle.View().Namespace(w.Session.auth.grant.NamespaceID)
	sum := w.counters()
	w.line("namespace", ns.Name)
	w.line("namespace_id", ns.ID)
	w.line("namespace_durability", strings.ToLower(strings.TrimPrefix(ns.Durability.String(), "DURABILITY_")))
	w.line("namespace_keys", sum.Keys)
	w.line("namespace_bytes", sum.Bytes)
	w.line("namespace_expires", sum.Expires)
	w.line("namespace_commands", w.Session.ns.state.counters.Load(stats.Commands))
	w.line("namespace_connections", w.Session.ns.state.count())
	w.line("namespace_connections_received", w.Session.ns.state.counters.Load(stats.Connections))
	w.line("namespace_limited_commands", w.Session.ns.state.counters.Load(stats.Limited))
	w.line("namespace_read_only", bit(ns.ReadOnly))
	w.line("connection_proxies", bit(w.Session.handoff.proxied()))
	w.line("namespace_importing", bit(w.Session.namespaceIn(w.handle.Store()).IsImporting()))
	if l := ns.Limits; l != nil {
		for _, bound := range []struct {
			name string
			tenant.Limit
		}{
			{"keys", l.Keys}, {"bytes", l.Bytes}, {"connections", l.Connections}, {"commands_per_second", l.Commands},
			{"in_bytes_per_second", l.InBytes}, {"out_bytes_per_second", l.OutBytes}, {"value_bytes", l.ValueBytes},
		} {
			if bound.Hard != 0 {
				w.line("namespace_limit_"+bound.name, bound.Hard)
			}
			if bound.Soft != 0 {
				w.line("namespace_soft_limit_"+bound.name, bound.Soft)
			}
		}
	}
	if w.admin {
		w.line("namespaces", w.handle.View().Len())
	}
}

// infoCluster writes the only field that Redis has in this section. For admins it adds fields about the Atoll
// cluster.
func infoCluster(w *infoWriter) {
	w.line("cluster_enabled", bit(w.Session.ns.clusterMode))
	if !w.admin {
		return
	}
	v := w.handle.View()
	nodes := 0
	for range v.Nodes() {
		nodes++
	}
	w.line("cluster_id", v.Cluster().GetClusterId())
	w.line("metadata_history", v.Cluster().GetMetadataHistoryId())
	w.line("metadata_nodes", len(v.Cluster().GetMetadataNodes()))
	w.line("data_nodes", nodes)
}

// infoKeyspace writes the Keyspace section. avg_ttl is always 0, as it is in Redis on a replica or before any key was
// sampled. Redis estimates it from random keys, and Atoll has no cheap equivalent. The expiry index is sorted by time,
// so the average of its first rows would be too low. Picking a random key takes up to a thousand seeks, which every
// monitoring scrape would pay. An exact sum would add a counter to every log entry.
func infoKeyspace(w *infoWriter) {
	ns := w.Session.namespaceIn(w.handle.Store())
	for i := range databases {
		if c := ns.DBCounters(i); c.Keys > 0 {
			fmt.Fprintf(w, "db%d:keys=%d,expires=%d,avg_ttl=0,subexpiry=%d\r\n", i, c.Keys, c.Expires, c.Timed)
		}
	}
}

func infoCommandStats(w *infoWriter) {
	for _, cmd := range w.ex.table.list {
		st := w.visibleStats().Command(cmd.order)
		if st == nil {
			continue
		}
		calls, micros, rejected := st.Times.Calls(), st.Micros.Load(), st.Rejected.Load()
		if calls+rejected == 0 {
			continue
		}
		fmt.Fprintf(w, "cmdstat_%s:calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d\r\n",
			cmd.full, calls, micros, float64(micros)/float64(max(1, calls)), rejected, st.Failed.Load())
	}
}

// infoLatencyStats writes INFO latencystats: the 50th, 99th and 99.9th percentile of each command's time, in
// microseconds.
func infoLatencyStats(w *infoWriter) {
	for _, cmd := range w.ex.table.list {
		st := w.visibleStats().Command(cmd.order)
		if st == nil || st.Times.Calls() == 0 {
			continue
		}
		fmt.Fprintf(w, "latency_percentiles_usec_%s:p50=%.3f,p99=%.3f,p99.9=%.3f\r\n",
			cmd.full, st.Times.Quantile(0.5), st.Times.Quantile(0.99), st.Times.Quantile(0.999))
	}
}

// infoErrorStats writes INFO errorstats: the number of error replies for each error code.
func infoErrorStats(w *infoWriter) {
	sum := w.visibleStats().Counts()
	for i, n := range sum.Errors {
		if n > 0 {
			fmt.Fprintf(w, "errorstat_%s:count=%d\r\n", family.ErrorCode(i), n)
		}
	}
}
