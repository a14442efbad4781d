package command

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/shard/clustercmd"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// ROLE and INFO replication describe the group as Redis describes a primary and its replicas, with log indexes as
// offsets. Clients use them to find the primary, and Sentinel clients check ROLE before they trust an address.

func roleSpecs() []family.Spec {
	return []family.Spec{{
		Name: "role", Arity: 1, Traits: family.TraitAnyGroup | family.TraitAPI | family.TraitSentinelPort | family.TraitSentinelQuery,
		Flags: family.FlagFast | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession,
		Scope: family.ScopeTenant, Group: "server", Since: "2.8.12",
		Summary: "Reports whether this node is the primary or a replica, with the addresses of its replicas or its primary.", Run: onSession(role),
	}}
}

// isPrimary reports whether the node should present itself to clients as the primary. Being named in the view isn't
// enough. A new primary may still be fetching the end of the log, a primary that is being replaced only serves reads,
// and a primary whose lease has expired may already have a successor.
func (c *Ctx) isPrimary() bool {
	st := c.handle.Store()
	if !c.handle.Primary() || st.Role() != store.Primary || c.Session.onNonOwnerShard(c.handle) {
		return false
	}
	return !lacksLease(st) || !reportsExpiredLease(c.ex.node) && !c.ex.disconnector.IsLeaseLost()
}

func role(c *Ctx) {
	if c.Session.Peer.Sentinel {
		c.Out.Array(2)
		c.Out.BulkString("sentinel")
		names := c.masterNames()
		wire.WriteStrings(c.Out, names)
		return
	}
	f := c.replicationFacts()
	if !c.isPrimary() {
		host, port := c.primaryAddress()
		topology.WriteReplicaRole(c.Out, &f, host, port)
		return
	}
	topology.WritePrimaryRole(c.Out, &f)
}

// replicationFacts returns the node's status, with the replicas sorted by address. Log indexes would reveal other
// tenants' write activity, so only an admin sees them.
func (c *Ctx) replicationFacts() Facts {
	if c.Session.onNonOwnerShard(c.handle) { // The node appears as a replica of the shard that isn't connected.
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
	if !c.Session.auth.grant.IsAdmin() {
		offset := uint64(0)
		if c.Session.ns.clusterMode {
			offset = clustercmd.Offset
		}
		f.AppliedIndex, f.Written.Index = offset, offset
		for i := range f.Followers {
			f.Followers[i].AppliedIndex = offset
		}
	}
	return f
}

// primaryAddress returns the client address of the group's primary. It is empty if the view names this node, or no
// node, as the primary.
func (c *Ctx) primaryAddress() (host string, port int64) {
	group := c.handle.Group()
	if c.Session.onNonOwnerShard(c.handle) {
		group = c.Session.group()
	} else if c.handle.Primary() {
		return "", 0
	}
	host, text := topology.SplitAddress(c.Session.Peer.primaryAddress(c.handle.View(), group))
	port, _ = datatype.ParseInt([]byte(text))
	return host, port
}
