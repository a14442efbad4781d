package raftfsm

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/atolldb/atoll/internal/admin/audittext"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
)

// auditedRecords has each kind of record that a command can change or report, with its name in the audit log.
var auditedRecords = []struct {
	name   string
	record proto.Message
}{
	{"authority", &atollpb.CertificateAuthority{}},
	{"cluster", &atollpb.ClusterInfo{}},
	{"group", &atollpb.Group{}},
	{"invite", &atollpb.Invite{}},
	{"namespace", &atollpb.DataAccess{}},
	{"namespace", &atollpb.Flushes{}},
	{"namespace", &atollpb.Namespace{}},
	{"namespace", &atollpb.WrittenBack{}},
	{"node", &atollpb.Node{}},
	{"node_key", &atollpb.NodeKey{}},
	{"refusal", &atollpb.Refusal{}},
	{"restore", &atollpb.Restored{}},
	{sessionRecord, &atollpb.SignInSession{}},
	{signInRuleRecord, &atollpb.SignInRule{}},
	{"token", &atollpb.Token{}},
}

// fillFields sets every field of m. Texts have the separators of a list, and 64-bit numbers could be times.
func fillFields(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if field.Message() == m.Descriptor() { // A record of the same kind, such as the next authority.
			continue
		}
		if !field.IsList() {
			m.Set(field, sampleValue(field, m.NewField(field)))
			continue
		}
		list := m.Mutable(field).List()
		for range 2 {
			list.Append(sampleValue(field, list.NewElement()))
		}
	}
}

func sampleValue(field protoreflect.FieldDescriptor, zero protoreflect.Value) protoreflect.Value {
	const large = 1_799_000_000_000
	switch field.Kind() {
	case protoreflect.MessageKind:
		fillFields(zero.Message())
	case protoreflect.StringKind:
		return protoreflect.ValueOfString("two words=one")
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(true)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(1)
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(7)
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(large)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(large)
	}
	return zero
}

// A new list or enum in a record needs its row in package audittext.
func TestEveryAuditedFieldIsReadable(t *testing.T) {
	// An escape, the values of a list's element, a list of large numbers, or the name of an enum's value.
	storedForm := regexp.MustCompile(`\\|\d=|=\d|\d{13} \d{13}|[a-z]_[a-z]`)
	for _, kind := range auditedRecords {
		record := kind.record.ProtoReflect().New()
		fillFields(record)
		for _, all := range []bool{false, true} {
			compare("", nil, record, all, func(field, _, after string) {
				for _, change := range audittext.Changes([]audit.FieldChange{{Record: kind.name, Field: field, After: after}}) {
					if text := audittext.Value(change.Field, change.After); storedForm.MatchString(text) {
						t.Errorf("%s %s is shown as %s", kind.name, field, text)
					}
				}
			})
		}
	}
}

// The text for people must neither hide a change of a list nor blur its elements.
func TestAuditedListsAsText(t *testing.T) {
	labels := func(pairs ...string) proto.Message {
		n := &atollpb.Namespace{}
		for i := 0; i < len(pairs); i += 2 {
			n.Labels = append(n.Labels, &atollpb.Label{Key: pairs[i], Value: pairs[i+1]})
		}
		return n
	}
	long := strings.Repeat("x", auditTextMax-8)
	group := func(primary string, epochs ...*atollpb.EpochStart) proto.Message {
		return &atollpb.Group{Primary: primary, Epochs: epochs}
	}
	for _, tt := range []struct {
		before, after proto.Message
		want          string
	}{
		{labels("a", "1", "b", "2", "c", ""), labels("a", "1", "b", `x y=\`), `labels b=2 > b=x y=\|labels c= > `},
		{labels("a", "1 b=2"), labels("a", "1", "b", "2"), "labels a=1 b=2 > a=1|labels  > b=2"},
		{labels("a", "1", "b", long+"111"), labels("a", "1", "b", long+"222"), "labels a=1; ... (1025 bytes in all) > a=1; ... (1025 bytes in all)"},
		{group("one"), group("two", &atollpb.EpochStart{Epoch: 9, StartIndex: 5}), "primary one > two"},
		{group("one"), group("one", &atollpb.EpochStart{Epoch: 9, StartIndex: 5}), "epochs  > changed"},
	} {
		var stored []audit.FieldChange
		compare("", tt.before.ProtoReflect(), tt.after.ProtoReflect(), false, func(field, before, after string) {
			stored = append(stored, audit.FieldChange{Field: field, Before: before, After: after})
		})
		var lines []string
		for _, change := range audittext.Changes(stored) {
			lines = append(lines, fmt.Sprint(change.Field, " ", change.Before, " > ", change.After))
		}
		if got := strings.Join(lines, "|"); got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}
