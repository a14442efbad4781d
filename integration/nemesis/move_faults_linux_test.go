package nemesis

import (
	"context"
	"errors"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// moveStep is a point in a move at which a fault can strike.
type moveStep struct {
	name    string
	message string // what a primary logs at that point, with | between alternatives
}

// queued is the only step without a message. It is reached when the request for the move has been accepted.
const queued = "queued"

const switched = "switched"

var moveSteps = []moveStep{
	{queued, ""},
	{"copying", "sending a namespace to another group|splitting a shard"},
	{"catching-up", "sent the rows of a namespace"},
	{"sealed", "sealed a namespace"},
	{"arrived", "the copy of a namespace is complete"},
	{switched, "a namespace has moved to this group|a shard has been split"},
	{"dropped", "dropped a stale copy of a namespace"},
}

// role is the part that a fault's victim has in the move.
type role string

const (
	sourcePrimary role = "source-primary"
	targetPrimary role = "target-primary"
	sourceReplica role = "source-replica"
	targetReplica role = "target-replica"
	metaLeader    role = "metadata-leader"
)

var (
	primaries = []role{sourcePrimary, targetPrimary}
	dataNodes = []role{sourcePrimary, targetPrimary, sourceReplica, targetReplica}
	anyNode   = []role{sourcePrimary, targetPrimary, sourceReplica, targetReplica, metaLeader}
	theLeader = []role{metaLeader}
)

// moveFault is a fault with the victims that it may have. Its weight applies to each of them. Faults that stop all moves for seconds have low
// weights, because they decide how long a run takes.
type moveFault struct {
	fault
	weight  int
	victims []role
}

// moveFaults returns the faults of TestMoves. Most of them are also TestNemesis' faults.
func moveFaults(namespace string) []moveFault {
	named := func(name string) fault {
		return faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == name })]
	}
	list := []moveFault{
		{named("kill the data node"), 3, dataNodes},
		{named("kill the data node and start it at once"), 2, dataNodes},
		{named("stop the data node"), 16, dataNodes},
		{named("stop the metadata node"), 24, theLeader},
		{named("stop the metadata leader and the data node"), 6, primaries},
		{named("kill the metadata leader and the data node"), 1, primaries},
		{named("lose the machine"), 1, anyNode},
		{named("cut the machine off, except for clients"), 8, anyNode},
		{named("cut the machine off"), 4, anyNode},
		{named("lose what the machine sends"), 4, anyNode},
		{named("lose what is sent to the machine"), 4, anyNode},
		{named("make the machine's network slow and lossy"), 6, anyNode},
		{named("make the data node's disk slow"), 6, dataNodes},
		{named("fill the disk"), 1, primaries},
		{named("cut the machine's power"), 2, dataNodes},
		{named("lose written pages without a reboot"), 1, dataNodes},
		{named("wipe the data node's disk"), 1, dataNodes},
		{named("move the primary"), 4, primaries},
		{fault{"shut the data node down", false, shutDown}, 1, dataNodes},
		{fault{"isolate the primary from its replicas, then kill it", false, isolateAndKill}, 3, primaries},
		{fault{"cut the groups apart", false, cutGroupsApart}, 16, []role{sourcePrimary}},
		{fault{"kill the metadata node", false, killMetadataNode}, 6, theLeader},
		{fault{"transfer the metadata leadership", false, transferLeadership}, 8, theLeader},
		{fault{"cancel the move", false, func(f *trouble) { cancelMove(f, namespace) }}, 8, theLeader},
	}
	if *clocks {
		list = append(list, moveFault{named(skew), 1, anyNode})
	}
	return list
}

func shutDown(f *trouble) {
	f.nodeOn(f.data).stop()
	f.wait()
	f.nodeOn(f.data).start()
}

// isolateAndKill makes the group lose the entries that its primary writes from now on, while the move may continue. In the first
// group this also cuts the primary off from two of the metadata nodes.
func isolateAndKill(f *trouble) {
	for _, p := range f.members(groupOf(f.victim)) {
		f.cut(f.victim, p.on.number)
	}
	f.long = max(f.long, 500*time.Millisecond) // for the move's next steps
	f.wait()
	f.nodeOn(f.data).kill()
	_ = f.within(failoverTime, func(ctx context.Context) error { // Other faults may prevent the failover.
		return f.admin(ctx, func(ctx context.Context, a *adminapi.Client) error {
			g, err := a.Group(ctx, groupOf(f.victim))
			if err == nil && g.Primary == f.nodeOn(f.data).id() {
				err = errors.New("no failover yet")
			}
			return err
		})
	})
	f.back() // only now, or the kernel would retransmit the last entries before the failover
	f.nodeOn(f.data).start()
}

// cutGroupsApart also cuts the second group off from the metadata nodes.
func cutGroupsApart(f *trouble) {
	between := func(change func(from, to int)) {
		for _, a := range f.members(1) {
			for _, b := range f.members(2) {
				change(a.on.number, b.on.number)
				change(b.on.number, a.on.number)
			}
		}
	}
	between(f.cut)
	f.wait()
	between(f.reconnect)
}

