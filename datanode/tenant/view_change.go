package tenant

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/viewframe"
)

var (
	// ErrGap is returned for a delta that starts after the current view's revision.
	ErrGap = errors.New("the metadata update doesn't continue from this node's revision")
	// ErrOtherCluster is returned for a view of another cluster.
	ErrOtherCluster = errors.New("the metadata view belongs to another cluster")
	// ErrIncomplete is returned for a full view without the cluster record.
	ErrIncomplete = errors.New("the metadata view is incomplete")
	// ErrFrames is returned for a sequence of frames that isn't a valid change.
	ErrFrames = errors.New("the received frames are not a valid metadata update")
)

const (
	// frameBytes is the approximate size of the frames that Change.Frames yields. The protocol's limit is 1 MiB.
	frameBytes = 256 << 10
	// changeItemsMax limits the number of records in one change.
	changeItemsMax = 32 << 20
)

// Change advances a view to a later revision. It is either a delta or a full view, and is immutable once assembled.
type Change struct {
	Full     bool
	From     uint64 // A delta applies to views whose revision is in [From, Revision).
	Revision uint64

	cluster           *atollpb.ClusterInfo // Nil if unchanged.
	namespaces        []*Namespace
	removedNamespaces []uint64
	tokens            []*Token
	removedTokens     []string
	nodes             []*atollpb.Node
	removedNodes      []string
	groups            []*atollpb.Group
	removedGroups     []uint32
}

// recordCount is the number of records in the change.
func (c *Change) recordCount() int {
	return len(c.namespaces) + len(c.removedNamespaces) + len(c.tokens) + len(c.removedTokens) +
		len(c.nodes) + len(c.removedNodes) + len(c.groups) + len(c.removedGroups)
}

// Assembler reassembles the frames of one stream into changes. The zero value is ready to use.
type Assembler struct{ change *Change }

// Add consumes the next frame, and returns the change if the frame completes it. It ignores heartbeats. An error
// discards the partial change.
func (a *Assembler) Add(f *atollpb.ViewFrame) (*Change, error) {
	if f.GetHeartbeat() {
		return nil, nil
	}
	if a.change == nil || f.GetFull() {
		if a.change != nil && a.change.recordCount() > 0 {
			a.change = nil
			return nil, fmt.Errorf("%w: a full copy of the metadata begins before the previous update has ended", ErrFrames)
		}
		a.change = &Change{Full: f.GetFull(), From: f.GetFromRevision(), Revision: f.GetRevision()}
	}
	c := a.change
	if f.GetRevision() != c.Revision || f.GetFromRevision() != c.From {
		a.change = nil
		return nil, fmt.Errorf("%w: a frame of revision %d arrived before the update to revision %d was complete", ErrFrames, f.GetRevision(), c.Revision)
	}
	c.add(f)
	if c.recordCount() > changeItemsMax {
		a.change = nil
		return nil, fmt.Errorf("%w: the update has more than the maximum of %d records", ErrFrames, changeItemsMax)
	}
	if !f.GetLast() {
		return nil, nil
	}
	a.change = nil
	return c, nil
}

// add copies the records of a frame.
func (c *Change) add(f *atollpb.ViewFrame) {
	if f.GetCluster() != nil {
		c.cluster = f.GetCluster()
	}
	for _, n := range f.GetNamespaces() {
		c.namespaces = append(c.namespaces, fromNamespace(n))
	}
	for _, t := range f.GetTokens() {
		c.tokens = append(c.tokens, fromToken(t))
	}
	c.removedNamespaces = append(c.removedNamespaces, f.GetRemovedNamespaces()...)
	c.removedTokens = append(c.removedTokens, f.GetRemovedTokens()...)
	c.nodes = append(c.nodes, f.GetNodes()...)
	c.removedNodes = append(c.removedNodes, f.GetRemovedNodes()...)
	c.groups = append(c.groups, f.GetGroups()...)
	c.removedGroups = append(c.removedGroups, f.GetRemovedGroups()...)
}

// FullChange returns a change that replaces any view with v.
func (v *View) FullChange() *Change {
	return &Change{
		Full: true, Revision: v.revision, cluster: v.cluster,
		namespaces: slices.Concat(v.byID.chunks...),
		tokens:     slices.Concat(v.tokens.chunks...),
		nodes:      slices.Collect(maps.Values(v.nodes)),
		groups:     slices.Collect(maps.Values(v.groups)),
	}
}

// Frames yields the change as frames of bounded size, with Last set on the final one. The caller may retain the frames.
func (c *Change) Frames() iter.Seq[*atollpb.ViewFrame] {
	return func(yield func(*atollpb.ViewFrame) bool) {
		cut := &viewframe.Cutter{
			Full: c.Full, FromRevision: c.From, Revision: c.Revision, BytesMax: frameBytes, RecordBytes: 4, // tag and length
			Send: func(f *atollpb.ViewFrame) error {
				if !yield(f) {
					return errStopped
				}
				return nil
			},
		}
		cut.UpdateFrame(func(f *atollpb.ViewFrame) { f.Cluster = c.cluster })
		for _, g := range c.groups {
			cut.AddGroup(g)
		}
		for _, n := range c.nodes {
			cut.AddNode(n)
		}
		for _, id := range c.removedNodes {
			cut.AddRemovedNode(id)
		}
		for _, id := range c.removedGroups {
			cut.AddRemovedGroup(id)
		}
		for _, id := range c.removedTokens {
			cut.AddRemovedToken(id)
		}
		for _, id := range c.removedNamespaces {
			cut.AddRemovedNamespace(id)
		}
		for _, n := range c.namespaces {
			cut.AddNamespace(n.proto())
		}
		for _, t := range c.tokens {
			cut.AddToken(t.proto())
		}
		_ = cut.End() // The only possible error is errStopped.
	}
}

