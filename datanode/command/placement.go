package command

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
)

// Namespaces of other groups, and namespaces that move.
//
// Every node authenticates every tenant, but its store has only the namespaces of its own group. A node could answer
// the other tenants with an error, and fail all commands during a move. Clients would then have to know the groups, and
// every move would be an outage. So a session follows its namespace:
//
//   - If the view names another group as the owner, the session is handed off before its next command (placement_handoff.go).
//     Sessions of admins, sessions without a token and cluster-mode sessions stay. Their commands that need the owner
//     are refused by a precheck.
//   - If the view names this group, the store decides under the namespace's gate whether its copy may be used. If it
//     refuses, the batch has done nothing. Its commands are held without locks or a store handle, and are planned again
//     after each new view and at short intervals.
//
// What must hold:
//
//   - Every transaction carries the placement from the view that admitted it, so a command that passes all checks in
//     this package still can't run on a copy that the group doesn't serve.
//   - A held command has certainly not been executed, and the commands behind it wait too. After Limits.HoldTimeout it
//     gets an error. Further commands then fail at once, until the namespace's placement changes.
//   - On a primary, commands that a replica has forwarded are refused and never held. The replica holds them.
//   - State that describes the former copy doesn't survive a move, even if the namespace has come back since: positions
//     in the log are forgotten, watched keys count as changed, and connections that would miss messages are closed.
//     Subscribers and scripts follow their namespace (pubsub_move.go, script_handoff.go).

const (
	errSealed     = Error("TRYAGAIN the namespace is being moved to another group, nothing was executed")
	errNotArrived = Error("LOADING the namespace's data has not arrived on this node, nothing was executed: try again, and see atoll status if the error persists")
	// errMoved ends the wait of a blocked command, which is then planned again. No client sees it.
	errMoved = Error("UNBLOCKED the namespace has moved")
)

const (
	// holdPollMax is the longest interval between two attempts at a held command. A new view ends the interval at once,
	// but the arrival of the data on a replica doesn't.
	holdPollMax = 100 * time.Millisecond
	// A refusal that comes more than holdGap after the last wait begins a new hold, with a new timeout.
	holdGap = time.Second
)

// placeState is what a session knows about the group that serves its namespace.
type placeState struct {
	admission placement.Admission     // For the current shard, from the view in which the session's grant was last checked.
	pinned    placement.ShardID       // If not 0, all requests run on this shard. It may change between calls of Execute.
	foreign   bool                    // This node's group owns no shard of the namespace.
	watchLost bool                    // The session watched keys before a move, so its next EXEC must not run.
	export    atomic.Pointer[command] // SYNC or PSYNC while it runs, or nil.
	// epoch is the last epoch in which this node was the primary of a session that follows the primary. It is 0 for others.
	epoch atomic.Uint64
	// holdBegan is when the session's commands were first held for a move, and holdEnded is when the last wait ended.
	holdBegan, holdEnded time.Time
}

// applyPlacement records where the shards of the session's namespace are in view v. entered is true if the session was in another
// namespace before.
func (e *Executor) applyPlacement(s *Session, v *tenant.View, ns *tenant.Namespace, entered bool) {
	p, was, now := &s.place, s.ns.shards, s.ns.state.shardMapOf(ns, e.groupID())
	followed := s.followsPrimary(&s.auth.grant)
	s.handoff.atHome.Store(s.runsAtHome(ns) || s.pinnedByClient())
	if s.ns.shards = now; was != now {
		if !entered {
			e.followShards(s, v, was)
		}
		e.prepareForIncomingMove(s.ns.state, ns)
		if ns.Sharded() || ns.Placement != p.admission.Placement {
			p.holdEnded = time.Time{}
		}
	}
	if !s.multi.running {
		s.bindShard(now.first)
	} else if same := now.find(s.ns.shard.ID); same != nil { // AUTH in a transaction must not change the shard of its batch.
		s.bindShard(same)
	}
	p.admission = placement.Admission{Group: now.group, Revision: v.Revision(), History: placement.LineageID(v.Cluster()), Placement: s.ns.shard.Placement}
	p.foreign = !now.first.local || ns.Sharded() && s.kind.has(servesReplica) // A replica with an older view must route the command again.
	if followed || s.handoff.balanced || ns.Sharded() {
		home := v.Group(ns.OwnerGroupID())
		s.recordPrimaryEpoch(home, home.GetPrimary() == e.nodeID(), followed)
	}
}

