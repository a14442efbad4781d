package command

import (
	"context"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// Guest is the primary's side of a Visit: a session that belongs to one of another node. It is executed as any session is, with the rights that its token
// has here, and ends with its revocation. No connection is counted for it, and no rates are asked: that happens where the client is. It
// never passes a command on, nor does it wait for another primary; its own node does.
type Guest struct {
	ex *Executor
	s  *Session
	// last is the answer to every call once the session has ended, for example by the revocation of its token.
	last *ForwardReply
	// refusal is why the open transaction has no room. EXEC answers with it.
	refusal error
}

// guests are the sessions of all guests of a node.
type guests struct {
	mu   sync.Mutex
	list map[*Session]struct{}
}

func (g *guests) all() (list []*Session) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for s := range g.list {
		list = append(list, s)
	}
	return list
}

func (g *guests) add(s *Session) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.list == nil {
		g.list = make(map[*Session]struct{})
	}
	g.list[s] = struct{}{}
}

func (g *guests) remove(s *Session) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.list, s)
}

// Guest begins a session for one of another node, which Close ends.
func (e *Executor) Guest() *Guest {
	g := &Guest{ex: e, s: &Session{Out: family.NewReply(0), guest: true}}
	e.guests.add(g.s)
	return g
}

// Close ends the session with what it watches.
func (g *Guest) Close() {
	g.ex.guests.remove(g.s)
	g.s.discard()
	g.s.remote.memory.Reset(nil)
	g.s.Out.ChargeTo(nil)
}

// Leave ends the waiting of the command under way: its client is gone, or the node stops. Any goroutine may call it.
func (g *Guest) Leave() { g.s.Close() }

// Unblock is CLIENT UNBLOCK's, from any goroutine.
func (g *Guest) Unblock(withError bool) {
	refusal := noRefusal
	if withError {
		refusal = errUnblockedBy
	}
	g.s.unblocked.Store(&refusal)
	if w := g.s.waiter.Load(); w != nil {
		w.end(refusal, false)
	}
	if acks := g.s.acks.Load(); acks != nil {
		acks.end(refusal)
	}
}

// Execute executes calls for a session of another node, and returns the last one's reply.
func (g *Guest) Execute(ctx context.Context, from ForwardSession, calls [][][]byte, o VisitOptions) ForwardReply {
	e, s := g.ex, g.s
	if len(calls) == 0 || slices.ContainsFunc(calls, func(args [][]byte) bool { return len(args) == 0 }) {
		return ForwardReply{Refused: malformed}
	}
	if g.last != nil {
		return *g.last
	}
	if !s.grant.Valid() {
		if r, ok := g.enter(from); !ok {
			return r
		}
	}
	s.turn, s.lastWrite = turn{}, written{index: o.LastWrite}
	s.unblocked.Store(nil)
	if o.Waited > 0 {
		s.turn.waits = e.env.Clock().Add(-o.Waited)
	}
	waits := s.turn.waits
	for i, args := range calls {
		s.Out.Reset(replyKeep)
		s.actFor(o.Client)
		if i == len(calls)-1 {
			s.turn.waits = waits
		}
		if g.selects(args) || !g.charge(args) {
			continue
		}
		r, ok := g.execute(ctx, args)
		s.remote.memory.Shrink(max(0, s.remote.memory.Used()-s.multi.held()))
		if !ok {
			return r
		}
	}
	r := ForwardReply{RESP: s.takeReply(), Outcome: s.outcome()}
	if s.closing {
		g.last = &ForwardReply{Refused: "the session at the primary has ended"}
	}
	if handle, err := e.node.Acquire(s.grant.NamespaceID); err == nil {
		at := handle.Store().Applied() // what the reply rests on, or more
		r.Index, r.Epoch = at.Index, at.Epoch
		handle.Release()
	}
	return r
}

// selects takes over the protocol and the database, which a replica sends in front of each call. They aren't the client's commands, so neither monitors
// nor statistics see them.
func (g *Guest) selects(args [][]byte) bool {
	s := g.s
	switch {
	case s.multi.open || len(args) != 2:
		return false
	case is(args[0], "hello") && (is(args[1], "2") || is(args[1], "3")):
		s.setProto(int(args[1][0] - '0'))
	case is(args[0], "select"):
		db, refusal := s.selected(args[1])
		if refusal != "" {
			return false
		}
		s.selectDB(db)
	default:
		return false
	}
	s.Out.OK()
	return true
}

// charge charges the memory that a command takes in the MULTI queue, as watched keys or as a waiter. If there is no room it writes the reply, and reports
// false. A transaction is then discarded as a whole.
func (g *Guest) charge(args [][]byte) bool {
	s, frame := g.s, waiterFrame
	if s.multi.open {
		frame = queueFrame
	}
	err := g.refusal
	if err == nil {
		err = s.remote.memory.Reach(s.multi.held() + argumentMemory(args, frame))
	}
	switch {
	case err == nil:
		return true
	case s.multi.open && !is(args[0], "exec"):
		g.refusal = err
	case s.multi.open:
		g.refusal = nil
		s.discard()
		s.Out.Error(execAborted + ErrorText(err))
	default:
		s.Out.Error(ErrorText(err))
	}
	return false
}

// execute executes one call. Unless ok, the session can't go on, and r answers for the calls behind it too.
func (g *Guest) execute(ctx context.Context, args [][]byte) (r ForwardReply, ok bool) {
	e, s := g.ex, g.s
	cmds := []redcon.Command{{Args: args}}
	for {
		if err := e.Execute(ctx, s, cmds, func() error { return nil }); err != nil || s.drop {
			return errorReply(errMaybe), false
		}
		if s.closing && s.view == nil { // its token is revoked
			g.last = new(errorReply(errRevoked))
			return *g.last, false
		}
		if !s.turn.refused {
			return r, true
		}
		if s.hurried.Load() || !e.leads(ctx, s) {
			return ForwardReply{Refused: moving, Args: s.turn.args}, false
		}
		s.turn.refused = false
	}
}

// enter gives the guest the rights that the other session's token has in this node's view.
func (g *Guest) enter(from ForwardSession) (r ForwardReply, ok bool) {
	handle, err := g.ex.node.Acquire(from.NamespaceID)
	if err != nil {
		return ForwardReply{Refused: primaryLoading}, false
	}
	defer handle.Release()
	v := handle.View()
	grant, ok := g.ex.grantOf(v, from)
	if !ok {
		return errorReply(errRevoked), false
	}
	g.ex.adopt(g.s, v, grant)
	g.s.chargeNamespace()
	return ForwardReply{}, true
}

// HurryGuests ends the waiting of all guests: this node stops, and their own nodes try the next primary.
func (e *Executor) HurryGuests() {
	for _, s := range e.guests.all() {
		s.Hurry()
	}
}
