package family

import (
	"bytes"
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func listSpecs() []Spec {
	return []Spec{
		{Name: "lindex", Arity: 3, Flags: flagsRead, Keys: At("1 RO access"), Since: "1.0.0", Summary: "Reads the element at an index.", Run: onData(lindexCommand)},
		{Name: "linsert", Arity: 5, Flags: flagsGrow, Keys: At("1 RW insert"), Since: "2.2.0", Summary: "Inserts an element before or after the first occurrence of a pivot element.", Run: onData(linsertCommand)},
		{Name: "llen", Arity: 2, Flags: flagsReadFast, Keys: At("1 RO"), Since: "1.0.0", Summary: "Counts the elements of a list.", Run: onData(llenCommand)},
		{Name: "lmove", Arity: 5, Flags: flagsGrow, Keys: At("1 RW access delete; 2 RW insert"), Since: "6.2.0", Summary: "Pops an element from one end of a list and pushes it to one end of another.", Run: onData(lmoveCommand)},
		{Name: "lmpop", Arity: -4, Flags: flagsWrite, Keys: At("1# RW access delete"), Since: "7.0.0", Summary: "Pops elements from one end of the first non-empty list.", Run: onData(lmpopCommand)},
		{Name: "lpop", Arity: -2, Flags: flagsWriteFast, Keys: At("1 RW access delete"), Since: "1.0.0", Summary: "Pops elements from the head of a list.", Run: onData(lpopCommand)},
		{Name: "lpos", Arity: -3, Flags: flagsRead, Keys: At("1 RO access"), Since: "6.0.6", Summary: "Finds the indexes of elements with a given value.", Run: onData(lposCommand)},
		{Name: "lpush", Arity: -3, Flags: flagsGrowFast, Keys: At("1 RW insert"), Since: "1.0.0", Summary: "Pushes elements to the head of a list, so that the last argument comes first.", Run: onData(lpushCommand)},
		{Name: "lpushx", Arity: -3, Flags: flagsGrowFast, Keys: At("1 RW insert"), Since: "2.2.0", Summary: "Pushes elements to the head of a list, only if the list exists.", Run: onData(lpushxCommand)},
		{Name: "lrange", Arity: 4, Flags: flagsRead, Keys: At("1 RO access"), Since: "1.0.0", Summary: "Lists the elements between two indexes.", Run: onData(lrangeCommand)},
		{Name: "lrem", Arity: 4, Flags: flagsWrite, Keys: At("1 RW delete"), Since: "1.0.0", Summary: "Removes elements with a given value, starting from the head or the tail.", Run: onData(lremCommand)},
		{Name: "lset", Arity: 4, Flags: flagsGrow, Keys: At("1 RW update"), Since: "1.0.0", Summary: "Overwrites the element at an index.", Run: onData(lsetCommand)},
		{Name: "ltrim", Arity: 4, Flags: flagsWrite, Keys: At("1 RW delete"), Since: "1.0.0", Summary: "Trims a list to the elements between two indexes.", Run: onData(ltrimCommand)},
		{Name: "rpop", Arity: -2, Flags: flagsWriteFast, Keys: At("1 RW access delete"), Since: "1.0.0", Summary: "Pops elements from the tail of a list.", Run: onData(rpopCommand)},
		{Name: "rpoplpush", Arity: 3, Flags: flagsGrow, Keys: At("1 RW access delete; 2 RW insert"), Since: "1.2.0", Summary: "Old form of LMOVE, from tail to head.", Run: onData(rpoplpushCommand)},
		{Name: "rpush", Arity: -3, Flags: flagsGrowFast, Keys: At("1 RW insert"), Since: "1.0.0", Summary: "Pushes elements to the tail of a list.", Run: onData(rpushCommand)},
		{Name: "rpushx", Arity: -3, Flags: flagsGrowFast, Keys: At("1 RW insert"), Since: "2.2.0", Summary: "Pushes elements to the tail of a list, only if the list exists.", Run: onData(rpushxCommand)},
	}
}

// openList opens the list at the command's key, or replies with an error.
func openList(c *Ctx, w *dataCall) (datatype.List, bool) {
	l, err := w.List(c.Args[1])
	if err != nil {
		c.Fail(err)
	}
	return l, err == nil
}

func lpushCommand(c *Ctx, w *dataCall)  { push(c, w, true, true) }
func rpushCommand(c *Ctx, w *dataCall)  { push(c, w, false, true) }
func lpushxCommand(c *Ctx, w *dataCall) { push(c, w, true, false) }
func rpushxCommand(c *Ctx, w *dataCall) { push(c, w, false, false) }

func push(c *Ctx, w *dataCall, front, create bool) {
	l, ok := openList(c, w)
	if !ok {
		return
	}
	if !create && l.Len() == 0 {
		c.Out.Int(0)
		return
	}
	l.Push(front, c.Args[2:]...)
	c.Out.Int(l.Len())
	l.SaveAndNotify(pushEvent(front))
}

// pushEvent and takeEvent return the names of the keyspace events for a push to, and a pop from, one end of a list.
func pushEvent(front bool) string {
	if front {
		return "lpush"
	}
	return "rpush"
}

func takeEvent(front bool) string {
	if front {
		return "lpop"
	}
	return "rpop"
}

func lpopCommand(c *Ctx, w *dataCall) { pop(c, w, true) }
func rpopCommand(c *Ctx, w *dataCall) { pop(c, w, false) }

func pop(c *Ctx, w *dataCall, front bool) {
	if len(c.Args) > 3 {
		c.failArity()
		return
	}
	count, counted, ok := c.parsePopCount()
	if !ok {
		return
	}
	l, ok := openList(c, w)
	switch {
	case !ok:
	case l.Len() == 0 && counted:
		c.Out.NullArray()
	case l.Len() == 0:
		c.Out.Null()
	case counted:
		take(c, &l, front, count)
	default:
		popOne(c, &l, front)
	}
}

// popOne removes the element at one end of the list, and replies with it.
func popOne(c *Ctx, l *datatype.List, front bool) {
	value, _ := l.Pop(front)
	c.Out.Bulk(value)
	if c.Out.Overflowed() { // The client won't get the reply, so put the element back.
		l.Push(front, bytes.Clone(value))
		return
	}
	l.SaveAndNotify(takeEvent(front))
}

// take removes up to count elements from one end of the list, and replies with them.
func take(c *Ctx, l *datatype.List, front bool, count int64) {
	count = min(count, l.Len())
	c.Out.Array(int(count))
	l.PopN(front, count, func(value []byte) bool {
		c.Out.Bulk(value)
		return !c.Out.Overflowed()
	})
	if count > 0 && !c.Out.Overflowed() {
		l.SaveAndNotify(takeEvent(front))
	}
}

func lmpopCommand(c *Ctx, w *dataCall) { lmpop(c, w, 1, nil) }

// lmpop pops from the first list that isn't empty. Args[first] is the number of keys. If timeout is not nil and all
// lists are empty, the command blocks.
func lmpop(c *Ctx, w *dataCall, first int, timeout []byte) {
	o, ok := parseMultiPop(c, first, "LEFT", "RIGHT", timeout)
	if !ok {
		return
	}
	l, key, ok := firstList(c, w, o.keys)
	switch {
	case !ok:
	case key != nil:
		c.Out.Array(2)
		c.Out.Bulk(key)
		take(c, &l, o.front, o.count)
	case timeout != nil:
		c.Client.Block(On{Keys: o.keys, Type: store.TypeList, Timeout: o.timeout, None: (*Reply).NullArray})
	default:
		c.Out.NullArray()
	}
}

// multiPop holds the arguments of LMPOP, ZMPOP and their blocking forms.
type multiPop struct {
	keys    [][]byte
	front   bool
	count   int64
	timeout time.Duration
}

// parseMultiPop parses the arguments from the number of keys in Args[first] on, and timeout unless it is nil, or replies
// with an error. front and back are the command's words for the two ends of a collection.
func parseMultiPop(c *Ctx, first int, front, back string, timeout []byte) (o multiPop, ok bool) {
	n, ok := c.parseIntAtLeast(first, 1, errNumKeys)
	if !ok {
		return o, false
	}
	if n > int64(len(c.Args)-first-2) {
		c.fail(ErrSyntax)
		return o, false
	}
	at := first + 1 + int(n)
	o = multiPop{keys: c.Args[first+1 : at], count: 1}
	if o.front, ok = c.parseEitherWord(at, front, back); !ok {
		return o, false
	}
	rest := c.Args[at+1:]
	if len(rest) >= 2 && is(rest[0], "COUNT") {
		if o.count, ok = c.parseIntAtLeast(at+2, 1, errCountPositive); !ok {
			return o, false
		}
		rest = rest[2:]
	}
	if len(rest) > 0 {
		c.fail(ErrSyntax)
		return o, false
	}
	if timeout != nil {
		o.timeout, ok = c.parseTimeout(timeout)
	}
	return o, ok
}

// firstList opens the first of the lists that isn't empty, or replies with an error; key is nil if there is none.
func firstList(c *Ctx, w *dataCall, keys [][]byte) (l datatype.List, key []byte, ok bool) {
	for _, key := range keys {
		if !c.mayReadKey(key) {
			continue
		}
		l, err := w.List(key)
		if err != nil && c.Waited {
			continue
		}
		if err != nil {
			c.Fail(err)
			return l, nil, false
		}
		if l.Len() > 0 {
			return l, key, true
		}
	}
	return l, nil, true
}

func lmoveCommand(c *Ctx, w *dataCall) { lmove(c, w, nil) }

func lmove(c *Ctx, w *dataCall, timeout []byte) {
	from, ok := c.parseEitherWord(3, "LEFT", "RIGHT")
	if !ok {
		return
	}
	if to, ok := c.parseEitherWord(4, "LEFT", "RIGHT"); ok {
		move(c, w, from, to, timeout)
	}
}

func rpoplpushCommand(c *Ctx, w *dataCall) { move(c, w, false, true, nil) }

// move pops an element from one end of a list, and pushes it to one end of another list or the same list. If timeout is
// not nil and the source is empty, the command blocks.
func move(c *Ctx, w *dataCall, from, to bool, timeout []byte) {
	on := On{Keys: c.Args[1:2], Also: c.Args[2:3], Type: store.TypeList, None: (*Reply).Null}
	if timeout != nil {
		var ok bool
		if on.Timeout, ok = c.parseTimeout(timeout); !ok {
			return
		}
	}
	source, err := w.List(c.Args[1])
	switch {
	case err != nil && c.Waited:
		c.Client.Block(on)
		return
	case err != nil:
		c.Fail(err)
		return
	case source.Len() == 0 && timeout != nil:
		c.Client.Block(on)
		return
	case source.Len() == 0:
		c.Out.Null()
		return
	}
	if string(c.Args[1]) == string(c.Args[2]) {
		value, _ := source.Pop(from)
		c.Out.Bulk(value)
		source.Push(to, value)
		source.Save()
		w.Notify(pushEvent(to), c.Args[1])
		w.Notify(takeEvent(from), c.Args[1])
		return
	}
	target, err := w.List(c.Args[2])
	if err != nil {
		c.Fail(err)
		return
	}
	value, _ := source.Pop(from) // value stays valid, because changes to a list are copy-on-write.
	c.Out.Bulk(value)
	source.Save()
	last := source.Len() == 0
	target.Push(to, value)
	target.SaveAndNotify(pushEvent(to))
	w.Notify(takeEvent(from), c.Args[1])
	if last {
		w.Notify("del", c.Args[1])
	}
}

func llenCommand(c *Ctx, w *dataCall) {
	if l, ok := openList(c, w); ok {
		c.Out.Int(l.Len())
	}
}

// lindexCommand implements LINDEX. As in Redis, it parses the index only if the list exists.
func lindexCommand(c *Ctx, w *dataCall) {
	l, ok := openList(c, w)
	if !ok {
		return
	}
	if l.Len() == 0 {
		c.Out.Null()
		return
	}
	index, ok := c.parseInt(2)
	if !ok {
		return
	}
	c.Out.bulkOrNull(l.ElementAt(index))
}

func lsetCommand(c *Ctx, w *dataCall) {
	l, ok := openList(c, w)
	if !ok {
		return
	}
	if l.Len() == 0 {
		c.fail(errNoSuchKey)
		return
	}
	index, ok := c.parseInt(2)
	if !ok {
		return
	}
	if !l.Set(index, c.Args[3]) {
		c.fail(errIndexRange)
		return
	}
	l.SaveAndNotify("lset")
	c.Out.OK()
}

// listRange reads the range of LRANGE and LTRIM and opens the list, or replies with an error.
func listRange(c *Ctx, w *dataCall) (l datatype.List, from, n int64, ok bool) {
	start, ok := c.parseInt(2)
	if !ok {
		return l, 0, 0, false
	}
	stop, ok := c.parseInt(3)
	if !ok {
		return l, 0, 0, false
	}
	if l, ok = openList(c, w); ok {
		from, n = l.ResolveRange(start, stop)
	}
	return l, from, n, ok
}

func lrangeCommand(c *Ctx, w *dataCall) {
	l, from, n, ok := listRange(c, w)
	if !ok {
		return
	}
	c.Out.Array(int(n))
	l.Each(from, n, false, func(_ int64, value []byte) bool {
		c.Out.Bulk(value)
		return !c.Out.Overflowed()
	})
}

func ltrimCommand(c *Ctx, w *dataCall) {
	if l, from, n, ok := listRange(c, w); ok {
		if l.Len() > 0 {
			l.Trim(from, n)
			l.SaveAndNotify("ltrim")
		}
		c.Out.OK()
	}
}

func linsertCommand(c *Ctx, w *dataCall) {
	behind, ok := c.parseEitherWord(2, "AFTER", "BEFORE")
	if !ok {
		return
	}
	l, ok := openList(c, w)
	if !ok {
		return
	}
	if l.Len() == 0 {
		c.Out.Int(0)
		return
	}
	if !l.Insert(c.Args[3], c.Args[4], behind) {
		c.Out.Int(-1)
		return
	}
	c.Out.Int(l.Len())
	l.SaveAndNotify("linsert")
}

func lremCommand(c *Ctx, w *dataCall) {
	count, ok := c.parseInt(2)
	if !ok {
		return
	}
	reverse := count < 0
	if reverse {
		count = -max(count, -math.MaxInt64)
	}
	l, ok := openList(c, w)
	if !ok {
		return
	}
	n := l.Remove(c.Args[3], reverse, count)
	if n > 0 {
		l.SaveAndNotify("lrem")
	}
	c.Out.Int(n)
}

// intOverhead is the minimum size of a RESP integer, in bytes.
const intOverhead = len(":0\r\n")

// posOptions are LPOS' options.
type posOptions struct {
	reverse bool  // RANK is negative.
	skip    int64 // Number of matches to skip.
	counted bool
	count   int64 // Number of matches to return, or 0 for all.
	maxLen  int64 // Number of elements to compare, or 0 for all.
}

// parsePos reads the options, or replies with an error.
func parsePos(c *Ctx) (o posOptions, ok bool) {
	for at := 3; at < len(c.Args); at += 2 {
		arg := c.Args[at]
		switch {
		case at+1 == len(c.Args):
			c.fail(ErrSyntax)
			return o, false
		case is(arg, "RANK"):
			rank, ok := c.parseIntInRange(at+1, -math.MaxInt64, math.MaxInt64, errCountRange)
			switch {
			case !ok:
				return o, false
			case rank == 0:
				c.fail("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list")
				return o, false
			}
			o.reverse, o.skip = rank < 0, max(rank, -rank)-1
		case is(arg, "COUNT"):
			if o.count, ok = c.parseIntAtLeast(at+1, 0, "ERR COUNT can't be negative"); !ok {
				return o, false
			}
			o.counted = true
		case is(arg, "MAXLEN"):
			if o.maxLen, ok = c.parseIntAtLeast(at+1, 0, "ERR MAXLEN can't be negative"); !ok {
				return o, false
			}
		default:
			c.fail(ErrSyntax)
			return o, false
		}
	}
	return o, true
}

func lposCommand(c *Ctx, w *dataCall) {
	o, ok := parsePos(c)
	if !ok {
		return
	}
	l, ok := openList(c, w)
	if !ok {
		return
	}
	from, n := int64(0), l.Len()
	if o.maxLen > 0 && o.maxLen < n {
		if o.reverse {
			from = n - o.maxLen
		}
		n = o.maxLen
	}
	if !o.counted {
		o.count = 1
	}
	var found []int64
	l.Each(from, n, o.reverse, func(i int64, value []byte) bool {
		if string(value) != string(c.Args[2]) {
			return true
		}
		if o.skip--; o.skip >= 0 {
			return true
		}
		if len(found) == cap(found) {
			c.Tx.ChargeBuffer(2 * 8 * len(found))
		}
		found = append(found, i)
		return int64(len(found)) != o.count && c.Out.ensureRoom(intOverhead*len(found))
	})
	switch {
	case o.counted:
		c.Out.Array(len(found))
		for _, i := range found {
			c.Out.Int(i)
		}
	case len(found) == 0:
		c.Out.Null()
	default:
		c.Out.Int(found[0])
	}
}
