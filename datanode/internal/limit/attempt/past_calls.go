package attempt

import "sync/atomic"

// callsAlone is the number of calls for which a script stays out of shared batches. So about one in that many calls at most reads its
// volatile inputs twice, and a script that was costly only once returns to the faster way.
const callsAlone = 100_000

// PastCalls is a record of a script's earlier calls. It decides whether the script may read a volatile input, such as the clock, in a
// batch that its cost can get discarded. If not, the script runs alone: in a batch of its own and without a budget. That is decided
// before the input is read, and so favors no outcome.
//
// The zero value belongs to a script that has never run. It is safe for concurrent use.
type PastCalls struct {
	hasRead   atomic.Bool
	aloneLeft atomic.Int32
	// The most quota that a call has lacked.
	keys, bytes atomic.Int64
}

// RunsAlone reports whether the script's next call should be planned to run alone.
func (p *PastCalls) RunsAlone() bool { return p.aloneLeft.Load() > 0 }

// MayReadInAnyBatch reports whether a call needn't run alone to read a volatile input. The first call must, because an application
// that generates the text of its scripts makes only first calls.
func (p *PastCalls) MayReadInAnyBatch() bool { return p.hasRead.Load() && !p.RunsAlone() }

// NoteReadAlone records that a call that runs alone has read a volatile input.
func (p *PastCalls) NoteReadAlone() { p.hasRead.Store(true) }

// NoteDiscarded records that a call was discarded for what it did after it had read a volatile input.
func (p *PastCalls) NoteDiscarded() { p.aloneLeft.Store(callsAlone) }

// NoteCallAlone counts a call for which RunsAlone was true.
func (p *PastCalls) NoteCallAlone() { p.aloneLeft.Add(-1) }

// Shortage returns the quota that should be free before a call reads a volatile input.
func (p *PastCalls) Shortage() (keys, bytes int64) { return p.keys.Load(), p.bytes.Load() }

// NoteShortage records that a call has lacked quota after it had read a volatile input. If concurrent calls overwrite a larger amount,
// the next shortage restores it.
func (p *PastCalls) NoteShortage(keys, bytes int64) (raised bool) {
	oldKeys, oldBytes := p.Shortage()
	p.keys.Store(max(keys, oldKeys))
	p.bytes.Store(max(bytes, oldBytes))
	return keys > oldKeys || bytes > oldBytes
}

// ScriptInputs is how the interpreter gets a script's inputs, and reports their use to the executor.
type ScriptInputs interface {
	// Seed returns the seed of math.random.
	Seed() int32
	// BeforeVolatileRead precedes a read of the clock. An error ends the script.
	BeforeVolatileRead() error
	// IgnoreNextReply says that the script doesn't use the reply of the command that it calls next.
	IgnoreNextReply()
}
