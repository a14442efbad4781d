package command

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// ROLE and INFO replication say of the group what Redis says of a primary and its replicas, with indexes of the log for offsets. Clients find the
// primary by them, and Sentinel's look at ROLE before they trust an address.

func roleSpecs() []family.Spec {
	return []family.Spec{{
		Name: "role", Arity: 1, Flags: family.FlagFast | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession,
		Scope: family.ScopeTenant, Group: "server", Since: "2.8.12",
		Summary: "Tells whether this node is the primary or a replica, and where the others are.", Run: onSession(role),
	}}
}

// isPrimary reports whether clients may take the node for the primary. One that the view has made so may still lack the end of its log, one that is being
// replaced answers reads as a replica does, and one whose lease has expired may have a successor.
func (c *Ctx) isPrimary() bool {
	st := c.handle.Store()
	if !c.handle.Primary() || st.Role() != store.Primary {
		return false
	}
	if !lacksLease(st) {
		return true
	}
	f := c.ex.node.Facts()
	return !f.leaseExpired(f.NodeID) && !c.ex.sentinel.announcer.role.cutOff.Load()
}

func role(c *Ctx) {
	if c.Session.Peer.Sentinel {
		c.Out.Array(2)
		c.Out.BulkString("sentinel")
		names := c.masterNames()
		c.Out.Array(len(names))
		for _, name := range names {
			c.Out.BulkString(name)
		}
		return
	}
	f := c.replicationFacts()
	if !c.isPrimary() {
		host, port := primaryAddress(c.handle)
		offset := int64(-1) // as in Redis without a connection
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
		host, port := splitAddress(s.RESPAddr)
		c.Out.Array(3)
		c.Out.BulkString(host)
		c.Out.BulkString(port)
		c.Out.BulkInt(int64(s.AppliedIndex))
	}
}

// replicationFacts are the node's, with the replicas in the order of their addresses. The log moves with everybody's writes, so its indexes are
// 0 for all but admins.
func (c *Ctx) replicationFacts() Facts {
	f := c.ex.node.Facts()
	f.Followers = slices.DeleteFunc(f.Followers, func(s FollowerFacts) bool { return s.RESPAddr == "" }) // the view doesn't know it
	slices.SortFunc(f.Followers, func(a, b FollowerFacts) int { return cmp.Compare(a.RESPAddr, b.RESPAddr) })
	if !c.Session.auth.grant.Admin() {
		f.AppliedIndex, f.Written.Index = 0, 0
		for i := range f.Followers {
			f.Followers[i].AppliedIndex = 0
		}
	}
	return f
}

const linkUp = "connected"

// link is the state of a replica's connection to its primary, in Redis' words.
func (f *Facts) link() string {
	switch {
	case f.Syncing:
		return "sync"
	case f.SourceUp:
		return linkUp
	}
	return "connect"
}

// primaryAddress is where clients reach the group's primary; empty when the view has none but this node.
func primaryAddress(l StoreHandle) (host string, port int64) {
	if l.Primary() {
		return "", 0
	}
	host, text := splitAddress(l.View().Node(l.Group().GetPrimary()).GetRespAddr())
	port, _ = datatype.ParseInt([]byte(text))
	return host, port
}

// splitAddress returns the parts of host:port, empty where there is no address.
func splitAddress(address string) (host, port string) {
	host, port, _ = net.SplitHostPort(address)
	return host, port
}

func infoReplication(w *infoWriter) {
	f := w.replicationFacts()
	if w.isPrimary() {
		w.line("role", "master")
		w.line("connected_slaves", len(f.Followers))
		for i, s := range f.Followers {
			host, port := splitAddress(s.RESPAddr)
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
	w.line("repl_backlog_size", length) // the log has no fixed one
	w.line("repl_backlog_first_byte_offset", first)
	w.line("repl_backlog_histlen", length)
}

// infoReplica writes what a replica says beside.
func infoReplica(w *infoWriter, f *Facts) {
	host, port := primaryAddress(w.handle)
	status, silence := "up", f.LagSeconds
	if f.link() != linkUp {
		status, silence = "down", -1
	}
	w.line("role", "slave")
	w.line("master_host", host)
	w.line("master_port", port)
	w.line("master_link_status", status)
	w.line("master_last_io_seconds_ago", silence)
	w.line("master_sync_in_progress", boolInt(f.Syncing))
	w.line("slave_read_repl_offset", f.AppliedIndex)
	w.line("slave_repl_offset", f.AppliedIndex)
	if status == "down" {
		w.line("master_link_down_since_seconds", f.LagSeconds)
	}
	w.line("slave_priority", 100)
	w.line("slave_read_only", boolInt(!w.ex.limits.ForwardWrites))
	w.line("replica_announced", 1)
	w.line("connected_slaves", 0)
}
