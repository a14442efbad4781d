package grouptest

import (
	"slices"
	"strings"
	"time"
)

// Found is the result of a search.
type Found struct {
	States, Steps int // The number of distinct states, and of all steps executed.
	Depth         int // All schedules up to this length were explored.
	Complete      bool
	Violation     *Violation
}

// Search explores all schedules of a setup up to the given depth, breadth first, and visits each state once. It stops
// after the given number of states. With heal set, it also checks that the group recovers from each state.
func Search(setup Setup, depth, states int, heal bool) Found {
	s := &setup
	s.instant, s.search = true, true
	first := New(s)
	k := newStateHasher(s.Nodes)
	seen := newKeys()
	seen.add(k.canonicalHash(first))
	t := &tree{states: []from{{}}, worlds: []*World{first}, ids: []uint32{0}}
	next := first.clone()
	found := Found{}
	steps := s.candidateSteps()
	for low := 0; found.Depth < depth && low < len(t.states); found.Depth++ {
		high := len(t.states)
		for id := low; id < high; id++ {
			w := t.replayTo(uint32(id))
			for _, step := range steps {
				next.copyFrom(w)
				if !next.Do(step) {
					continue
				}
				found.Steps++
				why := next.CheckInvariants()
				if why == "" && !seen.add(k.canonicalHash(next)) {
					continue
				}
				t.states = append(t.states, from{uint32(id), step})
				if why == "" && heal {
					why = next.checkAllRecoveries()
				}
				if why != "" {
					found.States, found.Violation = len(t.states), &Violation{s, t.stepsTo(uint32(len(t.states) - 1)), why}
					return found
				}
			}
			if len(t.states) >= states {
				found.States = len(t.states)
				return found
			}
		}
		low = high
	}
	found.States = len(t.states)
	found.Complete = found.Depth < depth
	return found
}

// tree stores the states in the order of discovery, each as its parent and the step from it, because millions of Worlds
// would need too much memory. A World is rebuilt by replaying steps. The Worlds on the path to the last requested state
// are cached, since the next state shares most of that path.
type tree struct {
	states []from
	ids    []uint32
	worlds []*World // The cached World of each state in ids, starting at the root.
	way    []uint32
}

type from struct {
	state uint32
	step  Step
}

func (t *tree) replayTo(id uint32) *World {
	t.way = t.way[:0]
	for at := id; at != 0; at = t.states[at].state {
		t.way = append(t.way, at)
	}
	known := 1
	for known < len(t.ids) && known <= len(t.way) && t.ids[known] == t.way[len(t.way)-known] {
		known++
	}
	t.ids, t.worlds = t.ids[:known], t.worlds[:known]
	for ; known <= len(t.way); known++ {
		at := t.way[len(t.way)-known]
		w := t.worlds[known-1].clone()
		w.Do(t.states[at].step)
		w.CheckInvariants()
		t.ids, t.worlds = append(t.ids, at), append(t.worlds, w)
	}
	return t.worlds[len(t.worlds)-1]
}

func (t *tree) stepsTo(id uint32) []Step {
	var steps []Step
	for ; id != 0; id = t.states[id].state {
		steps = append(steps, t.states[id].step)
	}
	slices.Reverse(steps)
	return steps
}

// candidateSteps lists the steps that a search tries in each state. There are no network steps: a delayed or lost message is
// modelled as a step that runs later or never, and a lost acknowledgement as a ship step with the unheard flag.
func (s *Setup) candidateSteps() (all []Step) {
	for a := range uint8(s.Nodes) {
		for _, kind := range s.Writes {
			all = append(all, Step{op: write, a: a, n: uint16(strings.IndexRune(" ard", kind))})
		}
		for _, o := range []op{fsync, decide, learn, end, kill, power, start} {
			all = append(all, Step{op: o, a: a})
		}
		if s.OlderDisk {
			all = append(all, Step{op: copyDisk, a: a})
		}
		if s.Operations > 0 {
			all = append(all, Step{op: takeOut, a: a}, Step{op: forget, a: a}, Step{op: end, a: a, n: 1}, Step{op: switchover, a: a}, Step{op: minimum, n: uint16(a) + 1})
		}
		if s.FailoverAfter > 0 {
			all = append(all, Step{op: ask, a: a}, Step{op: lost, a: a})
		}
		for b := range uint8(s.Nodes) {
			if a != b {
				all = append(all, Step{op: ship, a: a, b: b, n: 1}, Step{op: miss, a: a, b: b})
			}
		}
	}
	for n := range uint16(pendingMax) {
		all = append(all, Step{op: commit, n: n})
	}
	all = append(all, Step{op: choose}, Step{op: blackout}, Step{op: rollBack})
	if s.LeasesOnly {
		all = slices.DeleteFunc(all, func(step Step) bool { return slices.Contains([]op{miss, decide, power, blackout}, step.op) })
	}
	if s.Unheard {
		for _, step := range all {
			if step.op == ship {
				all = append(all, Step{ship, step.a, step.b, 1 | unheard})
			}
		}
	}
	if s.FailoverAfter > 0 {
		all = append(all, Step{op: pass, n: uint16(s.FailoverAfter / 2 / time.Millisecond)})
	}
	return all
}

// keys is a hash set of uint64 values that needs less memory than a map.
type keys struct {
	table []uint64
	count int
}

func newKeys() *keys { return &keys{table: make([]uint64, 1<<16)} }

func (k *keys) add(key uint64) bool {
	key = max(key, 1)
	if k.count*3 > len(k.table)*2 {
		old := k.table
		k.table, k.count = make([]uint64, 2*len(old)), 0
		for _, key := range old {
			if key != 0 {
				k.add(key)
			}
		}
	}
	at := key & uint64(len(k.table)-1)
	for ; k.table[at] != 0; at = (at + 1) & uint64(len(k.table)-1) {
		if k.table[at] == key {
			return false
		}
	}
	k.table[at] = key
	k.count++
	return true
}
