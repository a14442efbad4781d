package faults

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// step is a point in a protocol at which a fault can strike. A node reaches it when it logs one of the messages.
type step struct {
	name     string
	messages []string
}

// followsOperator reports whether the step comes only when an operator has dealt with a prolonged fault.
func (s step) followsOperator() bool {
	return slices.ContainsFunc(slices.Concat([]step{paged}, promotionSteps, failbackSteps), func(other step) bool { return other.name == s.name })
}

// someLine stands for all the steps that have no name: every line that a node logs is one. A fault draws how many lines to skip.
var someLine = step{"some-line", []string{""}}

func (s step) loggedIn(line string) bool {
	return slices.ContainsFunc(s.messages, func(message string) bool { return strings.Contains(line, message) })
}

var (
	elected   = step{"elected", []string{"entering leader state"}}
	fenced    = step{"fenced", []string{"fenced an epoch"}}
	leading   = step{"leading", []string{"leads the group"}}
	following = step{"following", []string{"follows the primary"}}

	failoverSteps = []step{
		fenced,
		{"chosen", []string{"the group has a new primary"}},
		leading,
		following,
		{"set-changed", []string{"changed the in-sync set"}},
	}

	catchingUp = step{"catching-up", []string{"sent the rows of a namespace"}}

	// moveSteps are also the steps of a split.
	moveSteps = []step{
		{"copying", []string{"sending a namespace to another group", "splitting a shard"}},
		catchingUp,
		{"sealed", []string{"sealed a namespace"}},
		{"arrived", []string{"the copy of a namespace is complete"}},
		{"switched", []string{"a namespace has moved to this group", "a shard has been split"}},
		{"dropped", []string{"dropped a stale copy of a namespace"}},
	}

	switchEnded = step{"region-switched", []string{"the region switch has ended"}}
	switchSteps = []step{{"region-switching", []string{"switching regions"}}, fenced, leading, elected, switchEnded}

	// paged is a step of the test itself: the operator is about to run `atoll status`.
	paged          = step{"paged", []string{pagedMessage}}
	promotionSteps = []step{
		{"surveyed", []string{"region promotion: surveyed the nodes"}},
		{"metadata-fenced", []string{"region promotion: fenced the metadata nodes"}},
		{"data-fenced", []string{"region promotion: fenced the data nodes"}},
		{"planned", []string{"region promotion: made the plan"}},
		{"new-lineage", []string{"region promotion: began the new history"}},
	}

	fullSyncNeeded = step{"full-sync", []string{"a full sync is needed"}}
	snapshotCopied = step{"snapshot-copied", []string{"received the snapshot files"}}
	fullSyncDone   = step{"full-sync-done", []string{"the full sync is done"}}
	failbackSteps  = []step{
		{"loss-reported", []string{"reported the metadata that a promotion has abandoned"}},
		fullSyncNeeded,
		snapshotCopied,
		{"writes-kept", []string{"this node has writes that the cluster lost"}},
	}
)

// stepPause is how long a node is held at a breakpoint, so that faults and requests arrive before its next step.
const stepPause = 20 * time.Millisecond

type breakpoint struct {
	step    step
	skip    int // How often the step is still passed without a stop.
	reached chan struct{}
}

// observer follows the nodes' logs. Unlike the admin API, they show a new role at once, and during any fault.
type observer struct {
	nodes    []*node
	findings findings
	active   string // The region that was active when the episode began.

	// logsIntact is set during an episode in which no node loses log entries that it has written.
	logsIntact atomic.Bool

	mu           sync.Mutex
	leader       *node
	primaries    map[uint32]*node // By group.
	groups       []adminapi.Group // As the last resetRoles has found them.
	replacements []replacement
	breakpoints  []breakpoint
	aborted      int       // The number of switchovers that were aborted in this episode.
	switchEnding time.Time // When a region switch has last logged its final step.
}

func (o *observer) onLog(n *node, line string) {
	if strings.Contains(line, replication.DiffersMessage) {
		o.findings.addf(agreement, "%s: %s", n.id, line)
	}
	if n.isolated.Load() {
		return
	}
	if snapshotCopied.loggedIn(line) {
		n.disk.noteFullSync()
	}
	if fullSyncDone.loggedIn(line) {
		n.disk.noteInstall()
	}
	o.trackRoles(n, line)
	o.checkAddition(n, line)
	if o.hitBreakpoints(line) {
		time.Sleep(stepPause)
	}
}

