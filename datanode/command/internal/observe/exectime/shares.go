package exectime

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// divideEvery is the shortest interval between two divisions of the processors.
	divideEvery = 20 * time.Millisecond
	// demandDecay is the time constant of a namespace's average demand.
	demandDecay = 200 * time.Millisecond
	// overlapMemory is how long a namespace counts as concurrent after two of its batches have overlapped.
	overlapMemory = time.Second

	// The unit of demand is one processor.
	demandIdle    = 0.001 // Below this, a namespace is no longer tracked.
	demandRival   = 0.01  // While all others together stay below this, a namespace is alone.
	demandIgnored = 0.15  // The part of a processor for which no whole one is set aside.

	// replyByteCost is the estimated time to send and parse one byte of a reply. The pause for that is at most pauseRatioMax times
	// as long as the turn.
	replyByteCost = 6 * time.Nanosecond
	pauseRatioMax = 2
	// pauseMin is the shortest pause that is worth a timer.
	pauseMin = 200 * time.Microsecond
)

// Shares divides a node's processors between the namespaces that compete for them, whether or not they have limits.
//
// The simple way is to leave that to Go's scheduler. But it is fair to goroutines, so a tenant with sixteen connections gets
// sixteen times as much as a tenant with one. One queue for the node isn't enough either. A command can't be preempted, so a
// tenant would wait for another's long command. And a client with one connection is absent from the queue after each reply, so
// it would lose its processor each time.
//
// Shares therefore only bounds how many long batches a namespace runs at once, with the turns that a limit also uses. A
// namespace's demand is the recent average of its batches that run or wait. The processors are divided by max-min fairness:
// the namespaces that ask for less than an equal share get that, and the others divide the rest.
//
// Execution time leaves out the delivery of replies. A single connection executes nothing meanwhile, whereas many connections
// keep their turn busy. So a namespace with one turn pauses after a large reply, as long as it is ahead of its busiest rival.
//
// What must hold:
//
//   - A namespace has at least one turn, so it only ever waits for its own batches.
//   - A namespace that is alone, or far below its share, needs no turns.
//   - A share causes no debt, so it delays only batches that need a turn. An EXEC outside an event loop always needs one.
//   - The work follows the namespaces that have recently run long batches. They do it themselves, without a timer.
//
// The zero value is ready for use, and safe for concurrent use.
type Shares struct {
	dividedAt    atomic.Int64 // A time of the meters' clock, like overlapUntil.
	overlapUntil atomic.Int64 // Until then, some namespace counts as concurrent. Otherwise short batches aren't counted.

	mu      sync.Mutex // It is locked before the mutex of a Meter.
	tracked []*Meter
	others  demand    // The short batches of all namespaces that aren't concurrent, which count as one namespace.
	demands []float64 // A buffer for divide.
}

// demand measures how many processors a namespace asks for.
type demand struct {
	recent  atomic.Int64 // The sum of the nanoseconds that its batches have run or waited since the last update.
	average float64      // Guarded by Shares.mu.
}

// update adds the interval that has passed since the last call to the average.
func (d *demand) update(passed time.Duration) {
	weight := 1 - math.Exp(-float64(passed)/float64(demandDecay))
	d.average += weight * (float64(d.recent.Swap(0))/float64(passed) - d.average)
}

// share is the part of a Meter that Shares uses.
type share struct {
	demand       demand
	tracked      atomic.Bool   // It changes under Shares.mu.
	turnsMax     atomic.Uint64 // 0 if the namespace needs no turns. It changes under the Meter's mutex.
	overlapUntil atomic.Int64  // Until then, the namespace counts as concurrent.

	// The Meter's mutex guards these.
	pauseRatio float64 // The longest pause after a turn, relative to the turn's duration.
	pauseUntil time.Duration
}

// Contended reports whether the namespace's long batches need turns, because it competes with other namespaces.
func (m *Meter) Contended() bool { return m.share.turnsMax.Load() != 0 }

// track includes m in the following divisions.
func (s *Shares) track(m *Meter) {
	if s == nil || m.share.tracked.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !m.share.tracked.Swap(true) {
		m.share.demand.recent.Store(0)
		s.tracked = append(s.tracked, m)
	}
}

