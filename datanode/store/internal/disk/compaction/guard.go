package compaction

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// ErrHeld is the error of a compaction that a Guard has stopped.
var ErrHeld = errors.New("a save holds the inputs of a compaction, and too little disk space is free for a second copy")

// stuckTime is how long L0 counts as stuck after one of its compactions was stopped. It lasts until Pebble has tried again.
const stuckTime = 40 * time.Second

// Guard stops a compaction of held sstables once its output exceeds the inputs that it frees, if the disk can't spare the difference.
//
// Pebble has no way to turn down a compaction that it has picked. But after a failure it avoids the inputs below L0 for 30 seconds.
// So the Guard lets a write fail. It counts the real output, because Pebble can't estimate how many rows a compaction overwrites.
// The zero value is ready for use once the two functions are set.
type Guard struct {
	// IsHeld reports whether an sstable has another hard link.
	IsHeld func(pebble.TableNum) bool
	// LackingBytes returns by how much the free space is now below what a compaction must leave. onlyL0 is set if all its inputs
	// are in L0.
	LackingBytes func(onlyL0 bool) uint64

	mu        sync.Mutex
	jobs      map[int]*job    // The running compactions, by Pebble's job ID.
	outputs   map[string]*job // The same, by the paths of their outputs.
	stoppedL0 time.Time       // When a compaction with inputs in L0 was last stopped.
}

// job is a running compaction.
type job struct {
	inputs  []pebble.TableInfo
	fromL0  bool
	onlyL0  bool
	paths   []string // Guarded by Guard.mu.
	written atomic.Uint64
}

// Begin is Pebble's CompactionBegin event.
func (g *Guard) Begin(info pebble.CompactionInfo) {
	j := &job{fromL0: len(info.Input) > 0 && info.Input[0].Level == 0, onlyL0: true}
	for _, input := range info.Input {
		j.inputs = append(j.inputs, input.Tables...)
		if input.Level > 0 && len(input.Tables) > 0 {
			j.onlyL0 = false
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.jobs == nil {
		g.jobs = make(map[int]*job)
		g.outputs = make(map[string]*job)
	}
	g.jobs[info.JobID] = j
}

// TableCreated is Pebble's event of that name.
func (g *Guard) TableCreated(info pebble.TableCreateInfo) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if j := g.jobs[info.JobID]; j != nil {
		j.paths = append(j.paths, info.Path)
		g.outputs[info.Path] = j
	}
}

// End is Pebble's CompactionEnd event.
func (g *Guard) End(info pebble.CompactionInfo) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if j := g.jobs[info.JobID]; j != nil {
		for _, path := range j.paths {
			delete(g.outputs, path)
		}
	}
	delete(g.jobs, info.JobID)
}

// Output checks the writes to one sstable. It isn't safe for concurrent use.
type Output struct {
	guard *Guard
	path  string

	checked    bool // The following two fields are set.
	freedBytes uint64
	anyHeld    bool
}

// NewOutput returns the Output for a new file. If no compaction writes that file, all writes are allowed.
func (g *Guard) NewOutput(path string) *Output { return &Output{guard: g, path: path} }

// Admit counts the bytes of a write. It returns ErrHeld if the compaction must stop.
func (o *Output) Admit(bytes int) error {
	g := o.guard
	g.mu.Lock()
	j := g.outputs[o.path]
	g.mu.Unlock()
	if j == nil {
		return nil
	}
	written := j.written.Add(uint64(bytes))
	lacking := g.LackingBytes(j.onlyL0)
	if lacking == 0 {
		return nil
	}
	if !o.checked { // Each output checks again, because a save may be made or removed during a compaction.
		o.checkInputs(j)
	}
	if !o.anyHeld || written <= o.freedBytes || lacking <= o.freedBytes {
		return nil
	}
	if j.fromL0 {
		g.mu.Lock()
		g.stoppedL0 = time.Now()
		g.mu.Unlock()
	}
	return ErrHeld
}

func (o *Output) checkInputs(j *job) {
	o.checked = true
	for i := range j.inputs {
		if o.guard.IsHeld(j.inputs[i].FileNum) {
			o.anyHeld = true
		} else {
			o.freedBytes += j.inputs[i].Size
		}
	}
}

// L0IsStuck reports whether a compaction of L0 was stopped recently. Waiting for L0 to shrink is futile then.
func (g *Guard) L0IsStuck() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.stoppedL0) < stuckTime
}
