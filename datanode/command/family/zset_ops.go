package family

import (
	"cmp"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func zsetOperationSpecs() []Spec {
	return []Spec{
		{Name: "zdiff", Arity: -3, Flags: flagsRead, Keys: At("1# RO access"), Since: "6.2.0", Summary: "Lists the members of the first sorted set that are in none of the others.", Run: onData(zdiffCommand)},
		{Name: "zdiffstore", Arity: -4, Flags: flagsGrow, Keys: At("1 OW update; 2# RO access"), Since: "6.2.0", Summary: "Stores what ZDIFF would return.", Run: onData(zdiffstoreCommand), Unsent: numberedUnsent, CountsKeys: true},
		{Name: "zinter", Arity: -3, Flags: flagsRead, Keys: At("1# RO access"), Since: "6.2.0", Summary: "Lists the members that all sorted sets have, and combines their scores.", Run: onData(zinterCommand)},
		{Name: "zintercard", Arity: -3, Flags: flagsRead, Keys: At("1# RO access"), Since: "7.0.0", Summary: "Counts the members that all sorted sets have, optionally up to a limit.", Run: onData(zintercardCommand)},
		{Name: "zinterstore", Arity: -4, Flags: flagsGrow, Keys: At("1 OW update; 2# RO access"), Since: "2.0.0", Summary: "Stores what ZINTER would return.", Run: onData(zinterstoreCommand), Unsent: numberedUnsent, CountsKeys: true},
		{Name: "zmpop", Arity: -4, Flags: flagsWrite, Keys: At("1# RW access delete"), Since: "7.0.0", Summary: "Pops the lowest- or highest-scoring members of the first non-empty sorted set.", Run: onData(zmpopCommand)},
		{Name: "zrangestore", Arity: -5, Flags: flagsGrow, Keys: At("1 OW update; 2 RO access"), Since: "6.2.0", Summary: "Stores what ZRANGE would return.", Run: onData(zrangestoreCommand), Unsent: storeFirst, CountsKeys: true},
		{Name: "zunion", Arity: -3, Flags: flagsRead, Keys: At("1# RO access"), Since: "6.2.0", Summary: "Lists the members that any of the sorted sets has, and combines their scores.", Run: onData(zunionCommand)},
		{Name: "zunionstore", Arity: -4, Flags: flagsGrow, Keys: At("1 OW update; 2# RO access"), Since: "2.0.0", Summary: "Stores what ZUNION would return.", Run: onData(zunionstoreCommand), Unsent: numberedUnsent, CountsKeys: true},
	}
}

// numberedUnsent estimates, for the quota check, how much ZUNIONSTORE and similar commands add. The upper bound is the
// total size of all sources. A source that is a plain set counts at more than twice its size, because in a sorted set
// each member gains a score and may take two rows.
func numberedUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	for _, at := range numberedKeys(args, 2, 1, nil) {
		row, _ := tx.Get(tx.DB(db), args[at])
		held := sourceBytes(&row)
		if row.Type == store.TypeSet {
			held = 2*held + 16*datatype.Items(&row)
		}
		bytes += held
	}
	return absent(tx, db, args[1]), bytes
}

// source is an input of an operation on sorted sets. It is a sorted set, or a plain set whose members count as having
// score 1.
type source struct {
	zset   datatype.ZSet
	set    datatype.Set
	plain  bool // The source is a plain set.
	weight float64
	// counted is true with AGGREGATE COUNT, where every member has the score 1, as in a plain set.
	counted bool
}

func (s *source) len() int64 {
	if s.plain {
		return s.set.Len()
	}
	return s.zset.Len()
}

// unweightedScore returns the score that counts for a member with the stored score.
func (s *source) unweightedScore(stored float64) float64 {
	if s.counted {
		return 1
	}
	return stored
}

func (s *source) members() datatype.Members {
	if s.plain {
		return s.set.MergeInput()
	}
	return s.zset.MergeInput()
}

// weighted returns score times weight. As in Redis, NaN becomes 0.
func weighted(score, weight float64) float64 {
	if product := score * weight; !math.IsNaN(product) {
		return product
	}
	return 0
}

func aggregateSum(a, b float64) float64 {
	if sum := a + b; !math.IsNaN(sum) {
		return sum
	}
	return 0
}

// aggregateMin and aggregateMax ignore b if it is NaN.
func aggregateMin(a, b float64) float64 {
	if b < a {
		return b
	}
	return a
}

func aggregateMax(a, b float64) float64 {
	if b > a {
		return b
	}
	return a
}

