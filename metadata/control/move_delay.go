package control

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A running move counts as delayed once it has been behind or disconnected for this long. Bursts of writes and brief
// outages are shorter.
const (
	moveBehindMin       = 10 * time.Second
	moveDisconnectedMin = 3 * time.Second
)

// MoveDelayKind says whether a delayed move needs an operator.
type MoveDelayKind int

// The kinds of delays.
const (
	MoveWaits   MoveDelayKind = iota // It goes on by itself.
	MoveBlocked                      // A group isn't ready or can't be reached.
	MoveBehind                       // The namespace changes faster than it is copied.
)

// MoveDelays explains why moves stay queued or don't advance.
type MoveDelays struct {
	state   *raftfsm.State
	running []raftfsm.Shard
}

// NewMoveDelays returns the MoveDelays of a state.
func NewMoveDelays(state *raftfsm.State) MoveDelays {
	return MoveDelays{state, slices.Collect(state.ShardsByMoveState(placement.Running))}
}

// WatchedNamespaces returns the namespaces whose usage Reason needs in the reports.
func (d MoveDelays) WatchedNamespaces() (ids []uint64) {
	for s := range d.state.ShardsByMoveState(placement.Queued) {
		if len(ids) < raftfsm.MovesMax && len(d.running) < movesRunningMax && busyGroup(d.running, s.Placement.Request) == 0 {
			ids = append(ids, namespaceIDs(arrivingWith(s, d.running))...)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Reason returns why a shard's move is delayed, as a sentence without a subject, or "" if it isn't.
func (d MoveDelays) Reason(s raftfsm.Shard, reports []Report) (why string, kind MoveDelayKind) {
	switch s.Placement.GetRequest().GetState() {
	case placement.Queued:
		return d.queuedReason(s, reports)
	case placement.Running:
		source := primaryReport(d.state.Group(s.Owner()), reports)
		for _, p := range source.GetMoves() {
			if source.Live && p.NamespaceId == uint64(s.ID) && p.MoveId == s.Placement.Move.Id {
				return delayOfRunning(p, targetText(s.Placement.Request))
			}
		}
	}
	return "", MoveWaits
}

// queuedReason makes the checks of moveScheduler.planCommands.
func (d MoveDelays) queuedReason(s raftfsm.Shard, reports []Report) (string, MoveDelayKind) {
	request := s.Placement.Request
	if d.state.Cluster().GetRegions().GetSwitching() != nil {
		return "is queued until the region switch has ended", MoveWaits
	}
	if placement.AwaitsStandby(s.Placement) {
		return "is waiting until every standby region has received its previous move (a move with --force doesn't wait)", MoveWaits
	}
	if len(d.running) >= movesRunningMax {
		return fmt.Sprintf("is queued: %d moves are running in the cluster, which is the maximum", len(d.running)), MoveWaits
	}
	if g := busyGroup(d.running, request); g != 0 {
		return fmt.Sprintf("is queued: %d moves are running from or to group %d", movesPerGroupMax, g), MoveWaits
	}
	arriving := arrivingWith(s, d.running)
	switch err := CheckShardMove(d.state, reports, s, request, arriving); {
	case errors.Is(err, errFull) && len(arriving) > 1:
		return fmt.Sprintf("is waiting until the other move to %s has ended, because %v", targetText(request), err), MoveWaits
	case err != nil:
		return fmt.Sprintf("can't start, because %v", err), MoveBlocked
	case request.Attempts > 0:
		return "is waiting for its next attempt", MoveWaits
	}
	return "", MoveWaits
}

func targetText(r *atollpb.MoveRequest) string {
	targets := placement.Targets(r)
	if len(targets) > 1 {
		return fmt.Sprint("one of the groups ", targets)
	}
	return fmt.Sprint("group ", targets[0])
}

func delayOfRunning(p *atollpb.MoveProgress, target string) (string, MoveDelayKind) {
	if d := time.Duration(p.DisconnectedMs) * time.Millisecond; d >= moveDisconnectedMin {
		return fmt.Sprintf("has had no connection to the primary of %s for %v", target, d.Round(time.Second)), MoveBlocked
	}
	behind := time.Duration(p.BehindMs) * time.Millisecond
	if behind < moveBehindMin {
		return "", MoveWaits
	}
	rate := "without a rate limit"
	if p.BytesPerSecond > 0 {
		rate = "at up to " + units.FormatSize(int64(min(p.BytesPerSecond, math.MaxInt64))) + " per second"
	}
	return fmt.Sprintf("can't catch up: copying %s, it has lagged behind the namespace's new writes for %v", rate, behind.Round(time.Second)), MoveBehind
}

// busyGroup returns the source or target of a request if that takes part in movesPerGroupMax running moves, or else 0.
func busyGroup(running []raftfsm.Shard, r *atollpb.MoveRequest) uint32 {
	for _, group := range append([]uint32{r.Source}, placement.Targets(r)...) {
		count := 0
		for _, s := range running {
			if placement.Involves(s.Placement.Request, group) {
				count++
			}
		}
		if count >= movesPerGroupMax {
			return group
		}
	}
	return 0
}

// arrivingWith returns a queued shard and the running ones that share a target with it.
func arrivingWith(s raftfsm.Shard, running []raftfsm.Shard) []raftfsm.Shard {
	arriving, targets := []raftfsm.Shard{s}, placement.Targets(s.Placement.Request)
	for _, other := range running {
		if slices.ContainsFunc(placement.Targets(other.Placement.Request), func(g uint32) bool { return slices.Contains(targets, g) }) {
			arriving = append(arriving, other)
		}
	}
	return arriving
}
