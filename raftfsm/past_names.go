package raftfsm

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm/internal/tables"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
	"google.golang.org/protobuf/proto"
)

// A restore must know which namespace had a name at a past time. The namespaces' records can't tell, because a rename
// overwrites the name and a purge removes the record. The audit log can, but any other change displaces its records. So
// the changes of names have a table of their own, which starts with those that the audit log has at that moment.

const (
	// nameChangesMax is the number of changes that are retained. Beyond it, the oldest is dropped.
	nameChangesMax = 30_000
)

// NameChange is a rename, a deletion or an undeletion of a namespace. Those from the audit log include creations.
type NameChange struct {
	AtMs          int64 // Unix milliseconds
	NamespaceID   uint64
	Before, After string // A namespace has no name while it is deleted.
	// Record has the id, the time of creation and the placements after a deletion, and is otherwise nil. It is also nil if
	// the change comes from the audit log.
	Record *atollpb.Namespace

	sequence uint64
}

func (c *NameChange) encodeOrDecode(f *fields) {
	f.u64(&c.sequence)
	f.i64(&c.AtMs)
	f.u64(&c.NamespaceID)
	f.str(&c.Before)
	f.str(&c.After)
	record, err := proto.MarshalOptions{Deterministic: true}.Marshal(c.Record)
	f.bytes(&record)
	if f.reading && len(record) > 0 {
		c.Record = new(atollpb.Namespace)
		err = proto.Unmarshal(record, c.Record)
	}
	if err != nil {
		f.fail()
	}
}

// NameHistory returns the past names as a list of changes, oldest first. The list is complete from the time of its first element,
// which may have no other field set. It is empty if nothing is known.
func (r reader) NameHistory() []*NameChange {
	if stored := slices.Collect(all[*NameChange](r, tableNames, indexID)); len(stored) > 0 {
		return stored
	}
	return r.auditedNameChanges()
}

// beginPastNames fills the table, when the cluster first has a format version that stores it.
func (t *txn) beginPastNames() {
	if !feature.PastNames.EnabledAt(t.Format()) || t.oldestNameChange() != nil {
		return
	}
	changes := t.auditedNameChanges()
	if len(changes) == 0 {
		changes = []*NameChange{{AtMs: t.timeMs}}
	}
	for _, change := range changes {
		t.appendNameChange(change)
	}
}

// noteNameChange adds to the past names if a namespace's new record has another name than the old one, which may be nil.
func (t *txn) noteNameChange(old, n *atollpb.Namespace) {
	if old == nil || activeName(old) == activeName(n) || !feature.PastNames.EnabledAt(t.Format()) {
		return
	}
	change := &NameChange{AtMs: t.timeMs, NamespaceID: n.Id, Before: activeName(old), After: activeName(n)}
	if !isActive(n) {
		change.Record = &atollpb.Namespace{Id: n.Id, CreatedMs: n.CreatedMs, Placement: n.Placement, Shards: n.Shards}
	}
	t.appendNameChange(change)
}

func activeName(n *atollpb.Namespace) string {
	if !isActive(n) {
		return ""
	}
	return n.Name
}

func (r reader) oldestNameChange() *NameChange {
	for change := range all[*NameChange](r, tableNames, indexID) {
		return change
	}
	return nil
}

func (t *txn) appendNameChange(change *NameChange) {
	rows := 0
	if last := tables.Last[*NameChange](t.db, tableNames, indexID); last != nil {
		change.sequence = last.sequence + 1
		rows = int(change.sequence - t.oldestNameChange().sequence)
	}
	t.insertBounded(tableNames, indexID, change, rows, nameChangesMax)
}

// auditedNameChanges derives the past names from the audit log. Its result is stored, so its rules must not change.
func (r reader) auditedNameChanges() (changes []*NameChange) {
	const active = "namespace_state_active"
	names := r.namesBeforeAudit()
	for record := range r.Audit(0) {
		atMs := record.At.UnixMilli()
		if changes == nil {
			changes = []*NameChange{{AtMs: atMs}}
		}
		for _, edit := range namespaceEdits(record) {
			before := cmp.Or(names[edit.id], r.Namespace(edit.id).GetName())
			names[edit.id] = cmp.Or(edit.name.After, before)
			change := &NameChange{AtMs: atMs, NamespaceID: edit.id, Before: before, After: names[edit.id]}
			switch {
			case edit.state.After == active:
				change.Before = ""
			case edit.state.Before == active:
				change.After = ""
			case edit.state.Field != "": // A step of a purge.
				continue
			}
			if change.Before == change.After { // The name was omitted from a long record, so earlier times are unknown.
				changes = nil
			}
			changes = append(changes, change)
		}
	}
	return changes
}

// namesBeforeAudit returns the names at the start of the audit log, of the namespaces whose names it mentions.
func (r reader) namesBeforeAudit() map[uint64]string {
	names := map[uint64]string{}
	for record := range r.Audit(0) {
		for _, edit := range namespaceEdits(record) {
			names[edit.id] = cmp.Or(names[edit.id], edit.name.Before)
		}
	}
	return names
}

// namespaceEdit is what an audit record says about a namespace's name and state. An unchanged field has the zero value.
type namespaceEdit struct {
	id          uint64
	name, state audit.FieldChange
}

func namespaceEdits(record *audit.Record) (edits []namespaceEdit) {
	for _, c := range record.Changes {
		if c.Record != "namespace" || c.Field != "name" && c.Field != "state" {
			continue
		}
		id, _ := strconv.ParseUint(c.ID, 10, 64) // The state machine has formatted it.
		if len(edits) == 0 || edits[len(edits)-1].id != id {
			edits = append(edits, namespaceEdit{id: id})
		}
		edit := &edits[len(edits)-1]
		if c.Field == "state" {
			edit.state = c
			continue
		}
		edit.name = c
		if c.After == "" { // The tombstone was removed. A long record may end before it lists the state.
			edit.state.Field = "state"
		}
	}
	return edits
}
