package workload

import (
	"slices"
	"strings"
	"time"
)

// Abandon makes Run return instead of retrying a change. Call it before a recovery of the metadata, which forgets idempotency keys.
// It may be called during Run.
func (o *Operator) Abandon() { o.abandoning.Store(true) }

// forgetLatest stops checking the namespace of an abandoned change, which may have taken effect or not.
func (o *Operator) forgetLatest() {
	n := o.latest()
	n.unknown = true
	o.tokens = slices.DeleteFunc(o.tokens, func(t *token) bool { return t.namespace == n })
}

// Recovered prepares for the next Run after a recovery has discarded a branch of the metadata that began at forked or later. Every
// change must have survived, unless the recovery's losses name its namespace. A revocation must have survived even then (P3).
func (o *Operator) Recovered(forked time.Time, losses []string) {
	o.stale = slices.DeleteFunc(o.stale, func(answer staleAnswer) bool { return !answer.at.Before(forked) })
	for _, n := range o.namespaces {
		named := slices.ContainsFunc(losses, func(loss string) bool { return strings.Contains(loss, "namespace "+n.name+" ") })
		if !named {
			continue
		}
		n.unknown = true
		o.tokens = slices.DeleteFunc(o.tokens, func(t *token) bool { return t.namespace == n && !t.revoked })
	}
	o.steps = 0 // The cycle begins with a new namespace.
	o.abandoning.Store(false)
}
