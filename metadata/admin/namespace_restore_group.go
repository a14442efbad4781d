package admin

import (
	"cmp"

	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// restoreGroup returns the group that carries out a restore: the one that owned the source at the requested time,
// unless the request names a group. If no record has the source's name, as after a rename or a purge, it returns the
// target's group or the first. The group's primary checks the choice against its own past, and names the right group.
func restoreGroup(state *raftfsm.State, c *raftfsm.RestoreNamespace, requested uint32) (*atollpb.Group, error) {
	target := state.Namespace(c.ID)
	id := placement.Owner(target.GetPlacement())
	if source := namedAt(state, c.Source, c.AtMs); source != nil {
		id, _ = placement.OwnerAt(source.Placement, c.AtMs)
	}
	id = cmp.Or(requested, id)
	g := state.Group(id)
	switch owner := placement.Owner(target.GetPlacement()); {
	case g == nil && requested != 0:
		return nil, invalidAt("body.group", "group %d doesn't exist", id)
	case g == nil:
		return nil, newProblem(adminapi.CodePrecondition,
			"namespace %s was in group %d at that time, and that group has been removed: start a separate server from that group's backups (atoll server --from), and export the namespace from it", c.Source, id)
	case target != nil && owner != id:
		return nil, newProblem(adminapi.CodePrecondition,
			"the data of namespace %s at that time is in group %d, and namespace %s is in group %d now: restore into a new namespace (--into), which is created in group %[2]d", c.Source, id, target.Name, owner)
	}
	return g, nil
}

// namedAt returns the namespace with this name that existed at a time in Unix milliseconds, where 0 means now, or nil.
// It prefers the live namespace, and then the deleted one that was created last.
func namedAt(state *raftfsm.State, name string, atMs int64) (found *atollpb.Namespace) {
	if n := state.NamespaceByName(name); atMs == 0 || n != nil && n.CreatedMs <= atMs {
		return n
	}
	for n := range state.Deleted(0) {
		if n.Name == name && n.CreatedMs <= atMs {
			found = n
		}
	}
	return found
}
