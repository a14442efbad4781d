package functions

import (
	"iter"
	"math/rand/v2"
)

// tree is an immutable sorted map; nil is the empty tree. A change returns a new tree, which shares all but O(log n)
// nodes with the old one. It is a treap: random priorities keep it balanced whatever keys a client chooses.
type tree[V any] struct {
	key         string
	value       *V
	priority    uint32 // Not less than the priorities of the children.
	left, right *tree[V]
}

// get returns the value of a key, or nil.
func (t *tree[V]) get(key string) *V {
	for t != nil {
		switch {
		case key == t.key:
			return t.value
		case key < t.key:
			t = t.left
		default:
			t = t.right
		}
	}
	return nil
}

// with returns a copy of the tree in which key maps to value.
func (t *tree[V]) with(key string, value *V) *tree[V] {
	less, greater := t.split(key)
	return less.join(&tree[V]{key: key, value: value, priority: rand.Uint32()}).join(greater)
}

// without returns a copy of the tree without key.
func (t *tree[V]) without(key string) *tree[V] {
	less, greater := t.split(key)
	return less.join(greater)
}

// split returns one tree with the keys less than key, and one with the keys greater than key.
func (t *tree[V]) split(key string) (less, greater *tree[V]) {
	switch {
	case t == nil:
		return nil, nil
	case key == t.key:
		return t.left, t.right
	}
	root := *t
	if key < t.key {
		less, root.left = t.left.split(key)
		return less, &root
	}
	root.right, greater = t.right.split(key)
	return &root, greater
}

// join returns the union of t and greater. Every key in greater must be greater than every key in t.
func (t *tree[V]) join(greater *tree[V]) *tree[V] {
	switch {
	case t == nil:
		return greater
	case greater == nil:
		return t
	case t.priority >= greater.priority:
		root := *t
		root.right = t.right.join(greater)
		return &root
	}
	root := *greater
	root.left = t.join(greater.left)
	return &root
}

// values yields the values in the order of their keys.
func (t *tree[V]) values() iter.Seq[*V] {
	return func(yield func(*V) bool) { t.walk(yield) }
}

func (t *tree[V]) walk(yield func(*V) bool) bool {
	return t == nil || t.left.walk(yield) && yield(t.value) && t.right.walk(yield)
}
