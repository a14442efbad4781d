package admin

import (
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// stateWord returns the API's name for a namespace's state.
func stateWord(n *atollpb.Namespace) string {
	switch {
	case n.State == atollpb.NamespaceState_NAMESPACE_STATE_IN_GRACE:
		return adminapi.StateInGrace
	case n.State == atollpb.NamespaceState_NAMESPACE_STATE_DELETED:
		return adminapi.StateDeleted
	case n.Suspended:
		return adminapi.StateSuspended
	}
	return adminapi.StateActive
}

// keys returns a map's keys in sorted order, so that a command's encoding doesn't depend on map iteration order.
func keys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func labelsOf(m map[string]string) []raftfsm.SetLabel {
	var labels []raftfsm.SetLabel
	for _, key := range keys(m) {
		labels = append(labels, raftfsm.SetLabel{Key: key, Value: m[key]})
	}
	return labels
}

func labelChanges(m map[string]*string) []raftfsm.SetLabel {
	var labels []raftfsm.SetLabel
	for _, key := range keys(m) {
		if value := m[key]; value == nil {
			labels = append(labels, raftfsm.SetLabel{Key: key, Remove: true})
		} else {
			labels = append(labels, raftfsm.SetLabel{Key: key, Value: *value})
		}
	}
	return labels
}

// limitsOf converts a map of limits by name to the form that commands take. It leaves out the removal of a limit that the cluster's
// format version doesn't have yet, since a client may list every limit that it knows.
func limitsOf[V any](format uint64, m map[string]V, limit func(V) adminapi.SetLimit) ([]raftfsm.SetLimit, *raftfsm.Error) {
	kinds := map[string]raftfsm.LimitKind{}
	names := []string{}
	for _, k := range raftfsm.LimitKinds() {
		kinds[k.String()] = k
		names = append(names, k.String())
	}
	var limits []raftfsm.SetLimit
	for _, name := range keys(m) {
		kind, ok := kinds[name]
		if !ok {
			return nil, invalid("limits."+name, "limits: %q is not a known limit: use %s", name, strings.Join(names, ", "))
		}
		if l := limit(m[name]); l.Soft != 0 || l.Hard != 0 || kind.Format() <= format {
			limits = append(limits, raftfsm.SetLimit{Kind: kind, Soft: l.Soft, Hard: l.Hard})
		}
	}
	return limits, nil
}

func limitOrNone(l *adminapi.SetLimit) adminapi.SetLimit {
	if l == nil {
		return adminapi.SetLimit{}
	}
	return *l
}

func limitsJSON(l *atollpb.Limits) map[string]adminapi.Limit {
	if l == nil {
		return nil
	}
	out := map[string]adminapi.Limit{}
	for _, k := range raftfsm.LimitKinds() {
		if limit := *raftfsm.LimitOf(l, k); limit != nil {
			out[k.String()] = adminapi.Limit{Soft: limit.Soft, Hard: limit.Hard}
		}
	}
	return out
}

// copySwitches copies the settings that are switches between two records, as far as the destination has fields for them.
func copySwitches[To, From any](to *To, from *From) {
	for s := range setting.All() {
		if s.Kind != setting.Switch {
			continue
		}
		if field := setting.FieldIn(s, to); field.IsValid() {
			field.SetBool(setting.FieldIn(s, from).Bool())
		}
	}
}

// copySwitchChanges copies the settings that are switches from an update request to its command.
func copySwitchChanges(command *raftfsm.UpdateNamespace, in *adminapi.UpdateNamespace) {
	for s := range setting.All() {
		if s.Kind == setting.Switch {
			setting.FieldIn(s, command).SetUint(uint64(switchOf(setting.FieldIn(s, in).Interface().(*bool))))
		}
	}
}

func switchOf(b *bool) raftfsm.Switch {
	switch {
	case b == nil:
		return raftfsm.Unchanged
	case *b:
		return raftfsm.On
	}
	return raftfsm.Off
}

func deletedJSON(s *raftfsm.State, n *atollpb.Namespace) adminapi.DeletedNamespace {
	out := adminapi.DeletedNamespace{
		ID: n.Id, Name: n.Name, State: stateWord(n), DeletedRevision: n.DeletedRevision, WaitingFor: []string{},
		ModifiedRevision: n.ModifiedRevision,
	}
	if n.State == atollpb.NamespaceState_NAMESPACE_STATE_IN_GRACE {
		out.PurgeAt = new(timeOf(n.PurgeAtMs))
		return out
	}
	for _, node := range s.UnpurgedNodes(n) {
		out.WaitingFor = append(out.WaitingFor, node.Id)
	}
	return out
}
