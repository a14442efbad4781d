package placement

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// The simulator runs this package's decisions for one namespace and two groups. A group is reduced to what rpc/group
// guarantees, which rpc/grouptest checks: a log whose replicated part survives a failover, one primary per epoch, and a
// deposed primary whose lease ends before its successor opens. Views lag, and messages arrive late, often or never.

// writes is a set of client writes. Bit 0 is the data with which the namespace starts.
type writes uint32

// record is the metadata at one revision. Records are immutable and interned, so equal chains of records are equal pointers.
type record struct {
	facts
	revision  uint64
	placement *atollpb.Placement
}

type facts struct {
	previous  *record
	encoded   string // the placement
	lineageID string
	epochs    [2]uint64
	suspended bool
	brought   writes // what had been acknowledged when the owner got the namespace
}

// at returns the record of a revision that is not above r's.
func (r *record) at(revision uint64) *record {
	for r.revision > revision {
		r = r.previous
	}
	return r
}

func (r *record) admission(g int) Admission {
	return Admission{Group: groupID(g), Revision: r.revision, History: r.lineageID, Placement: r.placement}
}

func groupID(g int) uint32 { return uint32(g) + 1 }

// rows is the namespace in a store, as of some log entry.
type rows struct {
	Copy
	writes writes
	needs  uint64 // the revision that the entry requires
}

type node struct {
	rows rows
	view *record
	idle uint64 // Every command that a view below this revision has admitted has ended.
}

type group struct {
	primary, replica node
	deposed          node   // the primary of the previous epoch; its view is nil if there is none
	leased           bool   // The deposed primary may still answer reads, so the primary has not opened.
	replicated       rows   // what every in-sync member has
	pending          writes // executed, and not yet replicated
	sealLost         bool   // A failover has lost the seal, and the new primary hasn't had the chance to write it again.
	receiving        uint64 // the move whose stream the primary has accepted; a restart forgets it
}

// ask is a primary's request to the metadata service.
type ask struct {
	move      uint64
	by        Caller
	lineageID string
}

// end is the source's last message of a move.
type end struct {
	move   uint64
	writes writes
}

// budget is how many more events of each kind may happen.
type budget struct{ writes, moves, failovers, forced, restores int8 }

// world is a state of the simulation. It is comparable, and is copied for each step.
type world struct {
	records *interned
	now     *record
	groups  [2]group
	acked   writes
	left    budget

	// The two latest messages of each kind. They stay deliverable.
	ends            [2]end
	switches, drops [2]ask

	accepted bool // An operator has accepted a loss: a forced failover, or an assignment that couldn't avoid one.
	wrong    string
}

// interned holds the records of one simulation.
type interned struct{ byFacts map[facts]*record }

func newWorld(b budget) world {
	w := world{records: &interned{map[facts]*record{}}, acked: 1, left: b}
	w.now = &record{revision: 1, facts: facts{lineageID: "h1", epochs: [2]uint64{1, 1}, brought: 1}}
	for g := range w.groups {
		first := rows{writes: writes(1 - g)}
		w.groups[g] = group{primary: node{rows: first, view: w.now}, replica: node{rows: first, view: w.now}, replicated: first}
	}
	return w
}

func (w *world) moment() Moment { return Moment{Revision: w.now.revision + 1} }

// decide commits the next record. f has its lineage and epochs.
func (w *world) decide(p *atollpb.Placement, f facts) {
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(p)
	if err != nil {
		panic(err)
	}
	f.previous, f.encoded = w.now, string(encoded)
	if w.records.byFacts[f] == nil {
		w.records.byFacts[f] = &record{f, w.now.revision + 1, p}
	}
	w.now = w.records.byFacts[f]
}

// change commits the result of a transition, unless that was refused or has no effect.
func (w *world) change(p *atollpb.Placement, err error) {
	if err != nil || p == w.now.placement {
		return
	}
	f := w.now.facts
	if p.GetPlacedBy() != w.now.placement.GetPlacedBy() {
		f.brought = w.acked
	}
	w.decide(p, f)
}

// current reports whether the state machine accepts a request, as raftfsm.ChangeMove does.
func (w *world) current(a ask) bool {
	return a.move != 0 && a.lineageID == w.now.lineageID && a.by.Epoch == w.now.epochs[a.by.Group-1]
}