// zsetOperation holds the arguments of a command that combines sorted sets, such as ZUNION, ZINTER or ZDIFF.
type zsetOperation struct {
	combine    func(o *zsetOperation, fn func(member []byte, score float64) bool)
	weighs     bool // The command accepts WEIGHTS and AGGREGATE.
	counts     bool // The command replies with a count and accepts LIMIT, as ZINTERCARD does.
	sources    []source
	aggregate  func(a, b float64) float64
	counted    bool // AGGREGATE COUNT
	withScores bool
	limit      int64
}

func zunionCommand(c *Ctx, w *dataCall) {
	replyZSets(c, w, &zsetOperation{combine: zunion, weighs: true})
}
func zinterCommand(c *Ctx, w *dataCall) {
	replyZSets(c, w, &zsetOperation{combine: zinter, weighs: true})
}
func zdiffCommand(c *Ctx, w *dataCall) { replyZSets(c, w, &zsetOperation{combine: zdiff}) }
func zunionstoreCommand(c *Ctx, w *dataCall) {
	storeZSets(c, w, &zsetOperation{combine: zunion, weighs: true}, "zunionstore")
}
func zinterstoreCommand(c *Ctx, w *dataCall) {
	storeZSets(c, w, &zsetOperation{combine: zinter, weighs: true}, "zinterstore")
}
func zdiffstoreCommand(c *Ctx, w *dataCall) {
	storeZSets(c, w, &zsetOperation{combine: zdiff}, "zdiffstore")
}

// parse opens the sources, whose count is in Args[at], and parses the options, or replies with an error. As in Redis, a
// source of the wrong type is reported before an invalid option.
func (o *zsetOperation) parse(c *Ctx, w *dataCall, at int, stores bool) bool {
	n, ok := c.parseInt(at)
	if !ok {
		return false
	}
	switch {
	case n < 1:
		c.Out.Error("ERR at least 1 input key is needed for '" + c.Spec.Name + "' command")
		return false
	case n > int64(len(c.Args)-at-1):
		c.fail(ErrSyntax)
		return false
	}
	o.sources, o.aggregate = allocate[source](c, int(n)), aggregateSum
	space := w.spaceWithHitStats(c)
	for i := range o.sources {
		s := &o.sources[i]
		s.weight = 1
		if row, there := w.Tx.Get(w.DB, c.Args[at+1+i]); there && row.Type == store.TypeSet {
			s.plain = true
			s.set, _ = space.Set(c.Args[at+1+i])
			continue
		}
		var err error
		if s.zset, err = space.ZSet(c.Args[at+1+i]); err != nil {
			c.Fail(err)
			return false
		}
	}
	return o.parseOptions(c, at+1+int(n), stores)
}

func (o *zsetOperation) parseOptions(c *Ctx, at int, stores bool) bool {
	for at < len(c.Args) {
		arg, left := c.Args[at], len(c.Args)-at-1
		switch {
		case o.weighs && is(arg, "WEIGHTS") && left >= len(o.sources):
			for i := range o.sources {
				weight, ok := datatype.ParseFloat(c.Args[at+1+i])
				if !ok {
					c.fail("ERR weight value is not a float")
					return false
				}
				o.sources[i].weight = weight
			}
			at += len(o.sources)
		case o.weighs && is(arg, "AGGREGATE") && left >= 1 && o.parseAggregate(c.Args[at+1]):
			at++
		case !stores && !o.counts && is(arg, "WITHSCORES"):
			o.withScores = true
		case o.counts && is(arg, "LIMIT") && left >= 1:
			var ok bool
			if o.limit, ok = c.parseIntAtLeast(at+1, 0, errLimitNegative); !ok {
				return false
			}
			at++
		default:
			c.fail(ErrSyntax)
			return false
		}
		at++
	}
	for i := range o.sources {
		o.sources[i].counted = o.counted
	}
	return true
}

func (o *zsetOperation) parseAggregate(word []byte) bool {
	switch {
	case is(word, "SUM"), is(word, "COUNT"):
		o.aggregate = aggregateSum
	case is(word, "MIN"):
		o.aggregate = aggregateMin
	case is(word, "MAX"):
		o.aggregate = aggregateMax
	default:
		return false
	}
	o.counted = is(word, "COUNT")
	return true
}

// sortSourcesBySize orders the sources by size, smallest first. This also fixes the order in which scores are summed.
func (o *zsetOperation) sortSourcesBySize() {
	slices.SortStableFunc(o.sources, func(a, b source) int { return cmp.Compare(a.len(), b.len()) })
}

