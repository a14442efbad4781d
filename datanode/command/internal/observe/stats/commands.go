package stats

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/observe/latency"
)

// ownersMax is the maximum number of namespaces with per-command counters. Each command that a namespace
// uses takes 192 bytes, so the total is at most 48 MiB.
const ownersMax = 1024

// CommandID identifies a command by its position in the command table.
type CommandID struct {
	Index  int // The index of the command.
	Family int // The index of its family, below FamiliesMax.
}

// Command counts the calls of one command, either for the whole node or for one namespace.
type Command struct {
	Times    latency.Histogram
	Micros   atomic.Uint64 // The total time. A batch's time is divided evenly among its commands.
	Rejected atomic.Uint64 // Calls that were refused before execution.
	Failed   atomic.Uint64 // Calls that were executed and replied with an error.
}

// add counts n calls, of which failed replied with an error. took is their total time.
func (c *Command) add(n, failed int, took time.Duration) {
	c.Times.Add(took/time.Duration(n), n)
	c.Micros.Add(uint64(took.Microseconds()))
	if failed > 0 {
		c.Failed.Add(uint64(failed))
	}
}

func (c *Command) reset() {
	c.Times.Reset()
	c.Micros.Store(0)
	c.Rejected.Store(0)
	c.Failed.Store(0)
}

// byCommand holds a namespace's per-command counters, indexed by CommandID.Index. An element is nil until the command's
// first call.
type byCommand []atomic.Pointer[Command]

// counters returns a command's counters, and creates them on first use.
func (b byCommand) counters(index int) *Command {
	c := b[index].Load()
	if c == nil {
		b[index].CompareAndSwap(nil, new(Command))
		if c = b[index].Load(); c == nil { // CONFIG RESETSTAT has just cleared the element.
			c = new(Command)
		}
	}
	return c
}

// owners lists the namespaces that have per-command counters.
type owners struct {
	mu   sync.Mutex
	list []*Namespace
	// floor is the number of commands that a namespace must have executed to enter the list. It is 0 while the list has
	// room. When the list is full, a new namespace replaces the least busy member once it has executed twice as many
	// commands as that member. The factor keeps equally busy namespaces from replacing each other repeatedly.
	floor atomic.Uint64
}

// allocateCommandCounters allocates per-command counters for a namespace; commands is the size of the command table. It returns nil if
// the list is full and the namespace is not busy enough.
func (o *owners) allocateCommandCounters(ns *Namespace, commands int) *byCommand {
	n := ns.Load(Commands)
	if n < o.floor.Load() {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if b := ns.byCommand.Load(); b != nil {
		return b
	}
	if len(o.list) >= ownersMax {
		least := 0
		for i, other := range o.list {
			if other.Load(Commands) < o.list[least].Load(Commands) {
				least = i
			}
		}
		floor := 2 * o.list[least].Load(Commands)
		if o.floor.Store(floor); n < floor {
			return nil
		}
		o.list[least].byCommand.Store(nil)
		o.list = slices.Delete(o.list, least, least+1)
	}
	b := make(byCommand, commands)
	ns.byCommand.Store(&b)
	o.list = append(o.list, ns)
	return &b
}

// remove removes a deleted namespace from the list.
func (o *owners) remove(ns *Namespace) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if ns.byCommand.Swap(nil) == nil {
		return
	}
	o.list = slices.DeleteFunc(o.list, func(other *Namespace) bool { return other == ns })
	o.floor.Store(0)
}
