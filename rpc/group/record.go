package group

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// Why the record refuses a change. Nothing has changed then.
var (
	ErrRevision = errors.New("the group has changed since")
	ErrMember   = errors.New("the node is registered with another disk or after another boot, or is not registered")
	ErrDraining = errors.New("the node is draining")
	ErrPrimary  = errors.New("the primary stays in the in-sync set")
	ErrFew      = errors.New("the in-sync set would be smaller than min_insync")
	ErrShorter  = errors.New("failover_after can't become shorter")
	ErrNotLast  = errors.New("the node may lack entries that the group has promised to keep")
)

// Member is a node between two losses of what its disk had not fsynced. What (node, incarnation, boot) has acknowledged, promised or answered says nothing
// about the same node with another incarnation or boot.
type Member struct {
	Node        string
	Incarnation string // new for each wiped or first-started disk
	Boot        string // new for each boot of the machine, and whenever the disk may have lost written bytes without one
}

// Node is a node of the group as it has registered last.
type Node struct {
	Member
	Draining bool
	Follows  bool // it is never made the primary, unless an operator names it
}

// Failover says whether the group replaces its primary by itself, and so whether the primary needs a lease for what it answers.
type Failover uint8

// The states of failover. Between off and on the primary has to learn that it needs a lease: who replaced it for its silence before would leave it answering
// beside its successor.
const (
	Off Failover = iota
	Arming
	On
)

// Term is an epoch that has ended.
type Term struct {
	Epoch   uint64
	Primary Member
	// Ended says that this primary had stopped answering before the next epoch began: its process was gone, or had promised to stop. Else it was only
	// silent, and may have answered until its lease ended.
	Ended bool
	// Opened says that this primary had begun to answer: nobody before it could any more.
	Opened bool
}

// Record is what the metadata service knows of a group. Its methods return the next record, and are all that may change one.
type Record struct {
	Revision      uint64 // of the last change of the record
	History       string
	Epoch         uint64 // the revision that made the present primary
	Epochs        []EpochStart
	Primary       Member
	Before        Term     // the epoch before
	InSync        []Member // by node; they alone may lead
	MinInSync     int
	MinSet        bool // by an operator. Else it becomes 2 with the set's second member, and follows the number of nodes down
	FailoverAfter time.Duration
	Failover      Failover
	Nodes         []Node // by id
}

// Kind is what a Change asks for.
type Kind uint8

// The kinds of a Change.
const (
	Add    Kind = iota + 1 // to the in-sync set
	Remove                 // from the in-sync set
	Lead                   // in a new epoch
	Arm                    // has failover begin, once the primary knows a record by which it needs a lease
)

// Change is a request to change the in-sync set or the primary. It may arrive late, twice, or never.
type Change struct {
	Kind     Kind
	Revision uint64 // of the record that it changes
	Member   Member
	Operator bool // Remove: even where fewer than min_insync stay
	Log      Log  // Lead: the member's, since its promise
	Ended    bool // Lead: see Term
	Opened   bool // the same
}

// Apply returns the record after a change that is committed at a revision.
func (r Record) Apply(c Change, revision uint64) (Record, error) {
	if c.Revision != r.Revision {
		return r, ErrRevision
	}
	var err error
	next := r
	switch c.Kind {
	case Add:
		err = r.Admits(c.Member)
		next.InSync = with(r.InSync, c.Member)
		if !r.MinSet {
			next.MinInSync = max(r.MinInSync, min(2, len(next.InSync)))
		}
	case Remove:
		next.InSync, err = r.without(c.Member, c.Operator)
	case Lead:
		next, err = r.lead(c, revision)
	case Arm:
		if r.Failover != Arming {
			return r, nil
		}
		next.Failover = On
	}
	if err != nil {
		return r, err
	}
	next.Revision = revision
	return next, nil
}

// Admits says why a node may not come into the in-sync set; nil: it may.
func (r Record) Admits(m Member) error {
	for _, n := range r.Nodes {
		if n.Member == m {
			if n.Draining {
				return ErrDraining
			}
			return nil
		}
	}
	return ErrMember
}

// without returns the in-sync set without a member. To remove one that isn't in it is a change too: a request to add it, which may still be on its way, is
// of an older revision then.
func (r Record) without(m Member, operator bool) ([]Member, error) {
	switch {
	case !slices.Contains(r.InSync, m):
		return r.InSync, nil
	case m.Node == r.Primary.Node:
		return nil, ErrPrimary
	case operator:
	case len(r.InSync) <= r.MinInSync, !r.Marked(m) && r.unmarkedCount(m.Node) < r.MinInSync:
		return nil, ErrFew
	}
	return drop(r.InSync, m.Node), nil
}

// lead makes a member the primary. The one before it leaves the in-sync set, unless too few would stay.
func (r Record) lead(c Change, revision uint64) (Record, error) {
	if !r.MayLead(c.Member) {
		return r, ErrNotLast
	}
	r.Before = Term{r.Epoch, r.Primary, c.Ended, c.Opened}
	r.InSync = with(r.InSync, c.Member) // after a power cut of all it is in the set with its boot of before
	if old := r.Primary.Node; old != c.Member.Node && r.inSync(old) && len(r.InSync) > r.MinInSync && (r.Marked(r.Before.Primary) || r.unmarkedCount(old) >= r.MinInSync) {
		r.InSync = drop(r.InSync, old)
	}
	r.Primary, r.Epoch = c.Member, revision
	if c.Log.History != r.History { // see forced
		r.Epochs = []EpochStart{{revision, 1}}
		return r, nil
	}
	// The table is the new primary's own, not the record's: an epoch whose primary never wrote isn't in any log, and one that the record had to forget may be.
	r.Epochs = c.Log.withEpoch(revision)
	return r, nil
}

