package group

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// The errors for a rejected change of the group's configuration (Record). A rejected change has no effect.
var (
	ErrRevision = errors.New("the group's configuration has changed in the meantime")
	ErrMember   = errors.New("the node is not registered, or has registered again with another data directory or after a reboot")
	ErrDraining = errors.New("the node is draining")
	ErrStandby  = errors.New("the node is in a standby region")
	ErrPrimary  = errors.New("the primary can't be removed from the in-sync set")
	ErrFew      = errors.New("the in-sync set would be smaller than min_insync")
	ErrShorter  = errors.New("failover_after can't be made shorter than it is now")
	ErrNotLast  = errors.New("the node may lack log entries that the group has acknowledged")
)

// Member identifies a node together with its disk and its boot. A new disk or a reboot may have lost data, so what a
// Member has acknowledged or promised doesn't carry over to the same node with another incarnation or boot.
type Member struct {
	Node        string
	Incarnation string // Identifies the data directory. A new or wiped disk gets a new incarnation.
	Boot        string // Changes at each reboot, and whenever the disk may have lost unsynced writes without one.
}

// Node is the latest registration of one of the group's nodes.
type Node struct {
	Member
	Draining bool
	Follows  bool // The node is not chosen as the primary automatically, unless all have restarted and its log is the best.
	Standby  bool // The node is in a standby region, and doesn't join the in-sync set.
}

// Failover says whether the primary is replaced automatically. If it is, the primary needs a lease to serve.
type Failover uint8

// The states of failover. Arming lies between Off and On, and lasts until the primary has learned that it needs a
// lease. If a silent primary were replaced before that, it would keep serving alongside its successor.
const (
	Off Failover = iota
	Arming
	On
)

// Term describes a past epoch and how it ended.
type Term struct {
	Epoch   uint64
	Primary Member
	// Ended means that the primary had stopped serving before the next epoch began: its process was gone, or it had
	// promised to stop. Otherwise it was only unreachable, and may have served until its lease expired.
	Ended bool
	// Opened means that the primary had started serving, so the leases of all earlier primaries had expired.
	Opened bool
}

// Record is a group's configuration, which the metadata service stores in Raft. Only its methods may change it, and
// they return the new record.
type Record struct {
	// Revision is the metadata revision of the record's last change. Every Change names the revision that it is based
	// on, and is refused if that differs. A delayed or repeated request therefore has no effect.
	Revision uint64
	History  string // The id of the log's history. See Position.
	// Epoch is the metadata revision at which the current primary was appointed. Epochs therefore only grow, but aren't
	// consecutive.
	Epoch uint64
	// Epochs says where each epoch begins in the group's log, in ascending order. The oldest epochs may be missing.
	Epochs  []EpochStart
	Primary Member
	Before  Term // The previous epoch. It tells the new primary whose leases it must wait for.
	// InSync is the in-sync set, sorted by node id. The primary acknowledges a guaranteed write only once all of these
	// members have it, and only they may become the primary.
	//
	// An element keeps the identity with which the node joined the set, whereas Nodes has the node's latest identity.
	// If the two differ, the node has rebooted and may have lost entries that were not fsynced. IsStale reports that,
	// and DESIGN.md calls such a member marked.
	InSync []Member
	// MinInSync is the setting min_insync. With a smaller in-sync set, the primary acknowledges no guaranteed write.
	MinInSync int
	// MinSet means that an operator has set MinInSync. Otherwise MinInSync rises to 2 when the set gets its second
	// member, and falls when fewer nodes remain in the group.
	MinSet        bool
	FailoverAfter time.Duration
	Failover      Failover
	Nodes         []Node // Sorted by node id.

	// UnverifiedEpoch is the latest epoch whose primary was chosen only among restarted members. Several older disks may have lost
	// entries of earlier epochs.
	UnverifiedEpoch uint64
	// RebootEpoch is the latest epoch that began after the whole in-sync set had rebooted. A power cut may have lost entries of
	// earlier epochs, unless they were `durable`.
	RebootEpoch uint64
	// Witness is a node with committed entries that the primary lacks. The group serves nothing until a forced failover.
	Witness string
	// Lowering is a pending decrease of FailoverAfter.
	Lowering Lowering
}

// Kind is the type of a Change.
type Kind uint8

// The kinds of a Change.
const (
	Add    Kind = iota + 1 // Add the member to the in-sync set.
	Remove                 // Remove the member from the in-sync set.
	Lead                   // Make the member the primary of a new epoch.
	Arm                    // Move failover from Arming to On, once the primary knows that it needs a lease.
	Halt                   // Stop the group, because the member has committed entries that the primary lacks.

	FinishLowering // Put a lower failover_after into effect, once all longer leases have expired.
)

