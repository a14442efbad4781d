package placement

import (
	"fmt"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// step is an event. It leaves the world unchanged if it can't happen.
type step struct {
	name string
	do   func(*world)
}

func allSteps(replicas bool) []step {
	steps := []step{
		{"a move opens", (*world).open},
		{"the move is aborted", func(w *world) {
			w.change(Abort(w.now.placement, w.now.placement.GetMove().GetId(), "", w.moment()))
		}},
		{"the operator suspends or resumes the namespace", (*world).suspend},
	}
	for back := range uint64(6) {
		steps = append(steps, step{fmt.Sprintf("the metadata is restored from %d revisions ago", back), func(w *world) { w.restore(back) }})
	}
	for i := range 2 {
		steps = append(steps, step{"a request to switch arrives", func(w *world) {
			if a := w.switches[i]; w.current(a) {
				w.change(Switch(w.now.placement, a.move, a.by, 0, w.moment()))
			}
		}}, step{"a report of a drop arrives", func(w *world) {
			if a := w.drops[i]; w.current(a) {
				w.change(Unlist(w.now.placement, a.by.Group, a.move), nil)
			}
		}})
	}
	for g := range 2 {
		add := func(name string, do func(*world, int)) {
			steps = append(steps, step{fmt.Sprintf("group %d %s", g+1, name), func(w *world) { do(w, g) }})
		}
		add("learns the next view", func(w *world, g int) { w.learn(&w.groups[g].primary) })
		add("executes a write", (*world).write)
		add("replicates its log", (*world).replicate)
		add("seals", (*world).seal)
		add("has a deposed primary that seals", (*world).sealDeposed)
		add("clears its seal", (*world).unseal)
		add("writes a lost seal again", (*world).reseal)
		add("is assigned the namespace", (*world).assign)
		add("begins to receive", (*world).begin)
		add("completes its copy", (*world).arrive)
		add("asks for the switch", (*world).askSwitch)
		add("drops its copy", (*world).drop)
		add("adopts its copy", (*world).adopt)
		add("restarts in its epoch", (*world).restart)
		add("opens after the lease has ended", func(w *world, g int) { w.groups[g].leased = false })
		add("fails over and keeps its tail", func(w *world, g int) { w.failover(g, w.groups[g].primary.rows, &w.left.failovers) })
		add("fails over and loses its tail", func(w *world, g int) { w.failover(g, w.groups[g].replicated, &w.left.failovers) })
		add("forces its replica to be primary", (*world).force)
		if replicas {
			add("has a replica that learns the next view", func(w *world, g int) { w.learn(&w.groups[g].replica) })
			add("has a replica that applies the log", (*world).apply)
		}
	}
	return steps
}

func (w *world) open() {
	p, owner := w.now.placement, Owner(w.now.placement)
	if w.left.moves == 0 || p.GetMove() != nil {
		return
	}
	// The controller opens no move while the owner refuses the namespace, or a complete copy is stray.
	for g, me := range w.groups {
		if c := me.primary.rows.Copy; Stray(w.now.admission(g), c) && (groupID(g) == owner || c.IsComplete()) {
			return
		}
	}
	w.left.moves--
	if !Moving(p) {
		p, _ = Request(p, &atollpb.MoveRequest{Target: 3 - owner}, w.moment())
	}
	w.change(Open(p, w.now.epochs[owner-1], w.now.epochs[2-owner], w.moment()))
}

// arriveBeforeDisaster runs a move up to the request for the switch, and allows a failover and a restore. Few random
// schedules would reach these faults at this point by themselves.
func (w *world) arriveBeforeDisaster() {
	w.open()
	w.learn(&w.groups[0].primary)
	w.learn(&w.groups[1].primary)
	w.begin(1)
	w.seal(0)
	w.arrive(1)
	w.replicate(1)
	w.askSwitch(1)
	w.left.failovers, w.left.restores = max(w.left.failovers, 1), 1
}

func (w *world) learn(n *node) { n.view = w.now.at(n.view.revision + 1) }

// commit appends a change of the Copy to the primary's log. Only a complete copy keeps its rows.
func (n *node) commit(c Copy) {
	if n.rows.Copy == c {
		return
	}
	n.rows.Copy, n.rows.needs = c, n.view.revision
	if c.Phase != Complete {
		n.rows.writes = 0
	}
}

func (w *world) write(g int) {
	if me := &w.groups[g]; w.left.writes > 0 && !me.leased && me.primary.serves(g) {
		me.primary.rows.writes |= 1 << w.left.writes
		me.pending |= 1 << w.left.writes
		w.left.writes--
	}
}

func (w *world) replicate(g int) {
	me := &w.groups[g]
	w.acked |= me.pending
	me.replicated, me.pending = me.primary.rows, 0
}

func (w *world) apply(g int) {
	if me := &w.groups[g]; me.replica.view.revision >= me.replicated.needs {
		me.replica.rows = me.replicated
	}
}

// seal commits the seal on the primary's disk alone, and sends the end of the log.
func (w *world) seal(g int) {
	if me := &w.groups[g]; !me.leased {
		w.sealOn(&me.primary, g)
	}
}

func (w *world) sealDeposed(g int) {
	if me := &w.groups[g]; me.leased {
		w.sealOn(&me.deposed, g)
	}
}

func (w *world) sealOn(n *node, g int) {
	move := n.view.placement.GetMove().GetId()
	if c, err := Seal(n.view.admission(g), n.view.epochs[g], move, n.rows.Copy); err == nil {
		n.commit(c)
		send(&w.ends, end{move, n.rows.writes})
	}
}

func (w *world) unseal(g int) {
	n := &w.groups[g].primary
	if c, ok := Unseal(n.view.admission(g), n.rows.Copy); ok {
		n.commit(c)
	}
}

func (w *world) reseal(g int) {
	me := &w.groups[g]
	if c, ok := Reseal(me.primary.view.admission(g), me.primary.rows.Copy); ok && !me.leased {
		me.primary.commit(c)
	}
	// From now on, restored metadata must not bring the stale copy back. A copy that a forced failover has revived after
	// its drop is no longer listed, so it stays unsealed.
	p := w.now.placement
	revived := Owner(p) != groupID(g) && StaleIn(p, groupID(g)) == nil
	if me.primary.view == w.now && w.now.lineageID == "h1" && p.GetMove() == nil && !me.leased && !revived {
		me.sealLost = false
	}
}

func (w *world) begin(g int) {
	me := &w.groups[g]
	n, move := &me.primary, me.primary.view.placement.GetMove().GetId()
	if c, err := Begin(n.view.admission(g), n.view.epochs[g], move, n.rows.Copy); err == nil {
		n.commit(c)
		me.receiving = move
	}
}

func (w *world) arrive(g int) {
	me := &w.groups[g]
	for _, e := range w.ends {
		if c := me.primary.rows.Copy; c.Phase == Incoming && c.Move == e.move && me.receiving == e.move {
			me.primary.commit(Arrive(c))
			me.primary.rows.writes = e.writes
		}
	}
}

func (w *world) askSwitch(g int) {
	me := &w.groups[g]
	durable := me.replicated.Copy
	if me.receiving != 0 && durable.Phase == Complete && durable.Move == me.receiving {
		send(&w.switches, ask{me.receiving, Caller{groupID(g), me.primary.view.epochs[g]}, durable.History})
	}
}

func (w *world) drop(g int) {
	me := &w.groups[g]
	n := &me.primary
	if c, due := Drop(n.view.admission(g), n.rows.Copy, 0, true); due != nil {
		n.commit(c)
		if me.replicated == n.rows {
			send(&w.drops, ask{due.Move, Caller{groupID(g), n.view.epochs[g]}, n.view.lineageID})
		}
	}
}

func (w *world) adopt(g int) {
	n := &w.groups[g].primary
	if c, wipe, ok := Adopt(n.view.admission(g), n.rows.Copy); ok {
		if n.commit(c); wipe {
			n.rows.writes = 0
		}
	}
}

func (w *world) restart(g int) {
	w.groups[g].receiving = 0
}

// failover begins a new epoch, whose primary has the rows r, and reports whether it has.
func (w *world) failover(g int, r rows, left *int8) bool {
	me := &w.groups[g]
	losesSeal := r.Copy != me.primary.rows.Copy && r.SealedBy == 0 && r.Phase == Complete
	if *left == 0 || me.leased {
		return false
	}
	*left--
	f := w.now.facts
	f.epochs[g] = w.now.revision + 1
	w.decide(NewEpoch(w.now.placement, groupID(g), w.moment()), f)
	me.sealLost = me.sealLost || losesSeal
	// An epoch is a revision, so its primary knows everything before it.
	me.deposed, me.leased, me.primary, me.pending, me.receiving = me.primary, true, node{rows: r, view: w.now}, 0, 0
	return true
}

// force performs a forced failover to a replica that may lack acknowledged writes, or even the arrival of the copy.
func (w *world) force(g int) {
	me := &w.groups[g]
	if !w.failover(g, me.replica.rows, &w.left.forced) {
		return
	}
	me.replicated, me.leased, w.accepted = me.replica.rows, false, true
	switch {
	case w.now.lineageID != "h1": // The metadata doesn't know which group has served what.
		w.acked &= me.replica.rows.writes | 1
	case Owner(w.now.placement) == groupID(g):
		// The operator gives up what the group has written. That doesn't excuse serving without what a move brought.
		w.acked &= me.replica.rows.writes | w.now.brought
	}
}

// restore replaces the metadata with an older record under a new lineage.
func (w *world) restore(back uint64) {
	if w.left.restores == 0 || back >= w.now.revision {
		return
	}
	w.left.restores--
	old := w.now.at(w.now.revision - back)
	f := w.now.facts
	f.lineageID, f.brought = fmt.Sprint("h", w.now.revision+1), old.brought
	w.decide(End(old.placement, Cancelled, "", w.moment()), f)
}

// suspend suspends a namespace whose copies conflict, and resumes it once they don't.
func (w *world) suspend() {
	f := w.now.facts
	_, conflict := Newest(w.copies())
	if f.suspended = conflict != nil; f != w.now.facts {
		w.decide(w.now.placement, f)
	}
}

// assign makes a group the owner as control.PlanAssignment allows, once every primary has reported on the present
// record. The operator follows the recommendation, and may choose either copy in a conflict.
func (w *world) assign(to int) {
	for _, me := range w.groups {
		if me.primary.view != w.now || me.leased || me.replicated != me.primary.rows {
			return
		}
	}
	p, owner, copies := w.now.placement, int(Owner(w.now.placement)-1), w.copies()
	a, ownersCopy, chosen := w.now.admission(owner), w.groups[owner].primary.rows.Copy, w.groups[to].primary.rows
	newest, conflict := Newest(copies)
	_, _, adopting := Adopt(a, ownersCopy)
	serves := !Stray(a, ownersCopy)
	if adopting || newest == groupID(1-to) || serves && (conflict == nil || to != owner && !w.now.suspended) {
		return
	}
	if w.acked&^chosen.writes != 0 {
		if !w.accepted && conflict == nil {
			w.wrong = "the copy that counts as the newest lacks an acknowledged write"
		}
		w.acked &= chosen.writes
	}
	beginEmpty := !copies[groupID(to)].IsComplete()
	if beginEmpty { // The operator accepts that. The group may have a listed copy, and drop it before it sees the assignment.
		w.acked = 0
	}
	for g := range w.groups {
		// A command that is still running began before the assignment, so it counts among the discarded writes.
		w.groups[g].primary.idle, w.groups[g].sealLost = w.now.revision, false
	}
	if !serves || to != owner {
		p = Assign(p, groupID(to), beginEmpty, w.moment())
	}
	w.change(Discard(p, []uint32{groupID(1 - to)}, 0, w.moment()), nil)
	w.accepted = true // The owner refuses the namespace until it has adopted its copy.
}
