package jsondoc

import (
	"cmp"
	"slices"
)

// Node is a value within a document, such as a match of a path.
type Node struct {
	Value Value
	// Lead is the length of the name and the colon before a member's value, and 0 for other values.
	Lead int32
	// Depth is the number of arrays and objects around the value. If it is 0, no text follows the value.
	Depth int32
}

// Child returns the node of an item of n.
func (n Node) Child(name, item Value) Node {
	if name == nil {
		return Node{item, 0, n.Depth + 1}
	}
	return Node{item, int32(len(name) + len(":")), n.Depth + 1}
}

// Text returns exactly the text of a node. For a whole document, that takes no scan.
func (s *Scanner) Text(n Node) Value {
	if n.Depth > 0 {
		return s.TrimTrailingText(n.Value)
	}
	s.SpendSteps(len(n.Value)/8 + ValueSteps) // The caller will copy it, which is faster than scanning.
	return n.Value
}

// sortSteps is the cost of sorting, per node.
const sortSteps = 4 * ValueSteps

func byPosition(a, b Node) int { return cmp.Compare(len(b.Value), len(a.Value)) }

// OutermostNodes sorts the nodes of one document by position, and removes duplicates and the nodes that lie within others.
func (s *Scanner) OutermostNodes(nodes []Node) []Node {
	if len(nodes) < 2 {
		return nodes
	}
	s.SpendSteps(len(nodes) * sortSteps)
	slices.SortFunc(nodes, byPosition)
	kept, after := nodes[:0], len(nodes[0].Value)
	for _, n := range nodes {
		if len(n.Value) <= after {
			kept, after = append(kept, n), len(n.Value)-len(s.Text(n))
		}
	}
	return kept
}

// Remove returns a copy of doc without the nodes, which must come from OutermostNodes and must not include the root.
func (s *Scanner) Remove(doc Value, nodes []Node) Value {
	out, from := Grow(s, []byte(nil), len(doc)), 0
	for _, n := range nodes {
		at := len(doc) - len(n.Value)
		out = append(out, doc[from:at-int(n.Lead)]...)
		if from = at + len(s.Text(n)); doc[from] == ',' {
			from++
		} else if out[len(out)-1] == ',' {
			out = out[:len(out)-1]
		}
	}
	return append(out, doc[from:]...)
}

// Edit appends the new text of the node with the index i to dst. old is exactly its current text, and is only valid
// during the call.
type Edit func(dst []byte, old Value, i int) []byte

// Rewrite returns a copy of doc in which edit has replaced each node that has one of the kinds, or nil if there is no
// such node. A node is edited after the nodes within it, so its edit sees their changes. A node that is listed twice is
// edited twice.
func (s *Scanner) Rewrite(doc Value, nodes []Node, kinds Kind, edit Edit) Value {
	r := rewriter{Scanner: s, doc: doc, nodes: nodes, edit: edit, pending: Grow(s, []int(nil), len(nodes))}
	for i, n := range nodes {
		if n.Value.Is(kinds) {
			r.pending = append(r.pending, i)
		}
	}
	if len(r.pending) == 0 {
		return nil
	}
	s.SpendSteps(len(r.pending) * sortSteps)
	slices.SortFunc(r.pending, func(a, b int) int { return cmp.Or(byPosition(nodes[a], nodes[b]), a-b) })
	r.out = Grow(s, r.out, len(doc)+len(doc)/8+64) // Most edits fit without another allocation.
	r.copyWithEdits(0, len(doc))
	return r.out
}

type rewriter struct {
	*Scanner
	doc          Value
	nodes        []Node
	pending      []int // The indexes of the nodes that remain to be edited, by position.
	edit         Edit
	out, scratch []byte
}

// nextEditOffset returns the offset of the next node to edit, or the length of the document.
func (r *rewriter) nextEditOffset() int {
	if len(r.pending) == 0 {
		return len(r.doc)
	}
	return len(r.doc) - len(r.nodes[r.pending[0]].Value)
}

