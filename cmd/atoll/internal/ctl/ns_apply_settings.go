package ctl

import (
	"cmp"
	"maps"
	"slices"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// createStep returns the step that creates the namespace.
func (d namespaceSpec) createStep() applyStep {
	diff := d.updateStep(adminapi.Namespace{Name: d.Name, Durability: "default"})
	in := &adminapi.CreateNamespace{Name: d.Name, GroupSelector: d.GroupSelector}
	s := applyStep{Action: "create", Name: d.Name, Changes: diff.Changes, terminal: diff.terminal, create: in}
	for row := range setting.All() {
		switch value, given := d.scalars[row.Name]; {
		case !given || row.Equal(value, row.Default()):
		case row.SettableAtCreation():
			row.SetInCreate(in, value)
		default:
			s.update = cmp.Or(s.update, &adminapi.UpdateNamespace{})
			row.SetInUpdate(s.update, value)
		}
	}
	if d.Labels != nil {
		in.Labels = *d.Labels
	}
	if d.Limits != nil {
		in.Limits = map[string]adminapi.SetLimit{}
		for name, limit := range *d.Limits {
			if limit != (limitSpec{}) {
				in.Limits[name] = adminapi.SetLimit(limit)
			}
		}
	}
	if d.Shards != nil && *d.Shards > 1 {
		in.Shards = uint32(*d.Shards)
		s.addChangef("shards: %d", in.Shards)
	}
	if d.Group != nil {
		in.Group = *d.Group
		s.addChangef("group: %d", in.Group)
	}
	return s
}

// updateStep returns the step that updates an existing namespace to match the spec.
func (d namespaceSpec) updateStep(n adminapi.Namespace) applyStep {
	s := applyStep{Action: "update", Name: d.Name, update: &adminapi.UpdateNamespace{}, revision: n.ModifiedRevision}
	for row := range setting.InOrder("durability", "labels", "limits", "eviction", "suspended", "read-only", setting.Others) {
		switch row.Kind {
		case setting.Switch, setting.Word, setting.Text:
			d.diffScalar(row, &n, &s)
		case setting.Labels:
			d.diffLabels(&n, &s)
		case setting.Limits:
			d.diffLimits(&n, &s)
		case setting.Group, setting.Shards: // Applying a file never moves or reshards a namespace; see checkOwnerGroups.
		case setting.Selector:
			if d.GroupSelector != nil && !maps.Equal(d.GroupSelector, n.GroupSelector) {
				s.update.GroupSelector = &d.GroupSelector
				s.addChangef("%s: %s -> %s", row.Name, cmp.Or(labelsText(n.GroupSelector), "none"), cmp.Or(labelsText(d.GroupSelector), "none"))
			}
		}
	}
	if len(s.Changes) == 0 {
		s.update = nil
	}
	return s
}

func (d namespaceSpec) diffScalar(row setting.Setting, n *adminapi.Namespace, s *applyStep) {
	value, given := d.scalars[row.Name]
	was := row.Value(n)
	if !given || row.Equal(value, was) {
		return
	}
	row.SetInUpdate(s.update, value)
	if row.Kind == setting.Text {
		s.addChangef("%s: %q -> %q", row.Name, was, value)
	} else {
		s.addChangef("%s: %s -> %s", row.Name, was, value)
	}
}

func (d namespaceSpec) diffLabels(n *adminapi.Namespace, s *applyStep) {
	if d.Labels == nil {
		return
	}
	s.update.Labels = map[string]*string{}
	for _, key := range slices.Sorted(maps.Keys(*d.Labels)) {
		value := (*d.Labels)[key]
		if was, ok := n.Labels[key]; !ok || was != value {
			s.update.Labels[key] = &value
			s.addChangef("label %s: %q -> %q", key, was, value)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
		if _, ok := (*d.Labels)[key]; !ok {
			s.update.Labels[key] = nil
			s.addChangef("label %s: %q -> none", key, n.Labels[key])
		}
	}
}

func (d namespaceSpec) diffLimits(n *adminapi.Namespace, s *applyStep) {
	if d.Limits == nil {
		return
	}
	s.update.Limits, s.terminal = map[string]*adminapi.SetLimit{}, map[string]string{}
	set := func(name string, to *adminapi.SetLimit, is adminapi.Limit) {
		was, becomes := describeLimit(name, n.Limits[name]), describeLimit(name, is)
		line := cli.JoinCells("limit ", name, ": ", was, " -> ", becomes)
		s.update.Limits[name], s.Changes, s.terminal[line.Piped] = to, append(s.Changes, line.Piped), line.Terminal
		if was.Terminal == becomes.Terminal { // rounding hides the change
			delete(s.terminal, line.Piped)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(*d.Limits)) {
		limit := adminapi.SetLimit((*d.Limits)[name])
		is := adminapi.Limit{Soft: limit.Soft, Hard: limit.Hard}
		was, ok := n.Limits[name]
		if is == (adminapi.Limit{}) { // Two zero bounds mean no limit.
			continue
		}
		if !ok || was != is {
			set(name, &limit, is)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(n.Limits)) {
		if is, ok := (*d.Limits)[name]; !ok || is.Soft == 0 && is.Hard == 0 {
			set(name, nil, adminapi.Limit{})
		}
	}
}
