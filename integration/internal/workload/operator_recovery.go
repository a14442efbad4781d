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
			t.lossReported = true
		}
	}
	o.steps = 0 // The cycle begins with a new namespace.
	o.abandoning.Store(false)
}

// Disaster describes the loss of the nodes that had the newest metadata, as before a region's promotion.
type Disaster struct {
	Began     time.Time
	Survivors []string // The data nodes that worked throughout.

	// FilesLost is set if the other nodes have not returned with their state. Otherwise LostChanges has what they have reported.
	FilesLost   bool
	LostChanges []string
}

// mayHaveLost reports whether no survivor has confirmed a change.
func (d Disaster) mayHaveLost(c confirmation) bool {
	confirmed := slices.ContainsFunc(d.Survivors, func(node string) bool { return !slices.Contains(c.lagging, node) })
	return !confirmed && !c.at.Before(d.Began)
}

// excuses reports whether the disaster may have undone a change of a record, which is named like "namespace acme".
func (d Disaster) excuses(c confirmation, record string) bool {
	listed := slices.ContainsFunc(d.LostChanges, func(change string) bool { return strings.Contains(change, record+" ") })
	return d.mayHaveLost(c) && (listed || d.FilesLost)
}

// Survived prepares for the next Run and Check after a disaster. What a survivor had confirmed must hold. Any other change must hold or be
// listed as lost, and a revocation must hold again, unless the only files that had it are lost.
func (o *Operator) Survived(d Disaster) {
	o.Recovered(d.Began, nil)
	for _, n := range o.namespaces {
		if d.excuses(n.last, "namespace "+n.name) {
			n.unknown = true
		}
	}
	for _, t := range o.tokens {
		switch {
		case !d.mayHaveLost(t.last):
		case d.FilesLost:
			t.unknown = true
		case !t.revoked && (t.namespace.unknown || d.excuses(t.last, "token "+t.id)):
			t.unknown = true
		}
	}
}

// CheckSurvivor requires that a node of a promoted region acts on every token's last change that it had confirmed (P3). Call it before the
// former region returns, because that repeats its revocations.
func (o *Operator) CheckSurvivor(e Endpoint, limit time.Duration) (found []Violation) {
	for _, t := range o.tokens {
		if slices.Contains(t.last.lagging, e.Node) {
			continue
		}
		var err error
		_ = Within(limit, func() error { // A wrong answer is final, and no answer breaks no rule on access.
			err = t.probe(e, limit)
			if errors.Is(err, errWrongAccess) {
				return nil
			}
			return err
		})
		if errors.Is(err, errWrongAccess) {
			found = append(found, Violation{Access, "after the promotion: " + err.Error()})
		}
	}
	return found
}
