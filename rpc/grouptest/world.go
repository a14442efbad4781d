package grouptest

import (
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// durability is the durability level of a write's namespace. The protocol treats `local` like `async`.
type durability uint8

const (
	async durability = iota + 1
	replicated
	durable
	epochBegins // The first entry of an epoch. It has no effect that a client can see.
)

// entry is a log entry, whose index is its position in the log. Two entries are the same only if all fields are equal.
// The boot field exposes a primary that reuses an epoch and index after losing entries in a power cut.
type entry struct {
	epoch uint64
	boot  uint8
	kind  durability
}

// node is a simulated member: its disk, and its process if that is running. Its slices and pointed-to values are copied
// on write, so that Worlds can share them.
type node struct {
	group.Member
	boot   uint8
	up     bool
	paused bool          // The process is suspended or starved of CPU.
	clock  time.Duration // The node's local clock.
	drift  time.Duration // Clock drift, in percent.

	log    []entry
	synced int // Number of log entries that are fsynced.
	rows   int // Number of entries applied to the store, whether or not a client has read them.
	vote   group.Vote
	note   group.Note
	view   *group.Record // The newest group record that the node has stored.

	process   group.Process
	started   int // The value of World.starts since this process began.
	given     group.Given
	lead      *group.Primary // The node's state as primary, or nil. It is lost when the process ends.
	inherited int            // Number of entries that came from the previous primary when this node took over.
}

// World is a group with its metadata service, at one moment.
type World struct {
	*Setup
	nodes    []node
	record   group.Record
	revision uint64
	pending  []group.Change // Uncommitted requests. Each may be committed at any time, even repeatedly.
	watch    group.Watch
	clock    time.Duration // The metadata leader's clock.
	net      []message     // Messages in flight. The slice is not shared with other Worlds.
	cut      uint32        // Bit set of the links that are down.
	standbys uint16        // Bit set of the nodes that are in a standby region.

	required []requiredEntry // The entries, by index, that were acknowledged or visible and must not be lost.
	// The first epoch after the whole in-sync set last lost power. From earlier epochs, only `durable` entries must
	// survive.
	since     uint64
	violation string // Describes the first violated guarantee.

	copied     *node // An earlier copy of one node's disk, or nil.
	rolledBack bool  // That copy has been put in place.
	starts     int   // The number of process starts so far.

	elections, faults, cuts, wiped, operations, terms int // Event counts so far; cuts are power cuts.
}

// Setup is the initial configuration of a World, and the limits on its steps.
type Setup struct {
	Nodes          int
	MinInSync      int
	Outside        int             // Number of nodes that start outside the in-sync set.
	FailoverAfter  time.Duration   // 0 disables leases, and the primary may be suspected at any time.
	Writes         string          // Durability levels to use: "a" (async), "r" (replicated), "d" (durable).
	Entries        int             // Maximum length of a log.
	Epochs         int             // Maximum number of epochs.
	Faults         int             // Maximum number of kills, power cuts and disk losses.
	Operations     int             // Maximum number of changes by an operator.
	LeasesOnly     bool            // Search leaves out power cuts and requests to change the in-sync set.
	Unheard        bool            // Search includes lost acknowledgements.
	BeginEntries   bool            // Each epoch begins with an entry, as in the real system.
	OlderDisk      bool            // One node's disk may be rolled back. No disk is wiped then.
	EarlierRelease bool            // The data nodes trust their disks, and a restarted primary resumes its epoch.
	Drift          []time.Duration // Clock drift of each node, in percent.

	instant bool // Each message is delivered at once or never.
	search  bool // Skip steps that add states without affecting the outcome.
	healing bool // Set during CheckRecovery: the metadata service knows which nodes are down, and adds none of them to the in-sync set.
}

// ids are the members' names, predefined to avoid allocations.
var ids = [...]string{"A", "B", "C", "D", "E"}

// numbers are the strings used as disk ids and boot ids, predefined to avoid allocations.
var numbers = [...]string{"0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13", "14", "15", "16", "17", "18", "19", "20"}

const history = "h"

// New returns a group whose first node is the primary. All nodes but the last s.Outside are in the in-sync set.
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
	w.record, w.watch = r, r.NewFailoverWatch(w.clock)
	for i := range w.nodes {
		w.nodes[i] = node{
			Member: members[i], boot: 1, up: true, clock: 1, view: &r,
			vote: group.Vote{Promised: 1, Followed: 1, Source: r.Primary}, given: group.Began(1),
			process: group.Process{Joined: true, CaughtUp: 1},
		}
		if s.Drift != nil {
			w.nodes[i].drift = s.Drift[i]
		}
	}
	w.applyRecord(&w.nodes[0])
	return w
}

// clone returns a copy that can take steps independently of w.
func (w *World) clone() *World {
	c := *w
	c.nodes, c.net = slices.Clone(w.nodes), slices.Clone(w.net)
	return &c
}

// copyFrom overwrites w with a copy of from, reusing w's memory.
func (w *World) copyFrom(from *World) {
	nodes := w.nodes
	copy(nodes, from.nodes)
	*w = *from
	w.nodes = nodes
}

// commitRecord makes r the group's current record.
func (w *World) commitRecord(r group.Record) {
	w.checkStandbys(r)
	if r.Epoch != w.record.Epoch {
		w.watch = r.NewFailoverWatch(w.clock)
	}
	w.record = r
	w.revision = max(w.revision, r.Revision)
	// Drop the requests whose revision is stale: they can never succeed.
	w.pending = slices.DeleteFunc(slices.Clone(w.pending), func(c group.Change) bool {
		_, err := r.Apply(c, w.revision+1)
		return errors.Is(err, group.ErrRevision)
	})
}

func (n *node) logSummary() group.Log { return summary(n.log) }

// summary returns the length of a log and the index at which each of its epochs begins.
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
	return n.up && n.lead != nil && n.vote.AcceptsEpoch(n.lead.Epoch)
}

// append adds entries to a copy of the log.
func (n *node) append(e ...entry) { n.log = append(slices.Clip(n.log), e...) }

// recordLocalWrite passes the log's written and synced length to the node's leader state, if it has one.
func (n *node) recordLocalWrite() {
	if n.lead != nil {
		p := n.lead.RecordLocalWrite(uint64(len(n.log)), uint64(n.synced))
		n.lead = &p
	}
}
