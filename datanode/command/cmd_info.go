package command

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/observe/info"
	"github.com/atolldb/atoll/datanode/store"
)

// infoWriter gathers the figures for a reply to INFO, whose text package info writes.
type infoWriter struct {
	*Ctx
	info.Writer
	facts  Facts
	stored *info.Counters
}

func infoCommand(c *Ctx) {
	if c.Session.Peer.Sentinel {
		infoSentinel(c)
		return
	}
	if s := c.Session; s.kind.has(servesRouter) && !s.multi.running {
		counters := c.storedCounters()
		if s.ns.shard == s.ns.shards.first && !s.routeTarget.origin.Load().SameNode { // Each node's statistics count once.
			counters.IncludeStats(s.ns.state.counters.Counts())
		}
		counters.Write(c.Out)
		return
	}
	w := &infoWriter{Ctx: c, facts: c.ex.node.Facts(), stored: c.storedCounters()}
	w.Admin = c.Session.auth.grant.IsAdmin()
	sections := w.sections()
	if c.Session.onNonOwnerShard(c.handle) { // Leave out what would describe this node's group, or a namespace without data.
		sections = slices.DeleteFunc(sections, func(s info.Section) bool {
			return !slices.Contains([]string{"Server", "Clients", "Stats", "Replication", "Errorstats", "Cluster"}, s.Title)
		})
	}
	if !w.stored.Known {
		sections = slices.DeleteFunc(sections, func(s info.Section) bool { return s.Title == "Memory" || s.Title == "Keyspace" })
	}
	w.reply(sections)
}

// storedCounters returns the sizes of the shards that the session's commands cover.
func (c *Ctx) storedCounters() *info.Counters {
	if s := c.Session; s.ns.sharded && s.place.pinned == 0 {
		return cmp.Or(s.request.counters, new(info.Counters))
	}
	return info.CountersOf(c.Session.namespaceIn(c.handle.Store()))
}

func (w *infoWriter) sections() []info.Section {
	return []info.Section{
		{Title: "Server", Write: w.server},
		{Title: "Clients", Write: w.clients},
		{Title: "Memory", Write: w.memory},
		{Title: "Persistence", Write: w.persistence},
		{Title: "Stats", Write: w.stats},
		{Title: "Replication", Write: w.replication},
		{Title: "CPU", Flags: info.AdminOnly, Write: w.CPU},
		{Title: "Modules", Write: w.modules},
		{Title: "Commandstats", Flags: info.OnRequest, Write: func() { w.CommandStats(w.visibleStats(), w.commandNames) }},
		{Title: "Node", Flags: info.AdminOnly, Write: w.node},
		{Title: "Group", Flags: info.AdminOnly, Write: func() { w.Group(w.handle.Group(), w.handle.Primary(), w.facts.Written.Epoch) }},
		{Title: "Namespace", Write: w.namespace},
		{Title: "Disk", Write: w.disk},
		{Title: "RocksDB", Flags: info.AdminOnly | info.OnRequest, Write: func() { w.Engine(w.handle.Store(), w.ex.node.Saves()) }},
		{Title: "Errorstats", Write: func() { w.ErrorStats(w.visibleStats()) }},
		{Title: "Latencystats", Flags: info.OnRequest, Write: func() { w.LatencyStats(w.visibleStats(), w.commandNames) }},
		{Title: "Cluster", Write: func() { w.Cluster(w.handle.View(), w.Session.ns.clusterMode) }},
		{Title: "Keyspace", Write: func() { w.Keyspace(w.stored) }},
	}
}

// reply replies with those of the sections that the client has asked for and may see.
func (w *infoWriter) reply(sections []info.Section) {
	w.WriteRequestedSections(sections, w.Args[1:])
	w.Out.Verbatim("txt", w.String())
}

