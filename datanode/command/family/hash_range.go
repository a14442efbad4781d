package family

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/datatype"
)

// fieldRange is the selection of Kvrocks' HRANGEBYLEX.
type fieldRange struct {
	datatype.LexRange
	offset, count int64 // A negative count means all.
	reverse       bool
}

// parse parses "min max [REV] [LIMIT offset count]", with max first if REV is given.
func (r *fieldRange) parse(args [][]byte) (err error) {
	for rest := args[2:]; len(rest) > 0; rest = rest[1:] {
		switch {
		case is(rest[0], "REV"):
			r.reverse = true
		case is(rest[0], "LIMIT") && len(rest) >= 3:
			offset, offsetOK := datatype.ParseInt(rest[1])
			count, countOK := datatype.ParseInt(rest[2])
			if !offsetOK || !countOK {
				return ErrNotInteger
			}
			r.offset, r.count, rest = max(offset, 0), count, rest[2:]
		default:
			return ErrSyntax
		}
	}
	low, high := args[0], args[1]
	if r.reverse {
		low, high = high, low
	}
	if string(low) == "+" || string(high) == "-" {
		return errMinAboveMax
	}
	if _, err = datatype.ParseLexRange(low, low); err != nil {
		return Error("ERR the min is illegal")
	}
	if r.LexRange, err = datatype.ParseLexRange(low, high); err != nil {
		return Error("ERR the max is illegal")
	}
	return nil
}

// fieldOverhead is the memory that a selected field takes beside its name and value, with the spare capacity of the list.
const fieldOverhead = 128

// selectFrom returns the selected fields with their values. The rows of a hash are not in the order of their names, so it
// reads them all, but retains only offset+count of them.
func (r *fieldRange) selectFrom(c *Ctx, h *datatype.Hash) [][2][]byte {
	if r.count == 0 || r.Empty() {
		return nil
	}
	top := topN[[2][]byte]{compare: func(a, b [2][]byte) int {
		if r.reverse {
			a, b = b, a
		}
		return bytes.Compare(a[0], b[0])
	}}
	if r.count > 0 {
		top.n = max(r.offset+r.count, 0) // After an overflow there is no limit.
	}
	spare := 0 // Bytes that were charged for fields that have been displaced since.
	h.Each(func(field, value []byte) bool {
		if !r.Contains(field) || !top.accepts([2][]byte{field}) {
			return true
		}
		if top.full() {
			spare += len(top.list[0][0]) + len(top.list[0][1]) + fieldOverhead
		}
		if spare -= len(field) + len(value) + fieldOverhead; spare < 0 {
			c.Tx.ChargeWorking(-spare)
			spare = 0
		}
		top.add([2][]byte{bytes.Clone(field), bytes.Clone(value)})
		return true
	})
	top.sort()
	return top.list[min(r.offset, int64(len(top.list))):]
}

func hrangebylexCommand(c *Ctx, w *dataCall) {
	r := fieldRange{count: -1}
	if err := r.parse(c.Args[2:]); err != nil {
		c.Fail(err)
	} else if h, ok := openHash(c, w); ok {
		pairs := r.selectFrom(c, &h)
		c.Out.Array(2 * len(pairs))
		for _, pair := range pairs {
			c.Out.Bulk(pair[0])
			c.Out.Bulk(pair[1])
		}
	}
}
