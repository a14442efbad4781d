package exectime

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// burst is the time for which an idle namespace saves up its allowance.
	burst = time.Second
	// delayMax is the longest delay that a debt causes. It covers a script that runs for the default script-time under a limit of
	// a tenth.
	delayMax = 10 * time.Minute
	// extraDelay is added to each wait for the debt. What is saved up meanwhile lets many short commands pass, which would
	// otherwise each cost a timer.
	extraDelay = 5 * time.Millisecond
	// The rate and the burst of AdmitUrgent.
	urgentEvery, urgentBurst = time.Second, 20
	// limitMax is a limit that no machine reaches. Higher ones are lowered to it, so that no product overflows.
	limitMax = 1_000_000
	// A turn is overdue once it has lasted overdueFactor times as long as the previous one, within these bounds. It then no longer
	// counts towards the share, so that an endless script doesn't stop its namespace's other long commands.
	overdueMin    = time.Second
	overdueMax    = 5 * time.Second
	overdueFactor = 2
	// The end of an overdue turn shows that such commands are part of the namespace's load. For capDuration, it then has at most
	// overdraftFactor times its share, including its overdue turns.
	overdraftFactor = 2
	capDuration     = 10 * time.Minute
)

// limiter is the part of a Meter that applies the limit.
type limiter struct {
	limit    atomic.Uint64 // In milliseconds per second, or 0 for none. It changes under the Meter's mutex.
	debt     time.Duration // Execution time beyond the limit. It is negative while allowance is saved up.
	turns    uint64        // The turns that are taken.
	urgentAt time.Duration // The time at which AdmitUrgent's whole burst is available again.
	waiting  int           // The calls of Wait in progress.

	takenAt     time.Duration // When the newest turn was taken.
	lastTurn    time.Duration // The duration of the turn that has ended last.
	overdue     uint64        // The turns that were taken before overdueAt, and haven't ended.
	overdueAt   time.Duration
	cappedUntil time.Duration // Until then, overdraftFactor applies.

	// first is a semaphore that the first waiter holds, and for which the others queue. freed wakes the first when a turn ends or the limit changes.
	first, freed chan struct{}
}

// allowance returns the execution time that the limit allows in d.
func (l *limiter) allowance(d time.Duration) time.Duration {
	return min(d, delayMax+burst) * time.Duration(l.limit.Load()) / 1000
}

func (l *limiter) addDebt(d time.Duration) {
	l.debt = min(max(l.debt+d, -l.allowance(burst)), l.allowance(delayMax))
}

// SetLimit sets the limit, in milliseconds per second; 0 means none. A namespace that had none begins with a full burst. If the limit
// is unchanged, the call takes no lock.
func (m *Meter) SetLimit(limit uint64) {
	if limit = min(limit, limitMax); limit == m.limit.Load() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(m.Clock())
	if m.limit.Swap(limit) == 0 {
		m.debt = -m.allowance(burst)
	}
	m.addDebt(0)
	m.wakeFirst()
}

// wakeFirst makes the first waiter check the debt and the turns again.
func (l *limiter) wakeFirst() {
	select {
	case l.freed <- struct{}{}:
	default:
	}
}

func (l *limiter) limitHasTurn() bool { return l.limit.Load() == 0 || l.turns*1000 < l.limit.Load() }

// untilShareHasTurn returns 0 if the namespace's share allows another turn, and otherwise the time until its pause or cap ends or
// the taken turns are overdue. The caller holds m.mu.
func (m *Meter) untilShareHasTurn() time.Duration {
	if m.at < m.share.pauseUntil {
		return m.share.pauseUntil - m.at
	}
	share := m.share.turnsMax.Load()
	switch {
	case share == 0:
		return 0
	case m.at < m.cappedUntil && m.turns >= overdraftFactor*share:
		return m.cappedUntil - m.at
	case m.turns-m.overdue < share:
		return 0
	}
	overdueAfter := min(max(overdueFactor*m.lastTurn, overdueMin), overdueMax)
	if left := m.takenAt + overdueAfter - m.at; left > 0 {
		return left
	}
	m.overdue = m.turns
	m.overdueAt = m.at
	return 0
}

