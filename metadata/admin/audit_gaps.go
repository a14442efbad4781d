package admin

import (
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

// abridgedMax bounds adminapi.AuditGaps.Abridged.
const abridgedMax = 100

// unlistedNamespace is an id that no record lists. With it, mayOmitNamespace finds all records that may concern several namespaces.
const unlistedNamespace = 0

// startOfLast returns the revision after which the last n matching records between two revisions begin, and whether earlier
// ones match too.
func startOfLast(log auditLog, after, before uint64, n int, matches func(*audit.Record) bool) (start uint64, earlier bool) {
	start = after
	for r := range log.AuditBefore(before) {
		if r.Revision <= after {
			break
		}
		if !matches(r) {
			continue
		}
		if n == 0 {
			return start, true
		}
		n--
		if n == 0 {
			start = r.Revision - 1
		}
	}
	return start, false
}

// droppedBefore returns the time of the oldest audit record, if the log may have lost records that come after a revision and
// a time. The log of a cluster that was restored from its data's backups has lost all of the original's records.
func droppedBefore(state *raftfsm.State, after uint64, since time.Time) *time.Time {
	for oldest := range state.Audit(0) {
		if oldest.Action == "init-cluster" || after >= oldest.Revision-1 || since.After(oldest.At) {
			return nil
		}
		return &oldest.At
	}
	return nil
}

// abridgedRecords returns the revisions of the matching records whose omitted changes may concern a namespace.
func abridgedRecords(state *raftfsm.State, namespaceID, after, before uint64, matches func(*audit.Record) bool) (revisions []uint64) {
	for r := range state.Audit(after) {
		if r.Revision >= before || len(revisions) == abridgedMax {
			break
		}
		if r.Omitted > 0 && matches(r) && mayOmitNamespace(r, namespaceID) {
			revisions = append(revisions, r.Revision)
		}
	}
	return revisions
}

// mayOmitNamespace reports whether a record lists no change of a namespace, but isn't confined to one other namespace either.
func mayOmitNamespace(r *audit.Record, id uint64) bool {
	mentioned := map[string]bool{}
	for _, c := range r.Changes {
		if text := adminapi.NamespaceIDOf(c); text != "" {
			mentioned[text] = true
		}
	}
	if mentioned[strconv.FormatUint(id, 10)] {
		return false
	}
	// These commands can revoke many tokens of one namespace, and then those of others.
	revoking := []string{"revoke-person", "revoke-token", "rotate-token", "end-session", "set-sign-in-rule", "remove-sign-in-rule"}
	return len(mentioned) != 1 || slices.Contains(revoking, r.Action)
}
