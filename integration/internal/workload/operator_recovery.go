package workload

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// errAbandoned is the result of a change that Abandon has ended. It may have taken effect or not.
var errAbandoned = errors.New("the change was abandoned")

// Abandon makes Run return instead of retrying a change. Call it before a recovery of the metadata, which forgets idempotency keys.
// It may be called during Run.
func (o *Operator) Abandon() { o.abandoning.Store(true) }

// Recovered prepares for the next Run after a recovery has discarded a branch of the metadata that began at forked or later. Every
// change must have survived, unless the recovery lists it as a loss. A revocation must have survived in any case (P3).
func (o *Operator) Recovered(forked time.Time, losses []string) {
	o.stale = slices.DeleteFunc(o.stale, func(answer staleAnswer) bool { return !answer.at.Before(forked) })
	listed := func(prefix string) bool {
		return slices.ContainsFunc(losses, func(loss string) bool { return strings.HasPrefix(loss, prefix) })
	}
	for _, n := range o.namespaces {
		if listed("namespace "+n.name+" ") || listed("changes to namespace "+n.name+" ") {
			n.unknown = true
		}
	}
	for _, t := range o.tokens {
		if !t.revoked && listed("token "+t.id+" ") {
			t.unknown = true
		}
	}
	o.steps = 0 // The cycle begins with a new namespace.
	o.abandoning.Store(false)
}
