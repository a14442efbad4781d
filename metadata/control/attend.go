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
	redialMin = 25 * time.Millisecond
	redialMax = time.Second
	lookWait  = 300 * time.Millisecond // to find out whether a process is gone
)

// attended is what the leader knows of a node's process.
type attended struct {
	contact atollpb.Contact
	since   time.Time // it has been so
	told    *atollpb.AttendResponse
	toldAt  time.Time
	line    *line // while it answers
	end     context.CancelFunc
}

func (a *attended) tell(m *atollpb.MemberState) {
	m.Contact, m.ContactMs = a.contact, time.Since(a.since).Milliseconds()
	if t := a.told; t != nil {
		m.ToldMs = time.Since(a.toldAt).Milliseconds()
		m.Member, m.Written, m.Obeys, m.Stopping, m.Unfit = t.Member, t.Written, t.Obeys, t.Stopping, t.Unfit
	}
}

func (a *attended) is(c atollpb.Contact) {
	if a.contact != c {
		a.contact, a.since = c, time.Now()
	}
}

// attendAll attends every node of the record, and no other.
func (fc *failoverController) attendAll(ctx context.Context, r group.Record) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	known := map[string]bool{}
	for _, n := range r.Nodes {
		known[n.Node] = true
		if fc.nodes[n.Node] != nil {
			continue
		}
		ctx, end := context.WithCancel(ctx)
		fc.nodes[n.Node] = &attended{since: time.Now(), end: end}
		fc.wg.Go(func() { fc.attend(ctx, n.Node) })
	}
	for id, a := range fc.nodes {
		if !known[id] {
			a.end()
			delete(fc.nodes, id)
		}
	}
}

// attend keeps a connection to a node's process. When it ends the next attempt comes at once, and tells whether the process is gone.
func (fc *failoverController) attend(ctx context.Context, id string) {
	backoff := retry.Backoff{Min: redialMin, Max: redialMax}
	for first := true; ctx.Err() == nil; first = false {
		began := time.Now()
		if lasted := fc.visit(ctx, id) && time.Since(began) >= redialMax; lasted || first {
			backoff.Reset()
		} else {
			backoff.Wait(ctx)
		}
	}
}

// visit listens to a node's process until the connection ends, and reports whether the process has said anything.
func (fc *failoverController) visit(ctx context.Context, id string) (answered bool) {
	fc.mu.Lock()
	heard := fc.heard
	fc.mu.Unlock()
	l, err := fc.reach.to(fc.state().Node(id).GetClusterAddr())
	if err == nil {
		err = l.attend(ctx, &atollpb.AttendRequest{ClusterId: fc.cluster, ToNodeId: id, GroupId: fc.id}, fc.scale.Of(LiveMax), func(said *atollpb.AttendResponse) {
			answered = true
			fc.told(id, l, said)
		})
		defer func() { _ = l.Close() }()
	}
	if ctx.Err() != nil {
		return answered
	}
	fc.log.Debug("a data node's connection has ended", "node_id", id, "answered", answered, "err", err)
	fc.ended(id, answered, errors.Is(err, errRefused), heard)
	return answered
}

// ended notes how an attempt to listen to a node has ended. One that began before the newest promise says nothing of whether the process is gone since.
func (fc *failoverController) ended(id string, answered, refused bool, heard uint64) {
	_, r, ok := fc.record()
	fc.mu.Lock()
	defer fc.mu.Unlock()
	a := fc.nodes[id]
	if a == nil {
		return
	}
	a.line = nil
	switch {
	case answered: // the next attempt, which comes now, will tell
	case refused:
		news := a.contact != atollpb.Contact_CONTACT_REFUSED
		a.is(atollpb.Contact_CONTACT_REFUSED)
		if ok && heard == fc.heard {
			next := fc.watch.Lost(r, id)
			news = news || next.Gone != fc.watch.Gone
			fc.watch = next
		}
		if news {
			fc.wake()
		}
	default:
		a.is(atollpb.Contact_CONTACT_SILENT)
	}
}

// told notes what a process says.
func (fc *failoverController) told(id string, l *line, said *atollpb.AttendResponse) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	a := fc.nodes[id]
	if a == nil || said.GetMember().GetNode() != id {
		return
	}
	before := a.told
	news := a.contact != atollpb.Contact_CONTACT_ANSWERS || before.GetObeys() != said.Obeys || before.GetStopping() != said.Stopping || before.GetUnfit() != said.Unfit
	a.is(atollpb.Contact_CONTACT_ANSWERS)
	a.told, a.toldAt, a.line = said, time.Now(), l
	if news {
		fc.wake()
	}
}

// present returns the last word of a member whose process answers, nil if it doesn't.
func (fc *failoverController) present(m group.Member) *atollpb.AttendResponse {
	a := fc.nodes[m.Node]
	if a == nil || a.contact != atollpb.Contact_CONTACT_ANSWERS || group.MemberOf(a.told.Member) != m {
		return nil
	}
	return a.told
}
