package cluster

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// Region is the nodes of a cluster in one region.
type Region struct {
	Name   string
	Metas  []*Process
	Groups [][]*Process // The data nodes. Groups[i] has the id i+1.
}

// Data returns the region's data nodes.
func (r *Region) Data() []*Process { return slices.Concat(r.Groups...) }

// All returns each of the region's processes once.
func (r *Region) All() []*Process {
	isServer := func(p *Process) bool { return p.Kind == "server" }
	return slices.Concat(r.Metas, slices.DeleteFunc(r.Data(), isServer))
}

// Start starts the nodes that aren't running, and doesn't wait for them.
func (r *Region) Start() {
	for _, p := range r.All() {
		if !p.Running() {
			p.Start()
		}
	}
}

// WaitReady waits until all nodes of the region are ready.
func (r *Region) WaitReady() {
	for _, p := range r.All() {
		p.WaitProbe("/readyz", "ok")
	}
}

// Kill kills all nodes of the region.
func (r *Region) Kill() {
	for _, p := range r.All() {
		p.Kill()
	}
}

// Regions is a running cluster in two regions. The embedded Cluster lists only the nodes of East.
type Regions struct {
	*Cluster
	East, West *Region
}

// StartRegions starts a cluster in the region east, and a standby of the same shape in the region west.
func StartRegions(t *testing.T, shape Shape) *Regions {
	t.Helper()
	r := StartEast(t, shape)
	r.West.Start()
	r.West.WaitReady()
	return r
}

// StartEast is like StartRegions, but only prepares the nodes of West.
func StartEast(t *testing.T, shape Shape) *Regions {
	t.Helper()
	named := shape
	named.Prepare = func(p *Process) {
		p.Args = append(p.Args, "--region", "east")
		if shape.Prepare != nil {
			shape.Prepare(p)
		}
	}
	c := Start(t, named)
	east := &Region{Name: "east", Metas: c.Metas}
	for _, g := range c.Groups {
		east.Groups = append(east.Groups, g.Nodes)
	}
	return &Regions{Cluster: c, East: east, West: c.DeclareRegion("west", shape)}
}

// DeclareRegion prepares the nodes of a standby region, without starting them. Their ids are like west-meta-1 and west-data-1.
func (c *Cluster) DeclareRegion(name string, shape Shape) *Region {
	r := &Region{Name: name}
	metaKind := "meta"
	if shape.Servers {
		metaKind = "server"
	}
	for i := range max(shape.Metas, 1) {
		r.Metas = append(r.Metas, c.newStandby(metaKind, name, fmt.Sprintf("meta-%d", i+1)))
	}
	count := 0
	for i, size := range shape.Groups {
		var nodes []*Process
		if i == 0 && shape.Servers {
			nodes = slices.Clone(r.Metas)
		}
		for len(nodes) < size {
			count++
			p := c.newStandby("data", name, fmt.Sprintf("data-%d", count))
			p.Args = append(p.Args, "--group", strconv.Itoa(i+1))
			p.HTTPAddr = r.Metas[0].HTTPAddr
			nodes = append(nodes, p)
		}
		r.Groups = append(r.Groups, nodes)
	}
	for _, p := range r.Data() {
		p.BalancerAddr = porttest.Addr(c.T)
		p.Args = slices.Concat(p.Args, shape.Args, []string{"--balancer-addr", p.BalancerAddr})
	}
	if shape.Prepare != nil {
		for _, p := range r.All() {
			shape.Prepare(p)
		}
	}
	return r
}

// newStandby prepares a node with the same peer list and secrets as the cluster's founders.
func (c *Cluster) newStandby(kind, region, id string) *Process {
	p := NewProcess(c.T, kind, c.args(region+"-"+id)...)
	p.Args = append(p.Args, "--region", region)
	p.TokenDir = c.Metas[0].Dir
	if kind != "data" {
		p.Args = append(p.Args, "--admin-token-file", FlagValue(c.Metas[0].Args, "--admin-token-file"))
	}
	if p.Computer != nil {
		p.Computer.Name = region + "-" + id
	}
	return p
}

// Delay adds to the round trip between the simulated regions.
func (r *Regions) Delay(roundTrip time.Duration) {
	for _, east := range r.East.All() {
		for _, west := range r.West.All() {
			simulated.network.SetDelay(east.Computer, west.Computer, roundTrip/2)
		}
	}
}

// Cut makes the link between the simulated regions deliver nothing.
func (r *Regions) Cut() {
	Logf("cutting the link between the regions")
	SetLinks(r.East.All(), r.West.All(), machinetest.Hangs)
}

// Heal repairs the link between the simulated regions.
func (r *Regions) Heal() {
	Logf("healing the link between the regions")
	SetLinks(r.East.All(), r.West.All(), machinetest.Works)
}

// SetLinks changes all links between two sets of simulated nodes, in both directions.
func SetLinks(some, others []*Process, manner machinetest.Manner) {
	for _, p := range some {
		for _, other := range others {
			p.LinkTo(other).Set(manner)
			other.LinkTo(p).Set(manner)
		}
	}
}

// JoinEachOther gives the regions the peer lists that the manual recommends, from each node's next start on. Only East expects a number
// of founders, and all nodes know the metadata nodes of both regions.
func (r *Regions) JoinEachOther() {
	var addrs []string
	for _, p := range slices.Concat(r.East.Metas, r.West.Metas) {
		addrs = append(addrs, p.ClusterAddr)
	}
	for _, p := range slices.Concat(r.East.All(), r.West.All()) {
		p.SetFlag("--join", strings.Join(addrs, ","))
	}
	for _, p := range r.West.All() {
		p.Args = WithoutFlags(p.Args, "--bootstrap-expect")
	}
}

// WithoutFlags returns a copy of a node's arguments that lacks some flags and their values.
func WithoutFlags(args []string, flags ...string) []string {
	args = slices.Clone(args)
	for _, flag := range flags {
		if i := slices.Index(args, flag); i >= 0 {
			args = slices.Delete(args, i, i+2)
		}
	}
	return args
}
