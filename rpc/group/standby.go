package group

import "slices"

// IsStandby reports whether a node is in a standby region.
func (r Record) IsStandby(node string) bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Node == node && n.Standby })
}

// ActiveNodeCount returns the number of nodes that are not standbys.
func (r Record) ActiveNodeCount() (count int) {
	for _, n := range r.Nodes {
		if !n.Standby {
			count++
		}
	}
	return count
}

// MarkStandbys records which nodes are in a standby region. They leave the in-sync set as soon as it can spare them.
func (r Record) MarkStandbys(isStandby func(node string) bool, revision uint64) Record {
	next := r
	for _, n := range r.Nodes {
		n.Standby = isStandby(n.Node)
		next = next.Register(n, revision)
	}
	if !slices.Equal(next.Nodes, r.Nodes) {
		next.InSync = next.inSyncWithoutStandbys()
	}
	return next
}

// inSyncWithoutStandbys returns the in-sync set without the standbys that it can spare. A standby is a member only if its region
// was active before, or if it was forced to be primary.
func (r Record) inSyncWithoutStandbys() []Member {
	for _, m := range r.InSync {
		if !r.IsStandby(m.Node) {
			continue
		}
		if smaller, err := r.inSyncWithout(m, false); err == nil {
			r.InSync = smaller
		}
	}
	return r.InSync
}

// activeMemberCount returns the size of the in-sync set without its standbys. If they raised min_insync, they could never leave.
func (r Record) activeMemberCount() (count int) {
	for _, m := range r.InSync {
		if !r.IsStandby(m.Node) {
			count++
		}
	}
	return count
}