// Force makes a node the primary by an operator's word, whatever it lacks. What the others have that it hasn't is lost, so a new history begins, which none
// of them takes for its own.
func (r Record) Force(m Member, history string, revision uint64) Record {
	r.Before, r.Primary, r.InSync = Term{Epoch: r.Epoch, Primary: r.Primary}, m, []Member{m}
	r.History, r.Epoch, r.Epochs, r.Revision = history, revision, []EpochStart{{revision, 1}}, revision
	return r
}

// forced reports whether a member is to begin the group's history, and may not have done so: its log is of another one until then.
func (r Record) forced(m Member) bool {
	return m.Node == r.Primary.Node && len(r.Epochs) == 1 && r.Epochs[0] == EpochStart{r.Epoch, 1}
}

// Register notes which disk and boot a node has now. With another boot it stays in the in-sync set, marked: Marked tells by the difference. With another
// disk it has nothing of what the set keeps, and leaves it.
func (r Record) Register(n Node, revision uint64) Record {
	i, known := slices.BinarySearchFunc(r.Nodes, n.Node, func(a Node, id string) int { return cmp.Compare(a.Node, id) })
	if known && r.Nodes[i] == n {
		return r
	}
	r.Nodes = slices.Clone(r.Nodes)
	if known {
		r.Nodes[i] = n
	} else {
		r.Nodes = slices.Insert(r.Nodes, i, n)
	}
	if slices.ContainsFunc(r.InSync, func(m Member) bool { return m.Node == n.Node && m.Incarnation != n.Incarnation }) {
		r.InSync = drop(r.InSync, n.Node)
	}
	r.Revision = revision
	return r
}

// Forget removes a node from the group.
func (r Record) Forget(node string, revision uint64) (Record, error) {
	if node == r.Primary.Node {
		return r, ErrPrimary
	}
	r.Nodes = slices.DeleteFunc(slices.Clone(r.Nodes), func(n Node) bool { return n.Node == node })
	r.InSync, r.Revision = drop(r.InSync, node), revision
	if !r.MinSet {
		r.MinInSync = min(r.MinInSync, max(1, len(r.Nodes)))
	}
	return r, nil
}

// Configure changes min_insync and failover_after. The latter can only grow: who waits for a lease to end may know the record before the primary does, which
// would go on answering by the longer one.
func (r Record) Configure(minInSync int, failoverAfter time.Duration, revision uint64) (Record, error) {
	if failoverAfter < r.FailoverAfter {
		return r, ErrShorter
	}
	r.MinSet = r.MinSet || minInSync != r.MinInSync
	r.MinInSync, r.FailoverAfter, r.Revision = minInSync, failoverAfter, revision
	return r, nil
}

// Switch turns failover on or off. On begins with Arming.
func (r Record) Switch(on bool, revision uint64) Record {
	if on == (r.Failover != Off) {
		return r
	}
	if r.Failover = Off; on {
		r.Failover = Arming
	}
	r.Revision = revision
	return r
}

// Marked reports whether a member of the in-sync set has come back with another boot, so that it may lack entries until the primary has added it again.
func (r Record) Marked(m Member) bool {
	return !slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Member == m })
}

// rebooted reports whether the primary's node has come back with another boot: the process that led has ended then.
func (r Record) rebooted() bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool {
		return n.Node == r.Primary.Node && n.Incarnation == r.Primary.Incarnation && n.Boot != r.Primary.Boot
	})
}

func (r Record) follows(m Member) bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Member == m && n.Follows })
}

// unmarkedCount returns how many members of the in-sync set have everything for sure, one node left out.
func (r Record) unmarkedCount(without string) (n int) {
	for _, m := range r.InSync {
		if m.Node != without && !r.Marked(m) {
			n++
		}
	}
	return n
}

// Alone reports whether the primary is the only member of the in-sync set, so that no other node may lead.
func (r Record) Alone() bool { return len(r.InSync) == 1 && r.InSync[0] == r.Primary }

// AllMarked reports whether no member of the in-sync set is sure to have everything.
func (r Record) AllMarked() bool {
	return !slices.ContainsFunc(r.InSync, func(m Member) bool { return !r.Marked(m) })
}

// MayLead reports whether a member may be made the primary. Where the whole set is marked, Watch.Choose sees to it that the best of them is.
func (r Record) MayLead(m Member) bool {
	if r.Marked(m) {
		return false
	}
	return slices.Contains(r.InSync, m) || r.AllMarked() && r.inSync(m.Node)
}

// inSync reports whether a node is in the set, with whatever boot.
func (r Record) inSync(node string) bool {
	return slices.ContainsFunc(r.InSync, func(m Member) bool { return m.Node == node })
}

// with returns a set with a member, in place of the same node's earlier boot.
func with(set []Member, m Member) []Member {
	set = drop(set, m.Node)
	i, _ := slices.BinarySearchFunc(set, m.Node, func(a Member, id string) int { return cmp.Compare(a.Node, id) })
	return slices.Insert(set, i, m)
}

// drop returns a copy of a set without a node.
func drop(set []Member, node string) []Member {
	kept := make([]Member, 0, len(set)+1)
	for _, m := range set {
		if m.Node != node {
			kept = append(kept, m)
		}
	}
	return kept
}
