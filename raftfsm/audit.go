package raftfsm

import (
	"encoding/hex"
	"fmt"
	"iter"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm/internal/tables"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// The limits of the audit log.
const (
	// AuditMax is the number of audit records that are retained. Beyond it, the oldest record is dropped.
	AuditMax = 10_000
	// AuditChangesMax bounds the changes that one record lists.
	AuditChangesMax = 64
	// auditTextMax bounds the text of one value, in bytes.
	auditTextMax = 1024
)

// touched holds the old and the new version of a state record that a command has changed.
type touched struct {
	record, id    string
	before, after protoreflect.Message // nil if the record doesn't exist
}

// auditChange records a command's change to a state record for the audit log. Repeated changes to one record are merged.
func (t *txn) auditChange(record, id string, before, after proto.Message) {
	key := [2]string{record, id}
	if at, ok := t.noted[key]; ok {
		t.touched[at].after = reflected(after)
		return
	}
	if t.noted == nil {
		t.noted = map[[2]string]int{}
	}
	t.noted[key] = len(t.touched)
	t.touched = append(t.touched, touched{record, id, reflected(before), reflected(after)})
}

// reflected returns the reflection view of m, or nil if m is nil or a typed nil pointer.
func reflected(m proto.Message) protoreflect.Message {
	if m == nil || !m.ProtoReflect().IsValid() {
		return nil
	}
	return m.ProtoReflect()
}

// appendAuditRecord appends the audit record of the applied command, and drops the oldest record if the table is full. n is the
// table's size before the call; the result is its new size.
func (t *txn) appendAuditRecord(n int, p *Proposal) int {
	r := &audit.Record{
		Revision: t.index, At: time.UnixMilli(p.TimeMs).UTC(), Actor: p.Actor, Source: p.Source, Action: actionOf(p.Command),
		Changes: append([]audit.FieldChange{}, t.details...), // first, so that they are never omitted
	}
	var c touched
	var said bool
	say := func(field, before, after string) {
		said = true
		if len(r.Changes) == AuditChangesMax {
			r.Omitted++
			return
		}
		r.Changes = append(r.Changes, audit.FieldChange{Record: c.record, ID: c.id, Field: field, Before: before, After: after})
	}
	for _, c = range t.touched {
		said = false
		compare("", c.before, c.after, false, say)
		if !said {
			compare("", c.before, c.after, true, say)
		}
	}
	for _, c = range t.touched { // Shards come last, so that many of them don't displace the changes of tokens.
		compareShards(shardRecords(c.before), shardRecords(c.after), say)
	}
	if last := tables.Last[*audit.Record](t.db, tableAudit, indexID); last != nil {
		r.Previous = last.Hash
	}
	r.Hash = r.Sum()
	return t.insertBounded(tableAudit, indexID, r, n, AuditMax)
}

// actionOf returns a command's name in the audit log. That is the result of its action method if it has one, and
// otherwise its type name in lower case with hyphens, such as create-namespace.
func actionOf(c Command) string {
	if named, ok := c.(interface{ action() string }); ok {
		return named.action()
	}
	var b strings.Builder
	for i, r := range reflect.TypeOf(c).Elem().Name() {
		if unicode.IsUpper(r) && i > 0 {
			b.WriteByte('-')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

// compare calls changed for each field that differs between two messages of the same type, in declaration order. Either
// message may be nil. Fields of nested messages get dotted names.
//
// Bytes fields hold secrets and their hashes, so they are never reported. Neither are modified_revision and
// modified_ms, which every change updates. Redundant fields (see isRedundantField) are reported only if all is set.
func compare(prefix string, before, after protoreflect.Message, all bool, changed func(field, before, after string)) {
	either := after
	if either == nil {
		either = before
	}
	if either == nil {
		return
	}
	fields := either.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Kind() == protoreflect.BytesKind || f.Name() == "modified_revision" || f.Name() == "modified_ms" || !all && isRedundantField(f) {
			continue
		}
		if f.FullName() == "atoll.v1.ClusterInfo.sign_in_rules" { // Each rule is listed as a record of its own.
			continue
		}
		if f.FullName() == "atoll.v1.ClusterInfo.person_revocations" { // RevokePerson names the person instead.
			continue
		}
		if f.FullName() == "atoll.v1.ClusterInfo.lineage" { // RecordWitness names the node instead.
			continue
		}
		if f.FullName() == "atoll.v1.Token.first_revision" { // It is a former modified_revision.
			continue
		}
		if f.Parent().Name() == "TokenOrigin" && f.Name() != "person" {
			continue
		}
		if f.FullName() == "atoll.v1.Namespace.shards" { // See compareShards.
			continue
		}
		name := prefix + string(f.Name())
		if f.Message() != nil && !f.IsList() {
			compare(name+".", inside(before, f), inside(after, f), all, changed)
			continue
		}
		was, is := text(before, f, all), text(after, f, all)
		if was != is {
			changed(name, was, is)
		}
	}
}

// shardRecords returns a namespace's list of shards, or nil if m is not a namespace.
func shardRecords(m protoreflect.Message) []*atollpb.Shard {
	if m == nil {
		return nil
	}
	n, _ := m.Interface().(*atollpb.Namespace)
	return n.GetShards()
}

// compareShards is compare for two lists of shards, which are sorted by id. A shard that is added or removed is one change.
func compareShards(before, after []*atollpb.Shard, changed func(field, before, after string)) {
	name := func(s *atollpb.Shard) string { return "shards." + number(s.Id) }
	summary := func(s *atollpb.Shard) string {
		return fmt.Sprintf("slots %d-%d in group %d", s.FirstSlot, s.LastSlot, placement.Owner(s.Placement))
	}
	for len(before)+len(after) > 0 {
		switch {
		case len(after) == 0 || len(before) > 0 && before[0].Id < after[0].Id:
			changed(name(before[0]), summary(before[0]), "")
			before = before[1:]
		case len(before) == 0 || after[0].Id < before[0].Id:
			changed(name(after[0]), "", summary(after[0]))
			after = after[1:]
		default:
			if !proto.Equal(before[0], after[0]) {
				compare(name(after[0])+".", reflected(before[0]), reflected(after[0]), false, changed)
			}
			before, after = before[1:], after[1:]
		}
	}
}

// isRedundantField reports whether a field of a GroupRecord adds nothing for a human reader, because it duplicates a
// field of the enclosing Group or is an opaque incarnation or boot id. The audit log lists such fields only when no
// other field has changed.
func isRedundantField(f protoreflect.FieldDescriptor) bool {
	switch f.Parent().Name() {
	case "GroupRecord":
		return f.Name() == "revision" || f.Name() == "primary" || f.Name() == "before" || f.Name() == "in_sync" || f.Name() == "min_insync_set"
	case "Member":
		return f.Name() != "node"
	}
	return false
}

func inside(m protoreflect.Message, f protoreflect.FieldDescriptor) protoreflect.Message {
	if m == nil || !m.Has(f) {
		return nil
	}
	return m.Get(f).Message()
}

// text formats a field's value for the audit log. It returns "" if the field is not set.
func text(m protoreflect.Message, f protoreflect.FieldDescriptor, all bool) string {
	// The zero value of this enum means "off", so it is printed although protobuf treats it as unset.
	if m == nil || !m.Has(f) && f.FullName() != "atoll.v1.GroupRecord.failover" {
		return ""
	}
	if !f.IsList() {
		return cut(scalar(f, m.Get(f)))
	}
	// Format the whole list and escape the separators, so that different lists never give the same text. Otherwise
	// compare could miss a change.
	plain := strings.NewReplacer(`\`, `\\`, " ", `\ `, "=", `\=`)
	var b strings.Builder
	for i, list := 0, m.Get(f).List(); i < list.Len(); i++ {
		if i > 0 {
			b.WriteByte(' ')
		}
		if f.Message() == nil {
			b.WriteString(plain.Replace(scalar(f, list.Get(i))))
			continue
		}
		separator := ""
		compare("", nil, list.Get(i).Message(), all, func(_, _, value string) {
			b.WriteString(separator + plain.Replace(value))
			separator = "="
		})
	}
	return cut(b.String())
}

// cut truncates a text longer than auditTextMax and appends the length and digest of the full text.
func cut(s string) string {
	if len(s) <= auditTextMax {
		return s
	}
	d := DigestOf(s)
	return fmt.Sprintf("%s... (%d bytes, SHA-256 %s)", strings.ToValidUTF8(s[:auditTextMax/2], ""), len(s), hex.EncodeToString(d[:]))
}

func scalar(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	if f.Parent().Name() == "GroupNode" { // A node's flags are printed in a list, so use the flag's name instead of "true".
		return string(f.Name())
	}
	if f.Kind() == protoreflect.EnumKind {
		if e := f.Enum().Values().ByNumber(v.Enum()); e != nil {
			return strings.ToLower(string(e.Name()))
		}
		return strconv.Itoa(int(v.Enum()))
	}
	return v.String()
}

// Audit iterates over the audit records with revisions above after, oldest first. The last AuditMax are retained.
func (r reader) Audit(after uint64) iter.Seq[*audit.Record] {
	return tables.Above[*audit.Record](r.db, tableAudit, indexID, idKey(after))
}

// AuditBefore iterates over the audit records with revisions below before, newest first.
func (r reader) AuditBefore(before uint64) iter.Seq[*audit.Record] {
	return tables.Below[*audit.Record](r.db, tableAudit, indexID, idKey(before))
}

// auditRow encodes an audit record in a snapshot. Decoding recomputes and verifies the record's hash.
type auditRow struct{ *audit.Record }

func (r auditRow) encodeOrDecode(f *fields) {
	f.u64(&r.Revision)
	ms := r.At.UnixMilli()
	f.i64(&ms)
	f.str(&r.Actor)
	f.str(&r.Source)
	f.str(&r.Action)
	list(f, &r.Changes, func(c *audit.FieldChange) {
		f.str(&c.Record)
		f.str(&c.ID)
		f.str(&c.Field)
		f.str(&c.Before)
		f.str(&c.After)
	})
	f.u64(&r.Omitted)
	f.str(&r.Previous)
	f.str(&r.Hash)
	if !f.reading {
		return
	}
	r.At = time.UnixMilli(ms).UTC()
	if r.Changes == nil {
		r.Changes = []audit.FieldChange{}
	}
	if r.Hash != r.Sum() {
		f.fail()
	}
}