func send[M comparable](box *[2]M, m M) {
	if box[0] != m && box[1] != m {
		box[0], box[1] = m, box[0]
	}
}

// serves reports whether a primary would execute a command. The command may have been admitted by any view of the
// primary's epoch, and have waited since.
func (n node) serves(g int) bool {
	for admitted := n.view; admitted != nil && admitted.revision >= max(n.view.epochs[g], n.idle); admitted = admitted.previous {
		if !admitted.suspended && Check(admitted.admission(g), n.rows.Copy) == nil {
			return true
		}
	}
	return false
}

// violation names the guarantee that w breaks, or returns "".
func (w *world) violation() string {
	a, b := &w.groups[0], &w.groups[1]
	switch {
	case w.wrong != "":
		return w.wrong
	case w.now.lineageID != "h1" && (a.sealLost || b.sealLost):
		return w.unreported()
	case a.primary.serves(0) && b.primary.serves(1):
		return "two groups serve the namespace"
	case !w.accepted && w.acked&^a.replicated.writes != 0 && w.acked&^b.replicated.writes != 0:
		return "no group has the acknowledged writes"
	}
	for g, me := range w.groups {
		replica := me.replica
		switch {
		case me.primary.serves(g) && w.acked&^me.primary.rows.writes != 0:
			return fmt.Sprintf("the primary of group %d serves without an acknowledged write", g+1)
		case me.leased && me.deposed.serves(g) && w.acked&^me.deposed.rows.writes != 0:
			return fmt.Sprintf("the deposed primary of group %d answers without an acknowledged write", g+1)
		case Check(replica.view.admission(g), replica.rows.Copy) == nil && replica.view.brought&w.acked&^replica.rows.writes != 0:
			return fmt.Sprintf("a replica of group %d serves a copy that is empty, or older than the move", g+1)
		case replica.rows.needs > replica.view.revision:
			return fmt.Sprintf("a replica of group %d shows rows before their view", g+1)
		}
	}
	return w.unavailable()
}

// unreported checks what remains guaranteed if both a seal and the metadata that knew its move are lost, so that the
// source may serve its stale copy: no acknowledged write is dropped, and the operator is told where else it may be.
func (w *world) unreported() string {
	owner := int(Owner(w.now.placement) - 1)
	mine, other := w.groups[owner].primary.rows, w.groups[1-owner].primary.rows
	newest, _ := Newest(w.copies())
	switch missing := w.acked &^ mine.writes; {
	case !w.accepted && missing&^other.writes != 0:
		return "no group has the acknowledged writes"
	case missing&other.writes != 0 && Check(w.now.admission(owner), mine.Copy) == nil && (newest == groupID(owner) || !Stray(w.now.admission(1-owner), other.Copy)):
		return "the owner serves a stale copy, and that isn't reported"
	}
	return ""
}

// copies returns what the primaries would report on the present record, as control.CopiesOf gathers it.
func (w *world) copies() map[uint32]Copy {
	copies := LeftBehind(w.now.placement, w.now.lineageID)
	for g, me := range w.groups {
		switch a := w.now.admission(g); {
		case Stray(a, me.primary.rows.Copy):
			copies[a.Group] = me.primary.rows.Copy
		case a.Group == Owner(a.Placement):
			copies[a.Group] = Copy{Move: a.Placement.GetPlacedBy(), History: a.History}
		}
	}
	return copies
}

// unavailable checks that the owner would serve the namespace if the move were cancelled, or else that it reports the
// namespace to the operator, which only a disaster may make necessary.
func (w *world) unavailable() string {
	owner := int(Owner(w.now.placement) - 1)
	a := w.now.admission(owner)
	a.Revision++
	if a.Placement.GetMove() != nil {
		a.Placement = End(a.Placement, Cancelled, "", w.moment())
	}
	c, _ := Unseal(a, w.groups[owner].primary.rows.Copy)
	if Check(a, c) == nil || Stray(a, c) && (w.accepted || w.now.lineageID != "h1") {
		return ""
	}
	return "nobody serves the namespace after the move is given up"
}
