package topology

import (
	"net"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// foreignPrimaryAdvice is the advice for REPLICAOF with the address of a server outside the cluster.
const foreignPrimaryAdvice = "to copy and follow a Redis or Kvrocks, use `atoll import`; to add a replica, start `atoll data --join`"

// LinkUp is the LinkState of a replica that follows its primary.
const LinkUp = "connected"

// LinkState returns the state of a replica's connection to its primary, as Redis' ROLE names it.
func LinkState(f *Facts) string {
	switch {
	case f.Syncing:
		return "sync"
	case f.SourceUp:
		return LinkUp
	}
	return "connect"
}

// WriteReplicaRole writes the reply to ROLE of a replica whose primary has this host and port.
func WriteReplicaRole(out *family.Reply, f *Facts, host string, port int64) {
	offset := int64(-1) // Redis reports -1 while a replica is disconnected.
	if LinkState(f) == LinkUp {
		offset = int64(f.AppliedIndex)
	}
	out.Array(5)
	out.BulkString("slave")
	out.BulkString(host)
	out.Int(port)
	out.BulkString(LinkState(f))
	out.Int(offset)
}

// WritePrimaryRole writes the reply to ROLE of a primary. It overwrites the elements of f.Followers.
func WritePrimaryRole(out *family.Reply, f *Facts) {
	online := slices.DeleteFunc(f.Followers, func(s FollowerFacts) bool { return s.Copying })
	out.Array(3)
	out.BulkString("master")
	out.Int(int64(f.Written.Index))
	out.Array(len(online))
	for _, s := range online {
		host, port := SplitAddress(s.RESPAddr)
		out.Array(3)
		out.BulkString(host)
		out.BulkString(port)
		out.BulkInt(int64(s.AppliedIndex))
	}
}

// ReplicaOf implements REPLICAOF without changing anything. The metadata service assigns a node to its group when the
// node joins, so the command succeeds only if it names this replica's current primary. self is this node's id.
func ReplicaOf(c *family.Ctx, v *tenant.View, group *atollpb.Group, self string) {
	host, port := string(c.Args[1]), string(c.Args[2])
	advice := "change the primary with `atoll group set-primary`"
	if standby.Is(group, self) {
		advice = standby.Advice
	}
	if strings.EqualFold(host, "no") && strings.EqualFold(port, "one") {
		c.Out.Error("ERR REPLICAOF NO ONE is not supported: " + advice)
		return
	}
	address := net.JoinHostPort(host, port)
	var target *atollpb.Node
	for n := range v.Nodes() {
		if HasClientAddress(n, address) {
			target = n
		}
	}
	switch {
	case target == nil:
		c.Out.Error("ERR " + wire.Printable([]byte(address), 300) + " is not the client address of a registered node: " + foreignPrimaryAdvice)
	case target.GetId() == self:
		c.Out.Error("ERR this node can't be its own replica")
	case target.GetId() != group.GetPrimary():
		c.Out.Error("ERR node " + target.GetId() + " is not a primary: " + advice)
	default:
		c.Out.SimpleString("OK Already connected to specified master")
	}
}
