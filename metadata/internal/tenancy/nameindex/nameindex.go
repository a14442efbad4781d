// Package nameindex finds namespaces by a part of their name and by their labels, without reading all of them.
//
// The active namespaces are divided, in name order, into blocks of about 64. Each block has a Bloom filter of its labels
// and of all substrings of its names up to 4 bytes long. A search reads only the blocks whose filter has everything that
// the query contains. The filters take 32 bytes per namespace, and are no part of the replicated state: a node builds
// them for its first search, and each later search rebuilds the blocks that have changed since. An index in the state
// machine would cost memory on every node, also when nobody searches.
//
// A search for labels that are each common, but rare together, still reads most blocks.
package nameindex

import (
	"hash/maphash"
	"iter"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	blockNames = 64 // A block is split when it has more than one and a half times as many.
	gramMax    = 4
	filterBits = 1 << 14
)

// Query selects namespaces.
type Query struct {
	search       string // In lower case.
	labels       []raftfsm.SetLabel
	replicatedIn uint32 // 0: any durability and group.
}

// NewQuery selects the namespaces that have all the labels, and whose name contains search, ignoring case.
func NewQuery(search string, labels []raftfsm.SetLabel) Query {
	return Query{search: strings.ToLower(search), labels: labels}
}

// ReplicatedIn selects the namespaces for which raftfsm.ReplicatedGroupIDs includes this group.
func ReplicatedIn(group uint32) Query { return Query{replicatedIn: group} }

// Matches reports whether the query selects a namespace.
func (q Query) Matches(n *atollpb.Namespace) bool {
	return (q.search == "" || strings.Contains(strings.ToLower(n.Name), q.search)) && raftfsm.HasLabels(n, q.labels) &&
		(q.replicatedIn == 0 || slices.Contains(raftfsm.ReplicatedGroupIDs(n), q.replicatedIn))
}

// Source is a metadata node's local state and its recent changes.
type Source interface {
	State() *raftfsm.State
	Feed() *raftfsm.Feed
}

// Changes returns the source's current state, and the changes that led to it from an earlier revision. ok is false if
// they are no longer known.
func Changes(source Source, since uint64) (state *raftfsm.State, changes []*atollpb.ViewFrame, ok bool) {
	for {
		changed := source.Feed().Changed()
		state = source.State()
		changes, ok = source.Feed().Since(since)
		if !ok || state.Revision() <= since || len(changes) > 0 && changes[len(changes)-1].Revision >= state.Revision() {
			return state, changes, ok && state.Revision() >= since
		}
		<-changed // A state is published just before its change is added to the feed.
	}
}

// Index is the index of one metadata node. It is safe for concurrent use.
type Index struct {
	source Source
	seed   maphash.Seed

	mu       sync.Mutex
	revision uint64
	blocks   []block // Nil before the first search. The slice is replaced and never changed, so searches share it.
}

// block covers the names above after, up to and including the next block's after.
type block struct {
	after  string
	filter *filter
}

type filter [filterBits / 64]uint64

// probes returns the bits that stand for a feature in a filter.
func probes(feature uint64) [3]uint64 {
	h := feature * 0x9e3779b97f4a7c15
	h = (h ^ h>>32) * 0xbf58476d1ce4e5b9
	return [3]uint64{h >> 50 % filterBits, h >> 36 % filterBits, h >> 22 % filterBits}
}

func (f *filter) add(feature uint64) {
	for _, bit := range probes(feature) {
		f[bit/64] |= 1 << (bit % 64)
	}
}

// grams calls f with each substring of text that has from least to gramMax bytes, packed into a number.
func grams(text string, least int, f func(feature uint64)) {
	for i := range len(text) {
		gram := uint64(1)
		for n := 1; n <= gramMax && i+n <= len(text); n++ {
			if gram = gram<<8 | uint64(text[i+n-1]); n >= least {
				f(gram)
			}
		}
	}
}

// New returns an Index, which takes no memory until its first search.
func New(source Source) *Index { return &Index{source: source, seed: maphash.MakeSeed()} }

func (x *Index) hashLabel(key, value string) uint64 {
	return maphash.Comparable(x.seed, [2]string{key, value})
}

