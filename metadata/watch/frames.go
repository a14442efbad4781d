package watch

import (
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/viewframe"
)

// frameBytesMax limits the size of an encoded frame. frameSlack of those bytes are reserved for the fields other than
// records. A record always fits in a frame, because the state machine limits its strings and lists.
const (
	frameBytesMax = 1 << 20
	frameSlack    = 4 << 10
	recordSlack   = 8 // tag and length of one record
)

// sendFrames sends one change as a sequence of frames, and marks the last frame. fill adds the change's records.
func sendFrames(send func(*atollpb.ViewFrame) error, from, revision uint64, full bool, fill func(*viewframe.Cutter)) error {
	c := &viewframe.Cutter{
		Full: full, FromRevision: from, Revision: revision,
		BytesMax: frameBytesMax - frameSlack - recordSlack, RecordBytes: recordSlack, Send: send,
	}
	fill(c)
	return c.End()
}

// SendFullView sends a state as the frames of a full view.
func SendFullView(state *raftfsm.State, send func(*atollpb.ViewFrame) error) error {
	return sendFrames(send, 0, state.Revision(), true, func(c *viewframe.Cutter) { addState(c, state) })
}

// addCluster adds the cluster record, which counts towards the frame size like any other record.
func addCluster(c *viewframe.Cutter, info *atollpb.ClusterInfo) {
	c.Add(proto.Size(info), func(f *atollpb.ViewFrame) { f.Cluster = info })
}

// addState adds all records of a state to the frames, including those of deleted namespaces.
func addState(c *viewframe.Cutter, s *raftfsm.State) {
	addCluster(c, s.Cluster())
	for n := range s.AllNamespaces() {
		c.AddNamespace(n)
	}
	for t := range s.AllTokens() {
		c.AddToken(t)
	}
	for n := range s.Nodes() {
		c.AddNode(n)
	}
	for g := range s.Groups() {
		c.AddGroup(g)
	}
}

// addDelta adds the changed and removed records of an incremental update to the frames.
func addDelta(c *viewframe.Cutter, d *atollpb.ViewFrame) {
	if d.Cluster != nil {
		addCluster(c, d.Cluster)
	}
	for _, id := range d.RemovedTokens {
		c.AddRemovedToken(id)
	}
	for _, id := range d.RemovedNodes {
		c.AddRemovedNode(id)
	}
	for _, id := range d.RemovedGroups {
		c.AddRemovedGroup(id)
	}
	for _, id := range d.RemovedNamespaces {
		c.AddRemovedNamespace(id)
	}
	for _, n := range d.Namespaces {
		c.AddNamespace(n)
	}
	for _, t := range d.Tokens {
		c.AddToken(t)
	}
	for _, n := range d.Nodes {
		c.AddNode(n)
	}
	for _, g := range d.Groups {
		c.AddGroup(g)
	}
}

// merge combines consecutive deltas into one, keeping only the last change to each record.
func merge(from uint64, deltas []*atollpb.ViewFrame) *atollpb.ViewFrame {
	if len(deltas) == 1 {
		return deltas[0]
	}
	out := &atollpb.ViewFrame{FromRevision: from, Revision: deltas[len(deltas)-1].Revision}
	namespaces := newMerged[uint64, *atollpb.Namespace]()
	tokens := newMerged[string, *atollpb.Token]()
	nodes := newMerged[string, *atollpb.Node]()
	groups := newMerged[uint32, *atollpb.Group]()
	for _, d := range deltas {
		if d.Cluster != nil {
			out.Cluster = d.Cluster
		}
		namespaces.apply(d.RemovedNamespaces, d.Namespaces, (*atollpb.Namespace).GetId)
		tokens.apply(d.RemovedTokens, d.Tokens, (*atollpb.Token).GetId)
		nodes.apply(d.RemovedNodes, d.Nodes, (*atollpb.Node).GetId)
		groups.apply(d.RemovedGroups, d.Groups, (*atollpb.Group).GetId)
	}
	out.RemovedNamespaces, out.Namespaces = namespaces.removalsAndPuts()
	out.RemovedTokens, out.Tokens = tokens.removalsAndPuts()
	out.RemovedNodes, out.Nodes = nodes.removalsAndPuts()
	out.RemovedGroups, out.Groups = groups.removalsAndPuts()
	return out
}

// merged holds the last change to each record. Records are ordered by when they first changed.
type merged[K comparable, M any] struct {
	order []K
	last  map[K]change[M]
}

type change[M any] struct {
	record  M
	removed bool
}

func newMerged[K comparable, M any]() *merged[K, M] {
	return &merged[K, M]{last: map[K]change[M]{}}
}

// apply adds the changes of one delta. A single delta never both removes and puts the same id.
func (m *merged[K, M]) apply(removed []K, put []M, id func(M) K) {
	for _, k := range removed {
		m.set(k, change[M]{removed: true})
	}
	for _, record := range put {
		m.set(id(record), change[M]{record: record})
	}
}

func (m *merged[K, M]) set(k K, c change[M]) {
	if _, ok := m.last[k]; !ok {
		m.order = append(m.order, k)
	}
	m.last[k] = c
}

func (m *merged[K, M]) removalsAndPuts() (removed []K, put []M) {
	for _, k := range m.order {
		if c := m.last[k]; c.removed {
			removed = append(removed, k)
		} else {
			put = append(put, c.record)
		}
	}
	return removed, put
}
