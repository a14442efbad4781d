package info

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// Namespace holds what the Namespace section shows of the caller's namespace.
type Namespace struct {
	View        *tenant.View
	ID          uint64
	Stored      *Counters
	Importing   bool
	Counters    *stats.Namespace
	Connections int
	Proxied     bool // Another node has handed the caller's connection off to this node.
}

// uid distinguishes the namespace from those of other clusters, including a cluster that was restored from this one's backups.
func (n Namespace) uid() string {
	cluster := n.View.Cluster()
	sum := sha256.Sum256(fmt.Appendln(nil, cluster.GetClusterId(), cluster.GetMetadataHistoryId(), n.ID))
	return hex.EncodeToString(sum[:12])
}

// origin is like uid, but stays the same when a region is promoted. It includes the time of creation, because the promoted region
// may give the id of a namespace that it never learned of to another.
func (n Namespace) origin() string {
	cluster := n.View.Cluster()
	sum := sha256.Sum256(fmt.Appendln(nil, cluster.GetClusterId(), placement.LineageID(cluster), n.ID, n.View.Namespace(n.ID).CreatedMS))
	return hex.EncodeToString(sum[:12])
}

// Namespace writes the Namespace section.
func (w *Writer) Namespace(n Namespace) {
	ns, sum := n.View.Namespace(n.ID), n.Stored.Total
	w.WriteField("namespace", ns.Name)
	w.WriteField("namespace_id", ns.ID)
	w.WriteField("namespace_uid", n.uid())
	w.WriteField("namespace_origin", n.origin())
	w.WriteField("namespace_history_began_ms", n.View.Cluster().GetLineage().GetBeganMs())
	w.WriteField("namespace_durability", strings.ToLower(strings.TrimPrefix(ns.Durability.String(), "DURABILITY_")))
	if ns.Sharded() {
		w.WriteField("namespace_shards", len(ns.ActiveShards()))
		w.WriteBoolField("namespace_size_known", n.Stored.Known)
	}
	if n.Stored.Known {
		w.WriteField("namespace_keys", sum.Keys)
		w.WriteField("namespace_bytes", sum.Bytes)
		w.WriteField("namespace_expires", sum.Expires)
	}
	if n.Stored.dataVersion != 0 {
		w.WriteField("namespace_data_version", n.Stored.dataVersion)
	}
	w.WriteField("namespace_commands", n.Counters.Load(stats.Commands))
	w.WriteField("namespace_connections", n.Connections)
	w.WriteField("namespace_connections_received", n.Counters.Load(stats.Connections))
	w.WriteField("namespace_limited_commands", n.Counters.Load(stats.Limited))
	w.WriteField("namespace_execution_usec", n.Counters.Load(stats.ExecutionNanos)/1000)
	w.WriteField("namespace_disk_read_bytes", n.Counters.Load(stats.DiskReadBytes))
	w.WriteField("namespace_logged_bytes", n.Counters.Load(stats.LoggedBytes))
	w.WriteBoolField("namespace_read_only", ns.ReadOnly)
	w.WriteBoolField("connection_proxies", n.Proxied)
	w.WriteBoolField("namespace_importing", n.Importing)
	if l := ns.Limits; l != nil {
		for _, bound := range []struct {
			name string
			tenant.Limit
		}{
			{"keys", l.Keys}, {"bytes", l.Bytes}, {"connections", l.Connections}, {"commands_per_second", l.Commands},
			{"in_bytes_per_second", l.InBytes}, {"out_bytes_per_second", l.OutBytes}, {"value_bytes", l.ValueBytes},
			{"execution_ms_per_second", l.Execution},
		} {
			if bound.Hard != 0 {
				w.WriteField("namespace_limit_"+bound.name, bound.Hard)
			}
			if bound.Soft != 0 {
				w.WriteField("namespace_soft_limit_"+bound.name, bound.Soft)
			}
		}
	}
	if w.Admin {
		w.WriteField("namespaces", n.View.NamespaceCount())
	}
}

// Keyspace writes the Keyspace section. avg_ttl is always 0, as it is in Redis on a replica or before any key was
// sampled. Redis estimates it from random keys, and Atoll has no cheap equivalent. The expiry index is sorted by time,
// so the average of its first rows would be too low. Picking a random key takes up to a thousand seeks, which every
// monitoring scrape would pay. An exact sum would add a counter to every log entry.
func (w *Writer) Keyspace(stored *Counters) {
	for i, c := range stored.Databases {
		if c.Keys > 0 {
			fmt.Fprintf(w, "db%d:keys=%d,expires=%d,avg_ttl=0,subexpiry=%d\r\n", i, c.Keys, c.Expires, c.Timed)
		}
	}
}
