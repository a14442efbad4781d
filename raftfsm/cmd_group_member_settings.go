package raftfsm

import (
	"cmp"
	"slices"

	grouprules "github.com/atolldb/atoll/rpc/group"
)

// ConfigureMember changes the settings of one node in its replication group.
type ConfigureMember struct {
	NodeID string
	Leads  Switch // if off, the node becomes primary only when an operator names it
	// Draining marks a node that is about to be stopped. A draining primary should switch over to a replica. A draining
	// replica leaves the in-sync set if enough members remain, and doesn't rejoin until it registers again or Draining
	// is turned off.
	Draining Switch
}

func (c *ConfigureMember) encodeOrDecode(f *fields) {
	f.str(&c.NodeID)
	enum(f, &c.Leads)
	enum(f, &c.Draining)
}

func (c *ConfigureMember) apply(t *txn) (Result, *Error) {
	group := t.GroupOfNode(c.NodeID)
	if group == nil {
		return Result{}, notInitialised()
	}
	if t.Node(c.NodeID) == nil {
		return Result{}, refuse(CodeNotFound, "node", "node %q was not found", c.NodeID)
	}
	group, r, err := t.failoverConfig(group.Id)
	if err != nil {
		return Result{}, err
	}
	next, err := c.configure(r, t.index)
	if err != nil {
		return Result{}, err
	}
	if next.Revision != r.Revision {
		t.putFailoverConfig(group, next)
	}
	return t.result(), nil
}

func (c *ConfigureMember) configure(r grouprules.Record, revision uint64) (grouprules.Record, *Error) {
	if err := cmp.Or(validateSwitch("leads", c.Leads), validateSwitch("draining", c.Draining)); err != nil {
		return r, err
	}
	i := slices.IndexFunc(r.Nodes, func(n grouprules.Node) bool { return n.Node == c.NodeID })
	if i < 0 {
		return r, refuse(CodePrecondition, "node", "node %q has not registered since its group was upgraded to support failover: restart it", c.NodeID)
	}
	node := r.Nodes[i]
	if c.Leads != Unchanged {
		node.Follows = c.Leads == Off
	}
	c.Draining.apply(&node.Draining)
	r = r.Register(node, revision)
	if !node.Draining {
		return r, nil
	}
	for _, m := range r.InSync { // match by node id alone, whatever the boot id
		if m.Node != c.NodeID {
			continue
		}
		if without, err := r.Apply(grouprules.Change{Kind: grouprules.Remove, Revision: r.Revision, Member: m}, revision); err == nil {
			return without, nil
		}
	}
	return r, nil
}
