package viewframe

import "github.com/atolldb/atoll/rpc/atollpb"

// Deprecated: Use UpdateFrame.
func (c *Cutter) Put(put func(*atollpb.ViewFrame)) { c.UpdateFrame(put) }

// Deprecated: Use AddNamespace.
func (c *Cutter) Namespace(n *atollpb.Namespace) { c.AddNamespace(n) }

// Deprecated: Use AddToken.
func (c *Cutter) Token(t *atollpb.Token) { c.AddToken(t) }

// Deprecated: Use AddNode.
func (c *Cutter) Node(n *atollpb.Node) { c.AddNode(n) }

// Deprecated: Use AddGroup.
func (c *Cutter) Group(g *atollpb.Group) { c.AddGroup(g) }

// Deprecated: Use AddRemovedNamespace.
func (c *Cutter) RemovedNamespace(id uint64) { c.AddRemovedNamespace(id) }

// Deprecated: Use AddRemovedToken.
func (c *Cutter) RemovedToken(id string) { c.AddRemovedToken(id) }

// Deprecated: Use AddRemovedNode.
func (c *Cutter) RemovedNode(id string) { c.AddRemovedNode(id) }

// Deprecated: Use AddRemovedGroup.
func (c *Cutter) RemovedGroup(id uint32) { c.AddRemovedGroup(id) }
