package cluster

import (
	"slices"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// Shape describes a whole cluster.
type Shape struct {
	Groups  []int    // The number of data nodes in each group.
	Metas   int      // The number of metadata nodes. 0 means 1.
	Servers bool     // The metadata nodes are `atoll server`s, and count among the data nodes of the first group.
	Args    []string // More flags for each node that has data.

	Prepare func(*Process) // If it is not nil, it is called for each node before its first start.
}

// Cluster is a running cluster. All its data nodes have a BalancerAddr, and Groups[i] has the id i+1.
type Cluster struct {
	*Declared
	Groups []*Group
}

// Start starts a cluster, and waits until all nodes serve and all replicas are in sync.
func Start(t *testing.T, shape Shape) *Cluster {
	t.Helper()
	kind := "meta"
	if shape.Servers {
		kind = "server"
	}
	c := &Cluster{Declared: Declare(t, kind, max(shape.Metas, 1), 0)}
	for i, size := range shape.Groups {
		g := &Group{T: t, Meta: c.Metas[0], ID: uint32(i + 1)}
		if i > 0 {
			_, err := g.Meta.Admin().CreateGroup(t.Context(), adminapi.CreateGroup{})
			Must(t, err)
		} else if shape.Servers {
			g.Nodes = slices.Clone(c.Metas)
		}
		for len(g.Nodes) < size {
			g.Nodes = append(g.Nodes, c.AddDataNode("--group", strconv.Itoa(i+1)))
		}
		for _, n := range g.Nodes {
			n.BalancerAddr = porttest.Addr(t)
			n.Args = slices.Concat(n.Args, shape.Args, []string{"--balancer-addr", n.BalancerAddr})
			g.IDs = append(g.IDs, FlagValue(n.Args, "--node-id"))
		}
		for _, n := range c.All() {
			if shape.Prepare != nil && !n.Running() {
				shape.Prepare(n)
			}
		}
		c.StartAll()
		c.Groups = append(c.Groups, g)
	}
	for _, g := range c.Groups {
		if len(g.Nodes) > 1 {
			g.AwaitInSync()
		}
	}
	return c
}