// namespaces yields the session's namespace or, for an admin, all active namespaces. INFO must not iterate over connections
// instead, which would take quadratic time if every connection sends INFO.
func (w *infoWriter) namespaces(yield func(*namespaceState) bool) {
	if w.Admin {
		slices.Values(w.ex.stats.namespaces.activeStates())(yield)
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

// sumOfCode is like sum for a figure that idle namespaces have too.
func (w *infoWriter) sumOfCode(of func(*compiledCode) int) (n int) {
	if !w.Admin {
		return of(w.Session.ns.state.compiledCode)
	}
	for _, code := range w.ex.stats.namespaces.allCode() {
		n += of(code)
	}
	return n
}

// commandNames yields the index and the full name of each command.
func (w *infoWriter) commandNames(yield func(int, string) bool) {
	for _, cmd := range w.ex.table.list {
		if !yield(cmd.order, cmd.full) {
			return
		}
	}
}

// storeNamespace returns the session's namespace in the store.
func (w *infoWriter) storeNamespace() *store.Namespace {
	return w.Session.namespaceIn(w.handle.Store())
}

func (w *infoWriter) server() {
	w.Server(info.Server{
		RedisVersion: redisVersion, AtollVersion: w.ex.version, FormatVersion: w.Session.ns.format, Mode: w.Session.ns.redisMode(),
		RunID: w.facts.Incarnation, Addr: w.facts.RESPAddr, Zone: w.ex.zone, Started: w.ex.started, Now: w.Env.Clock(),
	})
}

func (w *infoWriter) clients() {
	var watching, watched, blocked, timed, keys, wokenIfDeleted int
	for st := range w.namespaces {
		for id, shard := range st.shardStates {
			sessions, n := w.handle.Store().WatchCounts(uint64(id))
			watching, watched = watching+sessions, watched+n
			blocked, timed = blocked+shard.blocked.Len(), timed+shard.blocked.LenWithTimeout()
			n, woken := shard.blocked.CountKeys()
			keys, wokenIfDeleted = keys+n, wokenIfDeleted+woken
		}
	}
	if w.Admin {
		w.WriteField("connected_clients", w.ex.sessions.Len())
	} else {
		w.WriteField("connected_clients", w.Session.ns.state.tenantSessionCount())
	}
	w.WriteField("maxclients", w.ex.ConnLimits().MaxClients.Load())
	if w.Admin {
		w.WriteField("blocked_clients", w.ex.blocked.Load()+w.ex.delayed.Load())
	} else {
		w.WriteField("blocked_clients", int64(blocked)+w.Session.ns.state.delayed.Load())
	}
	w.WriteField("tracking_clients", w.sum(func(st *namespaceState) int { return st.tracking.ClientCount() }))
	w.WriteField("pubsub_clients", w.sum(func(st *namespaceState) int { return st.hub.SubscriberCount() }))
	w.WriteField("monitor_clients", w.ex.sessions.monitors.CountVisibleTo(&w.Session.auth.grant))
	w.WriteField("watching_clients", watching)
	w.WriteField("total_watched_keys", watched)
	w.WriteField("clients_in_timeout_table", timed)
	w.WriteField("total_blocking_keys", keys)
	w.WriteField("total_blocking_keys_on_nokey", wokenIfDeleted)
}

func (w *infoWriter) memory() {
	m := info.Memory{
		Stored:       w.stored.Total.Bytes,
		Budget:       w.ex.budget.Limit(),
		BudgetUsed:   w.sumOfCode(func(code *compiledCode) int { return code.memory.Used() }),
		ScriptBytes:  w.sumOfCode(func(code *compiledCode) int { _, bytes := code.scripts.Size(); return bytes }),
		LibraryBytes: w.sumOfCode(func(code *compiledCode) int { _, bytes := code.libraries.Size(); return bytes }),
	}
	m.Limit, m.Policy = w.Session.auth.maxmemory()
	m.Scripts, _ = w.Session.ns.state.scripts.Size()
	if set := w.functions(); set != nil {
		m.Functions, m.Libraries, m.FunctionsKnown = set.FunctionCount(), set.LibraryCount(), true
	}
	w.Memory(m)
}

func (w *infoWriter) persistence() {
	w.Persistence(w.ex.node.Saves(), w.handle.Store(), w.facts.Written.Index, w.ex.started, w.Env.Clock())
}

func (w *infoWriter) disk() {
	limit, _ := w.Session.auth.maxmemory()
	w.Disk(info.Disk{Stored: w.stored, LimitBytes: limit, Node: w.facts.Disk, WrittenIndex: w.facts.Written.Index})
}

func (w *infoWriter) stats() {
	w.Stats(w.visibleStats(), w.stored, w.ex.elapsed())
	if w.Admin {
		w.WriteField("sync_full", w.facts.FullSyncs)
		w.WriteField("sync_partial_ok", w.facts.PartialSyncs)
		w.WriteField("sync_partial_err", w.facts.PartialSyncsDenied)
	}
	w.WriteField("pubsub_channels", w.sum(func(st *namespaceState) int { return st.hub.TopicCount(pubsub.Channel) }))
	w.WriteField("pubsub_patterns", w.sum(func(st *namespaceState) int { return st.hub.TopicCount(pubsub.Pattern) }))
	w.WriteField("pubsubshard_channels", w.sum(func(st *namespaceState) int { return st.hub.TopicCount(pubsub.Shard) }))
	w.WriteField("tracking_total_keys", w.sum(func(st *namespaceState) int { return st.tracking.KeyCount() }))
	w.WriteField("tracking_total_items", w.sum(func(st *namespaceState) int { return st.tracking.ItemCount() }))
	w.WriteField("tracking_total_prefixes", w.sum(func(st *namespaceState) int { return st.tracking.PrefixCount() }))
}

func (w *infoWriter) replication() {
	f := w.replicationFacts()
	r := info.Replication{Primary: w.isPrimary(), History: f.Written.History, WrittenIndex: f.Written.Index}
	if r.Primary {
		for _, s := range f.Followers {
			host, port := topology.SplitAddress(s.RESPAddr)
			r.Followers = append(r.Followers, info.Follower{Host: host, Port: port, AppliedIndex: s.AppliedIndex, LagSeconds: s.LagSeconds, Copying: s.Copying})
		}
	} else {
		r.Replica = info.Replica{
			LinkUp: topology.LinkState(&f) == topology.LinkUp, Syncing: f.Syncing, AppliedIndex: f.AppliedIndex, LagSeconds: f.LagSeconds,
			ReadOnly: !w.ex.limits.ForwardWrites || w.Session.ns.clusterMode,
		}
		r.Replica.PrimaryHost, r.Replica.PrimaryPort = w.primaryAddress()
	}
	w.Replication(r, w.handle.Store())
	w.Standbys(f.NodeID, f.Standbys)
}

func (w *infoWriter) node() {
	f := &w.facts
	total := w.handle.Store().TotalCounters()
	w.WriteField("node_id", f.NodeID)
	w.WriteField("incarnation", f.Incarnation)
	w.WriteField("node_state", f.State)
	w.WriteField("node_note", f.Note)
	w.WriteBoolField("node_damaged", f.Damaged)
	w.WriteField("resp_addr", f.RESPAddr)
	w.WriteField("cluster_addr", f.ClusterAddr)
	w.WriteField("view_revision", w.handle.View().Revision())
	w.WriteField("written_index", f.Written.Index)
	w.WriteField("synced_index", f.SyncedIndex)
	w.WriteField("commit_index", f.CommitIndex)
	w.WriteField("applied_index", f.AppliedIndex)
	w.WriteField("node_keys", total.Keys)
	w.WriteField("node_bytes", total.Bytes)
	h := &w.ex.stats.handoffs
	w.WriteField("handoff_proxies", h.proxies.Load())
	w.WriteField("handoffs_sent", h.sent.Load())
	w.WriteField("handoffs_received", h.received.Load())
	w.WriteField("handoffs_failed", h.failed.Load())
	w.WriteField("write_streams_received", h.writeStreams.Load())
}

func (w *infoWriter) namespace() {
	s := w.Session
	w.Namespace(info.Namespace{
		View: w.handle.View(), ID: s.auth.grant.NamespaceID, Stored: w.stored, Importing: w.storeNamespace().IsImporting(),
		Counters: &s.ns.state.counters, Connections: s.ns.state.sessionCount(), Proxied: s.handoff.proxied(),
	})
}
