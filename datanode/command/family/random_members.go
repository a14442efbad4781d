package family

import (
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// randomOptions holds the arguments after the key of HRANDFIELD, SRANDMEMBER and ZRANDMEMBER.
type randomOptions struct {
	count   int64
	counted bool // A count was given, so the reply is an array.
	with    bool // WITHVALUES or WITHSCORES was given.
}

// parseRandom parses the arguments after the key, or replies with an error. word is WITHVALUES or WITHSCORES.
func parseRandom(c *Ctx, word string) (o randomOptions, ok bool) {
	if len(c.Args) == 2 {
		return randomOptions{count: 1}, true
	}
	o.counted = true
	if o.count, ok = c.parseIntInRange(2, -math.MaxInt64, math.MaxInt64, errCountRange); !ok {
		return o, false
	}
	o.with = len(c.Args) == 4 && is(c.Args[3], word)
	switch {
	case len(c.Args) > 3 && !o.with:
		c.fail(ErrSyntax)
		return o, false
	case o.with && (o.count < -math.MaxInt64/2 || o.count > math.MaxInt64/2):
		c.fail(errOutOfRange)
		return o, false
	}
	return o, true
}

// With a negative count, elements are picked in batches, because the count may be as large as 9e18. Each batch scans
// the collection once. To amortize that scan, a batch has as many picks as the collection has elements, within these
// bounds.
const (
	pickBatchMin = 1024
	pickBatchMax = 1 << 20
)

// pickBytes is the memory per pick in a batch: one element in each of three slices, and a map entry.
const pickBytes = 3*8 + mapEntryBytes

// randomSource gives access to a collection from which random elements are picked.
type randomSource struct {
	n int64 // Number of elements.
	// walk calls its function for every element, always in the same order.
	walk func(func(name, value []byte) bool)
	// pick returns a random element by a seek. ok is false if it hit an expired element. pick is nil for a small
	// packed collection.
	pick func() (name, value []byte, ok bool)
}

// pickSteps is the cost of one pick, measured in elements that a scan passes in the same time.
const pickSteps = 64

// pickBySeeking picks count random elements into w.found, with one seek for each. ok is false if the caller should scan
// instead: either a scan would be faster, or too many seeks have hit expired or repeated elements.
func (r *randomSource) pickBySeeking(c *Ctx, w *dataCall, o randomOptions, count int64) (order []int, ok bool) {
	if r.pick == nil || count > max(r.n/pickSteps, 1) {
		return nil, false
	}
	different := map[string]bool{}
	for tries := 16 + 4*count; int64(len(order)) < count; tries-- {
		if tries == 0 {
			w.found.reset()
			return nil, false
		}
		name, value, ok := r.pick()
		if !ok || different[string(name)] {
			continue
		}
		if o.count > 1 {
			w.Tx.ChargeWorking(len(name))
			different[string(name)] = true
		}
		order = append(order, len(order))
		if !c.collectForReply(w, name) || o.with && !c.collectForReply(w, value) {
			break
		}
	}
	return order, true
}

// replyRandom replies with random elements of a collection. reply writes an element's value or score.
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
	budget := store.WorkBudget(w.Tx)
	budget.Require(time.Duration(min(total, pickBatchMax)) * work.ScannedRow)
	if !c.Out.checkRoomForBulks(total) {
		return
	}
	w.Tx.ChargeWorking(int(min(batch, total)) * pickBytes)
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
				budget.Spend(work.Copy(len(w.found.at(at))))
				c.Out.Bulk(w.found.at(at))
				continue
			}
			budget.Spend(work.Copy(len(w.found.at(2*at)) + len(w.found.at(2*at+1))))
			c.Out.Bulk(w.found.at(2 * at))
			reply(w.found.at(2*at + 1))
		}
	}
}

// gather picks count random elements into w.found, each name followed by its value if that was requested. It returns
// the elements' indexes in the order of the reply.
func gather(c *Ctx, w *dataCall, o randomOptions, r *randomSource, count int64) []int {
	w.found.reset()
	if order, ok := r.pickBySeeking(c, w, o, count); ok {
		return order
	}
	var picks []int64
	if o.count > 0 {
		picks = sample(c, r.n, count)
	} else {
		picks = make([]int64, count)
		for i := range picks {
			picks[i] = c.random(r.n)
		}
	}
	wanted := slices.Clone(picks)
	slices.Sort(wanted)
	wanted = slices.Compact(wanted)
	var at int64
	next := 0
	r.walk(func(name, value []byte) bool {
		if at == wanted[next] {
			if !c.collectForReply(w, name) || o.with && !c.collectForReply(w, value) {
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

// sample returns count distinct numbers below n, with every subset equally likely (Floyd's algorithm).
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
		p := c.random(j + 1)
		if seen[p] {
			p = j
		}
		seen[p] = true
		picks = append(picks, p)
	}
	return picks
}
