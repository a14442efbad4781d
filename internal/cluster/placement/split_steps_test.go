package placement

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// splitStep is an event in a group, or in the metadata. Each schedule draws one of its weights.
type splitStep struct {
	name    string
	weights []int
	do      func(*splitGroup)
}

func (w *splitWorld) steps() []splitStep {
	often, seldom, fault := []int{16, 32, 64}, []int{2, 8, 16}, []int{0, 0, 1, 2}
	someShards := func(do func(*splitGroup, Shard)) func(*splitGroup) {
		return func(g *splitGroup) {
			for _, s := range AllShards(g.view.Namespace) {
				if w.IntN(4) > 0 {
					do(g, s)
				}
			}
		}
	}
	return []splitStep{
		{"a move or split opens", seldom, w.open},
		{"a request arrives", often, func(*splitGroup) {
			if n := len(w.asks); n > 0 {
				w.deliver(w.asks[n-1-w.IntN(min(n, 4))])
			}
		}},
		{"learns the next view", often, func(g *splitGroup) { g.view = w.views[min(g.view.revision+1, w.now().revision)] }},
		{"executes a write", seldom, w.write},
		{"replicates its log", often, w.replicate},
		{"seals", often, someShards(w.seal)},
		{"receives", often, someShards(w.receive)},
		{"collects arrivals", often, someShards(w.collect)},
		{"corrects its seals", often, someShards(w.reconcile)},
		{"drops stale copies", []int{0, 4, 32}, someShards(w.drop)},
		{"all groups catch up", fault, func(*splitGroup) { w.settle(false) }},
		{"an attempt is aborted", fault, func(*splitGroup) {
			s := w.anyActive()
			p, err := Abort(s.Placement, s.Placement.GetMove().GetId(), "", w.moment())
			w.change(s, p, err)
		}},
		{"everything is cancelled", fault, func(*splitGroup) { w.decide(w.cancelAll) }},
		{"restarts in its epoch", fault, func(g *splitGroup) { clear(g.receiving) }},
		{"fails over and loses its tail", fault, w.failover},
		{"forces a failover to a replica that lacks the pending children", fault, w.force},
		{"the metadata is restored", []int{0, 0, 0, 1}, func(*splitGroup) { w.restore() }},
	}
}

func (w *splitWorld) anyActive() Shard { return w.now().active[w.IntN(len(w.now().active))] }

// open requests a move to g or a split, unless one is queued, and opens its next attempt.
func (w *splitWorld) open(g *splitGroup) {
	if w.restored() {
		return
	}
	s, request := w.anyActive(), &atollpb.MoveRequest{Target: g.id}
	if most := s.Slots.Len() / partSlots; most > 1 && w.IntN(4) > 0 {
		request.Target = 0
		for _, slots := range s.Slots.Divide([]int{2, 2, most}[w.IntN(3)]) {
			w.lastID++
			request.Children = append(request.Children, Location{w.lastID, slots, groupID(w.IntN(splitGroups))}.Child())
		}
	}
	p, err := Request(s.Placement, request, w.moment())
	w.change(s, p, err)
	s, _ = FindShard(w.now().Namespace, s.ID)
	p, err = OpenAttempt(s.Placement, func(group uint32) uint64 { return w.now().epochs[group] }, w.moment())
	w.change(s, p, err)
}

func (w *splitWorld) cancelAll(v *splitView) {
	for _, s := range ActiveShards(v.Namespace) {
		SetPlacement(v.Namespace, s.ID, End(s.Placement, Cancelled, "", w.moment()))
	}
}

func (w *splitWorld) send(g *splitGroup, s Shard, move uint64, dropped bool) {
	a := shardAsk{ask{move, Caller{g.id, g.view.epochs[g.id]}, g.view.lineageID}, s.ID, dropped}
	w.asks = append(slices.DeleteFunc(w.asks, func(other shardAsk) bool { return other == a }), a)
}

// deliver applies a request as raftfsm.ChangeMove does.
func (w *splitWorld) deliver(a shardAsk) {
	switch s, known := FindShard(w.now().Namespace, a.shard); {
	case !known || a.lineageID != w.now().lineageID || a.by.Epoch != w.now().epochs[a.by.Group]:
	case a.dropped:
		w.change(s, Unlist(s.Placement, a.by.Group, a.move), nil)
	default:
		p, err := Switch(s.Placement, a.move, a.by, 0, w.moment())
		if w.hasStandby && p != s.Placement {
			p = Hold(p, s.Owner())
		}
		w.change(s, p, err)
	}
}

func (w *splitWorld) write(g *splitGroup) {
	next := writes(1) << w.written // 0 once all bits are used
	for _, s := range w.served(g) {
		if r := g.primary[s.ID]; next.within(s.Slots) != 0 {
			r.writes |= next
			g.primary[s.ID], g.pending = r, g.pending|next
			w.written++
			return
		}
	}
}

