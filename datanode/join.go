package datanode

import (
	"cmp"
	"context"

	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

func (n *Node) registration() *membership.Registration {
	return &membership.Registration{
		Identity: n.identity, Client: n.meta, Views: n.views, ClusterAddr: n.cfg.ClusterAddr, Request: n.joinRequest,
		KeepJoining: n.cfg.KeepJoining, Log: n.cfg.Log, Enlisted: n.isRegistered, TimeoutScale: n.cfg.TimeoutScale,
	}
}

// isRegistered reports whether the view has all that this node registers. A node that has joined below the format version
// for TLS addresses, zones or regions must join again once the cluster has that version.
func (n *Node) isRegistered(v *tenant.View) bool {
	record := v.Node(n.cfg.NodeID)
	if feature.TLSAddress.EnabledAt(v.FormatVersion()) && record.GetRespTlsAddr() != n.cfg.RESPTLSAddr {
		return false
	}
	if feature.Zones.EnabledAt(v.FormatVersion()) && record.GetZone() != n.cfg.Zone {
		return false
	}
	if feature.Regions.EnabledAt(v.FormatVersion()) && record.GetRegion() != n.cfg.Region {
		return false
	}
	return n.member.IsRegistered(v)
}

// joinRequest describes this node's identity and the data on its disk.
func (n *Node) joinRequest() *atollpb.JoinRequest {
	r := &atollpb.JoinRequest{
		ClusterId: n.identity.ClusterID(), NodeId: n.cfg.NodeID, Incarnation: n.identity.Incarnation(),
		RespAddr: n.cfg.RESPAddr, RespTlsAddr: n.cfg.RESPTLSAddr, ClusterAddr: n.cfg.ClusterAddr, Version: n.cfg.Version, HasData: n.identity.HasData(),
		BeginEmpty: n.cfg.BeginEmpty, WireVersion: rpc.WireVersion, FormatVersion: rpc.FormatNewest, Boot: n.member.BootID(),
		GroupId: cmp.Or(n.identity.LastJoin().GetGroup().GetId(), n.cfg.Group), Zone: n.cfg.Zone, Region: n.cfg.Region,
	}
	if s := n.member.Store(); s != nil {
		r.HasData, r.DataHistoryId = true, cmp.Or(s.Applied().History, s.Log().State().History)
		r.DataEpoch, r.DataRevision = s.Log().State().LastEpoch, s.Applied().MinRevision
	}
	return r
}

// groupID returns the id of the group that the node has joined. Before the first join, the node's invitation may still
// name another group.
func (n *Node) groupID() uint32 {
	return cmp.Or(n.identity.LastJoin().GetGroup().GetId(), n.cfg.Group, placement.FirstGroup)
}

// joinedGroup returns the node's group and its members, as of the last successful join.
func (n *Node) joinedGroup() replication.Placement {
	r := n.identity.LastJoin()
	return replication.Placement{Group: r.GetGroup(), Nodes: r.GetNodes(), Revision: r.GetRevision()}
}

func (n *Node) beginEpoch(ctx context.Context, r *atollpb.BeginEpochRequest) error {
	r.ClusterId = n.identity.ClusterID()
	return n.meta.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
		reply, err := m.BeginEpoch(ctx, r)
		if err == nil {
			n.cfg.Log.Info("got a new epoch", "revision", reply.GetRevision(), "after_index", r.GetLastIndex())
		}
		return err
	})
}

// requestLease asks the metadata service to confirm that this node is still the primary of its epoch.
func (n *Node) requestLease(ctx context.Context, r *atollpb.LeaseRequest) (confirmed bool, err error) {
	r.ClusterId = n.identity.ClusterID()
	err = n.meta.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
		reply, err := m.Lease(ctx, r)
		confirmed = reply.GetConfirmed()
		return err
	})
	return confirmed, err
}

// changeInSyncSet asks the metadata service to change the set of in-sync replicas.
func (n *Node) changeInSyncSet(ctx context.Context, r *atollpb.ChangeGroupRequest) (reply *atollpb.ChangeGroupResponse, err error) {
	r.ClusterId = n.identity.ClusterID()
	err = n.meta.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
		reply, err = m.ChangeGroup(ctx, r)
		return err
	})
	return reply, err
}

// PrepareShutdown prepares a shutdown. If this node is the primary, it waits until another node has taken over or ctx ends.
func (n *Node) PrepareShutdown(ctx context.Context) error { return n.member.PrepareShutdown(ctx) }

func (n *Node) newCertificateRenewer() *membership.Renewer {
	return &membership.Renewer{
		Certificate: n.cfg.Identity, Identity: n.identity, Client: n.meta, Views: n.views, Follows: n.cfg.KeepJoining, Log: n.cfg.Log,
	}
}

// CheckEnrolled authorizes a peer's certificate for mtls.Access. It returns nil if the current view lists a node with the
// peer's id and public key.
func (n *Node) CheckEnrolled(ctx context.Context, p mtls.Peer) error {
	return membership.Enrolled(ctx, n.views, p)
}

// HasOtherNodeAt reports whether the view lists another metadata or data node with this cluster address.
func (n *Node) HasOtherNodeAt(addr string) bool {
	v := n.views.Current()
	return v != nil && placement.OtherNodeAt(addr, n.cfg.NodeID, v.Cluster(), v.Nodes())
}
