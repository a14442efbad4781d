package family

import (
	"bytes"
	"cmp"
	"iter"
	"math"
	"unsafe"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

func sortSpecs() []Spec {
	return []Spec{
		{Name: "sort", Arity: -2, Kind: KindSort, Flags: flagsGrow, Keys: At("1 RO access; ? RO access; ? OW update").WithFinder(sortKeys), Since: "1.0.0", Summary: "Sorts a list, set or sorted set by its elements or by other keys, and optionally stores the result.", Run: onData(sortCommand), More: sortFlags, Unsent: sortUnsent, CountsKeys: true, OnlyReads: without("store")},
		{Name: "sort_ro", Arity: -2, Kind: KindSort, Flags: flagsRead, Keys: At("1 RO access; ? RO access").WithFinder(sortKeys), Since: "7.0.0", Summary: "Like SORT, but without the STORE option.", Run: onData(sortCommand), More: sortFlags},
	}
}

// sortPattern is a BY or GET pattern of SORT. It maps an element to itself, or to the value of a key or hash field,
// where the element replaces the "*" in the key's name.
type sortPattern struct {
	element               bool // The pattern is "#", which stands for the element itself.
	reads                 bool // The pattern has a "*". Otherwise it yields no value.
	before, behind, field []byte
}

// parsePattern parses a pattern as Redis does, which searches for "*" and "->" only up to the first zero byte.
func parsePattern(p []byte) sortPattern {
	text, _, _ := bytes.Cut(p, []byte{0})
	star := bytes.IndexByte(text, '*')
	switch {
	case string(text) == "#":
		return sortPattern{element: true}
	case star < 0:
		return sortPattern{}
	}
	s := sortPattern{reads: true, before: p[:star], behind: p[star+1:]}
	if arrow := bytes.Index(text[star+1:], []byte("->")); arrow >= 0 && star+1+arrow+2 < len(text) {
		s.behind, s.field = p[star+1:star+1+arrow], p[star+1+arrow+2:]
	}
	return s
}

// value returns the pattern's value for an element. The result is valid until the transaction ends.
func (p *sortPattern) value(space datatype.Space, buf *[]byte, element []byte) ([]byte, bool) {
	switch {
	case p.element:
		return element, true
	case !p.reads:
		return nil, false
	}
	*buf = append(append(append((*buf)[:0], p.before...), element...), p.behind...)
	if p.field == nil {
		value, ok, err := space.String(*buf)
		return value, ok && err == nil
	}
	working := space.Tx.WorkingBytes()
	h, err := space.Hash(*buf)
	if err != nil {
		return nil, false
	}
	value, ok := h.Get(p.field)
	if h.IsLarge() && !h.IsMultiRow() { // Retain only the field, and neither the packed hash nor its index.
		space.Tx.ReleaseWorking(space.Tx.WorkingBytes() - working)
		space.Tx.ChargeUntilEnd(len(value))
		value = bytes.Clone(value)
		store.FreeKeyRows(space.Tx)
	}
	return value, ok
}

// sortCall holds the options of SORT.
type sortCall struct {
	descending, alpha bool
	unsorted          bool // A BY pattern has no "*", which disables sorting.
	by                *sortPattern
	gets              []sortPattern
	hasGet            bool
	getsRead          bool  // A GET pattern reads other keys.
	offset, limit     int64 // The arguments of LIMIT. A negative limit means all elements.
	target            int   // Index of the STORE key in the arguments, or 0.
}

// parseSort parses the options of SORT. code is the error reply, or "". The GET patterns are collected only if tx is
// not nil, because their memory must be charged to it.
func parseSort(tx *store.Tx, args [][]byte, readOnly bool) (s sortCall, code Error) {
	s.limit = -1
	for i := 2; i < len(args); i++ {
		left := len(args) - i - 1
		switch arg := args[i]; {
		case is(arg, "ASC"):
			s.descending = false
		case is(arg, "DESC"):
			s.descending = true
		case is(arg, "ALPHA"):
			s.alpha = true
		case is(arg, "LIMIT") && left >= 2:
			var okOffset, okLimit bool
			s.offset, okOffset = datatype.ParseInt(args[i+1])
			if s.limit, okLimit = datatype.ParseInt(args[i+2]); !okOffset || !okLimit {
				return s, ErrNotInteger
			}
			i += 2
		case is(arg, "STORE") && left >= 1 && !readOnly:
			i++
			s.target = i
		case is(arg, "BY") && left >= 1:
			i++
			by := parsePattern(args[i])
			s.by = &by
			s.unsorted = s.unsorted || !by.reads // As in Redis, a later BY pattern doesn't undo this.
		case is(arg, "GET") && left >= 1:
			i++
			get := parsePattern(args[i])
			s.hasGet = true
			if s.getsRead = s.getsRead || get.reads; tx != nil {
				tx.ChargeWorking(2 * int(unsafe.Sizeof(get)))
				s.gets = append(s.gets, get)
			}
		default:
			return s, ErrSyntax
		}
	}
	return s, ""
}

// readsOtherKeys reports whether the call's patterns read keys that aren't among its arguments.
func (s *sortCall) readsOtherKeys() bool {
	return s.getsRead || s.by != nil && s.by.reads && !s.unsorted
}

// DenySortPatterns returns Redis' error for a call of SORT or SORT_RO whose client may not read every key. It returns "" if
// the call has no BY or GET pattern, or has a syntax error.
func DenySortPatterns(spec *Spec, args [][]byte) Error {
	switch s, code := parseSort(nil, args, spec.Flags&FlagReadOnly != 0); {
	case code != "":
	case s.by != nil && s.by.reads:
		return "ERR BY option of SORT denied due to insufficient ACL permissions."
	case s.hasGet:
		return "ERR GET option of SORT denied due to insufficient ACL permissions."
	}
	return ""
}

// SortPatternPrefixes yields the text before the "*" of each pattern with which a call of SORT or SORT_RO reads other keys.
func SortPatternPrefixes(args [][]byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if sortFlags(args) == 0 {
			return
		}
		for i := 2; i+1 < len(args); i++ {
			switch {
			case is(args[i], "STORE"):
				i++
			case is(args[i], "BY"), is(args[i], "GET"):
				i++
				if p := parsePattern(args[i]); p.reads && !yield(p.before) {
					return
				}
			}
		}
	}
}