func (w *splitWorld) replicate(g *splitGroup) {
	w.acked |= g.pending
	g.replicated, g.pending = maps.Clone(g.primary), 0
}

// seal commits the seal on the primary's disk alone, and sends the end of the log to all targets.
func (w *splitWorld) seal(g *splitGroup, s Shard) {
	m, r := s.Placement.GetMove(), g.primary[s.ID]
	sealed, err := Seal(g.view.admission(g.id, s), g.view.epochs[g.id], m.GetId(), r.Copy)
	if err != nil {
		return
	}
	g.commit(s.ID, sealed)
	w.ends[stream{s.ID, m.Id}] = r.writes
	for _, c := range m.Children {
		w.ends[stream{ShardID(c.Shard), m.Id}] = r.writes.within(SlotsOf(c))
	}
}

// receive takes a target's next step. Once its copy is durable, a child tells the source, and the target of a move asks
// for the switch.
func (w *splitWorld) receive(g *splitGroup, s Shard) {
	c, in := g.primary[s.ID].Copy, stream{s.ID, g.receiving[s.ID]}
	content, ended := w.ends[in]
	switch begun, err := Begin(g.view.admission(g.id, s), g.view.epochs[g.id], s.Placement.GetMove().GetId(), c); {
	case err == nil:
		g.commit(s.ID, begun)
		g.receiving[s.ID] = begun.Move
	case !ended || c.Move != in.move || c.Phase == Dropped:
	case c.Phase == Incoming:
		g.primary[s.ID] = rows{Copy: Arrive(c), writes: content}
	case g.replicated[s.ID].Copy != c:
	case !s.IsActive():
		w.arrivals[in] = true
	case s.Placement.GetMove().GetId() == in.move:
		w.send(g, s, in.move, false)
	}
}

// collect asks for the switch of a split whose children have all arrived.
func (w *splitWorld) collect(g *splitGroup, s Shard) {
	m, arrived := Sends(g.view.admission(g.id, s), g.view.epochs[g.id]), 0
	for _, c := range m.GetChildren() {
		if w.arrivals[stream{ShardID(c.Shard), m.Id}] {
			arrived++
		}
	}
	if arrived > 0 && arrived == len(m.Children) {
		w.send(g, s, m.Id, false)
	}
}

func (w *splitWorld) reconcile(g *splitGroup, s Shard) {
	a, c := g.view.admission(g.id, s), g.primary[s.ID].Copy
	if next, ok := Unseal(a, c); ok {
		g.commit(s.ID, next)
	} else if next, _, ok := Adopt(a, c); ok {
		g.commit(s.ID, next)
	} else if next, ok := Reseal(a, c); ok {
		g.commit(s.ID, next)
	}
}

func (w *splitWorld) drop(g *splitGroup, s Shard) {
	if c, due := Drop(g.view.admission(g.id, s), g.primary[s.ID].Copy, w.nowMs, !w.hasStandby); due != nil {
		if g.commit(s.ID, c); g.replicated[s.ID].Copy == c {
			w.send(g, s, due.Move, true)
		}
	}
}

// settle lets every group learn the present view and act on it.
func (w *splitWorld) settle(drop bool) {
	for range 3 {
		for _, g := range w.groups {
			g.view = w.now()
			for _, s := range AllShards(g.view.Namespace) {
				if w.reconcile(g, s); drop {
					w.drop(g, s)
				}
			}
			w.replicate(g)
		}
		for _, a := range w.asks {
			w.deliver(a)
		}
	}
	// A seal can't be written again for a copy that an attempt is about to replace.
	w.sealLost = w.sealLost && (w.restored() || slices.ContainsFunc(w.now().active, func(s Shard) bool { return s.Placement.GetMove().GetTarget() != 0 }))
}

func (w *splitWorld) failover(g *splitGroup) {
	for id, r := range g.primary {
		kept := g.replicated[id].Copy
		w.sealLost = w.sealLost || kept != r.Copy && kept.CheckWritable() == nil
	}
	w.decide(func(v *splitView) {
		v.epochs[g.id] = v.revision
		for _, s := range v.active {
			SetPlacement(v.Namespace, s.ID, NewEpoch(s.Placement, g.id, w.moment()))
		}
	})
	g.view, g.primary, g.pending = w.now(), maps.Clone(g.replicated), 0
	clear(g.receiving)
}

// force loses durable arrivals, but no acknowledged write.
func (w *splitWorld) force(g *splitGroup) {
	for _, s := range AllShards(w.now().Namespace) {
		if s.Placement.GetState() == Pending {
			delete(g.replicated, s.ID)
		}
	}
	w.failover(g)
}

// restore replaces the metadata with an older record under a new lineage.
func (w *splitWorld) restore() {
	if w.restored() || len(w.ends) == 0 {
		return
	}
	w.decide(func(v *splitView) {
		v.Namespace, v.lineageID = proto.CloneOf(w.views[w.IntN(len(w.views))].Namespace), "restored"
		w.cancelAll(v)
	})
}
