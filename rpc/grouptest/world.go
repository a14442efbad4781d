package grouptest

import (
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// durability of a write, as its namespace has it. `local` is `async` to the group.
type durability uint8

const (
	async durability = iota + 1
	replicated
	durable
	epochBegins // the first entry of an epoch, which no reader can tell from none
)

// entry of a log. Its index is its place. Two entries are the same if all fields are: a primary that numbered anew after its disk had lost entries
// would give the same epoch and index with another boot.
type entry struct {
	epoch uint64
	boot  uint8
	kind  durability
}

// node is a member: its disk, and its process if that runs. Slices and what pointers lead to are replaced, never written, so that worlds share them.
type node struct {
	group.Member
	boot   uint8
	up     bool
	paused bool          // the process is stopped, or the machine is too busy for it
	clock  time.Duration // its own
	drift  time.Duration // added to its clock for each 100 that go by

	log    []entry
	synced int // of log, from its beginning
	rows   int // entries that the rows hold, seen by somebody or not
	vote   group.Vote
	note   group.Note
	view   *group.Record // the newest that it has stored

	given     group.Given
	lead      *group.Primary // of the process, as is given
	inherited int            // entries that it had from the primary before it, when it became one
}

// World is a group with its metadata service, at one moment.
type World struct {
	*Setup
	nodes    []node
	record   group.Record
	revision uint64
	pending  []group.Change // asked for, and not committed; each may be committed any time, and again
	watch    group.Watch
	clock    time.Duration // of the metadata leader
	net      []message     // this world's alone
	cut      uint32        // links that are down, as bits

	required  []requiredEntry // by index: what was acknowledged or seen, and may not be undone
	since     uint64          // the epoch after the last power cut of the whole set; of the epochs before, only `durable` entries are promised
	violation string          // the first promise that was

	elections, faults, cuts, wiped, operations, terms int // so far; cuts are of power
}

// Setup is what a World begins with, and the bounds of its steps.
type Setup struct {
	Nodes         int
	MinInSync     int
	Outside       int             // nodes that aren't in the in-sync set at first
	FailoverAfter time.Duration   // 0: nobody relies on leases, and anybody may be suspected at any time
	Writes        string          // their kinds: "a", "r" and "d"
	Entries       int             // that a log may have
	Epochs        int             // that the group may have
	Faults        int             // kills, power cuts
	Operations    int             // changes by an operator
	LeasesOnly    bool            // Search: nobody asks for a change of the in-sync set, and no power is cut
	Unheard       bool            // Search: members hear a primary that doesn't hear them
	BeginEntries  bool            // each epoch begins with an entry, as in the product
	Drift         []time.Duration // added to each node's clock for each 100 that go by

	instant bool // each message arrives at once or never
	search  bool // leave out what makes no difference but more states
	healing bool // the metadata service knows which nodes are silent, and adds none of them
}

// ids are the names of members: strings that are made once.
var ids = [...]string{"A", "B", "C", "D", "E"}

// numbers are the names of incarnations and boots.
var numbers = [...]string{"0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13", "14", "15", "16", "17", "18", "19", "20"}

const history = "h"

// New returns a group whose first node leads, with all in its in-sync set.
func New(s *Setup) *World {
	w := &World{Setup: s, revision: 1, nodes: make([]node, s.Nodes), clock: 1}
	r := group.Record{
		Revision: 1, History: history, Epoch: 1, Epochs: []group.EpochStart{{Epoch: 1, Index: 1}},
		MinInSync: s.MinInSync, MinSet: true, FailoverAfter: s.FailoverAfter, Failover: group.On,
	}
	for i := range w.nodes {
		m := group.Member{Node: ids[i], Incarnation: numbers[1], Boot: numbers[1]}
		r.Nodes = append(r.Nodes, group.Node{Member: m})
		r.InSync = append(r.InSync, m)
	}
	members := r.InSync
	r.InSync, r.Primary = members[:s.Nodes-s.Outside], members[0]
	w.record, w.watch = r, r.Watch(w.clock)
	for i := range w.nodes {
		w.nodes[i] = node{
			Member: members[i], boot: 1, up: true, clock: 1, view: &r,
			vote: group.Vote{Promised: 1, Followed: 1, Source: r.Primary}, given: group.Began(1),
		}
		if s.Drift != nil {
			w.nodes[i].drift = s.Drift[i]
		}
	}
	w.applyRecord(&w.nodes[0])
	return w
}

// clone returns a copy that can take other steps.
func (w *World) clone() *World {
	c := *w
	c.nodes, c.net = slices.Clone(w.nodes), slices.Clone(w.net)
	return &c
}

// copy makes w another copy, in the memory that it has.
func (w *World) copy(from *World) {
	nodes := w.nodes
	copy(nodes, from.nodes)
	*w = *from
	w.nodes = nodes
}

// commit makes r the record.
func (w *World) commit(r group.Record) {
	if r.Epoch != w.record.Epoch {
		w.watch = r.Watch(w.clock)
	}
	w.record = r
	w.revision = max(w.revision, r.Revision)
	// What is refused for its revision is refused for ever.
	w.pending = slices.DeleteFunc(slices.Clone(w.pending), func(c group.Change) bool {
		_, err := r.Apply(c, w.revision+1)
		return errors.Is(err, group.ErrRevision)
	})
}

func (n *node) summary() group.Log { return summary(n.log) }

// summary says which epochs a log is of.
func summary(log []entry) group.Log {
	l := group.Log{History: history, Last: uint64(len(log)), Epochs: []group.EpochStart{{Epoch: 1, Index: 1}}}
	for i, e := range log {
		if e.epoch != l.Epochs[len(l.Epochs)-1].Epoch {
			l.Epochs = append(l.Epochs, group.EpochStart{Epoch: e.epoch, Index: uint64(i + 1)})
		}
	}
	return l
}

// leads reports whether the node acts as a primary.
func (n *node) leads() bool {
	return n.up && n.lead != nil && n.vote.Obeys(n.lead.Epoch)
}

// append adds entries to a copy of the log.
func (n *node) append(e ...entry) { n.log = append(slices.Clip(n.log), e...) }

// wrote tells the node's own decisions how far its log goes.
func (n *node) wrote() {
	if n.lead != nil {
		p := n.lead.Wrote(uint64(len(n.log)), uint64(n.synced))
		n.lead = &p
	}
}
