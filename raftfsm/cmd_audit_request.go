package raftfsm

import (
	"cmp"

	"github.com/atolldb/atoll/rpc/audit"
)

// RequestDetail is one line of a request's audit record: the record that the request concerns, such as a namespace or a
// node, and one of the request's parameters.
type RequestDetail struct {
	Record, ID   string
	Field, Value string
}

// RecordRequest records in the audit log that an operation is about to be carried out outside the state machine, such
// as undoing a flush on a data node. The command changes nothing else.
type RecordRequest struct {
	Operation string          // the action in the audit log
	Details   []RequestDetail // 1 to AuditChangesMax
}

func (c *RecordRequest) encodeOrDecode(f *fields) {
	f.str(&c.Operation)
	list(f, &c.Details, func(d *RequestDetail) {
		f.str(&d.Record)
		f.str(&d.ID)
		f.str(&d.Field)
		f.str(&d.Value)
	})
}

func (c *RecordRequest) action() string { return c.Operation }

func (c *RecordRequest) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if err := validateID("operation", c.Operation); err != nil {
		return Result{}, err
	}
	if len(c.Details) == 0 || len(c.Details) > AuditChangesMax {
		return Result{}, refuse(CodeInvalid, "details", "details must have 1 to %d elements", AuditChangesMax)
	}
	for _, d := range c.Details {
		if err := cmp.Or(validateID("record", d.Record), validateID("id", d.ID), validateID("field", d.Field), validateText(d.Field, d.Value, NameBytesMax)); err != nil {
			return Result{}, err
		}
		t.auditDetail(d)
	}
	return t.result(), nil
}

// auditDetail adds a line to the command's audit record that stands for no change of the state.
func (t *txn) auditDetail(d RequestDetail) {
	t.details = append(t.details, audit.FieldChange{Record: d.Record, ID: d.ID, Field: d.Field, After: d.Value})
}
