package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// The simulator of splits has one namespace whose shards split and move among three groups. Its groups are those of
// world_test.go, but each has a store with many shards.

const (
	splitGroups = 3
	// The slots are cut only into this many parts. Write i goes to part i%parts, and each part starts with one write.
	parts     = 4
	partSlots = hashslot.Count / parts
)

// within returns the writes to a range of slots.
func (ws writes) within(r hashslot.Range) (kept writes) {
	for part := r.First / partSlots; part <= r.Last/partSlots; part++ {
		kept |= ws & (0x11111111 << part)
	}
	return kept
}

// splitView is the metadata at one revision.
type splitView struct {
	*atollpb.Namespace
	active    []Shard
	revision  uint64
	lineageID string
	epochs    [splitGroups + 1]uint64 // by group id
}

func (v *splitView) admission(group uint32, s Shard) Admission {
	return Admission{Group: group, Revision: v.revision, History: v.lineageID, Placement: s.Placement, Origin: s.Origin()}
}

type store map[ShardID]rows

type splitGroup struct {
	id                  uint32
	view                *splitView
	primary, replicated store
	pending             writes
	receiving           map[ShardID]uint64 // A restart forgets the streams.
}

// commit changes a Copy. Only a complete copy keeps its rows.
func (g *splitGroup) commit(id ShardID, c Copy) {
	r := g.primary[id]
	if r.Copy = c; c.Phase != Complete {
		r.writes = 0
	}
	g.primary[id] = r
}

// stream identifies the transfer to one target in one attempt.
type stream struct {
	target ShardID
	move   uint64
}

// shardAsk is a request for a switch, or the report of a drop.
type shardAsk struct {
	ask
	shard   ShardID
	dropped bool
}

type splitWorld struct {
	*rand.Rand
	views    []*splitView // by revision
	groups   []*splitGroup
	acked    writes
	written  int
	lastID   ShardID
	idle     uint64 // as in node
	sealLost bool   // A failover has lost a seal, and the groups have not settled since.
	schedule []string

	hasStandby bool // Switches hold the source's copy, and no disk is low.
	nowMs      int64

	// Messages stay deliverable.
	ends     map[stream]writes
	arrivals map[stream]bool
	asks     []shardAsk
}

func newSplitWorld(random *rand.Rand) *splitWorld {
	w := &splitWorld{Rand: random, acked: 1<<parts - 1, written: parts, lastID: 1, ends: map[stream]writes{}, arrivals: map[stream]bool{}}
	n := &atollpb.Namespace{Id: 1}
	w.views = []*splitView{{Namespace: n, active: ActiveShards(n), lineageID: "first"}}
	for g := range splitGroups {
		w.groups = append(w.groups, &splitGroup{id: groupID(g), view: w.now(), primary: store{}, replicated: store{}, receiving: map[ShardID]uint64{}})
	}
	w.groups[0].primary[1] = rows{writes: w.acked}
	w.replicate(w.groups[0])
	return w
}

func (w *splitWorld) now() *splitView { return w.views[len(w.views)-1] }
func (w *splitWorld) moment() Moment  { return Moment{Revision: uint64(len(w.views))} }
func (w *splitWorld) restored() bool  { return w.now().lineageID != "first" }

// decide commits one Raft command.
func (w *splitWorld) decide(change func(*splitView)) {
	next := *w.now()
	next.Namespace = proto.CloneOf(next.Namespace)
	next.revision++
	change(&next)
	next.active = ActiveShards(next.Namespace)
	w.views = append(w.views, &next)
}

// change commits the result of a transition, unless that was refused or has no effect.
func (w *splitWorld) change(s Shard, p *atollpb.Placement, err error) {
	if err == nil && p != s.Placement {
		w.decide(func(v *splitView) { SetPlacement(v.Namespace, s.ID, p) })
	}
}

// served returns the shards on which a primary would execute a command. The command may have been admitted by any view
// of the primary's epoch, and have waited since.
func (w *splitWorld) served(g *splitGroup) (shards []Shard) {
	for _, admitted := range w.views[max(g.view.epochs[g.id], w.idle) : g.view.revision+1] {
		for _, s := range AllShards(admitted.Namespace) {
			if Check(admitted.admission(g.id, s), g.primary[s.ID].Copy) == nil && !slices.ContainsFunc(shards, func(o Shard) bool { return o.ID == s.ID }) {
				shards = append(shards, s)
			}
		}
	}
	return shards
}

// violation names the guarantee that w breaks, or returns "".
func (w *splitWorld) violation() string {
	next := 0
	for _, s := range w.now().active {
		if s.Slots.First == next {
			next = s.Slots.Last + 1
		} else {
			next = -1
		}
	}
	if next != hashslot.Count {
		return "a slot doesn't have exactly one active shard"
	}
	var stored, served writes
	for _, g := range w.groups {
		for _, r := range g.replicated {
			stored |= r.writes
		}
		if w.sealLost && w.restored() { // See world.unreported.
			continue
		}
		for _, s := range w.served(g) {
			if served.within(s.Slots) != 0 {
				return "two copies serve a slot"
			}
			if served |= (^writes(0)).within(s.Slots); w.acked.within(s.Slots)&^g.primary[s.ID].writes != 0 {
				return fmt.Sprintf("group %d serves shard %d without an acknowledged write", g.id, s.ID)
			}
		}
	}
	if w.acked&^stored != 0 {
		return "no group has the acknowledged writes"
	}
	return ""
}

