package faults

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/replication"
)

// step is a point in a protocol at which a fault can strike. A node reaches it when it logs one of the messages.
type step struct {
	name     string
	messages []string
}

func (s step) loggedIn(line string) bool {
	return slices.ContainsFunc(s.messages, func(message string) bool { return strings.Contains(line, message) })
}

var (
	elected   = step{"elected", []string{"entering leader state"}}
	fenced    = step{"fenced", []string{"fenced an epoch"}}
	promoted  = step{"promoted", []string{"leads the group"}}
	following = step{"following", []string{"follows the primary"}}

	failoverSteps = []step{
		fenced,
		{"chosen", []string{"the group has a new primary"}},
		promoted,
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
)

// stepPause is how long a node is held at a breakpoint, so that faults and requests arrive before its next step.
const stepPause = 20 * time.Millisecond

type breakpoint struct {
	step    step
	reached chan struct{}
}

// observer follows the nodes' logs. Unlike the admin API, they show a new role at once, and during any fault.
type observer struct {
	nodes    []*node
	findings findings

	// logsIntact is set during an episode in which no node loses log entries that it has written.
	logsIntact atomic.Bool

	mu           sync.Mutex
	leader       *node
	primaries    map[uint32]*node // By group.
	replacedLast time.Time        // When any group last got another primary.
	breakpoints  []breakpoint
}

func (o *observer) onLog(n *node, line string) {
	if strings.Contains(line, replication.DiffersMessage) {
		o.findings.addf(agreement, "%s: %s", n.id, line)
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
	if promoted.loggedIn(line) && o.primaries[n.group] != n {
		o.primaries[n.group] = n
		o.replacedLast = time.Now()
	}
}

// breakAt returns a channel that is closed when any node next reaches the step.
func (o *observer) breakAt(s step) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	reached := make(chan struct{})
	o.breakpoints = append(o.breakpoints, breakpoint{s, reached})
	return reached
}

func (o *observer) clearBreakpoints() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.breakpoints = nil
}

func (o *observer) hitBreakpoints(line string) (hit bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var remaining []breakpoint
	for _, b := range o.breakpoints {
		if b.step.loggedIn(line) {
			close(b.reached)
			hit = true
		} else {
			remaining = append(remaining, b)
		}
	}
	o.breakpoints = remaining
	return hit
}

func (o *observer) lastReplacement() time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.replacedLast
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

// nodesOf returns the nodes of a plural role, or one random node of a single role. It leaves out except, which may be nil.
func (o *observer) nodesOf(r role, group uint32, except *node, random *rand.Rand) []*node {
	found := slices.DeleteFunc(slices.Clone(o.nodes), func(n *node) bool { return n == except || !o.hasRole(n, r, group) })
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
		return n.group == group && n != primaryNode && n != leaderNode
	case leader:
		return n == leaderNode
	case follower:
		return n.Kind != "data" && n != leaderNode
	case wholeGroup:
		return n.group == group
	case foreignNodes:
		return n.group == otherGroup(group)
	case wholeMetadata:
		return n.Kind != "data"
	}
	return true
}