// followShards gives up the session's state that the moves and splits since an earlier shard map have made invalid.
func (e *Executor) followShards(s *Session, v *tenant.View, was *shardMap) {
	now, ns := s.ns.shards, s.ns.shards.of
	if now.replaces(was.ofSlot(s.multi.watchedSpan.Slots.First)) {
		s.place.watchLost = s.place.watchLost || s.multi.watched.Len() > 0 || s.primary.watches > 0
		s.multi.watchedSpan = slotspan.Span{}
	}
	if ns.ClusterMode && now.version != was.version {
		s.pubsub.EndShardChannels(s.Out.Proto(), func(slot int) bool { return !now.ofSlot(slot).local || now.slotMovedSince(was, slot) })
	}
	moved, leaves := now.slotMovedSince(was, 0), e.belongsElsewhere(s, v, &s.auth.grant)
	if ns.Sharded() && !s.followsPrimary(&s.auth.grant) { // The session uses whichever shards this group has.
		moved = was.first.local && !now.first.local
	}
	if moved {
		s.writes = sessionWrites{}
		if !feature.ScriptCopies.EnabledAt(v.FormatVersion()) && !ns.ClusterMode && s.kind.has(servesClient) {
			s.scripts.maybeLost = true // Also if the namespace has come back.
		}
		subscribes := s.hasOwnerOnlySubscriptions(ns)
		s.conn.closing = s.conn.closing || s.boundToNode(ns.ClusterMode) || subscribes && !leaves
		s.handoff.mustRelocate.Store(subscribes)
	} else if !leaves {
		s.pubsub.UpdatePlacement()
	}
}

// incomingMoveID returns the move or split that brings or has brought a namespace's slot 0 to this node's group, or 0 if there is none
// or it began before this process. In a sharded namespace it only counts from its switch on.
func (e *Executor) incomingMoveID(ns *tenant.Namespace) (move uint64) {
	if open := ns.Placement.GetMove(); open.GetTarget() == e.groupID() {
		move = open.GetId()
	} else if home := ns.ShardOfSlot(0); home.Owner() == e.groupID() {
		move = home.Placement.GetPlacedBy()
	}
	if first := e.firstRevision.Load(); first == 0 || move <= first {
		return 0
	}
	return move
}

// prepareForIncomingMove forgets the pause from a namespace's last stay in this group, and begins to retain its
// messages. It acts once for each move. A session calls it before it executes a command under a new placement. ns may be
// nil.
func (e *Executor) prepareForIncomingMove(st *namespaceState, ns *tenant.Namespace) {
	if ns != nil {
		st.hub.RetainForMove(e.incomingMoveID(ns), func() {
			// Clients of a sharded namespace may have been using this node all along.
			if from, _ := st.shardMapOf(ns, e.groupID()).formerHome(); !ns.Sharded() || !ns.ClusterMode && from != e.groupID() {
				e.pauses.Clear(st.id)
				if !ns.ClusterMode && !e.copiesScripts(e.view()) { // No transfer tells whether they were flushed in the meantime.
					st.scripts.Clear()
				}
			}
		})
	}
}

// boundToNode reports whether the session receives invalidations, Sentinel events or a stream from this node, and so can't follow its
// namespace without missing some. Any goroutine may call it.
//
// In cluster mode a client tracks keys on each node separately, so handleNamespaceMove only has to empty its cache. Closing the
// connection would fail the writes of clients that always track, such as rueidis.
func (s *Session) boundToNode(clusterMode bool) bool {
	tracks := s.tracking.Mode() != nil && !clusterMode
	listens := s.Subscribed() && (s.tracking.IsRedirectTarget() || s.pubsub.sentinelEvents.Load())
	return !s.Peer.Sentinel && (tracks || listens || s.monitoring.Load() || s.place.export.Load() != nil)
}

// otherGroupError returns the error reply that directs a client to the group that owns a shard.
func otherGroupError(v *tenant.View, shard placement.Shard, tls bool) string {
	what := "the namespace"
	if !shard.IsRoot() {
		what = fmt.Sprintf("shard %d of the namespace", shard.ID)
	}
	text := fmt.Sprintf("ERR this node doesn't store %s, which is in group %d", what, shard.Owner())
	if addr := topology.ClientAddress(v.Node(v.Group(shard.Owner()).GetPrimary()), tls); addr != "" {
		return text + ": connect to " + addr
	}
	return text + ": that group has no primary"
}

// checkMoveState returns why a tenant's command without a transaction must wait for a move, or nil. Such a command must not
// report the size of a copy that has not arrived, nor publish when the subscribers may be leaving.
func (s *Session) checkMoveState(handle StoreHandle, p *planned) error {
	var reason error
	switch g := &s.auth.grant; {
	case !g.Valid() || g.IsAdmin() || g.IsAnonymous() || s.Peer.Sentinel:
	case p.flags&family.FlagCounts != 0 || p.cmd.Kind == family.KindInfo:
		reason = placement.ErrNotArrived
	case s.isPublish(p):
		reason = placement.ErrSealed
	}
	if reason != nil && errors.Is(placement.Check(s.place.admission, s.namespaceIn(handle.Store()).CopyState()), reason) {
		return reason
	}
	return nil
}

// holdForMove schedules another attempt at the session's command, which was refused because of a move.
func (s *Session) holdForMove(err error) {
	s.request.held = true
	if s.stopAttempt(waitSeal); errors.Is(err, placement.ErrNotArrived) {
		s.stopAttempt(waitArrival)
	}
}

