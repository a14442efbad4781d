package family

import (
	"math"
	"slices"
)

// randomOptions are the arguments behind the key of HRANDFIELD and ZRANDMEMBER.
type randomOptions struct {
	count   int64
	counted bool // a count was given: the reply is an array
	with    bool // values or scores too
}

// parseRandom reads them, or answers with the error. word is what asks for values or scores.
func parseRandom(c *Ctx, word string) (o randomOptions, ok bool) {
	if len(c.Args) == 2 {
		return randomOptions{count: 1}, true
	}
	o.counted = true
	if o.count, ok = c.integer(2); !ok {
		return o, false
	}
	o.with = len(c.Args) == 4 && is(c.Args[3], word)
	switch {
	case o.count == math.MinInt64:
		c.fail(errCountRange)
		return o, false
	case len(c.Args) > 3 && !o.with:
		c.fail(ErrSyntax)
		return o, false
	case o.with && (o.count < -math.MaxInt64/2 || o.count > math.MaxInt64/2):
		c.fail(errOutOfRange)
		return o, false
	}
	return o, true
}

// Picks that may repeat are made in batches, since a count of -9e18 is a legal argument. A batch walks the
// collection once, so it has as many picks as the collection has elements, within these bounds.
const (
	pickBatchMin = 1024
	pickBatchMax = 1 << 20
)

// pickBytes is what one pick of a batch takes: its place in three lists, and in a map.
const pickBytes = 3*8 + mapEntryBytes

// randomSource is how random elements are found.
type randomSource struct {
	n int64 // elements
	// walk calls its function for every element, always in the same order.
	walk func(func(name, value []byte) bool)
	// pick returns some element of a spread collection, or not ok for one that has run out; nil of others.
	pick func() (name, value []byte, ok bool)
}

// pickSteps is how many elements a walk passes in the time of one pick.
const pickSteps = 64

// pickEach is gather with one pick for each element, where that is quicker than a walk; ok is false if it isn't, or wasn't: each pick looks at
// the rows that the run has written.
func (r *randomSource) pickEach(c *Ctx, w *dataCall, o randomOptions, count int64) (order []int, ok bool) {
	if r.pick == nil || count > max(r.n/pickSteps, 1) {
		return nil, false
	}
	different := map[string]bool{}
	for tries := 16 + 4*count; int64(len(order)) < count; tries-- {
		if tries == 0 || len(order) > 0 && w.Tx.Dragging() {
			w.found.reset()
			return nil, false
		}
		name, value, ok := r.pick()
		if !ok || different[string(name)] {
			continue
		}
		if o.count > 1 {
			w.Tx.Use(len(name))
			different[string(name)] = true
		}
		order = append(order, len(order))
		if !c.collect(w, name) || o.with && !c.collect(w, value) {
			break
		}
	}
	return order, true
}

// replyRandom answers with random elements of a collection. reply writes the second half of an element.
func replyRandom(c *Ctx, w *dataCall, o randomOptions, r randomSource, reply func(value []byte)) {
	n := r.n
	if n == 0 || o.count == 0 {
		if o.counted {
			c.Out.Array(0)
		} else {
			c.Out.Null()
		}
		return
	}
	total, batch := -o.count, min(max(n, pickBatchMin), pickBatchMax)
	if o.count > 0 {
		total = min(o.count, n)
		batch = total
	}
	if !c.Out.fitsBulks(total) {
		return
	}
	w.Tx.Use(int(min(batch, total)) * pickBytes)
	nested := o.with && c.Out.Proto() >= 3
	switch {
	case o.with && !nested:
		c.Out.Array(int(2 * total))
	case o.counted:
		c.Out.Array(int(total))
	}
	for ; total > 0 && !c.Out.Overflowed(); total -= batch {
		for _, at := range gather(c, w, o, &r, min(batch, total)) {
			if c.Out.Overflowed() {
				return
			}
			if nested {
				c.Out.Array(2)
			}
			if !o.with {
				c.Out.Bulk(w.found.at(at))
				continue
			}
			c.Out.Bulk(w.found.at(2 * at))
			reply(w.found.at(2*at + 1))
		}
	}
}

// gather collects count elements in w.found, names and, if asked for, values in turn, and returns which of
// them to answer with, in order.
func gather(c *Ctx, w *dataCall, o randomOptions, r *randomSource, count int64) []int {
	w.found.reset()
	if order, ok := r.pickEach(c, w, o, count); ok {
		return order
	}
	var picks []int64
	if o.count > 0 {
		picks = sample(c, r.n, count)
	} else {
		picks = make([]int64, count)
		for i := range picks {
			picks[i] = c.Env.random(r.n)
		}
	}
	wanted := slices.Clone(picks)
	slices.Sort(wanted)
	wanted = slices.Compact(wanted)
	var at int64
	next := 0
	r.walk(func(name, value []byte) bool {
		if at == wanted[next] {
			if !c.collect(w, name) || o.with && !c.collect(w, value) {
				return false
			}
			next++
		}
		at++
		return next < len(wanted)
	})
	order := make([]int, len(picks))
	for i, p := range picks {
		order[i], _ = slices.BinarySearch(wanted, p)
	}
	return order
}

// sample returns count different numbers below n, each set of them equally likely (Floyd's algorithm).
func sample(c *Ctx, n, count int64) []int64 {
	picks := make([]int64, 0, count)
	if count == n {
		for i := range n {
			picks = append(picks, i)
		}
		return picks
	}
	seen := make(map[int64]bool, count)
	for j := n - count; j < n; j++ {
		p := c.Env.random(j + 1)
		if seen[p] {
			p = j
		}
		seen[p] = true
		picks = append(picks, p)
	}
	return picks
}
