// Package workload has the clients of the fault tests, and checks what they were told against Atoll's guarantees. It works with real
// and with simulated nodes.
//
// A Load sends the tenants' requests, and an Operator changes namespaces and tokens. Every write leaves a unique id in the data, and
// is never retried, so the final state tells which writes took effect, how often, and in which order. All tenants use the same keys,
// and ids contain the tenant's name, so data that reaches another namespace is noticed too.
package workload

import (
	"fmt"
	"slices"
	"time"
)

// Durability is a namespace's durability. Greater values are stronger.
type Durability int

// The durabilities.
const (
	Async Durability = iota
	Local
	Replicated
	Durable
)

func (d Durability) String() string { return [...]string{"async", "local", "replicated", "durable"}[d] }

// Rule names what a Violation breaks.
type Rule string

// The rules, with the guarantees that they belong to.
const (
	Loss      Rule = "loss"      // P1, P4, P7: what was acknowledged or read stays.
	Order     Rule = "order"     // P5, P12: a request sees the writes that ended before it began.
	Integrity Rule = "integrity" // P6, P8: the data consists of the tenant's own whole writes, each once, and of no refused one.
	Metadata  Rule = "metadata"  // P2, P8: the admin API reports what it has done.
	Access    Rule = "access"    // P1, P3: a token works until it is revoked, and never again.
	Agreement Rule = "agreement" // All nodes end with the same data.
	Restore   Rule = "restore"   // A restore or an export has the writes that were kept up to its time, and lost writes can be restored.
	Feed      Rule = "feed"      // CHANGES names every changed key, or tells its reader to start again.
)

// Violation is one observation that the guarantees forbid.
type Violation struct {
	Rule Rule
	Text string
}

type violations []Violation

func (v *violations) addf(rule Rule, format string, args ...any) {
	*v = append(*v, Violation{rule, fmt.Sprintf(format, args...)})
}

// FailoverAfter is the default of a group. A former primary's lease ends within this time after it was replaced.
const FailoverAfter = 3 * time.Second

// Exposure is a period whose writes may be lost, unless their durability is at least Survives.
type Exposure struct {
	From, To time.Time
	Survives Durability

	// Forked is set if a second branch of the metadata existed in the period (P14). Its primary may have lacked earlier writes.
	Forked bool

	// Erased is set if the period is the epoch of a primary that replaced another one and then lost its files. If no copy of that epoch is
	// left, the former primary has the newest log again, and the writes that were lost in the failover reappear.
	Erased bool

	// Kept has the ids of the writes that must survive all the same, because a working node had them when an operator accepted a loss.
	Kept map[string]bool

	// Holders are the nodes that may have the lost writes, and show them in local reads until they follow the new primary. Each has the
	// time by which its copy was replaced, or the zero time if that is unknown.
	Holders map[string]time.Time
}

func (e Exposure) overlaps(o operation) bool {
	return !o.end.Before(e.From) && !o.call.After(e.To)
}

// outcome is what the client was told.
type outcome string

const (
	acknowledged outcome = "acknowledged"
	refused      outcome = "refused" // Nothing happened.
	unknown      outcome = "unknown" // It may take effect, at any later time.
)

// operation is one attempt of a client.
type operation struct {
	action    action
	id        string // What a write leaves in the data. For take, the job that it has received, if any.
	via       Endpoint
	call, end time.Time
	outcome   outcome
	err       error

	key      string // The register.
	text     string // What a read has returned, or what compareAndSet expects.
	length   int    // The reply to APPEND.
	declined bool   // The condition of a SET was false.
	replicas int    // The number of replicas that WAIT asks for.
	copied   bool   // WAIT has counted every replica.
	from, to int    // The accounts of a transfer.
	amount   int    // What a transfer moves, or the sum that an audit has read.
}

// isWrite reports whether the operation leaves its id in the data if it takes effect.
func (o operation) isWrite() bool { return o.id != "" && o.action != take && !o.declined }

func (o operation) isAcknowledgedWrite() bool { return o.isWrite() && o.outcome == acknowledged }

func (o operation) String() string {
	const layout = "15:04:05.000"
	result := string(o.outcome)
	if o.err != nil {
		result += ": " + o.err.Error()
	}
	return fmt.Sprintf("[%s %s %s via %v, %s to %s, %s]", o.action, o.key, o.id, o.via, o.call.Format(layout), o.end.Format(layout), result)
}

// history is the operation history of one tenant: what its clients have done, and what they had to expect.
type history struct {
	operations []operation
	durability Durability
	exposures  []Exposure
}

// mayLose reports whether what an operation wrote or read may be missing in the end.
func (h history) mayLose(o operation) bool {
	durability := h.durability
	if o.copied {
		durability = max(durability, Replicated)
	}
	return slices.ContainsFunc(h.exposures, func(e Exposure) bool {
		kept := o.isWrite() && e.Kept[o.id]
		return durability < e.Survives && e.overlaps(o) && !kept
	})
}

// mayLingerFor reports whether the node that served a read may still have shown a write after it was lost.
func (h history) mayLingerFor(read, write operation) bool {
	return slices.ContainsFunc(h.exposures, func(e Exposure) bool {
		replaced, isHolder := e.Holders[read.via.Node]
		if !isHolder {
			return false
		}
		if !replaced.IsZero() && read.call.After(replaced) {
			return false
		}
		return h.durability < e.Survives && e.overlaps(write)
	})
}

// mayBeOnLostBranch reports whether a branch that was discarded later may have served an operation.
func (h history) mayBeOnLostBranch(o operation) bool {
	return slices.ContainsFunc(h.exposures, func(e Exposure) bool {
		if !e.overlaps(o) {
			return false
		}
		return e.Forked || e.Erased && h.durability < e.Survives
	})
}
