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
func (k *keeper) attendAll(ctx context.Context, r group.Record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	known := map[string]bool{}
	for _, n := range r.Nodes {
		known[n.Node] = true
		if k.nodes[n.Node] != nil {
			continue
		}
		ctx, end := context.WithCancel(ctx)
		k.nodes[n.Node] = &attended{since: time.Now(), end: end}
		k.wg.Go(func() { k.attend(ctx, n.Node) })
	}
	for id, a := range k.nodes {
		if !known[id] {
			a.end()
			delete(k.nodes, id)
		}
	}
}

// attend keeps a connection to a node's process. When it ends the next attempt comes at once, and tells whether the process is gone.
func (k *keeper) attend(ctx context.Context, id string) {
	backoff := retry.Backoff{Min: redialMin, Max: redialMax}
	for first := true; ctx.Err() == nil; first = false {
		began := time.Now()
		if lasted := k.visit(ctx, id) && time.Since(began) >= redialMax; lasted || first {
			backoff.Reset()
		} else {
			backoff.Wait(ctx)
		}
	}
}

// visit listens to a node's process until the connection ends, and reports whether the process has said anything.
func (k *keeper) visit(ctx context.Context, id string) (answered bool) {
	k.mu.Lock()
	heard := k.heard
	k.mu.Unlock()
	l, err := k.reach.to(k.state().Node(id).GetClusterAddr())
	if err == nil {
		err = l.attend(ctx, &atollpb.AttendRequest{ClusterId: k.cluster, ToNodeId: id, GroupId: k.id}, k.scale.Of(LiveMax), func(said *atollpb.AttendResponse) {
			answered = true
			k.told(id, l, said)
		})
		defer func() { _ = l.Close() }()
	}
	if ctx.Err() != nil {
		return answered
	}
	k.log.Debug("a data node's connection has ended", "node_id", id, "answered", answered, "err", err)
	k.ended(id, answered, errors.Is(err, errRefused), heard)
	return answered
}

// ended notes how an attempt to listen to a node has ended. One that began before the newest promise says nothing of whether the process is gone since.
func (k *keeper) ended(id string, answered, refused bool, heard uint64) {
	_, r, ok := k.record()
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.nodes[id]
	if a == nil {
		return
	}
	a.line = nil
	switch {
	case answered: // the next attempt, which comes now, will tell
	case refused:
		news := a.contact != atollpb.Contact_CONTACT_REFUSED
		a.is(atollpb.Contact_CONTACT_REFUSED)
		if ok && heard == k.heard {
			next := k.watch.Lost(r, id)
			news = news || next.Gone != k.watch.Gone
			k.watch = next
		}
		if news {
			k.wake()
		}
	default:
		a.is(atollpb.Contact_CONTACT_SILENT)
	}
}

// told notes what a process says.
func (k *keeper) told(id string, l *line, said *atollpb.AttendResponse) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.nodes[id]
	if a == nil || said.GetMember().GetNode() != id {
		return
	}
	before := a.told
	news := a.contact != atollpb.Contact_CONTACT_ANSWERS || before.GetObeys() != said.Obeys || before.GetStopping() != said.Stopping || before.GetUnfit() != said.Unfit
	a.is(atollpb.Contact_CONTACT_ANSWERS)
	a.told, a.toldAt, a.line = said, time.Now(), l
	if news {
		k.wake()
	}
}

// present returns the last word of a member whose process answers, nil if it doesn't.
func (k *keeper) present(m group.Member) *atollpb.AttendResponse {
	a := k.nodes[m.Node]
	if a == nil || a.contact != atollpb.Contact_CONTACT_ANSWERS || group.MemberOf(a.told.Member) != m {
		return nil
	}
	return a.told
}
