package control

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	redialMin    = 25 * time.Millisecond
	redialMax    = time.Second
	probeTimeout = 300 * time.Millisecond // to find out whether a process is gone
)

// liveness is what the leader knows of a node's process.
type liveness struct {
	contact atollpb.Contact
	since   time.Time // it has been so
	last    *atollpb.AttendResponse
	lastAt  time.Time
	conn    *nodeConn // while it answers
	stop    context.CancelFunc
}

func (a *liveness) describe(m *atollpb.MemberState) {
	m.Contact, m.ContactMs = a.contact, time.Since(a.since).Milliseconds()
	if t := a.last; t != nil {
		m.ToldMs = time.Since(a.lastAt).Milliseconds()
		m.Member, m.Written, m.Obeys, m.Stopping, m.Unfit = t.Member, t.Written, t.Obeys, t.Stopping, t.Unfit
	}
}

func (a *liveness) setContact(c atollpb.Contact) {
	if a.contact != c {
		a.contact, a.since = c, time.Now()
	}
}

// watchNodes attends every node of the record, and no other.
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

// watchNode keeps a connection to a node's process. When it ends the next attempt comes at once, and tells whether the process is gone.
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

// streamLiveness listens to a node's process until the connection ends, and reports whether the process has said anything.
func (fc *failoverController) streamLiveness(ctx context.Context, id string) (answered bool) {
	fc.mu.Lock()
	promiseCount := fc.promiseCount
	fc.mu.Unlock()
	l, err := fc.dialer.connect(fc.state().Node(id).GetClusterAddr())
	if err == nil {
		err = l.receiveHeartbeats(ctx, &atollpb.AttendRequest{ClusterId: fc.cluster, ToNodeId: id, GroupId: fc.id}, fc.scale.Of(LiveMax), func(heartbeat *atollpb.AttendResponse) {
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

// streamEnded notes how an attempt to listen to a node has ended. One that began before the newest promise says nothing of whether the process is gone since.
func (fc *failoverController) streamEnded(id string, answered, refused bool, promiseCount uint64) {
	_, r, ok := fc.record()
	fc.mu.Lock()
	defer fc.mu.Unlock()
	a := fc.nodes[id]
	if a == nil {
		return
	}
	a.conn = nil
	switch {
	case answered: // the next attempt, which comes now, will tell
	case refused:
		changed := a.contact != atollpb.Contact_CONTACT_REFUSED
		a.setContact(atollpb.Contact_CONTACT_REFUSED)
		if ok && promiseCount == fc.promiseCount {
			next := fc.watch.Lost(r, id)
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

// heartbeatReceived notes what a process says.
func (fc *failoverController) heartbeatReceived(id string, l *nodeConn, heartbeat *atollpb.AttendResponse) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	a := fc.nodes[id]
	if a == nil || heartbeat.GetMember().GetNode() != id {
		return
	}
	before := a.last
	changed := a.contact != atollpb.Contact_CONTACT_ANSWERS || before.GetObeys() != heartbeat.Obeys || before.GetStopping() != heartbeat.Stopping || before.GetUnfit() != heartbeat.Unfit
	a.setContact(atollpb.Contact_CONTACT_ANSWERS)
	a.last, a.lastAt, a.conn = heartbeat, time.Now(), l
	if changed {
		fc.wake()
	}
}

// liveHeartbeat returns the last word of a member whose process answers, nil if it doesn't.
func (fc *failoverController) liveHeartbeat(m group.Member) *atollpb.AttendResponse {
	a := fc.nodes[m.Node]
	if a == nil || a.contact != atollpb.Contact_CONTACT_ANSWERS || group.MemberOf(a.last.Member) != m {
		return nil
	}
	return a.last
}
