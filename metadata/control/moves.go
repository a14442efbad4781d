package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/internal/leadership"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// The bounds of the move controller. Config.TimeoutScale multiplies moveStallMax and moveBlockedMax.
const (
	movesPerGroupMax = 2  // running moves from or to one group
	movesRunningMax  = 16 // running moves in the cluster

	moveTick       = 250 * time.Millisecond
	moveBackoffMin = 500 * time.Millisecond // before the second attempt; it doubles with each further one
	moveBackoffMax = 30 * time.Second
	moveStallMax   = time.Minute     // an attempt without progress for this long is aborted
	moveBlockedMax = 2 * time.Minute // a queued move whose groups aren't ready for this long fails
)

// errFull means that the target of a move lacks disk space.
var errFull = errors.New("full")

// runMoves opens queued moves, and aborts the attempts that can't finish, while this node is the Raft leader. The
// primaries do the rest.
func (c *Controller) runMoves(ctx context.Context) {
	scale := c.config.TimeoutScale
	loop := leadership.Loop{Node: c.loopNode(), Interval: tick, StateChanged: c.node.Feed().Changed}
	loop.Run(ctx, func(term *leadership.Term) {
		scheduler := &moveScheduler{stallMax: scale.Scale(moveStallMax), blockedMax: scale.Scale(moveBlockedMax)}
		for term.Next() {
			c.stepMoves(ctx, term.Number, scheduler)
			if len(scheduler.timers) > 0 {
				term.WakeAfter(moveTick)
			}
		}
	})
}

func (c *Controller) stepMoves(ctx context.Context, term uint64, scheduler *moveScheduler) {
	propose := func(ctx context.Context, command raftfsm.Command) (raftfsm.Result, error) {
		return c.node.ProposeInTerm(ctx, term, command)
	}
	c.succeededOrLog(ctx, &raftfsm.RequestSplit{}, requestSplits(ctx, c.node.State(), propose))
	reports := func(ids []uint64) []Report { return c.localReports(&atollpb.ReportsRequest{NamespaceIds: ids}) }
	for _, command := range scheduler.planCommands(c.node.State(), reports, time.Now()) {
		applied := c.propose(ctx, term, command)
		abort, isAbort := command.(*raftfsm.AbortMove)
		if applied && isAbort {
			c.log.Warn("move aborted", "namespace_id", abort.NamespaceID, "final", abort.Final, "reason", abort.Reason)
		}
	}
}

// moveScheduler decides the move controller's commands. It holds only timers, which a new leader starts afresh.
type moveScheduler struct {
	stallMax, blockedMax time.Duration
	timers, previous     map[moveStage]moveTimer // Those of this step and the one before. A timer that a step doesn't use is dropped.
}

// moveStage identifies an attempt, or the wait after it.
type moveStage struct {
	raftfsm.MoveRef
	running bool
}

type moveTimer struct {
	since    time.Time // when the stage was first seen, or its attempt last advanced
	progress uint64    // the highest sum of the phases and byte counts that the primaries have reported
	blocked  time.Time // when a queued move was first found unable to open, or zero if it can open
}

// planCommands returns the commands to propose. reports returns the nodes' reports with the usage of the given namespaces.
func (s *moveScheduler) planCommands(state *raftfsm.State, reports func(ids []uint64) []Report, now time.Time) (commands []raftfsm.Command) {
	s.previous, s.timers = s.timers, map[moveStage]moveTimer{}
	var running []raftfsm.Shard
	var latest []Report
	examined := 0
	for shard := range state.MovingShards() {
		request := shard.Placement.Request
		if request.State == placement.Running {
			if latest == nil {
				latest = reports(nil)
			}
			if why := s.stuckReason(state, latest, shard, now); why != "" {
				commands = append(commands, &raftfsm.AbortMove{MoveRef: shard.MoveRef(), Reason: raftfsm.MoveReason(why)})
			}
		} else {
			if state.Cluster().GetRegions().GetSwitching() != nil { // The switchovers would abort the attempt.
				break
			}
			if len(running) >= movesRunningMax || examined == raftfsm.MovesMax {
				break
			}
			if busyGroup(running, request) != 0 || placement.AwaitsStandby(shard.Placement) {
				continue
			}
			examined++
			command := s.nextCommand(state, reports, shard, running, now)
			if command != nil {
				commands = append(commands, command)
			}
			if _, opens := command.(*raftfsm.OpenMove); !opens {
				continue
			}
		}
		running = append(running, shard)
	}
	return commands
}

func (s *moveScheduler) stageTimer(stage moveStage, now time.Time) moveTimer {
	if t, ok := s.previous[stage]; ok {
		return t
	}
	return moveTimer{since: now}
}

// stuckReason returns the reason to abort a running attempt, or "". A dead primary without replicas gets no successor, so no
// new epoch would abort its move.
func (s *moveScheduler) stuckReason(state *raftfsm.State, reports []Report, shard raftfsm.Shard, now time.Time) string {
	var progress uint64
	for _, id := range append([]uint32{shard.Owner()}, placement.Targets(shard.Placement.Request)...) {
		primary := primaryReport(state.Group(id), reports)
		if !primary.Live {
			return fmt.Sprintf("the primary of group %d has stopped reporting", id)
		}
		for _, p := range primary.GetMoves() {
			if p.NamespaceId == uint64(shard.ID) && p.MoveId == shard.Placement.Move.Id {
				progress += uint64(p.Phase) + p.BytesCopied
			}
		}
	}
	stage := moveStage{shard.MoveRef(), true}
	t := s.stageTimer(stage, now)
	if progress > t.progress {
		t.since, t.progress = now, progress
	}
	s.timers[stage] = t
	if now.Sub(t.since) > s.stallMax {
		return fmt.Sprintf("the copy has made no progress for %v", s.stallMax)
	}
	return ""
}

