package control

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	redialMin    = 25 * time.Millisecond
	redialMax    = time.Second
	probeTimeout = 300 * time.Millisecond // How long a failover waits for the probe of whether the primary's process is gone.
)

// liveness is what the metadata leader knows about a data node from the node's stream of heartbeats.
type liveness struct {
	// contact is what the attempts to reach the node have last shown:
	//
	//   - UNSPECIFIED: the first attempt is still in progress.
	//   - ANSWERS: a heartbeat has arrived.
	//   - REFUSED: the node's port has refused a connection.
	//   - SILENT: an attempt has ended in another way, without any heartbeat.
	//
	// When a working stream breaks, contact stays ANSWERS until the next attempt has a result.
	contact atollpb.Contact
	since   time.Time // When contact last changed.

	// last is the node's latest heartbeat, or nil before the first.
	//
	// It is kept when the node becomes unreachable, because the epochs that the node has rejected and the end of its log still matter. It
	// may also be from before a reboot. A decision about the node's present health must use liveHeartbeat instead.
	last   *atollpb.AttendResponse
	lastAt time.Time // When last arrived.

	slowAt time.Time // When a heartbeat last reported a slow disk. See successorHealthyFor.
	fullAt time.Time // When the heartbeats last began to report a full disk. See diskReportLag.

	// probationEnd is the time until which the node doesn't count as current, because it has missed a switchover's deadline. Until then,
	// each heartbeat that shows the node to be slow or behind restarts the probation. Such a heartbeat never begins one.
	probationEnd time.Time

	promiseRefusal string // The reason why the node refused the last request for a promise, or "".

	// conn is the connection on which the last heartbeat arrived, or nil after a stream has broken. Requests for promises borrow it, so
	// that a failover needn't connect first. It belongs to streamLiveness, which may close it at any time.
	conn *nodeConn

	stop context.CancelFunc // Ends the node's watchNode goroutine.
}

func (l *liveness) fillMemberState(member *atollpb.MemberState) {
	member.Contact = l.contact
	member.ContactMs = time.Since(l.since).Milliseconds()
	heartbeat := l.last
	if heartbeat == nil {
		return
	}
	member.ToldMs = time.Since(l.lastAt).Milliseconds()
	member.Member = heartbeat.Member
	member.Written = heartbeat.Written
	member.Obeys = heartbeat.Obeys
	member.Stopping = heartbeat.Stopping
	member.Unfit = heartbeat.Unfit
	if heartbeat.Stalled && l.contact == atollpb.Contact_CONTACT_ANSWERS {
		member.StalledMs = heartbeat.DiskWaitMs
	}
}

func (l *liveness) setContact(contact atollpb.Contact) {
	if l.contact != contact {
		l.contact = contact
		l.since = time.Now()
	}
}

// contactWith returns the contact with a node, which is unspecified if the node isn't watched. The caller must hold mu.
func (fc *failoverController) contactWith(id string) atollpb.Contact {
	if live := fc.nodes[id]; live != nil {
		return live.contact
	}
	return atollpb.Contact_CONTACT_UNSPECIFIED
}

// streamConn returns the connection of a node's liveness stream, or nil if there is none.
func (fc *failoverController) streamConn(id string) *nodeConn {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if live := fc.nodes[id]; live != nil {
		return live.conn
	}
	return nil
}

// watchNodes opens a heartbeat stream to each node of the group that has no stream yet. It closes the streams of nodes
// that have left the group.
func (fc *failoverController) watchNodes(ctx context.Context, r group.Record) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	known := map[string]bool{}
	for _, n := range r.Nodes {
		known[n.Node] = true
		if fc.nodes[n.Node] != nil {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		fc.nodes[n.Node] = &liveness{since: time.Now(), stop: stop}
		fc.wg.Go(func() { fc.watchNode(ctx, n.Node) })
	}
	for id, live := range fc.nodes {
		if !known[id] {
			live.stop()
			delete(fc.nodes, id)
		}
	}
}

// watchNode keeps a liveness stream to a node open until ctx ends. When an established stream breaks, it reconnects at
// once, because a refused connection shows that the process is gone. Repeated failures are retried with backoff.
func (fc *failoverController) watchNode(ctx context.Context, id string) {
	backoff := retry.Backoff{Min: redialMin, Max: redialMax}
	for first := true; ctx.Err() == nil; first = false {
		began := time.Now()
		answered := fc.streamLiveness(ctx, id)
		lasted := answered && time.Since(began) >= redialMax
		if lasted || first {
			backoff.Reset()
		} else {
			backoff.Wait(ctx)
		}
	}
}