// sortFlags makes a SORT whose patterns read other keys lock the whole namespace, because those keys aren't known in
// advance.
func sortFlags(args [][]byte) Flags {
	if s, code := parseSort(nil, args, false); code == "" && s.readsOtherKeys() {
		return FlagExclusive
	}
	return 0
}

func sortKeys(args [][]byte, dst []int) []int {
	dst = append(dst, 1)
	if s, code := parseSort(nil, args, false); code == "" && s.target > 0 {
		dst = append(dst, s.target)
	}
	return dst
}

// sortUnsent returns an upper bound for what SORT STORE adds: the size of all elements, or of the values that GET finds
// for them, plus the overhead of one row each.
func sortUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	const row = 16
	s, code := parseSort(tx, args, false)
	if code != "" || s.target == 0 {
		return 0, 0
	}
	space := datatype.Space{Tx: tx, DB: tx.DB(db), Limits: &datatype.DefaultLimits, Buf: new(datatype.Buffers)}
	o := sorter{sortCall: s, space: space}
	if o.open(args[1]) != nil {
		return 0, 0
	}
	bytes = storedBytes(tx, db, args[1]) + row*o.size
	if len(s.gets) > 0 {
		bytes = 0
		o.each(false, 0, o.size, func(element []byte) bool {
			o.eachValue(element, func(value []byte, _ bool) { bytes += int64(len(value)) + row })
			return bytes < store.MaxTxBytes
		})
	}
	return absent(tx, db, args[s.target]), bytes
}

// sorter is the working state of one SORT.
type sorter struct {
	sortCall
	space datatype.Space
	list  datatype.List
	set   datatype.Set
	zset  datatype.ZSet
	kind  store.Type
	size  int64 // Number of elements in the source.
	key   []byte

	items topN[sortItem]
	bytes int // Total size of the elements in items.
	seen  int
}

