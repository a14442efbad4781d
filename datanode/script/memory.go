package script

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/budget"
)

// A script's memory.
//
// The interpreter counts a script's Lua values, but a value costs the script nothing more when it is named a thousand times, and the server copies it
// for each. So all of the following is charged to the namespace's account before it is allocated, and a refused charge ends the script:
//
//   - Lua values, with KEYS and ARGV, library buffers and what loadstring compiles. The interpreter asks for room in steps (reserve). Beside the budget
//     they have a bound of their own for each script.
//   - The arguments of a command and its reply, until the command's result is a Lua value. What the command keeps until the commit is charged by its
//     transaction.
//   - The text of an uncaught error.
//   - The goroutine's stack of a deep recursion: in a pattern, in nested tables that are encoded or decoded, or in calls through Go.
//   - Compiled code: while it is compiled, while it is cached, and while it runs (code.go).
//
// The script's own reply is bounded by the Reply that it is written to.
//
// A script is charged nothing for its first heapFree bytes until it becomes long. Few scripts can be in their first millisecond at once, but every
// connection can have a long one.

const (
	heapFree   = 128 << 10 // bytes of Lua values, the libraries' tables included
	heapMin    = 1 << 20   // The bytes that a script may use in addition to its share.
	heapPart   = 4         // A script may use 1/heapPart of the engine's bytes.
	stateBytes = 64 << 10  // what an interpreter takes beside Lua values, about
	listEntry  = 64        // what an element of KEYS or ARGV takes beside its text, at most
)

// ErrMemory is the reply to a script whose values exceed the bound for one script.
var ErrMemory = family.Error("ERR the script needs more memory than one script may have, a sixteenth of client-memory; nothing was written")

// Held returns how many bytes are reserved for the Lua values of running scripts. Short scripts with few values reserve none.
func (e *Engine) Held() int { return int(e.held.Load()) }

// reserve sets how many bytes the script's Lua values may take until it asks again.
func (s *state) reserve(bytes int) error {
	more := bytes + stateBytes - s.reserved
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

// reserveLists reserves room for KEYS and ARGV, which are made before the interpreter runs.
func (s *state) reserveLists(x *Execution) error {
	bytes := 0
	for _, list := range [...][][]byte{x.Keys, x.Args} {
		for _, text := range list {
			bytes += listEntry + len(text)
		}
	}
	if bytes <= heapFree/2 {
		return nil
	}
	return s.reserve(heapFree + bytes)
}

// chargeTo releases all that the state has charged, and charges a from now on.
func (s *state) chargeTo(a *budget.Account) {
	if s.reserved > 0 {
		s.engine.held.Add(-int64(s.reserved))
	}
	s.reserved, s.limits.Reserved = 0, heapFree
	s.memory.Reset(a)
	s.out.ChargeTo(a)
}
