package store

import (
	"cmp"
	"slices"
)

// keyspaceList holds a namespace's keyspaces, sorted by number. Most namespaces have only one, for which a map would take 200 bytes.
type keyspaceList []*keyspace

func (l keyspaceList) search(number uint64) (i int, found bool) {
	return slices.BinarySearchFunc(l, number, func(ks *keyspace, number uint64) int { return cmp.Compare(ks.number, number) })
}

// find returns the keyspace with that number, or nil.
func (l keyspaceList) find(number uint64) *keyspace {
	if i, found := l.search(number); found {
		return l[i]
	}
	return nil
}

// insert adds a keyspace whose number isn't in the list.
func (l *keyspaceList) insert(ks *keyspace) {
	i, _ := l.search(ks.number)
	*l = slices.Insert(*l, i, ks)
}

func (l *keyspaceList) remove(number uint64) {
	if i, found := l.search(number); found {
		*l = slices.Delete(*l, i, i+1)
	}
}
