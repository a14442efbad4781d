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
	contact atollpb.Contact
	since   time.Time // When contact last changed.
	last    *atollpb.AttendResponse
	lastAt  time.Time
	slowAt  time.Time // When a heartbeat last reported a slow disk.
	fullAt  time.Time // When the heartbeats last began to report a full disk.

	probationEnd time.Time // See probationTime.

	promiseRefusal string // The reason why the node refused the last request for a promise, or "".

	conn *nodeConn // The connection of the stream, or nil while there is no stream.
	stop context.CancelFunc
}

func (a *liveness) fillMemberState(m *atollpb.MemberState) {
	m.Contact, m.ContactMs = a.contact, time.Since(a.since).Milliseconds()
	if t := a.last; t != nil {
		m.ToldMs = time.Since(a.lastAt).Milliseconds()
		m.Member, m.Written, m.Obeys, m.Stopping, m.Unfit = t.Member, t.Written, t.Obeys, t.Stopping, t.Unfit
		if t.Stalled && a.contact == atollpb.Contact_CONTACT_ANSWERS {
			m.StalledMs = t.DiskWaitMs
		}
	}
}

func (a *liveness) setContact(c atollpb.Contact) {
	if a.contact != c {
		a.contact, a.since = c, time.Now()
	}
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
		ctx, end := context.WithCancel(ctx)
		fc.nodes[n.Node] = &liveness{since: time.Now(), stop: end}
		fc.wg.Go(func() { fc.watchNode(ctx, n.Node) })
	}
	for id, a := range fc.nodes {
		if !known[id] {
			a.stop()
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
		if lasted := fc.streamLiveness(ctx, id) && time.Since(began) >= redialMax; lasted || first {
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
	l, err := fc.dialer.connect(fc.state().Node(id).GetClusterAddr())
	if err == nil {
		err = l.receiveHeartbeats(ctx, &atollpb.AttendRequest{ClusterId: fc.cluster, ToNodeId: id, GroupId: fc.id}, fc.scale.Scale(LiveMax), func(heartbeat *atollpb.AttendResponse) {
			answered = true
			fc.heartbeatReceived(id, l, heartbeat)
		})
		defer func() { _ = l.Close() }()
	}
	if ctx.Err() != nil {
		return answered
	}
	fc.log.Debug("a data node's connection has ended", "node_id", id, "answered", answered, "err", err)
	fc.streamEnded(id, answered, errors.Is(err, errRefused), promiseCount)
	return answered
}

// streamEnded records how a node's heartbeat stream ended. promiseCount is the value of fc.promiseCount before the
// attempt to connect. A refused connection can show that the primary is gone only if no member's promise to reject that
// primary has arrived since. Otherwise the primary may have restarted and obtained a lease in between.
func (fc *failoverController) streamEnded(id string, answered, refused bool, promiseCount uint64) {
	_, r, ok := fc.refreshFailoverConfig()
	fc.mu.Lock()
	defer fc.mu.Unlock()
	a := fc.nodes[id]
	if a == nil {
		return
	}
	a.conn = nil
	switch {
	case answered: // A working stream broke. The next attempt shows whether the process is gone.
	case refused:
		changed := a.contact != atollpb.Contact_CONTACT_REFUSED
		a.setContact(atollpb.Contact_CONTACT_REFUSED)
		if ok && promiseCount == fc.promiseCount {
			next := fc.watch.ForgetPromise(id)
			if fc.trustsRefusal(r) {
				next = next.MarkProcessDead(r, id)
			}
			changed = changed || next.Gone != fc.watch.Gone
			fc.watch = next
		}
		if changed {
			fc.wake()
		}
	default:
		a.setContact(atollpb.Contact_CONTACT_SILENT)
	}
}

// trustsRefusal reports whether a refused connection counts as the end of the primary's process. By default it does only for an
// operator's promotion in a group without automatic failover, whose primary has no lease that could expire.
func (fc *failoverController) trustsRefusal(r group.Record) bool {
	return fc.failoverOnRefusal || r.Failover != group.On && fc.state().Group(fc.id).GetPromotion() != nil
}

// heartbeatReceived stores a node's heartbeat, and wakes the controller if the node's status has changed.
func (fc *failoverController) heartbeatReceived(id string, l *nodeConn, heartbeat *atollpb.AttendResponse) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	a := fc.nodes[id]
	if a == nil || heartbeat.GetMember().GetNode() != id {
		return
	}
	before := a.last
	changed := a.contact != atollpb.Contact_CONTACT_ANSWERS || before.GetObeys() != heartbeat.Obeys || before.GetStopping() != heartbeat.Stopping || before.GetUnfit() != heartbeat.Unfit
	changed = changed || before.GetCutOffEpoch() != heartbeat.CutOffEpoch || before.GetWitnessOf() != heartbeat.WitnessOf
	a.setContact(atollpb.Contact_CONTACT_ANSWERS)
	if heartbeat.DiskWaitMs > 0 {
		a.slowAt = time.Now()
	}
	if heartbeat.DiskFull && !before.GetDiskFull() {
		a.fullAt = time.Now()
	}
	if heartbeat.SlowFsync && fc.isOnProbation(id) {
		fc.beginProbation(id)
	}
	for _, trailing := range heartbeat.Trailing {
		if fc.isOnProbation(trailing) {
			fc.beginProbation(trailing)
		}
	}
	a.last, a.lastAt, a.conn = heartbeat, time.Now(), l
	if changed {
		fc.wake()
	}
}

// liveHeartbeat returns a member's last heartbeat. It returns nil if the node is unreachable, or has rebooted or
// changed its data directory since it registered as m. The caller must hold mu.
func (fc *failoverController) liveHeartbeat(m group.Member) *atollpb.AttendResponse {
	a := fc.nodes[m.Node]
	if a == nil || a.contact != atollpb.Contact_CONTACT_ANSWERS || group.MemberOf(a.last.Member) != m {
		return nil
	}
	return a.last
}
