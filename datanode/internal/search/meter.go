package search

import (
	"slices"
	"unsafe"
)

// checkSteps is the number of steps between two calls of Meter.Check. They take about 100 microseconds.
const checkSteps = 1024

// Meter limits the time and memory of one command. The zero value limits nothing.
type Meter struct {
	// Check is called regularly. It may yield the CPU, and its error aborts the command.
	Check func() error
	// Memory is told about allocations before they are made. It refuses one by panicking.
	Memory interface{ ChargeWorking(bytes int) }
	// MemoryBytes is the most memory that the command may hold, or 0 if that is unknown.
	MemoryBytes int
	// Clock measures the time for Check. It may be nil.
	Clock interface{ StopClock() (restart func()) }

	steps   int  // Since the last call of Check.
	earlier int  // The steps before those.
	brief   bool // TryBriefly is running, so the next check aborts.
}

// Spend counts n steps of work. A step takes about 100 nanoseconds, like scanning one row. Spend may call Abort.
func (m *Meter) Spend(n int) {
	if m.steps += n; m.steps >= checkSteps {
		m.check()
	}
}

func (m *Meter) check() {
	m.restartSteps()
	if m.brief {
		Abort(Error("the attempt has taken too long"))
	}
	if m.Check == nil {
		return
	}
	if err := m.Check(); err != nil {
		Abort(err)
	}
}

func (m *Meter) restartSteps() {
	m.earlier += m.steps
	m.steps = 0
}

// Steps returns the work so far.
func (m *Meter) Steps() int { return m.earlier + m.steps }

// TryBriefly calls f, and aborts it after checkSteps. It reports whether f has ended without any Abort.
func (m *Meter) TryBriefly(f func()) bool {
	m.brief = true
	defer func() { m.brief = false }()
	m.restartSteps()
	err := Catch(func() error {
		f()
		return nil
	})
	return err == nil
}

// StopClock exempts work that the client hasn't asked for from the command's TIMEOUT and from TryBriefly, until restart is called.
func (m *Meter) StopClock() (restart func()) {
	wasBrief := m.brief
	m.brief = false
	restartClock := func() {}
	if m.Clock != nil {
		restartClock = m.Clock.StopClock()
	}
	return func() {
		m.brief = wasBrief
		restartClock()
	}
}

// ChargeWorking must be called before the command allocates n bytes. They count until the command ends.
func (m *Meter) ChargeWorking(n int) {
	if m.Memory != nil {
		m.Memory.ChargeWorking(n)
	}
}

// Grow returns list with room for n more elements, and charges the added capacity to m.
func Grow[T any](m *Meter, list []T, n int) []T {
	if len(list)+n <= cap(list) {
		return list
	}
	var element T
	n = max(n, len(list), 8)
	m.ChargeWorking(n * int(unsafe.Sizeof(element)))
	return slices.Grow(list, n)
}
