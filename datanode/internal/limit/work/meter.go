package work

import "time"

// Job is a background job that serves all namespaces on one goroutine, a step at a time.
type Job uint8

// The jobs, and their number.
const (
	Sweep Job = iota // Deletes expired keys, and the rows of deleted values.
	Index            // Builds and drops search indexes.
	Evict            // Evicts keys ahead of a cache's limits.
	Jobs
)

// Meter accounts for the work that a namespace causes outside its commands. Its methods don't block, and any goroutine may call
// them.
type Meter interface {
	// BeginStep reports whether it is the turn of the shard's namespace. If so, the job does one step and then calls end.
	// Otherwise it serves other namespaces, and asks again within a second.
	BeginStep(shard uint64, job Job) (end func(), admitted bool)
	// Charge adds a job's work to the execution time of the shard's namespace. A step is paced by what is charged before its end.
	// A client may have done the work in place of the job.
	Charge(shard uint64, job Job, took time.Duration)
}

// Timer measures how long a piece of work takes, without its waits. Other namespaces may have caused those. The zero value is
// stopped, and reads no clock. It is not safe for concurrent use.
type Timer struct {
	clock   func() time.Duration
	resumed time.Duration
	took    time.Duration // Before resumed.
}

// Start begins a measurement with a monotonic clock.
func (t *Timer) Start(clock func() time.Duration) { *t = Timer{clock: clock, resumed: clock()} }

// Running reports whether a measurement has begun. The timer may be nil.
func (t *Timer) Running() bool { return t != nil && t.clock != nil }

// Now returns the time of a running timer's clock.
func (t *Timer) Now() time.Duration { return t.clock() }

// Pause leaves out the time until Resume. Both do nothing if the timer is stopped or nil.
func (t *Timer) Pause() {
	if t.Running() {
		t.took += t.clock() - t.resumed
	}
}

// Resume ends a pause.
func (t *Timer) Resume() {
	if t.Running() {
		t.resumed = t.clock()
	}
}

// Add counts work that was done during a pause, possibly by another goroutine.
func (t *Timer) Add(took time.Duration) { t.took += took }

// Stop ends the measurement, and returns its result.
func (t *Timer) Stop() time.Duration {
	t.Pause()
	took := t.took
	*t = Timer{}
	return took
}
