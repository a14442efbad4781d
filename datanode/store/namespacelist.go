package store

import "slices"

// NamespacesWithData returns the ids of the namespaces that have keys or functions, ascending.
func (s *Store) NamespacesWithData() (ids []uint64) {
	s.namespaces.Range(func(id, n any) bool {
		if c := n.(*Namespace).Counters(); c.Keys > 0 || c.Bytes > 0 {
			ids = append(ids, id.(uint64))
		}
		return true
	})
	slices.Sort(ids)
	return ids
}