// Change is a request to change the in-sync set, the primary or the state of failover. It may arrive late, twice, or
// never.
type Change struct {
	Kind     Kind
	Revision uint64 // The change is refused unless the record still has this revision.
	Member   Member
	Operator bool // For Remove: allow fewer than min_insync members to remain.
	Log      Log  // For Lead: the member's log, as reported when it stopped accepting the old primary's entries.
	Ended    bool // For Lead: the previous primary had stopped serving. See Term.
	Opened   bool // For Lead: the previous primary had started serving. See Term.

	// For Lead: all members that promised had restarted. The member has the best of their logs, and may lead even if it has rebooted.
	Unverified bool
}

// Apply returns the record that results from committing c at a metadata revision.
func (r Record) Apply(c Change, revision uint64) (Record, error) {
	if c.Revision != r.Revision {
		return r, ErrRevision
	}
	var err error
	next := r
	switch c.Kind {
	case Add:
		err = r.CheckJoin(c.Member)
		next.InSync = with(r.InSync, c.Member)
		if !r.MinSet {
			next.MinInSync = max(r.MinInSync, min(2, next.activeMemberCount()))
		}
	case Remove:
		next.InSync, err = r.inSyncWithout(c.Member, c.Operator)
	case Lead:
		next, err = r.withPrimary(c, revision)
	case Arm:
		if r.Failover != Arming {
			return r, nil
		}
		next.Failover = On
	case Halt:
		next.Witness = c.Member.Node
	case FinishLowering:
		next.FailoverAfter = r.TargetFailoverAfter()
		next.Lowering = Lowering{}
	}
	if err != nil {
		return r, err
	}
	next.InSync = next.inSyncWithoutStandbys()
	next.Revision = revision
	return next, nil
}

// CheckJoin returns nil if the member may join the in-sync set, and otherwise the reason why not.
func (r Record) CheckJoin(m Member) error {
	for _, n := range r.Nodes {
		if n.Member == m {
			if n.Standby {
				return ErrStandby
			}
			if n.Draining {
				return ErrDraining
			}
			return nil
		}
	}
	return ErrMember
}

// inSyncWithout returns the in-sync set with m removed, or the reason why m must stay. Removing a member that is not in the
// set succeeds: that still raises the revision, which invalidates any delayed request to add the member.
func (r Record) inSyncWithout(m Member, operator bool) ([]Member, error) {
	switch {
	case !slices.Contains(r.InSync, m):
		return r.InSync, nil
	case m.Node == r.Primary.Node:
		return nil, ErrPrimary
	case operator: // An operator may go below min_insync.
	case len(r.InSync) <= r.MinInSync:
		return nil, ErrFew
	case !r.IsStale(m) && r.freshMemberCount(m.Node) < r.MinInSync: // Too few of the others are sure to have every entry.
		return nil, ErrFew
	}
	return drop(r.InSync, m.Node), nil
}

// withPrimary makes a member the primary of a new epoch. The previous primary leaves the in-sync set, unless too few members
// would remain.
func (r Record) withPrimary(c Change, revision uint64) (Record, error) {
	vouchedFor := c.Unverified && r.isInSyncNode(c.Member)
	if !r.MayLead(c.Member) && !vouchedFor {
		return r, ErrNotLast
	}
	if c.Unverified {
		r.UnverifiedEpoch = revision
		if r.AllStale() {
			r.RebootEpoch = revision
		}
	}
	r.Before = Term{r.Epoch, r.Primary, c.Ended, c.Opened}
	r.InSync = with(r.InSync, c.Member) // After a reboot, this replaces the member's old boot id.
	old := r.Primary.Node
	canShrink := r.inSync(old) && len(r.InSync) > r.MinInSync
	othersSuffice := r.IsStale(r.Before.Primary) || r.freshMemberCount(old) >= r.MinInSync
	if old != c.Member.Node && canShrink && othersSuffice {
		r.InSync = drop(r.InSync, old)
	}
	r.Primary = c.Member
	r.Epoch = revision
	if c.Log.History != r.History { // After a forced failover, the primary's log may still have the old history id.
		r.Epochs = []EpochStart{{revision, 1}}
		return r, nil
	}
	// Take the list of epochs from the new primary's log. The group's old list may contain epochs in which nothing was
	// written, and may lack old epochs that the log still contains.
	r.Epochs = c.Log.withEpoch(revision)
	return r, nil
}

// ForcePrimary performs a forced failover: it makes a node the primary at an operator's request, even if it lacks entries. Entries
// that only other nodes have are lost. The group's log therefore gets a new history id, so that no node mistakes its own log for
// a prefix of the new primary's log.
func (r Record) ForcePrimary(m Member, history string, revision uint64) Record {
	r.Before = Term{Epoch: r.Epoch, Primary: r.Primary}
	r.Primary = m
	r.InSync = []Member{m}
	r.History = history
	r.Epoch = revision
	r.Epochs = []EpochStart{{revision, 1}}
	r.Revision = revision
	r.Witness = ""
	return r
}

