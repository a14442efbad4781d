package datanode

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// openConns creates the pool of connections to other nodes. Their calls pass the gate.
func (n *Node) openConns() {
	n.conns = membership.NewConns(n.cfg.Identity)
	n.conns.AddOptions(n.gate.DialOptions()...)
}

func (n *Node) buildMetadataClient() {
	n.meta = membership.NewClient(n.conns, n.views, n.seeds())
	n.meta.SetRegion(n.cfg.Region)
}

// seeds returns the cluster addresses of the metadata nodes that are known without a view.
func (n *Node) seeds() []string {
	list := slices.Clone(n.cfg.Join)
	for _, m := range n.identity.LastJoin().GetMetadataNodes() {
		list = append(list, m.GetClusterAddr())
	}
	return list
}

func (n *Node) registration() *membership.Registration {
	return &membership.Registration{
		Identity:     n.identity,
		Client:       n.meta,
		Views:        n.views,
		ClusterAddr:  n.cfg.ClusterAddr,
		Request:      n.joinRequest,
		KeepJoining:  n.cfg.KeepJoining,
		Enlisted:     n.isRegistered,
		TimeoutScale: n.cfg.TimeoutScale,
		Log:          n.cfg.Log,
	}
}

// joinRequest describes this node's identity and the data on its disk.
func (n *Node) joinRequest() *atollpb.JoinRequest {
	r := &atollpb.JoinRequest{
		ClusterId:     n.identity.ClusterID(),
		NodeId:        n.cfg.NodeID,
		Incarnation:   n.identity.Incarnation(),
		Boot:          n.member.BootID(),
		GroupId:       cmp.Or(n.identity.LastJoin().GetGroup().GetId(), n.cfg.Group),
		Zone:          n.cfg.Zone,
		Region:        n.cfg.Region,
		RespAddr:      n.cfg.RESPAddr,
		RespTlsAddr:   n.cfg.RESPTLSAddr,
		ClusterAddr:   n.cfg.ClusterAddr,
		Version:       n.cfg.Version,
		WireVersion:   rpc.WireVersion,
		FormatVersion: rpc.FormatNewest,
		HasData:       n.identity.HasData(),
		BeginEmpty:    n.cfg.BeginEmpty,
	}
	if s := n.member.Store(); s != nil {
		r.HasData = true
		r.DataHistoryId = cmp.Or(s.Applied().History, s.Log().State().History)
		r.DataEpoch = s.Log().State().LastEpoch
		r.DataRevision = s.Applied().MinRevision
	}
	return r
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

// standbyJoinWait is how long a restarted standby tries to join before it serves with its stored view. While the link is cut,
// every metadata node would use up a whole timeout.
const standbyJoinWait = 4 * time.Second

// joinAtStart returns nil, nil if a node that has joined before should continue with its stored view.
func (n *Node) joinAtStart(ctx context.Context, r *membership.Registration, joinedBefore bool) (*atollpb.JoinResponse, error) {
	if !joinedBefore || !n.isStandby() {
		return r.JoinWithRetry(ctx, joinedBefore)
	}
	ctx, cancel := context.WithTimeout(ctx, standbyJoinWait)
	defer cancel()
	return r.JoinWithRetry(ctx, true)
}

// startReporting starts the status reports of a node that has joined, and keeps its registration up to date.
func startReporting(start startFunc, registration *membership.Registration, reporter *membership.Reporter) {
	start("report", unfailing(reporter.Run))
	start("stay registered", registration.KeepRegistered)
}

// startLateJoin keeps trying to join while the node serves with its stored view. The node reports only after it has joined,
// because another process may be running with its id.
func (n *Node) startLateJoin(start startFunc, registration *membership.Registration, reporter *membership.Reporter) {
	n.cfg.Log.Warn("not joined yet; continuing with the stored view", "revision", n.views.Revision())
	start("join and report", func(ctx context.Context) error {
		reply, err := registration.JoinWithRetry(ctx, false)
		if reply == nil {
			return err
		}
		close(n.joined)
		start("stay registered", registration.KeepRegistered)
		reporter.Run(ctx)
		return nil
	})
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

// HasOtherNodeAt reports whether the view lists another metadata or data node with this cluster address.
func (n *Node) HasOtherNodeAt(addr string) bool {
	v := n.views.Current()
	return v != nil && placement.OtherNodeAt(addr, n.cfg.NodeID, v.Cluster(), v.Nodes())
}

func (n *Node) startCertificateRenewal(start startFunc) {
	if n.cfg.Identity == nil {
		return
	}
	renewer := &membership.Renewer{
		Certificate: n.cfg.Identity,
		Identity:    n.identity,
		Client:      n.meta,
		Views:       n.views,
		Follows:     n.cfg.KeepJoining,
		Log:         n.cfg.Log,
	}
	start("renew the certificate", unfailing(renewer.Run))
}

// CheckEnrolled authorizes a peer's certificate for mtls.Access. It returns nil if the current view lists a node with the
// peer's id and public key.
func (n *Node) CheckEnrolled(ctx context.Context, p mtls.Peer) error {
	return membership.Enrolled(ctx, n.views, p)
}

// startRemovalChecks starts the tasks that react to the removal of this node or of another one.
//
// A removed node gets no more views, and revocations don't wait for it, so it must not serve (guarantee P3). It learns of
// its removal when a metadata node refuses it, at the latest with its next status report. It then exits, and remembers
// the removal, so that it doesn't serve from its stored view after a restart.
//
// A process that also runs a metadata node (Config.KeepJoining) keeps getting views. Its data node sees the removal
// there, and stops serving while the process goes on.
func (n *Node) startRemovalChecks(start startFunc) {
	if !n.cfg.KeepJoining {
		start("cluster membership", n.meta.AwaitRemoval)
	}
	if n.cfg.Identity != nil {
		start("disconnect removed nodes", unfailing(n.disconnectRemovedNodes))
	}
}

// mustRecordRemoval reports whether the node exits because it was removed, and the cluster's format version lets it store that.
func (n *Node) mustRecordRemoval() bool {
	return n.meta.Removed() && !n.cfg.KeepJoining && n.isEnabled(feature.RemovalRecord)
}

// rejoinIfRemoved waits until the node has joined again, if an earlier process has recorded its removal. If ctx ends first, mayServe
// is false and err may be nil.
func (n *Node) rejoinIfRemoved(ctx context.Context) (mayServe bool, err error) {
	if !n.identity.Removed() {
		return true, nil
	}
	n.cfg.Log.Warn("this node was removed from the cluster, and serves nothing until it has joined again")
	reply, err := n.registration().JoinWithRetry(ctx, false)
	if reply == nil {
		return false, err
	}
	return true, nil
}

// disconnectRemovedNodes closes this node's connections to each node that leaves the view, until ctx ends.
func (n *Node) disconnectRemovedNodes(ctx context.Context) {
	nodes := mtls.NodeList{Identity: n.cfg.Identity}
	for v := range n.views.Updates(ctx) {
		if v != nil {
			nodes.Update(v.Nodes())
		}
	}
}
