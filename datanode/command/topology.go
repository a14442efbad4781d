package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// topologyStatus returns the facts from which package topology works out the health of nodes.
func topologyStatus(f Facts, cutOff bool) *topology.Status {
	return &topology.Status{
		NodeID: f.NodeID, ViewAge: f.ViewAge, SourceUp: f.SourceUp, LagSeconds: f.LagSeconds, CutOff: cutOff, Roster: f.Roster, Liveness: f.Liveness,
	}
}

// primaryAddress returns the address at which the session's client reaches a group's primary, or "" if there is none.
func (p *Peer) primaryAddress(v *tenant.View, group *atollpb.Group) string {
	return topology.ClientAddress(v.Node(group.GetPrimary()), p.TLS)
}