// holdIfMoving schedules another attempt at a command that the primary has refused because of a move. It returns false
// for any other reason.
func (s *Session) holdIfMoving(refused string) bool {
	switch refused {
	case refusedMoving:
		s.holdForMove(placement.ErrSealed)
	case refusedNotArrived:
		s.holdForMove(placement.ErrNotArrived)
	default:
		return false
	}
	return true
}

// backOffDuringMove waits for a new view or a short time, after which a held command is planned again. If the command may wait no
// longer, it makes that attempt fail instead.
func (e *Executor) backOffDuringMove(ctx context.Context, s *Session, reason stopReason) {
	r, p, now := &s.request, &s.place, e.env.Clock()
	e.removeWaiter(s)
	if now.Sub(p.holdEnded) > holdGap {
		p.holdBegan = now
		e.stats.handoffs.held.Add(1)
	}
	defer func() { p.holdEnded = e.env.Clock() }()
	if refusal, givesUp := e.waitLimitReached(s, reason, now.Sub(p.holdBegan)); givesUp {
		r.gaveUp = refusal
		return
	}
	_ = e.wait(ctx, s, reason, now.Sub(p.holdBegan), func(ctx context.Context) error {
		changed := e.node.Changed()
		if handle, err := e.node.Acquire(s.auth.grant.NamespaceID); err == nil {
			newer := handle.View() != s.auth.view
			if handle.Release(); newer {
				return nil
			}
		}
		r.backoff.Min, r.backoff.Max = retryBackoffMin, holdPollMax
		return sleep(ctx, r.backoff.Next(), changed, nil)
	})
}

// HandleNamespaceMoves deals with the sessions that would not notice by themselves that their namespace has moved in view v.
// Blocked commands are planned again, subscribers are woken, and connections that are bound to this node are closed. It
// checks only the given namespaces, or every active namespace if all is true.
func (e *Executor) HandleNamespaceMoves(v *tenant.View, namespaces []uint64, all bool) {
	e.firstRevision.CompareAndSwap(0, v.Revision())
	for _, id := range namespaces {
		if ns := v.Namespace(id); ns != nil && (e.incomingMoveID(ns) != 0 || ns.Sharded() && !ns.Deleted()) {
			e.namespaceState(id)
		}
		if st, ok := e.stats.namespaces.find(id); ok && !all {
			e.handleNamespaceMove(v, st)
		}
	}
	if all {
		for _, st := range e.stats.namespaces.activeStates() {
			e.handleNamespaceMove(v, st)
		}
	}
}

func (e *Executor) handleNamespaceMove(v *tenant.View, st *namespaceState) {
	ns := v.Namespace(st.id)
	e.prepareForIncomingMove(st, ns)
	st.hub.ExpireRetained(ns, v.Revision())
	e.closeStrandedSubscribers(st, ns)
	if ns == nil || !ns.Sharded() && ns.Placement.GetPlacedBy() == 0 {
		return
	}
	now := st.shardMapOf(ns, e.groupID())
	if st.mapVersion.Swap(now.version) != now.version && ns.ClusterMode {
		st.tracking.InvalidateAll()
	}
	if (!now.first.local || !now.home().local && !ns.ClusterMode) && e.pauses.Any() {
		e.pauses.Clear(st.id) // Paused sessions follow too.
	}
	hasScripts := !ns.ClusterMode && st.scripts.State().UsedBySHA
	for _, s := range st.orderedSessions() {
		e.notifyOfMove(s, now, v.Revision(), hasScripts)
	}
	if ns.Sharded() {
		e.wakeFollowers(v, st)
	}
	if !ns.ClusterMode {
		invalidateIfRoutesChanged(v, st)
	}
	for _, shard := range st.shardStates {
		shard.blocked.UnblockWhere(errMoved, func(c *blockedCall) bool { return c.revision <= v.Revision() && now.replaces(c.shard) })
	}
}

// notifyOfMove wakes or closes a listening session that has not seen the shard map now, which comes from the view of that revision.
// If hasScripts is true, it wakes an idle session too.
func (e *Executor) notifyOfMove(s *Session, now *shardMap, revision uint64, hasScripts bool) {
	ns := now.of
	s.info.mu.Lock()
	was, older := s.info.shards, s.info.grant.NamespaceID == ns.ID && s.info.revision <= revision
	s.info.mu.Unlock()
	if !older || was == nil || was.version == now.version && !now.replaces(was.home()) {
		return
	}
	switch bound, subscribes := s.boundToNode(ns.ClusterMode), s.hasOwnerOnlySubscriptions(ns); {
	case !ns.Sharded() && (bound || subscribes && (ns.ClusterMode || !s.handoff.allowed)):
		e.log.Debug("session ended: its namespace has moved", "session", s.ID)
		e.stats.handoffs.closed.Add(1)
		s.Close()
	case bound || subscribes || hasScripts || s.pubsub.Count(pubsub.Shard) > 0: // followShards decides what becomes of the session.
		s.handoff.mustRelocate.Store(true)
		s.push.Notify()
	}
}
