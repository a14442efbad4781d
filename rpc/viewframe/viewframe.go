// Package viewframe splits a change of the metadata view (a data node's copy of the metadata) into frames of limited
// size. The metadata service streams such frames, and data nodes store and relay them.
package viewframe

import (
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Cutter puts the records of one change into frames, and sends a frame when the next record doesn't fit. After an error of Send
// the cutter does nothing more, and End returns that error.
type Cutter struct {
	Full         bool // The frames hold a complete view, not an incremental change.
	FromRevision uint64
	Revision     uint64

	BytesMax    int // Size limit of a frame's records. A larger record gets a frame of its own.
	RecordBytes int // Encoding overhead per record, in bytes.
	Send        func(*atollpb.ViewFrame) error

	frame *atollpb.ViewFrame
	begun bool
	bytes int
	err   error
}

// UpdateFrame calls put on the current frame, without counting the added bytes against BytesMax.
func (c *Cutter) UpdateFrame(put func(*atollpb.ViewFrame)) {
	if c.frame == nil {
		c.frame = &atollpb.ViewFrame{Full: c.Full && !c.begun, FromRevision: c.FromRevision, Revision: c.Revision}
		c.begun, c.bytes = true, 0
	}
	put(c.frame)
}

// Add adds a record of the given size. It first sends the current frame if the record doesn't fit.
func (c *Cutter) Add(bytes int, put func(*atollpb.ViewFrame)) {
	if c.bytes > 0 && c.bytes+bytes > c.BytesMax {
		c.flush()
	}
	if c.err == nil {
		c.UpdateFrame(put)
		c.bytes += bytes + c.RecordBytes
	}
}

// AddNamespace adds a namespace.
func (c *Cutter) AddNamespace(n *atollpb.Namespace) {
	c.Add(proto.Size(n), func(f *atollpb.ViewFrame) { f.Namespaces = append(f.Namespaces, n) })
}

// AddToken adds a token.
func (c *Cutter) AddToken(t *atollpb.Token) {
	c.Add(proto.Size(t), func(f *atollpb.ViewFrame) { f.Tokens = append(f.Tokens, t) })
}

// AddNode adds a node.
func (c *Cutter) AddNode(n *atollpb.Node) {
	c.Add(proto.Size(n), func(f *atollpb.ViewFrame) { f.Nodes = append(f.Nodes, n) })
}

// AddGroup adds a group.
func (c *Cutter) AddGroup(g *atollpb.Group) {
	c.Add(proto.Size(g), func(f *atollpb.ViewFrame) { f.Groups = append(f.Groups, g) })
}

// AddRemovedNamespace adds the id of a namespace that is gone.
func (c *Cutter) AddRemovedNamespace(id uint64) {
	c.Add(10, func(f *atollpb.ViewFrame) { f.RemovedNamespaces = append(f.RemovedNamespaces, id) })
}

// AddRemovedToken adds the id of a token that is gone.
func (c *Cutter) AddRemovedToken(id string) {
	c.Add(len(id), func(f *atollpb.ViewFrame) { f.RemovedTokens = append(f.RemovedTokens, id) })
}

// AddRemovedNode adds the id of a node that is gone.
func (c *Cutter) AddRemovedNode(id string) {
	c.Add(len(id), func(f *atollpb.ViewFrame) { f.RemovedNodes = append(f.RemovedNodes, id) })
}

// AddRemovedGroup adds the id of a group that is gone.
func (c *Cutter) AddRemovedGroup(id uint32) {
	c.Add(5, func(f *atollpb.ViewFrame) { f.RemovedGroups = append(f.RemovedGroups, id) })
}

// End sends the final frame with Last set, even if nothing was added.
func (c *Cutter) End() error {
	if c.err == nil {
		c.UpdateFrame(func(f *atollpb.ViewFrame) { f.Last = true })
		c.flush()
	}
	return c.err
}

func (c *Cutter) flush() {
	if c.err == nil {
		c.err = c.Send(c.frame)
	}
	c.frame, c.bytes = nil, 0
}
