package standby

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Table holds the progress of a group's nodes. It is safe for concurrent use, and calls nothing while it holds its lock.
type Table struct {
	Self string // This node's id.

	mu    sync.Mutex
	state state
}

// state is the content of the table's file.
type state struct {
	History string         `json:"history"`
	Rows    map[string]row `json:"rows"`
	Mark    Mark           `json:"mark"`
}

type row struct {
	Incarnation string    `json:"incarnation"`
	Index       uint64    `json:"index"`               // The node needs the entries after this one. 0 means unknown.
	CurrentAt   time.Time `json:"current_at,omitzero"` // The node has all writes up to this time of the local clock.

	heard time.Time // When this process received the node's last acknowledgement.
}

// Mark says that a log which ends with an entry has all writes up to a time.
type Mark struct {
	Epoch  uint64 `json:"epoch"`
	Index  uint64 `json:"index"`
	TimeMS int64  `json:"time_ms"` // Unix milliseconds on the primary's clock.
}

// Ack is a node's last acknowledgement to the primary.
type Ack struct {
	NodeID      string
	Incarnation string
	Heard       time.Time
	Index       uint64 // The last entry that neither a power cut nor a failover can take from the node.
	Complete    bool   // The node has the primary's whole log.
	ReachedMS   int64  // The time of the node's Mark, or 0.
	Staged      bool   // The entries belong to a full sync that isn't installed yet.
}

// Status describes one standby.
type Status struct {
	NodeID    string
	Lag       time.Duration
	HasCopy   bool // If it is false, Lag is unknown.
	Connected bool
	LogGone   bool // The primary's log no longer has the entries that the node needs.
}

// LagMS returns the lag in milliseconds, or nil if it is unknown.
func (s Status) LagMS() *int64 {
	if !s.HasCopy {
		return nil
	}
	return new(s.Lag.Milliseconds())
}

// SetNodes gives the table a row for each of the nodes, which TrackedNodes returns. It forgets the progress of other data
// directories, and of another log history.
func (t *Table) SetNodes(history string, nodes map[string]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state.History != history {
		t.state = state{History: history}
	}
	rows := make(map[string]row, len(nodes))
	for id, incarnation := range nodes {
		r := t.state.Rows[id]
		if r.Incarnation != incarnation {
			r = row{Incarnation: incarnation}
		}
		rows[id] = r
	}
	t.state.Rows = rows
}

// InUse reports whether the group spans regions.
func (t *Table) InUse() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.state.Rows) > 0
}

// RecordAck updates a row on the primary. It ignores an older acknowledgement, since a broken stream may outlast the start of the next.
func (t *Table) RecordAck(a Ack) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.state.Rows[a.NodeID]
	if !ok || r.Incarnation != a.Incarnation || !a.Heard.After(r.heard) {
		return
	}
	r.heard = a.Heard
	r.Index = a.Index
	switch {
	case a.Staged:
	case a.Complete:
		r.CurrentAt = a.Heard
	case a.ReachedMS != 0:
		behind := max(0, a.Heard.Sub(time.UnixMilli(a.ReachedMS)))
		r.CurrentAt = a.Heard.Add(-behind) // This keeps the reading of the monotonic clock.
	}
	t.state.Rows[a.NodeID] = r
}

// Progress returns the known rows, for the primary's heartbeat.
func (t *Table) Progress(now time.Time) (list []*atollpb.NodeProgress) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(t.state.Rows)) {
		r := t.state.Rows[id]
		if r.Index != 0 {
			list = append(list, &atollpb.NodeProgress{NodeId: id, Incarnation: r.Incarnation, Index: r.Index, LagMs: r.status(now).LagMS()})
		}
	}
	return list
}

// Merge takes over the rows of the primary's heartbeat.
func (t *Table) Merge(now time.Time, list []*atollpb.NodeProgress) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range list {
		r, ok := t.state.Rows[p.GetNodeId()]
		if !ok || r.Incarnation != p.GetIncarnation() {
			continue
		}
		r.Index = p.GetIndex()
		if p.LagMs != nil {
			r.CurrentAt = now.Add(-time.Duration(p.GetLagMs()) * time.Millisecond)
		}
		t.state.Rows[p.GetNodeId()] = r
	}
}

// NeededAfter returns the index after which other nodes need a log that begins at first. A node that can't continue from that log
// needs none of it.
func (t *Table) NeededAfter(first uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	after := uint64(math.MaxUint64)
	for id, r := range t.state.Rows {
		if id != t.Self && r.continuesFrom(first) {
			after = min(after, r.Index)
		}
	}
	return after
}

func (r row) continuesFrom(first uint64) bool { return r.Index != 0 && r.Index+1 >= first }

func (r row) status(now time.Time) Status {
	if r.CurrentAt.IsZero() {
		return Status{}
	}
	return Status{Lag: max(0, now.Sub(r.CurrentAt)), HasCopy: true}
}

// Status describes a node as a primary sees it whose log begins at first. The node counts as connected until it has been silent for silenceMax.
func (t *Table) Status(nodeID string, now time.Time, first uint64, silenceMax time.Duration) Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.state.Rows[nodeID]
	s := r.status(now)
	s.NodeID = nodeID
	s.Connected = now.Sub(r.heard) < silenceMax
	s.LogGone = s.HasCopy && !s.Connected && !r.continuesFrom(first)
	return s
}

// Mark returns the last mark of this node's log. The log may have been truncated or extended since.
func (t *Table) Mark() Mark {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state.Mark
}

// SetMark records the time that this node's log has reached.
func (t *Table) SetMark(m Mark) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.state.Mark = m
}
