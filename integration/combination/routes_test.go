package combination

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// route is a way by which a request reaches its namespace.
type route struct {
	name        string
	addr        func(*site) string
	clusterMode bool
	api         bool // Each command is a request of the admin API.
	person      bool // The requests come from a person of the identity provider, instead of a token.
	sharded     bool // The namespace has shardCount shards, and the requests' keys are in the second.
	routed      bool // The first shard, and so a plain client's session, is in the group other.
	standby     bool // The address is in the standby region.
}

const shardCount = 4

func routes() []route {
	return []route{
		{name: "primary", addr: func(s *site) string { return s.primary.RESPAddr }},
		{name: "replica", addr: func(s *site) string { return s.replicas[0].RESPAddr }},
		{name: "handed off", addr: func(s *site) string { return s.other.Nodes[0].RESPAddr }},
		{name: "balancer", addr: func(s *site) string { return s.replicas[1].BalancerAddr }},
		{name: "cluster mode", addr: func(s *site) string { return s.primary.RESPAddr }, clusterMode: true},
		{name: "admin API", addr: func(s *site) string { return s.home.Meta.HTTPAddr }, api: true},
		{name: "person", addr: func(s *site) string { return s.home.Meta.HTTPAddr }, api: true, person: true},
		{name: "local shard", addr: func(s *site) string { return s.replicas[0].RESPAddr }, sharded: true},
		{name: "routed", addr: func(s *site) string { return s.other.Nodes[0].RESPAddr }, sharded: true, routed: true},
		{name: "routed person", addr: func(s *site) string { return s.home.Meta.HTTPAddr }, api: true, person: true, sharded: true, routed: true},
		{name: "sharded cluster", addr: func(s *site) string { return s.primary.RESPAddr }, clusterMode: true, sharded: true},
		{name: "standby", addr: func(s *site) string { return s.west.Groups[0][0].RESPAddr }, standby: true},
		{name: "routed standby", addr: func(s *site) string { return s.west.Groups[0][1].RESPAddr }, standby: true, sharded: true, routed: true},
		{name: "standby API", addr: func(s *site) string { return s.west.Metas[0].HTTPAddr }, standby: true, api: true},
	}
}

// site is a cluster with two groups. Namespaces begin in the group home.
type site struct {
	home, other *cluster.Group
	admin       *adminapi.Client
	provider    *oidctest.StandIn
	// primary and replicas are the nodes of home, by their roles at the start.
	primary  *cluster.Process
	replicas []*cluster.Process
	west     *cluster.Region // Nil unless the condition or a route needs a standby.
}

// startSite starts a site. The nodes of the group home get the flags args.
func startSite(t *testing.T, args ...string) *site {
	t.Helper()
	s := &site{provider: oidctest.StartStandInOn(t, cluster.Machine())}
	s.home = cluster.StartGroup(t, 0, s.provider.Flags()...)
	for range 3 {
		s.home.JoinWithBalancerAddr(args...)
	}
	s.admin, s.other = s.home.Meta.Admin(), s.home.Meta.AddGroup(t, 2, nil)
	at := s.home.AwaitInSync()
	s.other.AwaitInSync()
	s.primary, s.replicas = s.home.Nodes[at], slices.Concat(s.home.Nodes[:at], s.home.Nodes[at+1:])
	return s
}

// idOf returns the id of a node of the group home.
func (s *site) idOf(p *cluster.Process) string { return s.home.IDs[slices.Index(s.home.Nodes, p)] }
