package script

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// Memory accounting for scripts.
//
// Counting a script's Lua values isn't enough: a script can refer to one value a thousand times at no cost, and the
// server then makes a copy for each reference. So all of the following is charged to the namespace's account before it
// is allocated. A refused charge ends the script.
//
//   - Lua values, including KEYS and ARGV, library buffers and what loadstring compiles. The interpreter reserves
//     memory for them in steps (reserve). They also have a separate limit per script.
//   - The arguments and the reply of a command, until the reply has been converted to a Lua value. Memory that the
//     command keeps until the commit is charged by its transaction.
//   - The text of an uncaught error.
//   - The goroutine's stack in a deep recursion: in a pattern, in nested tables that are encoded or decoded, or in
//     calls through Go.
//   - Compiled code: while it is compiled, while it is cached, and while it runs.
//
// The script's own reply is bounded by the Reply that it is written to.
//
// A script's first heapFree bytes are only charged once it has run for more than a millisecond. Few scripts can be in
// their first millisecond at once, whereas every connection can have a long-running script.

const (
	heapFree   = 128 << 10 // bytes of Lua values, the libraries' tables included
	heapMin    = 1 << 20   // The bytes that a script may use in addition to its share.
	heapPart   = 4         // A script may use 1/heapPart of the engine's bytes.
	stateBytes = 64 << 10  // what an interpreter takes beside Lua values, about
	listEntry  = 64        // what an element of KEYS or ARGV takes beside its text, at most
)

// ErrMemory is the reply to a script whose values exceed the bound for one script.
var ErrMemory = family.Error("ERR the script exceeds the memory limit for one script, which is a sixteenth of client-memory; nothing was written")

// ReservedBytes returns how many bytes are reserved for the Lua values of running scripts. Short scripts with few values reserve none.
func (e *Engine) ReservedBytes() int { return int(e.held.Load()) }

// setReservedBytes sets the memory reserved for the script's Lua values to bytes, and charges or releases the difference.
func (s *state) setReservedBytes(bytes int) error {
	more := bytes + stateBytes - s.reserved
	// The interpreter doesn't pause within an operation on one string. Charging for memory keeps strings short under a budget.
	if err := s.spend(work.Copy(2 * max(more, 0))); err != nil {
		return err
	}
	if more < 0 {
		s.memory.Shrink(-more)
	} else if err := s.memory.Grow(more); err != nil {
		return err
	}
	s.engine.held.Add(int64(more))
	s.reserved += more
	s.limits.Reserved = bytes
	return nil
}

// reserveKeysAndArgv reserves room for KEYS and ARGV, which are made before the interpreter runs.
func (s *state) reserveKeysAndArgv(x *Execution) error {
	bytes := 0
	for _, list := range [...][][]byte{x.Keys, x.Args} {
		for _, text := range list {
			bytes += listEntry + len(text)
		}
	}
	if bytes <= heapFree/2 {
		return nil
	}
	return s.setReservedBytes(heapFree + bytes)
}

// switchAccount releases all memory that the state has charged, and makes a the account for further charges.
func (s *state) switchAccount(a *budget.Account) {
	if s.reserved > 0 {
		s.engine.held.Add(-int64(s.reserved))
	}
	s.reserved, s.limits.Reserved = 0, heapFree
	s.memory.Reset(a)
	s.out.ChargeTo(a)
}
