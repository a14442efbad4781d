package family

import (
	"bytes"
	"math"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func scanSpecs() []Spec {
	return []Spec{
		{Name: "keys", Arity: 2, Flags: flagsRead, Since: "1.0.0", Summary: "Lists the keys that match a pattern.", Run: onData(keysCommand)},
		{Name: "randomkey", Arity: 1, Flags: flagsRead, Since: "1.0.0", Summary: "Picks a key at random.", Run: onData(randomkeyCommand)},
		{Name: "scan", Arity: -2, Flags: flagsRead, Since: "2.8.0", Summary: "Lists keys incrementally, with a cursor.", Run: onData(scanCommand)},
	}
}

func keysCommand(c *Ctx, w *dataCall) {
	m := datatype.NewPattern(c.Args[1])
	for key := range w.Tx.Keys(w.DB, store.KeyBounds{Prefix: m.Prefix}) {
		if m.Match(key) && !c.collect(w, key) || m.Tired {
			break
		}
	}
	if m.Tired {
		c.Fail(ErrPattern)
		return
	}
	c.Out.Array(w.found.len())
	c.Out.bulks(&w.found)
}

func randomkeyCommand(c *Ctx, w *dataCall) {
	c.Out.bulkOrNull(w.RandomKey(c.Env.random))
}

// scanDefault is the default COUNT of the SCAN commands.
const scanDefault = 10

// scanOptions holds the arguments after the cursor.
type scanOptions struct {
	datatype.Pattern
	count   int64
	ofType  string
	hasType bool
	names   bool // NOVALUES or NOSCORES: return only the names of fields or members.
}

// parseScanOptions reads Args[at] and what follows, or replies with an error.
func parseScanOptions(c *Ctx, at int, kind scanKind) (o scanOptions, ok bool) {
	o = scanOptions{count: scanDefault, Pattern: datatype.NewPattern([]byte("*"))}
	for ; at < len(c.Args); at++ {
		arg := c.Args[at]
		switch values, scores := is(arg, "NOVALUES"), is(arg, "NOSCORES"); {
		case values && kind != scanHash:
			c.fail("ERR NOVALUES option can only be used in HSCAN")
			return o, false
		case scores && kind != scanZSet:
			c.fail("ERR NOSCORES option can only be used in ZSCAN")
			return o, false
		case values || scores:
			o.names = true
			continue
		}
		at++
		switch {
		case at == len(c.Args):
			c.fail(ErrSyntax)
			return o, false
		case is(arg, "COUNT"):
			if o.count, ok = c.integerIn(at, 1, math.MaxInt64, ErrSyntax); !ok {
				return o, false
			}
		case is(arg, "MATCH"):
			o.Pattern = datatype.NewPattern(c.Args[at])
		case kind == scanKeys && is(arg, "TYPE"):
			o.ofType, o.hasType = string(c.Args[at]), true
		default:
			c.fail(ErrSyntax)
			return o, false
		}
	}
	return o, true
}

// parseCursor parses a cursor as C's strtoul does, except that it refuses negative numbers.
func parseCursor(b []byte) (number int64, ok bool) {
	digits := b
	if len(b) > 0 && (b[0] == '+' || b[0] == '-') {
		if digits = b[1:]; len(digits) == 0 {
			return 0, false
		}
	}
	digits = bytes.TrimLeft(digits, "0")
	if len(digits) == 0 {
		return 0, true
	}
	number, ok = datatype.ParseInt(digits)
	return number, ok && number > 0 && b[0] != '-'
}

// cursor reads the number of the cursor in Args[at], or replies with an error.
func (c *Ctx) cursor(at int) (number int64, ok bool) {
	number, ok = parseCursor(c.Args[at])
	if !ok {
		c.fail(errCursor)
	}
	return number, ok
}

// resume returns the name after which a cursor's scan continues, or nil for cursor 0. For an unknown cursor it replies
// with an error.
func (c *Ctx) resume(number int64, kind scanKind, key []byte) (last []byte, ok bool) {
	if number == 0 {
		return nil, true
	}
	p, ok := c.Client.Cursors().find(uint64(number), kind, c.Database, store.HashKey(c.Database, key))
	if !ok {
		c.fail(errCursor)
	}
	return p.last, ok
}

// nextCursor returns a new cursor that continues after the name last. If last is nil, the scan is complete, and the
// cursor is 0.
func (c *Ctx) nextCursor(kind scanKind, key, last []byte) int64 {
	if last == nil {
		return 0
	}
	return int64(c.Client.Cursors().add(position{kind: kind, db: c.Database, key: store.HashKey(c.Database, key), last: last}))
}

// replyScan replies with the cursor and the strings in w.found.
func replyScan(c *Ctx, w *dataCall, cursor int64) {
	c.Out.Array(2)
	c.Out.BulkInt(cursor)
	c.Out.Array(w.found.len())
	c.Out.bulks(&w.found)
}

// reply replies with the scan's results and a cursor that continues after last, or with an error if the pattern took
// too long to match.
func (o *scanOptions) reply(c *Ctx, w *dataCall, kind scanKind, key, last []byte) {
	if o.Tired {
		c.Fail(ErrPattern)
		return
	}
	replyScan(c, w, c.nextCursor(kind, key, last))
}

// nameAfter returns the smallest name that sorts after last, or nil if last is nil.
func nameAfter(last []byte) []byte {
	if last == nil {
		return nil
	}
	return append(last[:len(last):len(last)], 0)
}

// scanCommand implements SCAN. It examines COUNT keys in byte order, starting after the last key of the previous call.
// So a key that exists during the whole scan is returned exactly once, whatever else is added or deleted.
func scanCommand(c *Ctx, w *dataCall) {
	number, ok := c.cursor(1)
	if !ok {
		return
	}
	o, ok := parseScanOptions(c, 2, scanKeys)
	if !ok {
		return
	}
	last, ok := c.resume(number, scanKeys, nil)
	if !ok {
		return
	}
	last = o.scan(c, w, func(visit func(name, value []byte, row store.Row) bool) {
		for key, row := range w.Tx.Keys(w.DB, store.KeyBounds{From: nameAfter(last), Prefix: o.Prefix, Loose: true}) {
			if !visit(key, nil, row) {
				return
			}
		}
	}, false)
	o.reply(c, w, scanKeys, nil, last)
}

// scan examines COUNT elements and collects those that match. If the last element's name is too long to store in a
// cursor, it continues to a shorter one. It returns the last name examined, or nil at the end of the collection.
func (o *scanOptions) scan(c *Ctx, w *dataCall, walk func(visit func(name, value []byte, row store.Row) bool), pairs bool) (last []byte) {
	var seen int64
	walk(func(name, value []byte, row store.Row) bool {
		match := o.Match(name)
		if o.Tired {
			return false
		}
		if match && o.hasType { // Redis looks the key up to check its type, which counts as a hit.
			c.Looks.Hits++
			match = strings.EqualFold(row.Type.Name(), o.ofType)
		}
		if match {
			if !c.collect(w, name) || pairs && !c.collect(w, value) {
				return false
			}
		}
		if seen++; seen < o.count || len(name) > cursorNameMax {
			return true
		}
		last = append([]byte{}, name...)
		return false
	})
	return last
}

// hscanCommand implements HSCAN. A hash that is stored in a single row is returned in one call. A larger hash is
// scanned in a stable order.
func hscanCommand(c *Ctx, w *dataCall) {
	number, ok := c.cursor(2)
	if !ok {
		return
	}
	h, ok := openHash(c, w)
	if !ok {
		return
	}
	scanCollection(c, w, scanTarget{scanHash, number, h.Empty(), h.Spread(), true}, func(last []byte, fn func(name, value []byte) bool) {
		if h.Spread() {
			h.EachBehind(last, fn)
		} else {
			h.Each(fn)
		}
	})
}

func zscanCommand(c *Ctx, w *dataCall) {
	number, ok := c.cursor(2)
	if !ok {
		return
	}
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	var text [32]byte
	scanCollection(c, w, scanTarget{scanZSet, number, z.Len() == 0, z.Spread(), true}, func(last []byte, fn func(name, value []byte) bool) {
		each := func(member []byte, score float64) bool { return fn(member, AppendDouble(text[:0], score)) }
		if z.Spread() {
			z.EachBehind(last, each)
		} else {
			z.Walk(z.All(), false, 0, -1, each)
		}
	})
}

func sscanCommand(c *Ctx, w *dataCall) {
	number, ok := c.cursor(2)
	if !ok {
		return
	}
	s, ok := openSet(c, w)
	if !ok {
		return
	}
	scanCollection(c, w, scanTarget{scanSet, number, s.Len() == 0, s.Spread(), false}, func(last []byte, fn func(name, value []byte) bool) {
		each := func(member []byte) bool { return fn(member, nil) }
		if s.Spread() {
			s.EachBehind(last, each)
		} else {
			s.Each(each)
		}
	})
}

// scanTarget describes the collection that HSCAN, SSCAN or ZSCAN scans.
type scanTarget struct {
	kind          scanKind
	cursor        int64
	empty, spread bool
	pairs         bool // Each element has a name and a value.
}

func scanCollection(c *Ctx, w *dataCall, s scanTarget, each func(last []byte, fn func(name, value []byte) bool)) {
	if s.empty { // As in Redis, the options and the cursor aren't checked for a missing key.
		replyScan(c, w, 0)
		return
	}
	last, ok := c.resume(s.cursor, s.kind, c.Args[1])
	if !ok {
		return
	}
	o, ok := parseScanOptions(c, 3, s.kind)
	if !ok {
		return
	}
	if !s.spread {
		o.count = math.MaxInt64
	}
	last = o.scan(c, w, func(visit func(name, value []byte, row store.Row) bool) {
		each(last, func(name, value []byte) bool { return visit(name, value, store.Row{}) })
	}, s.pairs && !o.names)
	o.reply(c, w, s.kind, c.Args[1], last)
}
