// Package longscript tracks long-running scripts, so that other commands can wait for their locks, or kill them.
package longscript

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// List holds a namespace's running scripts that have taken more than a millisecond. A command that needs one of
// their locks must not block a network worker. Instead its session waits, without holding locks, until the script ends
// or the command is refused with BUSY. Commands on other keys are not affected.
type List struct {
	count   atomic.Int32 // The length of list. Most batches only check that it is zero.
	mu      sync.Mutex
	list    []*Script     // In the order in which the scripts were added.
	changed chan struct{} // Closed when a script ends.
}

// Script is a script that has been running for more than a millisecond, and that SCRIPT KILL can end.
type Script struct {
	Call   *Call // Nil until the script is added to a List.
	killed atomic.Bool
}

// Call describes the call of a script. It must not change while the script is in a List.
type Call struct {
	Function string    // The name of the function, or empty for a script that EVAL has started.
	Args     [][]byte  // The command line that has called the script.
	Tx       *store.Tx // The transaction that holds the script's locks.
	Shard    placement.ShardID
	Since    time.Duration // When the script began, on the executor's monotonic clock.
}

// Killed reports whether Kill has chosen the script.
func (l *Script) Killed() bool { return l.killed.Load() }

// Len returns the number of scripts. It takes no lock.
func (ls *List) Len() int { return int(ls.count.Load()) }

// Add adds a script whose Call is set.
func (ls *List) Add(l *Script) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.list = append(ls.list, l)
	ls.count.Add(1)
}

// Remove is called when the script ends, while its batch still holds its locks.
func (ls *List) Remove(l *Script) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.list = slices.DeleteFunc(ls.list, func(other *Script) bool { return other == l })
	ls.count.Add(-1)
	if ls.changed != nil {
		close(ls.changed)
		ls.changed = nil
	}
}

// IsFunction reports whether the script is a function, which FUNCTION KILL ends instead of SCRIPT KILL.
func (l *Script) IsFunction() bool { return l.Call.Function != "" }

// Kill marks the longest-running script, or function if function is set, as killed. It returns false if there is none.
func (ls *List) Kill(function bool) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		if l.IsFunction() == function && !l.killed.Swap(true) {
			return true
		}
	}
	return false
}

// LongestFunction returns the name of the longest-running function, the command line that called it, and how long it
// has run. The command line is copied, and the copy is charged to the meter memory. An error means that the memory
// budget is exhausted.
func (ls *List) LongestFunction(now time.Duration, memory *budget.Meter) (name string, args []string, on time.Duration, err error) {
	const headerBytes = 16 // The size of a Go string header.
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		if l.IsFunction() {
			words := l.Call.Args
			size := headerBytes * len(words)
			for _, word := range words {
				size += len(word)
			}
			if err := memory.Grow(size); err != nil {
				return "", nil, 0, err
			}
			args = make([]string, len(words))
			for i, word := range words {
				args[i] = string(word)
			}
			return l.Call.Function, args, now - l.Call.Since, nil
		}
	}
	return "", nil, 0, nil
}

// FindLockHolder looks for a long script that holds a lock which the command needs. It returns the script's start time, and a
// channel that is closed when any long script ends. The channel is nil if there is no such script.
func (ls *List) FindLockHolder(shard placement.ShardID, flags family.Flags, keys *family.Keys, db int, args [][]byte) (since time.Duration, changed <-chan struct{}) {
	write, all := flags&family.FlagWrite != 0, flags&family.FlagExclusive != 0
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		tx := l.Call.Tx
		bars := all || tx.IsExclusive()
		for _, at := range keys.Positions(args, nil) {
			bars = bars || tx.BlocksKey(store.HashKey(db, args[at]), write)
		}
		if bars && l.Call.Shard == shard {
			if ls.changed == nil {
				ls.changed = make(chan struct{})
			}
			return l.Call.Since, ls.changed
		}
	}
	return 0, nil
}

// OldestStart returns the start time of the longest-running script, or now if there is none. Any script may be the cause of
// a wait, because the holder of the needed lock may itself be waiting for that script.
func (ls *List) OldestStart(now time.Duration) time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		now = min(now, l.Call.Since)
	}
	return now
}