// errStopped aborts the encoding when the consumer of Frames stops iterating.
var errStopped = errors.New("no more frames are taken")

// apply returns the result of applying c to v, which may be nil. It returns v itself if c is not newer. The errors are
// ErrGap, ErrOtherCluster and ErrIncomplete.
func (v *View) apply(c *Change) (*View, error) {
	if v != nil && c.Revision <= v.revision {
		return v, nil
	}
	if v != nil && c.cluster != nil && c.cluster.GetClusterId() != v.cluster.GetClusterId() {
		return nil, fmt.Errorf("%w: its cluster id is %s, and this node's is %s", ErrOtherCluster, c.cluster.GetClusterId(), v.cluster.GetClusterId())
	}
	if c.Full {
		if c.cluster.GetClusterId() == "" {
			return nil, ErrIncomplete
		}
		return new(View).withChange(c), nil
	}
	if v == nil || v.revision < c.From {
		have := uint64(0)
		if v != nil {
			have = v.revision
		}
		return nil, fmt.Errorf("%w: it starts at revision %d, but this node is at revision %d", ErrGap, c.From, have)
	}
	return v.withChange(c), nil
}

// withChange returns a new view that is v with c applied.
func (v *View) withChange(c *Change) *View {
	out := *v
	out.revision = c.Revision
	if c.cluster != nil {
		out.cluster = c.cluster
	}
	out.changeShards(c)
	out.changeNamespaces(c)
	out.changeTokens(c)
	if len(c.nodes)+len(c.removedNodes) > 0 || out.nodes == nil {
		out.nodes = make(map[string]*atollpb.Node, len(v.nodes)+len(c.nodes))
		maps.Copy(out.nodes, v.nodes)
		for _, id := range c.removedNodes {
			delete(out.nodes, id)
		}
		for _, n := range c.nodes {
			out.nodes[n.GetId()] = n
		}
	}
	if len(c.groups)+len(c.removedGroups) > 0 || out.groups == nil {
		out.groups = make(map[uint32]*atollpb.Group, len(v.groups)+len(c.groups))
		maps.Copy(out.groups, v.groups)
		for _, id := range c.removedGroups {
			delete(out.groups, id)
		}
		for _, g := range c.groups {
			out.groups[g.GetId()] = g
		}
	}
	return &out
}

// changeNamespaces applies the namespaces of c to a view that isn't published yet. Removals come before additions, so
// that a name can be deleted and created again in one change.
func (v *View) changeNamespaces(c *Change) {
	var gone []*Namespace               // To remove from byID.
	var named, unnamed []*Namespace     // To add to byName, and to remove from it.
	var deleted, undeleted []*Namespace // To add to the tombstones, and to remove from them.
	for _, id := range c.removedNamespaces {
		if old := v.Namespace(id); old != nil {
			gone = append(gone, old)
			if old.Deleted() {
				undeleted = append(undeleted, old)
			} else if old.ownsName() {
				unnamed = append(unnamed, old)
			}
		}
	}
	for _, n := range c.namespaces {
		old := v.Namespace(n.ID)
		hadName := old != nil && old.ownsName()
		if hadName && (!n.ownsName() || n.Name != old.Name) {
			unnamed = append(unnamed, old)
		}
		switch {
		case n.Deleted():
			deleted = append(deleted, n)
		case n.ownsName():
			named = append(named, n)
		}
	}
	v.byID = withChanges(v.byID, c.namespaces, gone, compareID)
	v.byName = withChanges(v.byName, named, unnamed, compareName)
	v.deleted = withChanges(v.deleted, deleted, undeleted, compareID)
}

// changeTokens applies the added and removed tokens of c to a view that isn't published yet.
func (v *View) changeTokens(c *Change) {
	var gone []*Token
	for _, id := range c.removedTokens {
		if old := v.Token(id); old != nil {
			gone = append(gone, old)
		}
	}
	// A changed token may have another hash or owner, so its old record must leave those indexes too.
	stale := slices.Clip(gone)
	for _, t := range c.tokens {
		if old := v.Token(t.ID); old != nil {
			stale = append(stale, old)
		}
	}
	v.tokens = withChanges(v.tokens, c.tokens, gone, compareToken)
	v.byHash = withChanges(v.byHash, c.tokens, stale, compareHash)
	v.byOwner = withChanges(v.byOwner, c.tokens, stale, compareOwner)
}

// View returns the view that a full change describes, or nil for a delta.
func (c *Change) View() *View {
	if !c.Full {
		return nil
	}
	return new(View).withChange(c)
}
