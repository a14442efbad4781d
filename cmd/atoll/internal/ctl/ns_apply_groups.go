package ctl

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// checkOwnerGroups returns an error if the manifest's group or group-selector disagrees with the owner of an existing
// namespace. Applying a file never moves a namespace.
func (a *adminCall) checkOwnerGroups(ctx context.Context, want manifest, have []adminapi.Namespace) error {
	labels := map[uint32]map[string]string{}
	if slices.ContainsFunc(want.Namespaces, func(d namespaceSpec) bool { return len(d.GroupSelector) > 0 }) {
		ctx, cancel := a.withTimeout(ctx)
		defer cancel()
		list, err := a.client.Groups(ctx)
		if err != nil {
			return fmt.Errorf("list the groups: %w", err)
		}
		for _, g := range list.Groups {
			labels[g.ID] = g.Labels
		}
	}
	byName := map[string]adminapi.Namespace{}
	for _, n := range have {
		byName[n.Name] = n
	}
	for _, d := range want.Namespaces {
		n, exists := byName[d.Name]
		owner := max(n.Group, 1) // Older releases don't name their only group.
		if d.Group != nil && *d.Group == 0 {
			return fmt.Errorf("%s: namespace %q: group is 0: group numbers begin at 1", d.location, d.Name)
		}
		if !exists {
			continue
		}
		if d.Group != nil && *d.Group != owner {
			return fmt.Errorf("%s: namespace %q is in group %d, not %d, and ns apply doesn't move it: change the file, or run atoll ns move %s --to %d",
				d.location, d.Name, owner, *d.Group, d.Name, *d.Group)
		}
		for key, value := range d.GroupSelector {
			if has, ok := labels[owner][key]; (!ok || has != value) && !maps.Equal(d.GroupSelector, n.GroupSelector) {
				return fmt.Errorf("%s: namespace %q is in group %d, which doesn't match %s, and ns apply doesn't move it: change the file, or use atoll ns move",
					d.location, d.Name, owner, labelsText(d.GroupSelector))
			}
		}
	}
	return nil
}