func killMetadataNode(f *trouble) {
	f.nodeOn(f.meta).kill()
	f.wait()
	f.nodeOn(f.meta).start()
}

func transferLeadership(f *trouble) {
	_, _ = f.admins[f.victim-1].TransferLeadership(f.ctx, adminapi.Transfer{}) // may be refused
}

func cancelMove(f *trouble, namespace string) {
	// These are refused after the switch, and for what is neither splitting nor moving.
	a := f.admins[f.victim-1]
	if _, err := a.CancelReshard(f.ctx, namespace); err != nil {
		n, _ := a.Namespace(f.ctx, namespace)
		for _, s := range shardsOf(n) {
			_, _ = a.CancelMove(f.ctx, namespace, adminapi.WithShard(s.id))
		}
	}
}

// strike is the fault of one move.
type strike struct {
	fault
	step   string
	victim role
}

// String returns the text that -only is matched against.
func (s strike) String() string { return s.step + "," + string(s.victim) + "," + s.name }

// strikes returns the strikes that -only allows, each as often as its weight says.
func strikes(namespace string) (list []strike) {
	for _, f := range moveFaults(namespace) {
		for _, victim := range f.victims {
			for _, step := range moveSteps {
				if s := (strike{f.fault, step.name, victim}); strings.Contains(s.String(), *only) {
					list = append(list, slices.Repeat([]strike{s}, f.weight)...)
				}
			}
		}
	}
	return list
}

// faultDuration is usually shorter than all timeouts. One fault in 25 lasts long enough for a failover, and some for the seal's timeout.
func faultDuration(rng *rand.Rand) time.Duration {
	if rng.IntN(25) == 0 {
		return failoverAfter + time.Duration(rng.Int64N(int64(failoverTime-failoverAfter)))
	}
	return time.Duration(10+rng.IntN(300)) * time.Millisecond
}

// holdMax is how long a primary waits at a breakpoint for a fault that takes long to begin.
const holdMax = 200 * time.Millisecond

// breakpoint holds the primary that logs a step of one namespace's move.
type breakpoint struct {
	step    string
	reached chan struct{}
	resume  chan struct{}
}

// observer follows the nodes' roles, and the steps of the moves. It is safe for concurrent use.
type observer struct {
	mu          sync.Mutex
	breakpoints map[uint64]*breakpoint // by namespace id
	primary     map[uint32]*process    // by group id
	leader      *process
	elections   int // changes of leader
}

var namespaceInLog = regexp.MustCompile(` namespace_id=(\d+)`)

// onLog is called before a data node logs a line.
func (o *observer) onLog(p *process, line string) {
	logged := func(message string) bool { return message != "" && strings.Contains(line, message) }
	i := slices.IndexFunc(moveSteps, func(s moveStep) bool { return slices.ContainsFunc(strings.Split(s.message, "|"), logged) })
	match := namespaceInLog.FindStringSubmatch(line)
	if i < 0 || match == nil {
		return
	}
	id, _ := strconv.ParseUint(match[1], 10, 64) // The pattern matches only digits.
	o.mu.Lock()
	o.primary[groupOf(p.on.number)] = p
	o.mu.Unlock()
	o.reach(id, moveSteps[i].name)
}

// setBreakpoint replaces the namespace's breakpoint.
func (o *observer) setBreakpoint(namespace uint64, step string) *breakpoint {
	b := &breakpoint{step: step, reached: make(chan struct{}), resume: make(chan struct{})}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.breakpoints[namespace] = b
	return b
}

// reach waits if the namespace has a breakpoint at this step, and removes it.
func (o *observer) reach(namespace uint64, step string) {
	o.mu.Lock()
	b := o.breakpoints[namespace]
	hit := b != nil && b.step == step
	if hit {
		delete(o.breakpoints, namespace)
	}
	o.mu.Unlock()
	if !hit {
		return
	}
	close(b.reached)
	select {
	case <-b.resume:
	case <-time.After(holdMax):
	}
}

// poll asks the metadata service for the nodes' roles.
func (o *observer) poll(ctx context.Context, c *cluster) error {
	return c.admin(ctx, func(ctx context.Context, a *adminapi.Client) error {
		info, err := a.Cluster(ctx)
		if err != nil {
			return err
		}
		list, err := a.Groups(ctx)
		o.mu.Lock()
		defer o.mu.Unlock()
		for _, p := range c.meta {
			if p.id() == info.LeaderID && p != o.leader {
				if o.leader != nil {
					o.elections++
				}
				o.leader = p
			}
		}
		for _, g := range list.Groups {
			o.primary[g.ID] = c.node(g.Primary)
		}
		return err
	})
}

// machineOf returns the number of the machine that was last seen in a role of a move from the given group.
func (o *observer) machineOf(r role, source uint32, rng *rand.Rand) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	group := source
	switch r {
	case metaLeader:
		return o.leader.on.number
	case targetPrimary, targetReplica:
		group = otherGroup(source)
	}
	primary := o.primary[group].on.number
	if slices.Contains(primaries, r) {
		return primary
	}
	return int(group-1)*size + (primary+rng.IntN(size-1))%size + 1
}

func otherGroup(group uint32) uint32 { return 3 - group }
