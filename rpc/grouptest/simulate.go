package grouptest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Violation is a schedule that violates a guarantee of the protocol.
type Violation struct {
	Setup *Setup
	Steps []Step
	Why   string
}

// weights are the relative frequencies of the steps. Faults are rare enough for the group to make progress between
// them.
var weights = [ops]int{
	write: 120, ship: 120, fsync: 60, decide: 100, miss: 10, learn: 200, ask: 20, commit: 150, end: 40, lost: 20, choose: 150, switchover: 50, term: 2,
	kill: 4, power: 3, blackout: 1, wipe: 1, start: 60, register: 60, pass: 12, minimum: 1, takeOut: 1, forget: 1, deliver: 300, repeat: 10, drop: 15, link: 4, pause: 3,
	copyDisk: 6, rollBack: 4, lag: 4, depose: 1,
}

// odds returns randomly scaled weights for one schedule, and their sum. Without the scaling, all schedules would have a
// similar mix of steps.
func odds(r *rand.Rand) (w [ops]int, total int) {
	for o, n := range weights {
		if n == 0 {
			continue
		}
		w[o] = n * [...]int{1, 4, 4, 4, 12}[r.IntN(5)]
		total += w[o]
	}
	return w, total
}

// draw returns a random setup.
func draw(r *rand.Rand) *Setup {
	s := &Setup{
		Nodes: 3, FailoverAfter: 3 * time.Second, Writes: "ard", Entries: 30, Epochs: 12, Faults: 10, Operations: 3, BeginEntries: r.IntN(2) == 0,
	}
	if r.IntN(3) == 0 {
		s.Nodes = 2 + r.IntN(4)
	}
	s.MinInSync = min(2, s.Nodes)
	if r.IntN(4) == 0 {
		s.MinInSync = 1 + r.IntN(s.Nodes)
	}
	if r.IntN(4) == 0 {
		s.FailoverAfter = 0 // Without leases, failovers are more frequent.
	}
	if s.MinInSync >= 2 && r.IntN(3) == 0 {
		s.OlderDisk = true
		s.Operations = 0 // An operator could leave the older disk as the only copy.
	}
	s.EarlierRelease = !s.OlderDisk && r.IntN(4) == 0
	for range s.Nodes {
		s.Drift = append(s.Drift, time.Duration(r.IntN(21)-10))
	}
	return s
}

// Simulate runs the random schedule of a seed and then checks that the group recovers. It returns nil if no guarantee
// was violated.
func Simulate(seed uint64, length int) *Violation {
	r := rand.New(rand.NewPCG(seed, 0))
	setup := draw(r)
	odds, total := odds(r)
	return simulate(r, setup, odds, total, length)
}

// simulate runs one random schedule. total is the sum of the odds.
func simulate(r *rand.Rand, setup *Setup, odds [ops]int, total, length int) *Violation {
	v := &Violation{Setup: setup}
	w := New(v.Setup)
	for tries := 0; len(v.Steps) < length && tries < 20*length; tries++ {
		s := w.randomStep(r, &odds, total)
		if !w.Do(s) {
			continue
		}
		v.Steps = append(v.Steps, s)
		if v.Why = w.CheckInvariants(); v.Why != "" {
			return v.shrink()
		}
	}
	if v.Why = w.checkAllRecoveries(); v.Why != "" {
		return v.shrink()
	}
	return nil
}