// members returns the sources as the inputs of a merge or a join.
func (o *zsetOperation) members() []datatype.Members {
	members := make([]datatype.Members, len(o.sources))
	for i := range o.sources {
		members[i] = o.sources[i].members()
	}
	return members
}

func zinter(o *zsetOperation, fn func(member []byte, score float64) bool) {
	o.sortSourcesBySize()
	first := &o.sources[0]
	join := datatype.NewJoin(o.members())
	join.Each(func(member []byte, score float64) bool {
		score = weighted(first.unweightedScore(score), first.weight)
		for i := 1; i < len(o.sources); i++ {
			stored, found := join.Find(i)
			if !found {
				return true
			}
			// The product may be NaN, which, as in Redis, the aggregate function handles.
			score = o.aggregate(score, o.sources[i].unweightedScore(stored)*o.sources[i].weight)
		}
		return fn(member, score)
	})
}

// zunion calls fn for each distinct member, with its score aggregated over all sources that contain it.
func zunion(o *zsetOperation, fn func(member []byte, score float64) bool) {
	o.sortSourcesBySize()
	last, sum, some, more := []byte(nil), 0.0, false, true
	datatype.Merge(o.members(), func(i int, member []byte, score float64) bool {
		score = weighted(o.sources[i].unweightedScore(score), o.sources[i].weight)
		if some && string(last) == string(member) {
			sum = o.aggregate(sum, score)
			return true
		}
		more = !some || fn(last, sum)
		last, sum, some = append(last[:0], member...), score, true
		return more
	})
	if some && more {
		fn(last, sum)
	}
}

func zdiff(o *zsetOperation, fn func(member []byte, score float64) bool) {
	join := datatype.NewJoin(o.members())
	join.Each(func(member []byte, score float64) bool {
		for i := 1; i < len(o.sources); i++ {
			if _, found := join.Find(i); found {
				return true
			}
		}
		return fn(member, score)
	})
}

func replyZSets(c *Ctx, w *dataCall, o *zsetOperation) {
	if !o.parse(c, w, 1, false) {
		return
	}
	var scores []float64
	o.combine(o, func(member []byte, score float64) bool {
		scores = append(scores, score)
		return c.collectForReply(w, member)
	})
	order := make([]int, w.found.len())
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int {
		if scores[a] != scores[b] {
			return cmp.Compare(scores[a], scores[b])
		}
		return slices.Compare(w.found.at(a), w.found.at(b))
	})
	replyMembers(c, rangeOptions{withScores: o.withScores}, int64(len(order)), func(fn func([]byte, float64) bool) {
		for _, i := range order {
			if !fn(w.found.at(i), scores[i]) {
				return
			}
		}
	})
}

func storeZSets(c *Ctx, w *dataCall, o *zsetOperation, event string) {
	if !o.parse(c, w, 2, true) {
		return
	}
	storeScored(c, w, c.Args[1], event, func(add func([]byte, float64) bool) { o.combine(o, add) })
}

// storeScored stores the members that find produces as the sorted set at key, and replies with its size. find must
// produce each member only once. The key may be one of the sources, so it is replaced only at the end.
func storeScored(c *Ctx, w *dataCall, key []byte, event string, find func(add func(member []byte, score float64) bool)) {
	z := w.NewZSet(key)
	find(func(member []byte, score float64) bool {
		z.AddNew(member, score)
		return true
	})
	if !w.clearDestOrReplyZero(c, key, z.Len()) {
		return
	}
	z.SaveAndNotify(event)
	c.Out.Int(z.Len())
}

func zintercardCommand(c *Ctx, w *dataCall) {
	o := &zsetOperation{combine: zinter, counts: true}
	if !o.parse(c, w, 1, false) {
		return
	}
	found := int64(0)
	o.combine(o, func([]byte, float64) bool {
		found++
		return found != o.limit
	})
	c.Out.Int(found)
}

func zrangestoreCommand(c *Ctx, w *dataCall) {
	o := rangeOptions{stores: true}
	if !o.parse(c, 5, true) {
		return
	}
	b, ok := parseBounds(c, 3, o.kind, o.reverse)
	if !ok {
		return
	}
	z, err := w.spaceWithHitStats(c).ZSet(c.Args[2])
	if err != nil {
		c.Fail(err)
		return
	}
	storeScored(c, w, c.Args[1], "zrangestore", func(add func([]byte, float64) bool) {
		z.Walk(b.span(&z, o.reverse), o.reverse, o.offset, o.limit, add)
	})
}