// finish gives up all moves and splits, and lets the groups and the operator do their duties. Every slot must then be
// served, and nothing else may be left.
func (w *splitWorld) finish() string {
	w.decide(w.cancelAll)
	w.settle(true)
	if w.restored() {
		if why := w.assignAll(); why != "" {
			return why
		}
		w.settle(true)
	}
	for _, s := range AllShards(w.now().Namespace) {
		switch {
		case s.IsActive() && Check(w.now().admission(s.Owner(), s), w.groups[s.Owner()-1].primary[s.ID].Copy) != nil:
			return fmt.Sprintf("nobody serves shard %d", s.ID)
		case !s.IsActive() && s.Placement.State != Retired:
			return fmt.Sprintf("the record of shard %d is left over", s.ID)
		}
	}
	for _, g := range w.groups {
		for id, r := range g.primary {
			if s, known := FindShard(w.now().Namespace, id); r.writes != 0 && (!known || !serves(s.Placement, g.id)) {
				return fmt.Sprintf("rows of shard %d are left over in group %d", id, g.id)
			}
		}
	}
	return w.violation()
}

// found returns the copies that the primaries would report for a shard's slots, as control.CopiesOf gathers them.
func (w *splitWorld) found(s Shard) (found []Found) {
	for _, g := range w.groups {
		if c := g.primary[s.ID].Copy; Stray(w.now().admission(g.id, s), c) {
			found = append(found, Found{Location{s.ID, s.Slots, g.id}, c})
		} else if g.id == s.Owner() {
			found = append(found, Found{Location{s.ID, s.Slots, g.id}, Copy{Move: c.Move, History: w.now().lineageID}})
		}
		for _, id := range slices.Sorted(maps.Keys(g.primary)) {
			c := g.primary[id].Copy
			if _, known := FindShard(w.now().Namespace, id); !known && Orphan(c) && c.Origin.Slots.Overlaps(s.Slots) {
				found = append(found, Found{Location{id, c.Origin.Slots, g.id}, c})
			}
		}
	}
	return found
}

// assignAll is the operator, who suspends the namespace and keeps the copies that count as the newest.
func (w *splitWorld) assignAll() string {
	for _, s := range w.now().active {
		found := w.found(s)
		keep, certain := NewestCover(Candidates(s, found, w.now().lineageID))
		var kept writes
		var discard []Location
		for _, f := range found {
			if slices.Contains(keep, f.Location) {
				kept |= w.groups[f.Group-1].primary[f.Shard].writes
			} else {
				discard = append(discard, f.Location)
			}
		}
		lost := w.acked.within(s.Slots) &^ kept
		if certain && lost != 0 || Gaps(s.Slots, keep) != nil {
			return "the copies that count as the newest lack an acknowledged write"
		}
		w.acked &^= lost
		w.decide(func(v *splitView) {
			if keep[0].Shard == s.ID {
				SetPlacement(v.Namespace, s.ID, Assign(s.Placement, keep[0].Group, true, w.moment()))
				keep = nil
			}
			AssignOrphans(v.Namespace, s, keep, discard, false, 0, w.moment())
		})
	}
	for _, s := range AllShards(w.now().Namespace) { // A retired shard's listing doesn't cover a copy of the earlier lineage.
		if s.Placement.GetState() == Retired {
			w.change(s, Discard(s.Placement, []uint32{1, 2, 3}, 0, w.moment()), nil)
		}
	}
	w.idle, w.sealLost = w.now().revision, false
	return ""
}

// TestSimulateSplits runs random splits and moves among three groups, with weights as in TestSimulate. It models neither
// replicas' reads nor leases.
func TestSimulateSplits(t *testing.T) {
	seed, n := seedtest.Seed(t), *schedules
	if n == 0 {
		n = sizetest.Pick(t, 400, 3000)
		if sizetest.Quick(t) {
			n = 50
		}
	}
	twice, adopted := 0, 0
	for i := range n {
		w := newSplitWorld(rand.New(rand.NewPCG(seed, uint64(i))))
		var urn []splitStep
		for _, s := range w.steps() {
			urn = append(urn, slices.Repeat([]splitStep{s}, s.weights[w.IntN(len(s.weights))])...)
		}
		why := ""
		for left := 100 + w.IntN(2400); left > 0 && why == ""; left-- {
			s, g := urn[w.IntN(len(urn))], w.groups[w.IntN(splitGroups)]
			before, revision := *g, w.now().revision
			before.primary = maps.Clone(g.primary)
			if s.do(g); g.view != before.view || g.pending != before.pending || revision != w.now().revision || !maps.Equal(g.primary, before.primary) {
				w.schedule = append(w.schedule, fmt.Sprintf("revision %d, group %d: %s", revision, g.id, s.name))
				why = w.violation()
			}
		}
		shards := len(w.now().active)
		if why == "" {
			why = w.finish()
		}
		if why != "" {
			t.Fatalf("%s, after %d schedules:\n%s\n%v", why, i+1, strings.Join(w.schedule, "\n"), w.now().Namespace)
		}
		if len(w.now().Shards) > len(w.now().active) {
			twice++
		}
		if len(w.now().active) > shards {
			adopted++
		}
	}
	t.Logf("of %d schedules, %d split a child again and %d adopted orphans", n, twice, adopted)
	if n >= 400 && (twice < n/50 || adopted == 0) {
		t.Error("too few schedules got that far")
	}
}