// nextCommand returns the command that opens or fails a queued move, or nil if the move has to wait.
func (s *moveScheduler) nextCommand(state *raftfsm.State, reports func([]uint64) []Report, shard raftfsm.Shard, running []raftfsm.Shard, now time.Time) raftfsm.Command {
	stage, request := moveStage{shard.MoveRef(), false}, shard.Placement.Request
	t := s.stageTimer(stage, now)
	defer func() { s.timers[stage] = t }()
	if request.Attempts > 0 && now.Sub(t.since) < min(moveBackoffMin<<(request.Attempts-1), moveBackoffMax) {
		return nil
	}
	arriving := arrivingWith(shard, running)
	err := CheckShardMove(state, reports(namespaceIDs(arriving)), shard, request, arriving)
	if err == nil {
		t.blocked = time.Time{}
		return &raftfsm.OpenMove{MoveRef: stage.MoveRef}
	}
	// Running moves and aborted attempts take more space than they will keep.
	full := errors.Is(err, errFull)
	if full && len(arriving) > 1 {
		return nil
	}
	if t.blocked.IsZero() {
		t.blocked = now
	}
	if (errors.Is(err, placement.ErrNotReady) || full && request.Attempts > 0) && now.Sub(t.blocked) <= s.blockedMax {
		return nil
	}
	return &raftfsm.AbortMove{MoveRef: stage.MoveRef, Final: true, Reason: raftfsm.MoveReason(err.Error())}
}

// CheckShardMove returns an error if the groups or their nodes' reports rule out a move at present. The target needs room
// for the shards in arriving, whose namespaces' usage must be in the reports. The error wraps placement.ErrNotReady if it may
// go away by itself.
func CheckShardMove(state *raftfsm.State, reports []Report, shard raftfsm.Shard, r *atollpb.MoveRequest, arriving []raftfsm.Shard) error {
	if err := state.CheckShardMove(shard, r); err != nil {
		return err
	}
	source := state.Group(shard.Owner())
	for _, id := range append([]uint32{source.Id}, placement.Targets(r)...) {
		g := state.Group(id)
		if p := primaryReport(g, reports); !p.Live || p.State < atollpb.NodeState_NODE_STATE_SERVING {
			return fmt.Errorf("group %d is %w: its primary, node %q, is not serving", g.Id, placement.ErrNotReady, g.Primary)
		}
	}
	// The attempt would replace the target's stale copy, which may be the only one left.
	if strayCopy(primaryReport(source, reports), uint64(shard.ID)) != nil {
		return fmt.Errorf("group %d is %w: it doesn't have the namespace's data (see atoll status)", source.Id, placement.ErrNotReady)
	}
	// A move would make the owner's copy look newer than a stray one, or would replace that.
	for _, r := range reports {
		if c := strayCopy(r, uint64(shard.ID)); r.Live && c != nil && reportedCopy(shard.Placement, c).IsComplete() {
			return fmt.Errorf("group %d is %w: it has a copy of the namespace that the metadata doesn't list; "+
				"keep or discard that copy with atoll ns assign", state.GroupOfNode(r.NodeId).Id, placement.ErrNotReady)
		}
	}
	if hasChildren(state, shard, orphansOf(state, reports, shard)) {
		return fmt.Errorf("it is %w: it has children that the metadata doesn't list (see atoll status)", placement.ErrNotReady)
	}
	for _, id := range placement.Targets(r) {
		var size uint64
		for _, other := range arriving {
			request := r
			if other.ID != shard.ID && placement.Moving(other.Placement) {
				request = other.Placement.Request
			}
			size += bytesTo(id, other, request, ShardBytes(state, reports, other))
		}
		if err := checkRoom(state.Group(id), reports, size, "the namespaces that are moving there"); err != nil {
			return err
		}
	}
	return nil
}

// checkRoom returns an error that wraps errFull unless all members of a group can take size more bytes of the named data.
func checkRoom(target *atollpb.Group, reports []Report, size uint64, data string) error {
	record, _ := group.RecordOf(target)
	for _, node := range append([]string{target.Primary}, target.Replicas...) {
		if record.IsStandby(node) { // A standby never delays the active region.
			continue
		}
		report := find(reports, node)
		if report.GetHealth().GetDiskFull() || report.State == atollpb.NodeState_NODE_STATE_READ_ONLY {
			return fmt.Errorf("group %d is %w: node %q refuses writes", target.Id, errFull, node)
		}
		// The rows are in the target's log as well as in its tables for a while.
		if disk := report.GetDisk(); disk.GetCapacityBytes() > 0 && disk.FreeBytes < 2*size {
			return fmt.Errorf("group %d is %w: node %q has %d bytes free, and needs %d, twice the size of %s", target.Id, errFull, node, disk.FreeBytes, 2*size, data)
		}
	}
	return nil
}

// primaryReport returns the report of a group's primary. It is not live if the group has no registered primary.
func primaryReport(g *atollpb.Group, reports []Report) Report {
	for _, r := range reports {
		if r.NodeId == g.GetPrimary() {
			return r
		}
	}
	return Report{NodeReport: &atollpb.NodeReport{}}
}

func strayCopy(r Report, namespaceID uint64) *atollpb.CopyReport {
	for _, c := range r.GetStrayCopies() {
		if c.NamespaceId == namespaceID {
			return c
		}
	}
	return nil
}
