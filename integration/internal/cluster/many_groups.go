package cluster

import (
	"context"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// StartGroups starts a metadata node and one group for each size, and waits until all nodes serve. The group at index i
// has the id i+1. All groups share one Meta.
func StartGroups(t *testing.T, sizes ...int) []*Group {
	t.Helper()
	groups := []*Group{StartGroup(t, sizes[0])}
	for _, size := range sizes[1:] {
		groups = append(groups, groups[0].Meta.AddGroup(t, size, nil))
	}
	return groups
}

// AddGroup creates a group in this node's cluster, starts count data nodes in it, and waits until they serve.
func (p *Process) AddGroup(t *testing.T, count int, labels map[string]string) *Group {
	t.Helper()
	out, err := p.Admin().CreateGroup(t.Context(), adminapi.CreateGroup{Labels: labels})
	Must(t, err)
	g := &Group{T: t, Meta: p, ID: out.Group.ID}
	for range count {
		g.Join()
	}
	return g
}

// CreateNamespace creates a namespace that this group owns, and returns its token.
func (g *Group) CreateNamespace(name string) string {
	g.T.Helper()
	return g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Group: g.id()})
}

// Primary returns the process of the group's primary.
func (g *Group) Primary() *Process {
	g.T.Helper()
	return g.Nodes[g.Await("seeing a primary", func(adminapi.GroupStatus) bool { return true })]
}

// Update changes the group's settings and waits until the nodes have applied them.
func (g *Group) Update(in adminapi.UpdateGroup) {
	g.T.Helper()
	g.Meta.updateGroup(g.id(), in)
}

func (g *Group) id() uint32 { return max(g.ID, 1) }

// groupOfNode returns the id of a data node's group, as a command line argument too.
func (p *Process) groupOfNode(node string) (id uint32, arg string) {
	p.T.Helper()
	admin := p.Admin()
	p.RetryUntil("knowing "+node, func(ctx context.Context) error {
		n, err := admin.Node(ctx, node)
		id = n.Group
		return err
	})
	return id, strconv.Itoa(int(id))
}
