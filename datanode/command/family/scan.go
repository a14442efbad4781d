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
		{Name: "keys", Arity: 2, Traits: TraitAddressesNode | TraitInspects, Flags: flagsRead, Since: "1.0.0", Summary: "Lists the keys that match a pattern.", Run: onData(keysCommand)},
		{Name: "randomkey", Arity: 1, Traits: TraitAddressesNode | TraitInspects | TraitVolatile, Flags: flagsRead, Since: "1.0.0", Summary: "Picks a key at random.", Run: onData(randomkeyCommand)},
		{Name: "scan", Arity: -2, Traits: TraitAddressesNode | TraitInspects, Flags: flagsRead, Since: "2.8.0", Summary: "Lists keys incrementally, with a cursor.", Run: onData(scanCommand)},
	}
}

func keysCommand(c *Ctx, w *dataCall) {
	m := datatype.NewPattern(c.Args[1])
	m.Work = store.WorkBudget(c.Tx)
	for key := range w.Tx.Keys(w.DB, store.KeyBounds{Prefix: m.Prefix}) {
		if m.Match(key) && !c.collectForReply(w, key) || m.Tired {
			break
		}
	}
	if m.Tired {
		c.Fail(ErrPattern)
		return
	}
	c.Out.Array(w.found.len())
	c.Out.bulkStrings(&w.found)
}

func randomkeyCommand(c *Ctx, w *dataCall) {
	c.Out.bulkOrNull(w.RandomKey(c.random))
}

// scanDefault is the default COUNT of the SCAN commands.
const scanDefault = 10

// scanExpiredMax is the number of expired keys after which a SCAN returns, unless its COUNT is larger.
const scanExpiredMax = 1000

// scanKind identifies a scan command.
type scanKind uint8

const (
	scanKeys scanKind = iota
	scanHash
	scanZSet
	scanSet
)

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
			if o.count, ok = c.parseIntInRange(at, 1, math.MaxInt64, ErrSyntax); !ok {
				return o, false
			}
		case is(arg, "MATCH"):
			o.Pattern = datatype.NewPattern(c.Args[at])
			o.Work = store.WorkBudget(c.Tx)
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

// parseCursor reads the number of the cursor in Args[at], or replies with an error.
func (c *Ctx) parseCursor(at int) (number int64, ok bool) {
	number, ok = parseCursor(c.Args[at])
	if !ok {
		c.fail(errCursor)
	}
	return number, ok
}

// replyScan replies with the cursor and the strings in w.found.
func replyScan(c *Ctx, w *dataCall, cursor int64) {
	c.Out.Array(2)
	c.Out.BulkInt(cursor)
	c.Out.Array(w.found.len())
	c.Out.bulkStrings(&w.found)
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
	cursors := c.Client.Cursors()
	if _, ok := parseCursor(c.Args[1]); !ok && cursors != nil {
		c.fail(errCursor)
		return
	}
	o, ok := parseScanOptions(c, 2, scanKeys)
	if !ok {
		return
	}
	at := ScanPosition{After: ParseInlineCursor(c.Args[1])}
	if cursors != nil {
		at, ok = cursors.peek(c.Args[1], c.Database)
		if !ok {
			c.fail(errCursor)
			return
		}
	}
	at.After = o.scanKeys(c, w, at.After)
	if cursors != nil { // Only now, because a scan that is interrupted needs its cursor again.
		cursors.markUsed(c.Args[1])
	}
	switch {
	case o.Tired:
		c.Fail(ErrPattern)
	case at.After == nil:
		replyScan(c, w, 0)
	case cursors != nil:
		replyScan(c, w, int64(cursors.Add(c.Database, at)))
	default:
		c.Out.Array(2)
		c.Out.Bulk(InlineCursor(at.After))
		c.Out.Array(w.found.len())
		c.Out.bulkStrings(&w.found)
	}
}

// scanKeys examines COUNT keys that follow the key after, and collects those that match. If the last one is too long to
// store in a cursor, it continues to a shorter one. It returns the last key examined, or nil at the end of the database.
func (o *scanOptions) scanKeys(c *Ctx, w *dataCall, after []byte) (last []byte) {
	var seen, expired int64
	for key, row := range w.Tx.Keys(w.DB, store.KeyBounds{From: nameAfter(after), Prefix: o.Prefix, Loose: true, Expired: true}) {
		if w.Tx.Expired(&row) {
			if expired++; expired >= max(o.count, scanExpiredMax) && len(key) <= cursorNameMax {
				return append([]byte{}, key...)
			}
			continue
		}
		match := o.Match(key)
		if match && o.hasType { // Redis looks the key up to check its type, which counts as a hit.
			if looks := c.countedLookups(); looks != nil {
				looks.Hits++
			}
			match = strings.EqualFold(row.Type.Name(), o.ofType)
		}
		if o.Tired || match && !c.collectForReply(w, key) {
			return nil
		}
		if seen++; seen >= o.count && len(key) <= cursorNameMax {
			return append([]byte{}, key...)
		}
	}
	return nil
}

func hscanCommand(c *Ctx, w *dataCall) {
	number, ok := c.parseCursor(2)
	if !ok {
		return
	}
	if h, ok := openHash(c, w); ok {
		scanCollection(c, w, scanTarget{scanHash, number, h.Empty()}, h.Scan)
	}
}

func zscanCommand(c *Ctx, w *dataCall) {
	number, ok := c.parseCursor(2)
	if !ok {
		return
	}
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	var text [32]byte
	scanCollection(c, w, scanTarget{scanZSet, number, z.Len() == 0}, func(cursor uint32, count int64, fn func(name, value []byte) bool) uint32 {
		return z.Scan(cursor, count, func(member []byte, score float64) bool { return fn(member, AppendDouble(text[:0], score)) })
	})
}

func sscanCommand(c *Ctx, w *dataCall) {
	number, ok := c.parseCursor(2)
	if !ok {
		return
	}
	s, ok := openSet(c, w)
	if !ok {
		return
	}
	scanCollection(c, w, scanTarget{scanSet, number, s.Len() == 0}, func(cursor uint32, count int64, fn func(name, value []byte) bool) uint32 {
		return s.Scan(cursor, count, func(member []byte) bool { return fn(member, nil) })
	})
}

// scanTarget describes the collection that HSCAN, SSCAN or ZSCAN scans.
type scanTarget struct {
	kind   scanKind
	cursor int64
	empty  bool
}

// scanCollection executes one step of a scan. The function scan has the contract of datatype.Hash.Scan.
func scanCollection(c *Ctx, w *dataCall, s scanTarget, scan func(cursor uint32, count int64, fn func(name, value []byte) bool) uint32) {
	if s.empty { // As in Redis, the options and the cursor aren't checked for a missing key.
		replyScan(c, w, 0)
		return
	}
	if s.cursor > math.MaxUint32 { // It comes from the table of SCAN, which earlier versions use for collections too.
		c.fail(errCursor)
		return
	}
	o, ok := parseScanOptions(c, 3, s.kind)
	if !ok {
		return
	}
	pairs := s.kind != scanSet && !o.names
	next := scan(uint32(s.cursor), o.count, func(name, value []byte) bool {
		if !o.Match(name) {
			return !o.Tired
		}
		return c.collectForReply(w, name) && (!pairs || c.collectForReply(w, value))
	})
	if o.Tired {
		c.Fail(ErrPattern)
		return
	}
	replyScan(c, w, int64(next))
}
