package ctl

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// checkOwnerGroups returns an error if the manifest's group, group-selector or shards disagrees with an existing
// namespace. Applying a file never moves or reshards a namespace.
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
		if d.Shards != nil && (*d.Shards < 1 || *d.Shards > placement.ShardsMax) {
			return fmt.Errorf("%s: namespace %q: shards is %d: it must be between 1 and %d", d.location, d.Name, *d.Shards, placement.ShardsMax)
		}
		if d.Group != nil && *d.Group == 0 {
			return fmt.Errorf("%s: namespace %q: group is 0: group numbers begin at 1", d.location, d.Name)
		}
		if !exists {
			continue
		}
		if err := d.checkPlacement(&n, labels); err != nil {
			return err
		}
	}
	return nil
}

// checkPlacement compares the spec with the shards and groups of an existing namespace. labels has each group's labels.
func (d namespaceSpec) checkPlacement(n *adminapi.Namespace, labels map[uint32]map[string]string) error {
	switch has := max(len(n.Shards), 1); {
	case d.Shards == nil, n.Reshard != nil && n.Reshard.State == adminapi.MoveRunning && int(n.Reshard.To) == *d.Shards:
	case *d.Shards > has:
		return fmt.Errorf("%s: namespace %q: shards is %d, but the namespace has %d, and ns apply doesn't split it: change the file, or run atoll ns reshard %[2]s --shards %[3]d", d.location, d.Name, *d.Shards, has)
	case *d.Shards < has:
		return fmt.Errorf("%s: namespace %q: shards is %d, but the namespace has %d, and atoll ns reshard only adds shards: change the file", d.location, d.Name, *d.Shards, has)
	}
	what, arguments := "is", d.Name
	if len(n.Shards) > 0 {
		what, arguments = "has a shard", d.Name+" --shard ID"
	}
	for _, owner := range n.Groups() {
		if d.Group != nil && *d.Group != owner {
			return fmt.Errorf("%s: namespace %q %s in group %d, not %d, and ns apply doesn't move it: change the file, or run atoll ns move %s --to %d",
				d.location, d.Name, what, owner, *d.Group, arguments, *d.Group)
		}
		for key, value := range d.GroupSelector {
			if has, ok := labels[owner][key]; (!ok || has != value) && !maps.Equal(d.GroupSelector, n.GroupSelector) {
				return fmt.Errorf("%s: namespace %q %s in group %d, which doesn't match %s, and ns apply doesn't move it: change the file, or use atoll ns move",
					d.location, d.Name, what, owner, labelsText(d.GroupSelector))
			}
		}
	}
	return nil
}