// streamLiveness connects to a node and receives its heartbeats until the stream ends. It reports whether any heartbeat
// arrived.
func (fc *failoverController) streamLiveness(ctx context.Context, id string) (answered bool) {
	fc.mu.Lock()
	promiseCount := fc.promiseCount
	fc.mu.Unlock()
	conn, err := fc.dialer.connect(fc.state().Node(id).GetClusterAddr())
	if err == nil {
		request := &atollpb.AttendRequest{ClusterId: fc.cluster, ToNodeId: id, GroupId: fc.id}
		err = conn.receiveHeartbeats(ctx, request, fc.scale.Scale(LiveMax), func(heartbeat *atollpb.AttendResponse) {
			answered = true
			fc.heartbeatReceived(id, conn, heartbeat)
		})
		defer func() { _ = conn.Close() }()
	}
	if ctx.Err() != nil {
		return answered
	}
	fc.log.Debug("a data node's connection has ended", "node_id", id, "answered", answered, "err", err)
	fc.streamEnded(id, answered, errors.Is(err, errRefused), promiseCount)
	return answered
}

// streamEnded records how a node's heartbeat stream ended. promiseCount is the value of fc.promiseCount before the
// attempt to connect. That field explains why a refused connection counts only if the value is unchanged.
func (fc *failoverController) streamEnded(id string, answered, refused bool, promiseCount uint64) {
	_, r, ok := fc.refreshFailoverConfig()
	fc.mu.Lock()
	defer fc.mu.Unlock()
	live := fc.nodes[id]
	if live == nil {
		return
	}
	live.conn = nil
	switch {
	case answered: // A working stream broke. The next attempt shows whether the process is gone.
	case refused:
		changed := live.contact != atollpb.Contact_CONTACT_REFUSED
		wasGone := fc.watch.Gone
		live.setContact(atollpb.Contact_CONTACT_REFUSED)
		if ok && promiseCount == fc.promiseCount {
			fc.watch = fc.watch.ForgetPromise(id)
			if fc.trustsRefusal(r) {
				fc.watch = fc.watch.MarkProcessDead(r, id)
			}
		}
		if changed || fc.watch.Gone != wasGone {
			fc.wake()
		}
	default:
		live.setContact(atollpb.Contact_CONTACT_SILENT)
	}
}

// trustsRefusal reports whether a refused connection counts as the end of the primary's process. By default it does only for a switchover that an
// operator has requested in a group without automatic failover, whose primary has no lease that could expire.
func (fc *failoverController) trustsRefusal(r group.Record) bool {
	manualSwitchover := r.Failover != group.On && fc.state().Group(fc.id).GetPromotion() != nil
	return fc.failoverOnRefusal || manualSwitchover
}

// heartbeatReceived stores a node's heartbeat, and wakes the controller if the node's status has changed.
func (fc *failoverController) heartbeatReceived(id string, conn *nodeConn, heartbeat *atollpb.AttendResponse) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	live := fc.nodes[id]
	if live == nil || heartbeat.GetMember().GetNode() != id {
		return
	}
	before := live.last
	changed := live.contact != atollpb.Contact_CONTACT_ANSWERS || statusDiffers(before, heartbeat)
	live.setContact(atollpb.Contact_CONTACT_ANSWERS)
	if heartbeat.DiskWaitMs > 0 {
		live.slowAt = time.Now()
	}
	if heartbeat.DiskFull && !before.GetDiskFull() {
		live.fullAt = time.Now()
	}
	if heartbeat.SlowFsync && fc.isOnProbation(id) {
		fc.beginProbation(id)
	}
	for _, trailing := range heartbeat.Trailing {
		if fc.isOnProbation(trailing) {
			fc.beginProbation(trailing)
		}
	}
	live.last = heartbeat
	live.lastAt = time.Now()
	live.conn = conn
	if changed {
		fc.wake()
	}
}

// statusDiffers reports whether a heartbeat has news that the controller must act on at once. Other news waits for the next step.
func statusDiffers(before, after *atollpb.AttendResponse) bool {
	return before.GetObeys() != after.Obeys ||
		before.GetStopping() != after.Stopping ||
		before.GetUnfit() != after.Unfit ||
		before.GetCutOffEpoch() != after.CutOffEpoch ||
		before.GetWitnessOf() != after.WitnessOf
}

// liveHeartbeat returns a member's last heartbeat. It returns nil if the node is unreachable, or has rebooted or
// changed its data directory since it registered as m. The caller must hold mu.
func (fc *failoverController) liveHeartbeat(m group.Member) *atollpb.AttendResponse {
	live := fc.nodes[m.Node]
	if live == nil || live.contact != atollpb.Contact_CONTACT_ANSWERS || group.MemberOf(live.last.Member) != m {
		return nil
	}
	return live.last
}
