package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/slotmap"
	"github.com/atolldb/atoll/datanode/command/internal/topology"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// ROLE and INFO replication describe the group as Redis describes a primary and its replicas, with log indexes as
// offsets. Clients use them to find the primary, and Sentinel clients check ROLE before they trust an address.

func roleSpecs() []family.Spec {
	return []family.Spec{{
		Name: "role", Arity: 1, Flags: family.FlagFast | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession,
		Scope: family.ScopeTenant, Group: "server", Since: "2.8.12",
		Summary: "Reports whether this node is the primary or a replica, with the addresses of its replicas or its primary.", Run: onSession(role),
	}}
}

// isPrimary reports whether the node should present itself to clients as the primary. Being named in the view isn't
// enough. A new primary may still be fetching the end of the log, a primary that is being replaced only serves reads,
// and a primary whose lease has expired may already have a successor.
func (c *Ctx) isPrimary() bool {
	st := c.handle.Store()
	if !c.handle.Primary() || st.Role() != store.Primary || c.Session.outsideShard(c.handle) {
		return false
	}
	return !lacksLease(st) || !reportsExpiredLease(c.ex.node) && !c.ex.disconnector.CutOff()
}

func role(c *Ctx) {
	if c.Session.Peer.Sentinel {
		c.Out.Array(2)
		c.Out.BulkString("sentinel")
		names := c.masterNames()
		writeStrings(c.Out, names)
		return
	}
	f := c.replicationFacts()
	if !c.isPrimary() {
		host, port := c.primaryAddress()
		offset := int64(-1) // Redis reports -1 while a replica is disconnected.
		if f.link() == linkUp {
			offset = int64(f.AppliedIndex)
		}
		c.Out.Array(5)
		c.Out.BulkString("slave")
		c.Out.BulkString(host)
		c.Out.Int(port)
		c.Out.BulkString(f.link())
		c.Out.Int(offset)
		return
	}
	online := slices.DeleteFunc(f.Followers, func(s FollowerFacts) bool { return s.Copying })
	c.Out.Array(3)
	c.Out.BulkString("master")
	c.Out.Int(int64(f.Written.Index))
	c.Out.Array(len(online))
	for _, s := range online {
		host, port := topology.SplitAddress(s.RESPAddr)
		c.Out.Array(3)
		c.Out.BulkString(host)
		c.Out.BulkString(port)
		c.Out.BulkInt(int64(s.AppliedIndex))
	}
}

// replicationFacts returns the node's status, with the replicas sorted by address. Log indexes would reveal other
// tenants' write activity, so only an admin sees them.
func (c *Ctx) replicationFacts() Facts {
	if c.Session.outsideShard(c.handle) { // The node appears as a replica of the shard that isn't connected.
		return Facts{}
	}
	f := c.ex.node.Facts()
	// Omit the replicas whose address this node's view doesn't have.
	f.Followers = slices.DeleteFunc(f.Followers, func(s FollowerFacts) bool { return s.RESPAddr == "" })
	for i, s := range f.Followers {
		if c.Session.Peer.TLS {
			f.Followers[i].RESPAddr = cmp.Or(c.handle.View().Node(s.NodeID).GetRespTlsAddr(), s.RESPAddr)
		}
	}
	slices.SortFunc(f.Followers, func(a, b FollowerFacts) int { return cmp.Compare(a.RESPAddr, b.RESPAddr) })
	if !c.Session.auth.grant.Admin() {
		offset := uint64(0)
		if c.Session.ns.clusterMode {
			offset = slotmap.Offset
		}
		f.AppliedIndex, f.Written.Index = offset, offset
		for i := range f.Followers {
			f.Followers[i].AppliedIndex = offset
		}
	}
	return f
}

const linkUp = "connected"

// link returns the state of a replica's connection to its primary, as Redis' ROLE names it.
func (f *Facts) link() string {
	switch {
	case f.Syncing:
		return "sync"
	case f.SourceUp:
		return linkUp
	}
	return "connect"
}

// primaryAddress returns the client address of the group's primary. It is empty if the view names this node, or no
// node, as the primary.
func (c *Ctx) primaryAddress() (host string, port int64) {
	group := c.handle.Group()
	if c.Session.outsideShard(c.handle) {
		group = c.Session.group()
	} else if c.handle.Primary() {
		return "", 0
	}
	host, text := topology.SplitAddress(c.Session.primaryAddress(c.handle.View(), group))
	port, _ = datatype.ParseInt([]byte(text))
	return host, port
}

func infoReplication(w *infoWriter) {
	f := w.replicationFacts()
	if w.isPrimary() {
		w.line("role", "master")
		w.line("connected_slaves", len(f.Followers))
		for i, s := range f.Followers {
			host, port := topology.SplitAddress(s.RESPAddr)
			state := "online"
			if s.Copying {
				state = "send_bulk"
			}
			fmt.Fprintf(w, "slave%d:ip=%s,port=%s,state=%s,offset=%d,lag=%d\r\n", i, host, port, state, s.AppliedIndex, s.LagSeconds)
		}
	} else {
		infoReplica(w, &f)
	}
	w.line("master_failover_state", "no-failover")
	w.line("master_replid", f.Written.History)
	w.line("master_replid2", strings.Repeat("0", 40))
	w.line("master_repl_offset", f.Written.Index)
	w.line("second_repl_offset", -1)
	first, length := uint64(0), uint64(0)
	if w.admin {
		log := w.handle.Store().Log().State()
		first, length = log.First, log.Last+1-log.First
	}
	w.line("repl_backlog_active", 1)
	w.line("repl_backlog_size", length) // The log has no fixed capacity, so report its length.
	w.line("repl_backlog_first_byte_offset", first)
	w.line("repl_backlog_histlen", length)
}

// infoReplica writes the fields of INFO replication that are specific to a replica.
func infoReplica(w *infoWriter, f *Facts) {
	host, port := w.primaryAddress()
	status, silence := "up", f.LagSeconds
	if f.link() != linkUp {
		status, silence = "down", -1
	}
	w.line("role", "slave")
	w.line("master_host", host)
	w.line("master_port", port)
	w.line("master_link_status", status)
	w.line("master_last_io_seconds_ago", silence)
	w.line("master_sync_in_progress", bit(f.Syncing))
	w.line("slave_read_repl_offset", f.AppliedIndex)
	w.line("slave_repl_offset", f.AppliedIndex)
	if status == "down" {
		w.line("master_link_down_since_seconds", f.LagSeconds)
	}
	w.line("slave_priority", 100)
	w.line("slave_read_only", bit(!w.ex.limits.ForwardWrites || w.Session.ns.clusterMode))
	w.line("replica_announced", 1)
	w.line("connected_slaves", 0)
}