// sortItem is an element with its sort key.
type sortItem struct {
	element []byte
	score   float64
	weight  []byte // The sort key if both ALPHA and BY are given.
	weighs  bool   // The BY pattern has yielded a weight.
	number  int
}

// open opens the key to sort. A missing key counts as an empty list.
func (o *sorter) open(key []byte) (err error) {
	row, _ := o.space.Tx.Get(o.space.DB, key)
	switch o.kind = row.Type; o.kind {
	case store.TypeSet:
		o.set, err = o.space.Set(key)
		o.size = o.set.Len()
	case store.TypeZSet:
		o.zset, err = o.space.ZSet(key)
		o.size = o.zset.Len()
	default:
		if o.list, err = o.space.List(key); err == nil {
			o.size = o.list.Len()
		}
	}
	return err
}

// each calls fn for n elements in the collection's own order, starting at index from, until fn returns false.
func (o *sorter) each(descending bool, from, n int64, fn func(element []byte) bool) {
	switch o.kind {
	case store.TypeZSet:
		o.zset.Walk(o.zset.FullSpan(), descending, from, n, func(member []byte, _ float64) bool { return fn(member) })
	case store.TypeSet:
		if n == 0 {
			return
		}
		datatype.InSetOrder(o.set.Each, func(member []byte) bool {
			if from--; from >= 0 {
				return true
			}
			n--
			return fn(member) && n > 0
		})
	default:
		if descending {
			from = o.size - from - n
		}
		o.list.Each(from, n, descending, func(_ int64, value []byte) bool { return fn(value) })
	}
}

// eachValue calls fn with the element itself or, if there are GET patterns, with each pattern's value for it.
func (o *sorter) eachValue(element []byte, fn func(value []byte, ok bool)) {
	if len(o.gets) == 0 {
		fn(element, true)
	}
	for i := range o.gets {
		store.WorkBudget(o.space.Tx).Spend(work.CachedRow + work.Copy(len(element))) // A pattern such as "#" reads no row.
		fn(o.gets[i].value(o.space, &o.key, element))
	}
}

func sortCommand(c *Ctx, w *dataCall) {
	s, code := parseSort(c.Tx, c.Args, c.Spec.Flags&FlagReadOnly != 0)
	if code != "" {
		c.fail(code)
		return
	}
	o := &sorter{sortCall: s, space: w.spaceWithHitStats(c)}
	if err := o.open(c.Args[1]); err != nil {
		c.Fail(err)
		return
	}
	// A stored result or a script must not depend on the set's internal order.
	if o.unsorted && o.kind == store.TypeSet && (o.target > 0 || c.Scripted) {
		o.unsorted, o.alpha, o.by = false, true, nil
	}
	start := min(max(o.offset, 0), o.size)
	n := o.size - start
	if o.limit >= 0 {
		n = min(n, o.limit)
	}
	walk := func(fn func(element []byte) bool) { o.each(o.descending, start, n, fn) }
	if !o.unsorted {
		if !o.sort(c, start+n, n) {
			return
		}
		walk = func(fn func(element []byte) bool) {
			for i := start; i < start+n && fn(o.items.list[i].element); i++ {
			}
		}
	}
	if o.target > 0 {
		o.store(c, w, walk)
		return
	}
	shown, from := n*int64(max(1, len(o.gets))), c.Out.Len()
	if !c.Out.checkRoomForBulks(shown) {
		return
	}
	c.Out.Array(int(shown))
	walk(func(element []byte) bool {
		o.eachValue(element, c.Out.bulkOrNull)
		return !c.Out.Overflowed() && o.chargeAndCheckLimits()
	})
	if !o.chargeAndCheckLimits() {
		c.Out.Truncate(from)
		c.Fail(store.ErrTooLarge)
	}
}

// sortEventsMax limits the total size of the keyspace events of one SORT, in bytes. Each missing key causes a keymiss
// event, and a pattern can make the key names long.
const sortEventsMax = 8 << 20

// sortItemBytes is the memory of a sortItem, not counting the element's contents.
const sortItemBytes = 72