// take gives a turn to t. The caller holds m.mu.
func (m *Meter) take(t *Turn) {
	m.turns++
	m.takenAt = m.at
	*t = Turn{of: m, takenAt: m.at}
}

// Verdict is the limit's answer to a batch.
type Verdict uint8

const (
	// Admitted means that the batch may run now.
	Admitted Verdict = iota
	// InDebt means that the namespace has passed its limit.
	InDebt
	// NoTurn means that the namespace is within its limit, but its other batches come first.
	NoTurn
)

// Admit decides whether a batch may run now. If turn isn't nil, the batch needs a turn, and an admitted batch gets one there. A batch
// that isn't admitted may Wait.
func (m *Meter) Admit(turn *Turn) Verdict {
	now := m.Clock()
	m.Shares.divideIfDue(now, m.Processors)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	switch {
	case m.debt > 0:
		return InDebt
	case turn == nil:
	case m.waiting > 0 || !m.limitHasTurn() || m.untilShareHasTurn() > 0:
		return NoTurn
	default:
		m.take(turn)
	}
	return Admitted
}

// AdmitUrgent reports whether one more command may run although Admit has refused it. It allows one a second, after a burst.
func (m *Meter) AdmitUrgent() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.Clock()
	if m.urgentAt >= now+urgentBurst*urgentEvery {
		return false
	}
	m.urgentAt = max(m.urgentAt, now) + urgentEvery
	return true
}

// ShareOfWait returns for how long a job that runs in small steps may go on after it has waited for its turn. That is a
// quarter of what the limit has allowed meanwhile, so that the job makes progress beside long commands.
func (m *Meter) ShareOfWait(waited time.Duration) time.Duration { return m.allowance(waited) / 4 }

// Turn is the right to run a batch that may take long. The zero value isn't held. It is not safe for concurrent use.
type Turn struct {
	of      *Meter
	takenAt time.Duration
}

// Held reports whether Admit or Wait has given the turn, and it hasn't ended.
func (t *Turn) Held() bool { return t.of != nil }

// End lets the namespace's next batch run, if the turn is held.
func (t *Turn) End() { t.EndWithReplies(0) }

// EndWithReplies is like End, for a batch whose replies have that many bytes.
func (t *Turn) EndWithReplies(bytes int) {
	m := t.of
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.turns--
	if t.takenAt < m.overdueAt {
		m.overdue--
		m.cappedUntil = m.at + capDuration
	}
	m.lastTurn = m.at - t.takenAt
	m.pauseAfterTurn(bytes)
	t.of = nil
	m.wakeFirst()
}

// Wait waits until the earlier waiters have had their turns, the debt is paid and a turn is free, and gives that to turn. It returns
// without one as soon as ctx ends or changed is closed.
func (m *Meter) Wait(ctx context.Context, changed <-chan struct{}, turn *Turn) {
	m.mu.Lock()
	if m.first == nil {
		m.first, m.freed = make(chan struct{}, 1), make(chan struct{}, 1)
	}
	m.advance(m.Clock())
	m.waiting++
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.waiting--
	}()
	select {
	case m.first <- struct{}{}:
		defer func() { <-m.first }()
	case <-changed:
		return
	case <-ctx.Done():
		return
	}
	for {
		delay, taken := m.tryTakeTurn(turn)
		if taken {
			return
		}
		var due <-chan time.Time
		if delay > 0 {
			due = time.After(delay)
		}
		select {
		case <-due:
		case <-m.freed:
		case <-changed:
			return
		case <-ctx.Done():
			return
		}
	}
}

// tryTakeTurn takes a turn for the first waiter. If it can't, delay is the time until the debt is paid or the share has a turn,
// or 0 if only the end of a turn helps.
func (m *Meter) tryTakeTurn(turn *Turn) (delay time.Duration, taken bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(m.Clock())
	switch {
	case m.debt > 0:
		return m.debt*1000/time.Duration(m.limit.Load()) + extraDelay, false
	case !m.limitHasTurn():
		return 0, false
	}
	if left := m.untilShareHasTurn(); left > 0 {
		return left, false
	}
	m.take(turn)
	return 0, true
}
