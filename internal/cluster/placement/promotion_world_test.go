package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// committed is a group's store at one position of its committed log.
type committed struct {
	store
	needs uint64 // The revision of the view that precedes the position in the stream.
	acked writes // The writes that any group had acknowledged before this log grew further.
}

// regionWorld adds a standby region to the simulator of splits.
type regionWorld struct {
	*splitWorld
	cluster *atollpb.ClusterInfo
	// The first position of each log is that of the group's standby.
	logs          [splitGroups][]committed
	confirmations []map[ShardID]uint64 // They stay deliverable.
	kinds         map[RollbackKind]int
}

func (w *regionWorld) steps() []splitStep {
	steps := slices.DeleteFunc(w.splitWorld.steps(), func(s splitStep) bool {
		return strings.Contains(s.name, "restored") || strings.Contains(s.name, "forced")
	})
	for i := range splitGroups {
		steps = append(steps, splitStep{"a standby receives entries", []int{0, 1, 16}, func(*splitGroup) { w.logs[i] = w.logs[i][w.IntN(len(w.logs[i])):] }})
	}
	return append(steps, splitStep{"the leader asks the standbys", []int{4, 16}, func(*splitGroup) { w.ask() }},
		splitStep{"a confirmation is committed", []int{4, 16}, func(*splitGroup) {
			if n := len(w.confirmations); n > 0 {
				w.release(w.confirmations[n-1-w.IntN(min(n, 8))])
			}
		}})
}

// record appends what the groups have committed to their logs.
func (w *regionWorld) record() {
	for i, g := range w.groups {
		if n := len(w.logs[i]); n == 0 || !maps.Equal(w.logs[i][n-1].store, g.replicated) {
			w.logs[i] = append(w.logs[i], committed{store: maps.Clone(g.replicated), needs: g.view.revision})
		}
		w.logs[i][len(w.logs[i])-1].acked = w.acked
	}
}

func (w *regionWorld) ask() map[ShardID]uint64 {
	arrived := map[ShardID]uint64{}
	for _, s := range Unconfirmed(w.now().Namespace) {
		if w.logs[s.Owner()-1][0].store[s.ID].HasArrived(s.Placement.PlacedBy) {
			arrived[s.ID] = s.Placement.PlacedBy
		}
	}
	if len(arrived) > 0 {
		w.confirmations = append(w.confirmations, arrived)
	}
	return arrived
}

func (w *regionWorld) release(arrived map[ShardID]uint64) {
	changed := false
	w.decide(func(v *splitView) { changed = Release(v.Namespace, arrived) })
	if !changed {
		w.views = w.views[:len(w.views)-1]
	}
}

// run takes random steps, and returns the first violation.
func (w *regionWorld) run() string {
	var urn []splitStep
	for _, s := range w.steps() {
		urn = append(urn, slices.Repeat([]splitStep{s}, s.weights[w.IntN(len(s.weights))])...)
	}
	for i := range 100 + w.IntN(1500) {
		urn[w.IntN(len(urn))].do(w.groups[w.IntN(splitGroups)])
		w.record()
		if i%50 != 0 {
			continue
		}
		if why := w.violation(); why != "" {
			return why
		}
	}
	return ""
}

// promote continues with the standbys' stores, and with any metadata that is as new as they are. The former region takes a full sync.
func (w *regionWorld) promote() string {
	promotion := Promotion{LineageID: fmt.Sprint("promoted at ", len(w.views)), At: w.moment(), Copies: map[uint32][]*atollpb.CopyReport{}}
	required := w.acked
	var oldest uint64
	for i, g := range w.groups {
		standby := w.logs[i][0]
		required &= standby.acked
		oldest = max(oldest, standby.needs)
		promotion.Copies[g.id] = nil
		for _, id := range slices.Sorted(maps.Keys(standby.store)) {
			promotion.Copies[g.id] = append(promotion.Copies[g.id], standby.store[id].Report(id, 0))
		}
		*g = splitGroup{id: g.id, primary: maps.Clone(standby.store), replicated: standby.store, receiving: map[ShardID]uint64{}}
		w.logs[i] = nil
	}
	known := w.views[min(oldest+w.Uint64N(50), w.now().revision)]
	view := &atollpb.ViewFrame{Cluster: w.cluster, Namespaces: []*atollpb.Namespace{known.Namespace}}
	for _, rollback := range AfterPromotion(view, promotion) {
		w.kinds[rollback.Kind]++
	}
	w.cluster.MetadataHistoryId = promotion.LineageID
	w.decide(func(v *splitView) {
		v.Namespace = view.Namespaces[0]
		v.lineageID = LineageID(w.cluster)
		for g := range splitGroups {
			v.epochs[g+1] = v.revision
		}
	})
	w.confirmations = nil
	w.settle(false)
	defer w.record()
	return w.checkPromoted(required)
}

// checkPromoted checks that every shard is served with a prefix of its writes, which includes those from before the end of all logs.
func (w *regionWorld) checkPromoted(required writes) string {
	var kept writes
	for _, s := range w.now().active {
		r := w.groups[s.Owner()-1].primary[s.ID]
		if err := Check(w.now().admission(s.Owner(), s), r.Copy); err != nil {
			return fmt.Sprintf("nobody serves shard %d: %v", s.ID, err)
		}
		lost := w.acked.within(s.Slots) &^ r.writes
		if firstLost := lost & -lost; lost != 0 && r.writes > firstLost {
			return fmt.Sprintf("shard %d has a write that follows a lost one", s.ID)
		}
		if lost&required != 0 {
			return fmt.Sprintf("shard %d has lost a write that is older than the end of every log", s.ID)
		}
		kept |= r.writes
	}
	w.acked = kept
	for _, g := range w.groups {
		for id, r := range g.primary {
			s, known := FindShard(w.now().Namespace, id)
			if !known && Orphan(r.Copy) {
				return fmt.Sprintf("group %d has a stray copy of the unknown shard %d", g.id, id)
			}
			if known && Stray(w.now().admission(g.id, s), r.Copy) {
				return fmt.Sprintf("group %d has a stray copy of shard %d", g.id, id)
			}
		}
	}
	return ""
}

func (w *regionWorld) simulate() string {
	w.record()
	for range 1 + w.IntN(3) {
		if why := w.run(); why != "" {
			return why
		}
		if why := w.promote(); why != "" {
			return why
		}
	}
	w.release(w.ask())
	w.nowMs = unservedGrace.Milliseconds()
	return w.finish()
}

// TestSimulatePromotions promotes a standby region up to three times amid random moves, splits and failovers.
// It extends the model of TestSimulateSplits.
func TestSimulatePromotions(t *testing.T) {
	seed, n := seedtest.Seed(t), *schedules
	if n == 0 {
		n = sizetest.Pick(t, 400, 3000)
	}
	kinds := map[RollbackKind]int{}
	for i := range n {
		w := &regionWorld{splitWorld: newSplitWorld(rand.New(rand.NewPCG(seed, uint64(i)))), kinds: kinds}
		w.cluster = &atollpb.ClusterInfo{MetadataHistoryId: w.now().lineageID}
		w.hasStandby = true
		if why := w.simulate(); why != "" {
			t.Fatalf("%s, after %d schedules:\n%v", why, i+1, w.now().Namespace)
		}
	}
	t.Logf("%d schedules had these rollbacks: %v", n, kinds)
	if n >= 400 && min(kinds[MoveCancelled], kinds[MoveUndone], kinds[SplitUndone]) < n/50 {
		t.Error("too few schedules got that far")
	}
}
