package raftfsm

import (
	"fmt"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// beginning marks the commands that create a cluster. At that point the proposer is the only node.
type beginning interface{ startsCluster() }

// demanding is implemented by commands whose encoding is old, but whose fields can hold values that older releases
// don't support. requiredFormat returns the cluster format version that the command's values require.
type demanding interface{ requiredFormat(reader) uint64 }

// checkFormat returns an error if a command requires a later format version than the cluster has.
func (r reader) checkFormat(c Command) *Error {
	if d, ok := c.(demanding); ok && d.requiredFormat(r) > r.Format() {
		return upgradePending(d.requiredFormat(r), r.Format())
	}
	return nil
}

func upgradePending(needed, format uint64) *Error {
	return refuse(CodeUpgradePending, "", "this needs cluster format version %d, but the cluster stays at version %d until its upgrade is finished", needed, format)
}

// Format returns the cluster's format version, which is 1 if none is recorded.
func (r reader) Format() uint64 { return max(r.Cluster().GetFormatVersion(), 1) }

// formatField returns the stored form of a format version. Version 1 is stored as 0 (unset), as the releases that know
// only version 1 store it.
func formatField(version uint64) uint64 {
	if version == 1 {
		return 0
	}
	return version
}

// FormatVersionForCommand returns the value of RegisterNode.FormatVersion for a node that reads format versions up to newest. The
// value is capped at the cluster's version, because the command only has to show that the node can read that version.
// It is 0 for version 1, whose encoding lacks the field.
func (r reader) FormatVersionForCommand(newest uint64) uint64 {
	return formatField(min(max(newest, 1), r.Format()))
}

// BootIDForCommand returns the boot id to put in a RegisterNode command. It returns "" in a cluster of format version 1, where the
// command has no such field.
func (r reader) BootIDForCommand(boot string) string {
	if !feature.Failover.EnabledAt(r.Format()) {
		return ""
	}
	return boot
}

// TLSAddrForCommand returns the value of RegisterNode.RESPTLSAddr. It is empty while the command has no such field. The node then
// registers again when the format version has been raised.
func (r reader) TLSAddrForCommand(addr string) string {
	if !feature.TLSAddress.EnabledAt(r.Format()) {
		return ""
	}
	return addr
}

// beyond returns the error for data that a newer release has written in a format that this release can't read.
func beyond(format uint64) error {
	return fmt.Errorf("the cluster has format version %d, and this program reads versions up to %d", format, rpc.FormatNewest)
}

// CheckFormatReadable returns an error if the cluster's format version is above newest, the highest version that the node can read. A
// newest of 0 means 1.
func (r reader) CheckFormatReadable(nodeID string, newest uint64) *Error {
	newest = max(newest, 1)
	if newest >= r.Format() {
		return nil
	}
	return refuse(CodeUpgradePending, "format_version",
		"node %q runs a program that reads format versions up to %d, and the cluster has version %d: upgrade the node to the release that the other nodes run",
		nodeID, newest, r.Format())
}

// RaiseFormat raises the cluster's format version. The proposer must first confirm with every metadata node and every
// registered data node that it can read the new version. The command is refused if those nodes have changed since.
type RaiseFormat struct {
	Version         uint64
	ClusterRevision uint64 // revision of the cluster record, which lists the metadata nodes
	Nodes           []AskedNode
}

// AskedNode identifies a data node that has reported which format versions it can read.
type AskedNode struct {
	ID          string
	Incarnation string
	Revision    uint64 // revision of the node's record
}

// AskedOf returns a data node's entry for RaiseFormat.Nodes.
func AskedOf(n *atollpb.Node) AskedNode {
	return AskedNode{ID: n.Id, Incarnation: n.Incarnation, Revision: n.ModifiedRevision}
}

func (c *RaiseFormat) encodeOrDecode(f *fields) {
	f.u64(&c.Version)
	f.u64(&c.ClusterRevision)
	list(f, &c.Nodes, func(n *AskedNode) {
		f.str(&n.ID)
		f.str(&n.Incarnation)
		f.u64(&n.Revision)
	})
}

func (c *RaiseFormat) apply(t *txn) (Result, *Error) {
	cluster := t.Cluster()
	switch {
	case cluster == nil:
		return Result{}, notInitialised()
	case c.Version <= t.Format():
		return Result{}, refuse(CodePrecondition, "version", "the cluster has format version %d already", t.Format())
	case cluster.ModifiedRevision != c.ClusterRevision:
		return Result{}, refuse(CodeConflict, "cluster_revision", "the cluster's record changed at revision %d", cluster.ModifiedRevision)
	}
	asked := map[AskedNode]bool{}
	for _, n := range c.Nodes {
		asked[n] = true
	}
	for n := range t.Nodes() {
		if !asked[AskedOf(n)] {
			return Result{}, refuse(CodeConflict, "nodes", "node %q registered at revision %d, and its format version has not been checked yet", n.Id, n.ModifiedRevision)
		}
	}
	formerFormat := t.Format()
	cluster = clone(cluster)
	cluster.FormatVersion = c.Version
	t.putCluster(cluster)
	t.keepEventBroadcast(formerFormat)
	return t.result(), nil
}