// randomStep draws a random step. Steps that only a primary can take mostly go to the current primary.
func (w *World) randomStep(r *rand.Rand, odds *[ops]int, total int) Step {
	at, o := r.IntN(total), op(0)
	for at >= odds[o] {
		at -= odds[o]
		o++
	}
	s := Step{op: o, a: uint8(r.IntN(w.Nodes)), b: uint8(r.IntN(w.Nodes))}
	switch o {
	case write:
		s.n = uint16(strings.IndexByte(" ard", w.Writes[r.IntN(len(w.Writes))]))
		s.a = w.preferPrimary(r, s.a)
	case ship:
		s.a, s.n = w.preferPrimary(r, s.a), [...]uint16{0, 1, 2, 100, 100}[r.IntN(5)]
	case decide, miss, ask, lag, awaitDistant:
		s.a = w.preferPrimary(r, s.a)
	case link:
		s.b = uint8(r.IntN(w.Nodes + 1))
	case commit:
		s.n = uint16(r.IntN(max(1, len(w.pending))))
	case deliver, repeat, drop:
		if len(w.net) > 0 {
			s.a, s.b, s.n = w.stepArgsForMessage(r.IntN(len(w.net)))
		}
	case power:
		s.n = uint16(r.IntN(3))
	case blackout:
		s.n = uint16(r.IntN(1 << (2 * w.Nodes)))
	case end:
		s.n = uint16(r.IntN(10) / 9)
	case pass:
		s.n = uint16(1 + r.IntN(1<<(1+r.IntN(12))))
	case setStandbys:
		s.n = uint16(r.IntN(2) * r.IntN(1<<w.Nodes)) // Often none, as during a switch.
	case retime:
		s.n = 50 << r.IntN(7)
	case minimum:
		s.n = uint16(1 + r.IntN(w.Nodes))
	}
	return s
}

func (w *World) preferPrimary(r *rand.Rand, other uint8) uint8 {
	if r.IntN(4) > 0 {
		return uint8(w.primary())
	}
	return other
}

// checkAllRecoveries checks that the group recovers with all nodes, and without each node that it should be able to lose.
func (w *World) checkAllRecoveries() string {
	if why := w.CheckRecovery(-1); why != "" {
		return why
	}
	for i := range w.nodes {
		if w.canElectWithout(i) {
			if why := w.CheckRecovery(i); why != "" {
				return why
			}
		}
	}
	return ""
}

// replay replays steps in a new World up to the first violation. It returns the steps that had an effect, and the
// violation.
func (v *Violation) replay(steps []Step) (took []Step, why string) {
	w := New(v.Setup)
	for _, s := range steps {
		if !w.Do(s) {
			continue
		}
		if took = append(took, s); w.CheckInvariants() != "" {
			return took, w.violation
		}
	}
	return took, w.checkAllRecoveries()
}

// shrink shrinks the schedule by removing ever smaller runs of steps, as long as a guarantee is still violated.
func (v *Violation) shrink() *Violation {
	best, why := v.replay(v.Steps)
	if why == "" {
		panic("a schedule doesn't do the same again: " + v.Why)
	}
	for size := len(best) / 2; size > 0; {
		shorter := false
		for at := 0; at+size <= len(best); {
			rest := slices.Concat(best[:at], best[at+size:])
			if took, broken := v.replay(rest); broken != "" {
				best, why, shorter = took, broken, true
			} else {
				at += size
			}
		}
		if size > 1 {
			size /= 2
		} else if !shorter {
			break
		}
	}
	return &Violation{v.Setup, best, why}
}

// String lists the steps, each with the resulting state.
func (v *Violation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, after %d steps (%d nodes, min_insync %d, failover after %v):\n", v.Why, len(v.Steps), v.Setup.Nodes, v.Setup.MinInSync, v.Setup.FailoverAfter)
	w := New(v.Setup)
	for i, s := range v.Steps {
		w.Do(s)
		w.CheckInvariants()
		fmt.Fprintf(&b, "%3d. %-44s %s\n", i+1, s, w)
	}
	return b.String()
}

func (w *World) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "r%d e%d %s of", w.record.Revision, w.record.Epoch, w.record.Primary.Node)
	for _, m := range w.record.InSync {
		b.WriteString(" " + m.Node)
		if w.record.IsStale(m) {
			b.WriteByte('?')
		}
	}
	for i := range w.nodes {
		n := &w.nodes[i]
		fmt.Fprintf(&b, " | %s%s", n.Node, n.Boot)
		switch {
		case !n.up:
			b.WriteString(" down")
		case n.leads():
			fmt.Fprintf(&b, " leads %d", n.lead.Epoch)
		case n.lead != nil:
			fmt.Fprintf(&b, " led %d", n.lead.Epoch)
		}
		fmt.Fprintf(&b, " p%d ", n.vote.Promised)
		for i, e := range n.log {
			if i == n.synced {
				b.WriteByte('/')
			}
			b.WriteString(e.String() + " ")
		}
	}
	return b.String()
}
