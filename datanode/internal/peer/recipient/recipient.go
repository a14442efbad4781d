// Package recipient checks that a request from another node is meant for this node. A network address doesn't prove
// that, because another node may have taken it over.
package recipient

import (
	"github.com/atolldb/atoll/rpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Request is a protobuf message that names its recipient.
type Request interface {
	GetWireVersion() uint32
	GetClusterId() string
	GetToNodeId() string
}

// Header is the node that a request is meant for, and the wire version of its sender.
type Header struct {
	WireVersion uint32
	ClusterID   string
	ToNodeID    string
}

// Of returns the header of a request.
func Of(r Request) Header {
	return Header{WireVersion: r.GetWireVersion(), ClusterID: r.GetClusterId(), ToNodeID: r.GetToNodeId()}
}

// Check returns nil if the request has this program's wire version, and is meant for the node with the given ids.
// Otherwise it returns a gRPC FailedPrecondition error that names the field that doesn't match.
func (h Header) Check(clusterID, nodeID string) error {
	if err := rpc.CheckWire(h.WireVersion); err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	return h.CheckIDs(clusterID, nodeID)
}

// CheckIDs is like Check, but ignores the wire version. An empty cluster id never matches, so a node that hasn't joined
// a cluster refuses every request.
func (h Header) CheckIDs(clusterID, nodeID string) error {
	switch {
	case h.ClusterID == "" || h.ClusterID != clusterID:
		return status.Errorf(codes.FailedPrecondition, "cluster_id: the request is not addressed to this node's cluster: this node belongs to cluster %s", clusterID)
	case h.ToNodeID != nodeID:
		return status.Errorf(codes.FailedPrecondition, "to_node_id: the request is addressed to another node, but reached node %s", nodeID)
	}
	return nil
}
