package faults

import "slices"

// knownFailure says that some checks fail in the episodes that have one of some cells.
type knownFailure struct {
	cells  pattern
	checks []check
	reason string

	// alongside is a second fault that the episode must have, unless it is empty.
	alongside pattern

	// rare is set if the failure needs a second fault or a certain order of events, so that a run of all cells may not show it.
	rare bool
}

func (k knownFailure) explains(f finding, e episode) bool {
	if f.check == stall && len(e.faults) > 1 { // This stall has outlasted all faults.
		return false
	}
	if k.alongside != "" && !e.has(k.alongside) {
		return false
	}
	return e.has(k.cells) && slices.Contains(k.checks, f.check)
}

// knownFailures are the faults that Atoll doesn't survive yet. Keep each row as narrow as its cause, and remove it with the fix.
var knownFailures = []knownFailure{}
