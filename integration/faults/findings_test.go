package faults

import (
	"fmt"
	"slices"
	"sync"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
)

// check names what a finding violates.
type check string

const (
	safety     check = "safety/" // Followed by a workload.Rule.
	loss             = safety + check(workload.Loss)
	order            = safety + check(workload.Order)
	integrity        = safety + check(workload.Integrity)
	metadata         = safety + check(workload.Metadata)
	access           = safety + check(workload.Access)
	agreement        = safety + check(workload.Agreement)
	redundancy       = safety + "redundancy" // An in-sync set is smaller than min-insync, or a new member lacks entries.
	durability       = safety + "durability" // The disks had fewer copies of a write than a reply has promised.
	restore          = safety + check(workload.Restore)

	stall      check = "progress/stall"      // Writes don't succeed within writeBound.
	unanswered check = "progress/unanswered" // A request doesn't end within requestBound.
	recovery   check = "progress/recovery"   // The cluster isn't healthy within recoveryBound.
	exit       check = "progress/exit"       // A node without a fault has exited.
	pauses     check = "progress/pauses"     // Switchovers that can't succeed keep pausing the writes.

	honesty check = "honesty"
	advice  check = "advice" // Doing what status says doesn't bring the cluster back.

	// ineffective is a failure of the test itself: a fault or a change has done nothing.
	ineffective check = "ineffective"
)

// transient reports whether a violation leaves nothing behind that later episodes would find again.
func (c check) transient() bool {
	return slices.Contains([]check{stall, unanswered, exit, pauses, honesty}, c)
}

type finding struct {
	check check
	text  string
}

// findings collects the first few violations of each check. It is safe for concurrent use.
type findings struct {
	mu   sync.Mutex
	list []finding
}

func (f *findings) addf(c check, format string, args ...any) {
	const examplesMax = 3
	f.mu.Lock()
	defer f.mu.Unlock()
	added := finding{c, fmt.Sprintf(format, args...)}
	examples := slices.DeleteFunc(slices.Clone(f.list), func(other finding) bool { return other.check != c })
	if len(examples) < examplesMax && !slices.Contains(examples, added) {
		cluster.Logf("%s: %s", c, added.text)
		f.list = append(f.list, added)
	}
}

func (f *findings) addViolations(violations []workload.Violation) {
	for _, v := range violations {
		f.addf(safety+check(v.Rule), "%s", v.Text)
	}
}

// take returns the findings since its last call.
func (f *findings) take() []finding {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := f.list
	f.list = nil
	return list
}