// copyWithEdits appends doc[from:to] to the output, with the nodes in that range edited.
func (r *rewriter) copyWithEdits(from, to int) {
	for at := r.nextEditOffset(); at < to; at = r.nextEditOffset() {
		r.out = r.Append(r.out, r.doc[from:at])
		start, same := len(r.out), r.pending
		old := r.Text(r.nodes[same[0]])
		for r.nextEditOffset() == at {
			r.pending = r.pending[1:]
		}
		same, from = same[:len(same)-len(r.pending)], at+len(old)
		if r.nextEditOffset() < from {
			r.copyWithEdits(at, from)
		}
		for _, i := range same {
			if len(r.out) > start { // The output already has a newer version of the value.
				r.scratch = r.Append(r.scratch[:0], r.out[start:])
				old, r.out = r.scratch, r.out[:start]
			}
			if r.out = r.edit(r.out, old, i); len(r.out) > BytesMax {
				panic(Abort{ErrSize})
			}
		}
	}
	r.out = r.Append(r.out, r.doc[from:to])
}

// AppendItem appends an item to the array or object that is being written at the end of dst. name is nil for an
// array.
func (s *Scanner) AppendItem(dst []byte, name, item Value) []byte {
	if !opens(dst[len(dst)-1]) {
		dst = s.AppendByte(dst, ',')
	}
	if name != nil {
		dst = s.AppendByte(s.Append(dst, name), ':')
	}
	return s.Append(dst, item)
}

// AppendContainerPlusItem appends a copy of an array or an object that has one more item at its end. name is nil for an array, and
// item may then be several elements with commas between them. No text may follow container or item.
func (s *Scanner) AppendContainerPlusItem(dst []byte, container, name, item Value) []byte {
	last := len(container) - 1
	return s.AppendByte(s.AppendItem(s.Append(dst, container[:last]), name, item), container[last])
}

// Slice returns the elements [from, to) of an array, with the commas between them. No text may follow the array.
func (s *Scanner) Slice(array Value, from, to int) Value {
	if from >= to {
		return nil
	}
	first, after := s.Element(array, from), s.Element(array, to)
	return first[:len(first)-len(after)-1]
}

// AppendArray appends an array that consists of the results of Slice, or of single values.
func (s *Scanner) AppendArray(dst []byte, slices ...Value) []byte {
	dst = s.AppendByte(dst, '[')
	for _, elements := range slices {
		if len(elements) > 0 {
			dst = s.AppendItem(dst, nil, elements)
		}
	}
	return s.AppendByte(dst, ']')
}

// AppendNodes appends an array of the nodes' values.
func (s *Scanner) AppendNodes(dst []byte, nodes []Node) []byte {
	dst = s.AppendByte(dst, '[')
	for _, n := range nodes {
		dst = s.AppendItem(dst, nil, s.Text(n))
	}
	return s.AppendByte(dst, ']')
}

// patchMemberBytes is the approximate memory of one entry in the index of a patch, not counting its name.
const patchMemberBytes = 96

// AppendMerged appends the result of applying a merge patch (RFC 7396) to target. target is nil if there is no value.
func (s *Scanner) AppendMerged(dst []byte, target, patch Value) []byte {
	if !patch.Is(Object) {
		return s.Append(dst, s.TrimTrailingText(patch))
	}
	dst = s.AppendByte(dst, '{')
	var unused map[string]Value // The members of the patch that the target doesn't have.
	if target != nil && target.Is(Object) {
		unused = make(map[string]Value)
		for name, change := range s.Items(patch) {
			s.ChargeWorking(len(name) + patchMemberBytes)
			unused[string(name)] = change
		}
		for name, old := range s.Items(target) {
			change, changed := unused[string(name)]
			delete(unused, string(name))
			if !changed {
				dst = s.AppendItem(dst, name, s.TrimTrailingText(old))
			} else if !change.Is(Null) {
				dst = s.AppendMerged(s.AppendItem(dst, name, nil), old, change)
			}
		}
	}
	for name, change := range s.Items(patch) {
		if (unused == nil || unused[string(name)] != nil) && !change.Is(Null) {
			dst = s.AppendMerged(s.AppendItem(dst, name, nil), nil, change)
		}
	}
	return s.AppendByte(dst, '}')
}
