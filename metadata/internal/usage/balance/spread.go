package balance

// spread counts the shards of the sharded namespaces in one group, by namespace id.
type spread map[uint64]int

// count records that a shard arrives (delta 1) or leaves (delta -1).
func (s spread) count(n Shard, delta int) {
	if n.Siblings > 0 {
		s[n.Namespace] += delta
	}
}

// keepsApart reports whether a namespace's shards are spread at least as well after a move as before. A namespace is sharded
// to use several groups, so gathering it is wrong even if that is the quickest way to even out the groups.
func keepsApart(n Shard, source, target *group) bool {
	if n.Siblings == 0 {
		return true
	}
	inSource, inTarget := source.shards[n.Namespace], target.shards[n.Namespace]
	if inTarget < inSource {
		return true
	}
	// A group with larger disks may take its share of the shards, but not the source's last one.
	return inSource > 1 && float64(inTarget+1) <= target.diskShare*float64(n.Siblings+1)
}