// addShort counts a short batch of m that has ended at now.
func (s *Shares) addShort(m *Meter, took, now time.Duration) {
	switch {
	case s == nil || int64(now) >= s.overlapUntil.Load():
	case int64(now) < m.share.overlapUntil.Load():
		m.share.demand.recent.Add(int64(took))
	default:
		s.others.recent.Add(int64(took))
	}
}

// divideIfDue sets the turns of all tracked namespaces. The caller must not hold the mutex of a Meter.
func (s *Shares) divideIfDue(now time.Duration, processors int) {
	if s == nil {
		return
	}
	last := s.dividedAt.Load()
	passed := now - time.Duration(last)
	if passed < divideEvery || !s.dividedAt.CompareAndSwap(last, int64(now)) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tracked = slices.DeleteFunc(s.tracked, func(m *Meter) bool { return !m.updateDemand(now, passed) })
	s.others.update(passed)
	d := s.divide(processors)
	for _, m := range s.tracked {
		m.applyShare(d, now)
		s.overlapUntil.Store(max(s.overlapUntil.Load(), m.share.overlapUntil.Load()))
	}
}

// division is the result of dividing the processors.
type division struct {
	turns uint64
	total float64 // The demand of all namespaces.
	rival float64 // The second highest demand of a tracked namespace.
}

// divide requires s.mu.
func (s *Shares) divide(processors int) division {
	d := division{total: s.others.average}
	highest := 0.0
	s.demands = append(s.demands[:0], s.others.average)
	for _, m := range s.tracked {
		own := m.share.demand.average
		s.demands = append(s.demands, own)
		d.total += own
		d.rival = max(d.rival, min(own, highest))
		highest = max(highest, own)
	}
	d.turns = fairTurns(s.demands, processors)
	return d
}

// fairTurns returns how many processors each of the namespaces with the highest demands may use. It sorts demands.
func fairTurns(demands []float64, processors int) uint64 {
	slices.Sort(demands)
	left := float64(processors)
	for len(demands) > 1 && demands[0] < left/float64(len(demands)) {
		left -= demands[0]
		demands = demands[1:]
	}
	whole := math.Floor(left + demandIgnored)
	return uint64(max(1, math.Ceil(whole/float64(len(demands)))))
}

// updateDemand brings the average demand up to now, and stops tracking an idle namespace. The caller holds Shares.mu.
func (m *Meter) updateDemand(now, passed time.Duration) (tracked bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	d := &m.share.demand
	d.update(passed)
	if limit := m.limit.Load(); limit != 0 {
		d.average = min(d.average, float64(limit)/1000)
	}
	if d.average >= demandIdle || m.running+m.waiting > 0 {
		return true
	}
	m.share.tracked.Store(false)
	m.share.turnsMax.Store(0)
	return false
}

// applyShare bounds the namespace's turns, if it could exceed them at another's expense. The caller holds Shares.mu.
func (m *Meter) applyShare(d division, now time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	own := m.share.demand.average
	concurrent := int64(now) < m.share.overlapUntil.Load()
	// Half of the share is enough, because the demand lacks the connections that wait for Go's scheduler.
	if !concurrent || own < float64(d.turns)/2 || d.total-own < demandRival {
		d.turns = 0
	}
	m.share.pauseRatio = 0
	if d.turns == 1 && own > d.rival && d.rival > demandIgnored/2 {
		m.share.pauseRatio = min(max(1/d.rival-1, 0), pauseRatioMax)
	}
	if m.share.turnsMax.Swap(d.turns) != d.turns {
		m.wakeFirst()
	}
}

// pauseAfterTurn delays the next turn while the replies of the last one are delivered. The caller holds m.mu.
func (m *Meter) pauseAfterTurn(replyBytes int) {
	longest := time.Duration(m.share.pauseRatio * float64(m.lastTurn))
	if pause := min(time.Duration(replyBytes)*replyByteCost, longest); pause >= pauseMin {
		m.share.pauseUntil = m.at + pause
	}
}
