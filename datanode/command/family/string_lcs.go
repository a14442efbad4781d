package family

import (
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

const errLCSMemory = Error("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")

// lcsOptions holds the options of LCS.
type lcsOptions struct {
	length, index, withLength bool
	least                     int64 // MINMATCHLEN: the minimum length of a reported match.
}

func (o *lcsOptions) parse(c *Ctx) bool {
	for i := 3; i < len(c.Args); i++ {
		switch arg := c.Args[i]; {
		case is(arg, "IDX"):
			o.index = true
		case is(arg, "LEN"):
			o.length = true
		case is(arg, "WITHMATCHLEN"):
			o.withLength = true
		case is(arg, "MINMATCHLEN") && i+1 < len(c.Args):
			i++
			var ok bool
			if o.least, ok = c.parseInt(i); !ok {
				return false
			}
		default:
			c.fail(ErrSyntax)
			return false
		}
	}
	if o.length && o.index {
		c.fail("ERR If you want both the length and indexes, please just use IDX.")
		return false
	}
	return true
}

func lcsCommand(c *Ctx, w *dataCall) {
	rowA, _, errA := w.StringRow(c.Args[1])
	rowB, _, errB := w.StringRow(c.Args[2])
	if errA != nil || errB != nil {
		c.fail("ERR The specified keys must contain string values")
		return
	}
	var o lcsOptions
	if !o.parse(c) {
		return
	}
	if !datatype.LCSFits(datatype.StringLen(&rowA), datatype.StringLen(&rowB), o.length) {
		c.fail(errLCSMemory)
		return
	}
	space := w.spaceWithoutHitStats()
	a, _, _ := space.String(c.Args[1])
	b, _, _ := space.String(c.Args[2])
	store.WorkBudget(c.Tx).Spend(work.Compute(4 * len(a) * len(b)))
	if o.length {
		c.Out.Int(int64(datatype.LCSLen(a, b)))
		return
	}
	l := w.LCS(a, b)
	text, matches := l.Backtrack()
	if !o.index {
		c.Out.Bulk(text)
		return
	}
	matches = slices.DeleteFunc(matches, func(m datatype.Match) bool { return int64(m.Length) < o.least })
	c.Out.Map(2)
	c.Out.BulkString("matches")
	c.Out.Array(len(matches))
	for _, m := range matches {
		if o.withLength {
			c.Out.Array(3)
		} else {
			c.Out.Array(2)
		}
		for _, from := range [...]int{m.A, m.B} {
			c.Out.Array(2)
			c.Out.Int(int64(from))
			c.Out.Int(int64(from + m.Length - 1))
		}
		if o.withLength {
			c.Out.Int(int64(m.Length))
		}
		if c.Out.Overflowed() {
			return
		}
	}
	c.Out.BulkString("len")
	c.Out.Int(int64(l.Len()))
}