// refreshBlocks brings the index up to date, and returns its blocks with the state that they describe.
func (x *Index) refreshBlocks() (*raftfsm.State, []block) {
	x.mu.Lock()
	defer x.mu.Unlock()
	state, changes, ok := Changes(x.source, x.revision)
	x.revision = state.Revision()
	stale := map[int]bool{}
	if !ok || x.blocks == nil {
		x.blocks, stale[0], changes = []block{{}}, true, nil
	}
	for _, change := range changes {
		for _, n := range change.Namespaces { // A filter may keep a namespace's former name, which only costs time.
			stale[max(0, sort.Search(len(x.blocks), func(i int) bool { return x.blocks[i].after >= n.Name })-1)] = true
		}
	}
	if len(stale) == 0 {
		return state, x.blocks
	}
	blocks := make([]block, 0, len(x.blocks)+1)
	for i, b := range x.blocks {
		if stale[i] {
			blocks = x.appendBlocks(blocks, b.after, slices.Collect(namesIn(state, x.blocks, i, "")))
		} else {
			blocks = append(blocks, b)
		}
	}
	x.blocks = blocks
	return state, blocks
}

// appendBlocks appends the blocks of the namespaces above after. Without namespaces, the previous block takes the range.
func (x *Index) appendBlocks(blocks []block, after string, namespaces []*atollpb.Namespace) []block {
	for len(namespaces) > 0 || len(blocks) == 0 {
		part, f := namespaces, new(filter)
		if len(part) > blockNames*3/2 {
			part = part[:blockNames]
		}
		blocks, namespaces = append(blocks, block{after, f}), namespaces[len(part):]
		for _, n := range part {
			grams(strings.ToLower(n.Name), 1, f.add)
			for _, l := range n.Labels {
				f.add(x.hashLabel(l.Key, l.Value))
			}
			for _, group := range raftfsm.ReplicatedGroupIDs(n) {
				f.add(maphash.Comparable(x.seed, group))
			}
			after = n.Name
		}
	}
	return blocks
}

// namesIn iterates over the namespaces of block i whose names sort after the argument.
func namesIn(state *raftfsm.State, blocks []block, i int, after string) iter.Seq[*atollpb.Namespace] {
	return func(yield func(*atollpb.Namespace) bool) {
		for n := range state.Namespaces(max(after, blocks[i].after)) {
			if i+1 < len(blocks) && n.Name > blocks[i+1].after || !yield(n) {
				return
			}
		}
	}
}

// Result is the outcome of a search.
type Result struct {
	State *raftfsm.State // The node's local state at the time of the search.
	// Namespaces iterates over the matching namespaces in name order.
	Namespaces iter.Seq[*atollpb.Namespace]
	Cost       int // About how many namespaces a complete iteration reads.
}

// Search finds the active namespaces that match a query, and whose names sort after the argument.
func (x *Index) Search(q Query, after string) Result {
	var bits []uint64
	need := func(feature uint64) {
		p := probes(feature)
		bits = append(bits, p[:]...)
	}
	grams(q.search, min(len(q.search), gramMax), need)
	for _, l := range q.labels {
		need(x.hashLabel(l.Key, l.Value))
	}
	if q.replicatedIn != 0 {
		need(maphash.Comparable(x.seed, q.replicatedIn))
	}
	if len(bits) == 0 {
		state := x.source.State()
		return Result{state, state.Namespaces(after), state.NamespaceCount()}
	}
	state, blocks := x.refreshBlocks()
	var candidates []int
	for i, b := range blocks {
		lacks := func(bit uint64) bool { return b.filter[bit/64]&(1<<(bit%64)) == 0 }
		if !slices.ContainsFunc(bits, lacks) && (i+1 == len(blocks) || blocks[i+1].after > after) {
			candidates = append(candidates, i)
		}
	}
	return Result{State: state, Cost: len(candidates) * blockNames, Namespaces: func(yield func(*atollpb.Namespace) bool) {
		for _, i := range candidates {
			for n := range namesIn(state, blocks, i, after) {
				if q.Matches(n) && !yield(n) {
					return
				}
			}
		}
	}}
}