// chargeAndCheckLimits charges the sorter's memory to the transaction, and reports whether the elements, the written rows and the
// events are within their limits.
func (o *sorter) chargeAndCheckLimits() bool {
	o.space.Tx.ChargeBuffer(o.bytes + cap(o.items.list)*sortItemBytes)
	if e := o.space.Events; e != nil && e.Size() > sortEventsMax {
		return false
	}
	return o.bytes <= store.MaxTxBytes && store.CheckTxSize(o.space.Tx) == nil
}

// sort scans all elements, and leaves the lowest ones sorted in o.items, or replies with an error. first is how many
// elements to retain (LIMIT's offset plus count), and shown is how many of them are in the result.
func (o *sorter) sort(c *Ctx, first, shown int64) bool {
	o.items.compare = o.compare
	if first < o.size {
		o.items.n = first
	}
	if shown > 0 {
		o.space.Tx.ChargeBuffer(int(min(first, o.size)) * sortItemBytes)
		o.items.preallocate(o.size)
	}
	// whole is true if the reply will contain every element, and nothing else.
	whole := o.target == 0 && len(o.gets) == 0 && first == o.size && shown == first
	numbers, more := true, true
	o.each(false, 0, o.size, func(element []byte) bool {
		item, ok := o.loadSortKey(element)
		if numbers = numbers && ok; shown > 0 && o.items.accepts(item) {
			if o.items.full() {
				o.bytes -= len(o.items.list[0].element)
			}
			item.element = append([]byte(nil), element...)
			o.bytes += len(element)
			o.items.add(item)
		}
		o.seen++
		more = o.chargeAndCheckLimits() && (!whole || c.Out.ensureRoom(o.bytes+bulkOverhead*o.items.Len()))
		return more
	})
	switch {
	case !more && !c.Out.Overflowed():
		c.Fail(store.ErrTooLarge)
	case !more:
	case !numbers:
		c.fail("ERR One or more scores can't be converted into double")
	default:
		o.items.sort()
		return true
	}
	return false
}

// loadSortKey looks up an element's sort key. ok is false if the sort is numeric and the key isn't a number.
func (o *sorter) loadSortKey(element []byte) (item sortItem, ok bool) {
	item.element, item.number = element, o.seen
	weight := element
	if o.by != nil {
		if weight, ok = o.by.value(o.space, &o.key, element); !ok {
			return item, true
		}
	}
	if !o.alpha {
		item.score, ok = datatype.ParseLoose(weight)
		if item.score != 0 && math.Abs(item.score) < work.NormalMin {
			store.WorkBudget(o.space.Tx).Spend(work.Subnormal)
		}
		return item, ok
	}
	if o.by != nil {
		item.weight, item.weighs = weight, true
	}
	return item, true
}

// compare defines the order of the result. Elements that Redis considers equal keep their original order.
func (o *sorter) compare(a, b sortItem) int {
	var order int
	switch {
	case !o.alpha:
		order = cmp.Or(cmp.Compare(a.score, b.score), bytes.Compare(a.element, b.element))
	case o.by == nil:
		order = bytes.Compare(a.element, b.element)
	default:
		order = cmp.Or(cmp.Compare(bit(a.weighs), bit(b.weighs)), bytes.Compare(a.weight, b.weight))
	}
	if o.descending {
		order = -order
	}
	return cmp.Or(order, cmp.Compare(a.number, b.number))
}

// store writes the result as a list. The destination may be the source key.
func (o *sorter) store(c *Ctx, w *dataCall, walk func(func(element []byte) bool)) {
	key := c.Args[o.target]
	list := w.NewList(key)
	walk(func(element []byte) bool {
		o.eachValue(element, func(value []byte, _ bool) { list.Push(false, value) })
		return o.chargeAndCheckLimits()
	})
	if !o.chargeAndCheckLimits() {
		list.Discard()
		c.Fail(store.ErrTooLarge)
		return
	}
	if !w.clearDestOrReplyZero(c, key, list.Len()) {
		return
	}
	list.SaveAndNotify("sortstore")
	c.Out.Int(list.Len())
}
