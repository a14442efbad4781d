package placement

import (
	"iter"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// OtherNodeAt reports whether a metadata or data node other than self is registered with a cluster address.
func OtherNodeAt(addr, self string, cluster *atollpb.ClusterInfo, nodes iter.Seq[*atollpb.Node]) bool {
	for n := range nodes {
		if n.GetClusterAddr() == addr && n.GetId() != self {
			return true
		}
	}
	return slices.ContainsFunc(cluster.GetMetadataNodes(), func(m *atollpb.MetadataNode) bool { return m.GetClusterAddr() == addr && m.GetId() != self })
}
