// Package writeindex orders the uncommitted writes of a transaction by key, so that a scan finds them in logarithmic
// time, however many rows the transaction has written.
package writeindex

import (
	"bytes"
	"unsafe"
)

// State says what a transaction has done to a row. States can be combined to search for several of them.
type State uint8

// The states of a row.
const (
	Written  State = 1 << iota
	Deleted        // The row hides the stored row with its key, if there is one.
	Restored       // The row was deleted and written again, so it equals the stored row.

	Unchanged State = 0 // No search finds the row.
	Live            = Written | Restored
)

// Row is a row of the write set. The index doesn't copy Key and Value.
type Row struct {
	Key, Value []byte
	State      State
}

// Counts holds numbers of rows by state.
type Counts struct{ Written, Deleted int32 }

func (c Counts) plus(o Counts) Counts { return Counts{c.Written + o.Written, c.Deleted + o.Deleted} }

// node is a node of an AVL tree. Its summary of the subtree lets a search skip any number of rows in other states.
type node struct {
	row    Row
	child  [2]*node // The lower and the higher keys.
	counts Counts
	states State
	height int8
}

// RowBytes is the memory that the index needs for each row.
const RowBytes = int(unsafe.Sizeof(node{}))

// Index is an ordered set of rows. The zero value is empty. It is not safe for concurrent use.
type Index struct {
	root *node
	rows int
	pins int // While a view is pinned, Set copies the nodes that it changes.
}

// Len returns the number of rows, including those that have become Unchanged.
func (x *Index) Len() int { return x.rows }

// Clear removes all rows. Pinned views keep theirs.
func (x *Index) Clear() { x.root, x.rows = nil, 0 }

// Set adds a row, or replaces the row with the same key.
func (x *Index) Set(r Row) { x.root = x.set(x.root, &r) }

func (x *Index) set(n *node, r *Row) *node {
	if n == nil {
		x.rows++
		return (&node{row: *r}).summarize()
	}
	if x.pins > 0 {
		n = new(*n)
	}
	c := bytes.Compare(r.Key, n.row.Key)
	if c == 0 {
		n.row = *r
		return n.summarize()
	}
	side := max(c, 0)
	n.child[side] = x.set(n.child[side], r)
	if heightOf(n.child[side]) <= heightOf(n.child[1-side])+1 {
		return n.summarize()
	}
	// The rotations change only nodes on the path to the new row, which no pinned view shares.
	if tall := n.child[side]; heightOf(tall.child[1-side]) > heightOf(tall.child[side]) {
		n.child[side] = tall.rotate(1 - side)
	}
	return n.rotate(side)
}

func heightOf(n *node) int8 {
	if n == nil {
		return 0
	}
	return n.height
}

// rotate makes the child on the given side the root of the subtree, and returns it.
func (n *node) rotate(side int) *node {
	top := n.child[side]
	n.child[side] = top.child[1-side]
	top.child[1-side] = n.summarize()
	return top.summarize()
}

// summarize updates the summary of the subtree from the node's row and children, and returns n.
func (n *node) summarize() *node {
	n.counts, n.states, n.height = n.row.counts(), n.row.State, 1
	for _, c := range &n.child {
		if c != nil {
			n.counts, n.states, n.height = n.counts.plus(c.counts), n.states|c.states, max(n.height, c.height+1)
		}
	}
	return n
}

func (r *Row) counts() (c Counts) {
	switch r.State {
	case Written:
		c.Written = 1
	case Deleted:
		c.Deleted = 1
	}
	return c
}

// View gives access to the rows of an index. The zero value has no rows.
type View struct{ root *node }

// View returns a view that is valid until the next Set.
func (x *Index) View() View { return View{x.root} }

// Pin returns a view that keeps showing the current rows until Unpin is called.
func (x *Index) Pin() View {
	x.pins++
	return x.View()
}

// Unpin ends one call of Pin.
func (x *Index) Unpin() { x.pins-- }

// Search describes which row Seek looks for.
type Search struct {
	States    State
	Reverse   bool // Search towards lower keys.
	Exclusive bool // Skip the row at the starting key.
}

// Seek returns the first row that matches s, starting at the key from, or nil. A nil key starts at the very beginning.
func (v View) Seek(from []byte, s Search) *Row {
	near, sign := 0, 1
	if s.Reverse {
		near, sign = 1, -1
	}
	for n := v.root; n != nil && n.states&s.States != 0; n = n.child[1-near] {
		if from != nil {
			if c := sign * bytes.Compare(n.row.Key, from); c < 0 || c == 0 && s.Exclusive {
				continue
			}
		}
		if r := (View{n.child[near]}).Seek(from, s); r != nil {
			return r
		}
		if n.row.State&s.States != 0 {
			return &n.row
		}
		from = nil
	}
	return nil
}

// Each calls f for the rows in [from, to) that have one of the given states, in order.
func (v View) Each(from, to []byte, states State, f func(*Row)) {
	for r := v.Seek(from, Search{States: states}); r != nil && bytes.Compare(r.Key, to) < 0; {
		f(r)
		r = v.Seek(r.Key, Search{States: states, Exclusive: true})
	}
}

// Count returns the numbers of rows in [from, to).
func (v View) Count(from, to []byte) Counts {
	if bytes.Compare(from, to) >= 0 {
		return Counts{}
	}
	low, high := v.countBelow(from), v.countBelow(to)
	return Counts{high.Written - low.Written, high.Deleted - low.Deleted}
}

func (v View) countBelow(key []byte) (c Counts) {
	for n := v.root; n != nil; {
		if bytes.Compare(n.row.Key, key) >= 0 {
			n = n.child[0]
			continue
		}
		if c = c.plus(n.row.counts()); n.child[0] != nil {
			c = c.plus(n.child[0].counts)
		}
		n = n.child[1]
	}
	return c
}