// isForcedPrimary reports whether m is the primary, and its epoch is the first under the group's current history id, as after a
// forced failover. m's log may then still have the previous history id.
func (r Record) isForcedPrimary(m Member) bool {
	return m.Node == r.Primary.Node && len(r.Epochs) == 1 && r.Epochs[0] == EpochStart{r.Epoch, 1}
}

// Register records a node's current disk and boot id. A rebooted node stays in the in-sync set under its old boot id,
// which shows that it may have lost unsynced entries. A node with a new disk has none of the data, and leaves the set.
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
	hadOtherDisk := func(m Member) bool { return m.Node == n.Node && m.Incarnation != n.Incarnation }
	if slices.ContainsFunc(r.InSync, hadOtherDisk) {
		r.InSync = drop(r.InSync, n.Node)
	}
	r.Revision = revision
	return r
}

// RemoveNode removes a node from the group. The primary can't be removed.
func (r Record) RemoveNode(node string, revision uint64) (Record, error) {
	if node == r.Primary.Node {
		return r, ErrPrimary
	}
	r.Nodes = slices.DeleteFunc(slices.Clone(r.Nodes), func(n Node) bool { return n.Node == node })
	r.InSync = drop(r.InSync, node)
	r.Revision = revision
	if !r.MinSet {
		r.MinInSync = min(r.MinInSync, max(1, r.ActiveNodeCount()))
	}
	r.InSync = r.inSyncWithoutStandbys()
	return r, nil
}

// Configure changes min_insync and failover_after. It only lets failover_after grow; SetFailoverAfter can lower it.
func (r Record) Configure(minInSync int, failoverAfter time.Duration, revision uint64) (Record, error) {
	if failoverAfter < r.FailoverAfter {
		return r, ErrShorter
	}
	r.MinSet = r.MinSet || minInSync != r.MinInSync
	r.MinInSync = minInSync
	r.InSync = r.inSyncWithoutStandbys()
	r.Revision = revision
	if failoverAfter > r.FailoverAfter {
		r = r.SetFailoverAfter(failoverAfter, revision)
	}
	return r, nil
}

// SetFailover turns automatic failover on or off. Turning it on first sets the state Arming, which lasts until the primary
// has learned that it needs a lease.
func (r Record) SetFailover(on bool, revision uint64) Record {
	if on == (r.Failover != Off) {
		return r
	}
	r.Failover = Off
	if on {
		r.Failover = Arming
	}
	r.Revision = revision
	return r
}

// IsStale reports whether m is stale. A Member names one boot of a node, and is stale if the node is no longer registered
// with that identity, typically because the machine has rebooted. A stale member of the in-sync set may have lost
// unsynced entries, so it is not trusted until the primary adds it again.
func (r Record) IsStale(m Member) bool {
	return !slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Member == m })
}

// primaryRebooted reports whether the primary's node has registered with a new boot id. So does a copy of its disk, which
// may run beside the primary.
func (r Record) primaryRebooted() bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool {
		return n.Node == r.Primary.Node && n.Incarnation == r.Primary.Incarnation && n.Boot != r.Primary.Boot
	})
}

// isFollowerOnly reports whether m is registered with Node.Follows.
func (r Record) isFollowerOnly(m Member) bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Member == m && n.Follows })
}

// freshMemberCount returns the number of in-sync members that have not rebooted since they joined the set, and so are sure
// to have every acknowledged entry. The node named by the argument without is not counted.
func (r Record) freshMemberCount(without string) (n int) {
	for _, m := range r.InSync {
		if m.Node != without && !r.IsStale(m) {
			n++
		}
	}
	return n
}

// PrimaryIsAlone reports whether the primary is the only member of the in-sync set, so that no other node may replace it.
func (r Record) PrimaryIsAlone() bool { return len(r.InSync) == 1 && r.InSync[0] == r.Primary }

// AllStale reports whether every member of the in-sync set has rebooted or changed its disk since it joined the set,
// as after a power cut of the whole group.
func (r Record) AllStale() bool {
	return !slices.ContainsFunc(r.InSync, func(m Member) bool { return !r.IsStale(m) })
}

// MayLead reports whether a member may become the primary. If the whole in-sync set has rebooted, any of its nodes may,
// and Watch.ChoosePrimary picks the node with the most up-to-date log.
func (r Record) MayLead(m Member) bool {
	if r.IsStale(m) {
		return false
	}
	return slices.Contains(r.InSync, m) || r.AllStale() && r.inSync(m.Node)
}

// inSync reports whether a node is in the in-sync set, regardless of its boot id.
func (r Record) inSync(node string) bool {
	return slices.ContainsFunc(r.InSync, func(m Member) bool { return m.Node == node })
}

// isInSyncNode reports whether m is the current identity of a node in the in-sync set, which may have rebooted since it joined the set.
func (r Record) isInSyncNode(m Member) bool { return !r.IsStale(m) && r.inSync(m.Node) }

// with returns a copy of a sorted set that contains m, replacing any other entry of the same node.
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