func (o *observer) trackRoles(n *node, line string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if elected.loggedIn(line) {
		o.leader = n
	}
	if strings.Contains(line, "the switchover was aborted") {
		o.aborted++
	}
	if strings.Contains(line, "step=finish") || strings.Contains(line, "the region switch has ended") {
		o.switchEnding = time.Now()
	}
	if leading.loggedIn(line) && o.primaries[n.group] != n {
		o.primaries[n.group] = n
		o.replacements = append(o.replacements, replacement{n.group, time.Now()})
	}
}

// breakAt returns a channel that is closed when any node reaches the step, after it has been passed skip times.
func (o *observer) breakAt(s step, skip int) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	reached := make(chan struct{})
	o.breakpoints = append(o.breakpoints, breakpoint{s, skip, reached})
	return reached
}

func (o *observer) beginEpisode() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.breakpoints = nil
	o.aborted = 0
	o.active = o.leader.region
}

// resetRoles corrects the roles, because a region that was cut off may have been the last to log a new primary.
func (o *observer) resetRoles(leader string, groups []adminapi.Group) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.leader = o.node(leader)
	o.groups = groups
	for _, g := range groups {
		o.primaries[g.ID] = o.node(g.Primary)
	}
}

func (o *observer) abortedSwitchovers() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.aborted
}

func (o *observer) hitBreakpoints(line string) (hit bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var remaining []breakpoint
	for _, b := range o.breakpoints {
		if b.step.loggedIn(line) {
			b.skip--
		}
		if b.skip < 0 {
			close(b.reached)
			hit = true
		} else {
			remaining = append(remaining, b)
		}
	}
	o.breakpoints = remaining
	return hit
}

// replacement is the moment at which a group got another primary.
type replacement struct {
	group uint32
	at    time.Time
}

func (o *observer) lastReplacement() time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.replacements) == 0 {
		return time.Time{}
	}
	return o.replacements[len(o.replacements)-1].at
}

// primarySince returns when a group got its current primary.
func (o *observer) primarySince(group uint32) time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range slices.Backward(o.replacements) {
		if r.group == group {
			return r.at
		}
	}
	return time.Time{}
}

func (o *observer) hadReplacementBetween(from, to time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.ContainsFunc(o.replacements, func(r replacement) bool { return r.at.After(from) && !r.at.After(to) })
}

func (o *observer) knownGroups() []adminapi.Group {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.groups
}

func (o *observer) primaryAndLeader(group uint32) (primary, leader *node) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.primaries[group], o.leader
}

// node returns nil for a clone.
func (o *observer) node(id string) *node {
	for _, n := range o.nodes {
		if n.id == id {
			return n
		}
	}
	return nil
}

// nodesOf returns the nodes of a plural role, or one random node of a single role. It leaves out except, which is the near end of a link
// or nil.
func (o *observer) nodesOf(r role, group uint32, except *node, random *rand.Rand) []*node {
	found := slices.DeleteFunc(slices.Clone(o.nodes), func(n *node) bool {
		if r == distantNodes {
			return n.region == except.region
		}
		return n == except || !o.hasRole(n, r, group)
	})
	if slices.Contains(singleRoles, r) && len(found) > 1 {
		return []*node{pick(random, found)}
	}
	return found
}

func (o *observer) hasRole(n *node, r role, group uint32) bool {
	primaryNode, leaderNode := o.primaryAndLeader(group)
	switch r {
	case primary, leadingPrimary:
		return n == primaryNode
	case replica, bothReplicas:
		return o.hasRole(n, wholeGroup, group) && n != primaryNode && n != leaderNode
	case leader:
		return n == leaderNode
	case follower:
		return o.hasRole(n, wholeMetadata, group) && n != leaderNode
	case standby:
		return n.group == group && n.region != primaryNode.region
	case standbyMeta:
		return n.Kind != "data" && n.region != leaderNode.region
	case wholeGroup:
		return n.group == group && n.region == primaryNode.region
	case foreignNodes:
		return n.group == otherGroup(group)
	case wholeMetadata:
		return n.Kind != "data" && n.region == leaderNode.region
	case activeRegion:
		return n.region == o.active
	case standbyRegion:
		return n.region != o.active
	}
	return true
}
