package family

import (
	"bytes"
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// errMinAboveMax is Kvrocks' error for a range that starts at the positive infinity, or ends at the negative one.
const errMinAboveMax = Error("ERR min > max")

func sortedIntSpecs() []Spec {
	return []Spec{
		{Name: "siadd", Arity: -3, Flags: flagsGrowFast, Keys: At("1 RW insert"), Since: "none", Summary: "Adds to a set of sorted integers, and counts the new ones.", Run: onData(siaddCommand)},
		{Name: "sicard", Arity: 2, Flags: flagsReadFast, Keys: At("1 RO"), Since: "none", Summary: "Counts the integers.", Run: onData(sicardCommand)},
		{Name: "siexists", Arity: -3, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "none", Summary: "Checks for each integer whether it is a member.", Run: onData(siexistsCommand)},
		{Name: "sirange", Arity: -4, Flags: flagsRead, Keys: At("1 RO access"), Since: "none", Summary: "Lists a page of integers in ascending order.", Run: onIntRange((*intRange).parsePage, false)},
		{Name: "sirangebyvalue", Arity: -4, Flags: flagsRead, Keys: At("1 RO access"), Since: "none", Summary: "Lists the integers between two bounds in ascending order.", Run: onIntRange((*intRange).parseBounds, false)},
		{Name: "sirem", Arity: -3, Flags: flagsWriteFast, Keys: At("1 RW delete"), Since: "none", Summary: "Removes integers, and deletes the key if none remain.", Run: onData(siremCommand)},
		{Name: "sirevrange", Arity: -4, Flags: flagsRead, Keys: At("1 RO access"), Since: "none", Summary: "Lists a page of integers in descending order.", Run: onIntRange((*intRange).parsePage, true)},
		{Name: "sirevrangebyvalue", Arity: -4, Flags: flagsRead, Keys: At("1 RO access"), Since: "none", Summary: "Lists the integers between two bounds in descending order.", Run: onIntRange((*intRange).parseBounds, true)},
	}
}

// parseSortedInt parses an unsigned decimal number. As in Kvrocks, it may have leading zeros.
func parseSortedInt(b []byte) (uint64, bool) {
	const digitsMax = 32 // A longer argument would be copied to the heap.
	if len(b) > digitsMax {
		return 0, false
	}
	n, err := strconv.ParseUint(string(b), 10, 64)
	return n, err == nil
}

// openSortedInts checks that all members are integers, and opens the value at the command's key. Otherwise it replies with an error.
func openSortedInts(c *Ctx, w *dataCall, members [][]byte) (datatype.SortedInts, bool) {
	for _, arg := range members {
		if _, ok := parseSortedInt(arg); !ok {
			c.fail(ErrNotInteger)
			return datatype.SortedInts{}, false
		}
	}
	ints, err := w.SortedInts(c.Args[1])
	if err != nil {
		c.Fail(err)
	}
	return ints, err == nil
}

func siaddCommand(c *Ctx, w *dataCall) {
	if err := c.CheckTypeSupported(keytype.SortedInt); err != nil {
		c.Fail(err)
	} else if ints, ok := openSortedInts(c, w, c.Args[2:]); ok {
		changeSortedInts(c, &ints, ints.Add)
	}
}

func siremCommand(c *Ctx, w *dataCall) {
	if ints, ok := openSortedInts(c, w, c.Args[2:]); ok {
		changeSortedInts(c, &ints, ints.Delete)
	}
}

// changeSortedInts calls change for each argument after the key, and replies with the number of calls that had an effect.
func changeSortedInts(c *Ctx, ints *datatype.SortedInts, change func(uint64) bool) {
	var changed int64
	for _, arg := range c.Args[2:] {
		n, _ := parseSortedInt(arg)
		changed += bit(change(n))
	}
	if changed > 0 {
		ints.SaveAndNotify(c.Spec.Name)
	}
	c.Out.Int(changed)
}

func sicardCommand(c *Ctx, w *dataCall) {
	if ints, ok := openSortedInts(c, w, nil); ok {
		c.Out.Int(ints.Len())
	}
}

func siexistsCommand(c *Ctx, w *dataCall) {
	if ints, ok := openSortedInts(c, w, c.Args[2:]); ok {
		c.Out.Array(len(c.Args) - 2)
		for _, arg := range c.Args[2:] {
			n, _ := parseSortedInt(arg)
			c.Out.Int(bit(ints.Has(n)))
		}
	}
}

// intRange is the selection of SIRANGE and its variants.
type intRange struct {
	low, high         uint64
	openLow, openHigh bool   // The bound itself is excluded.
	offset, limit     uint64 // A limit of 0 means all.
	reverse           bool
}

// parsePage parses "offset limit [CURSOR integer]". The cursor 0 stands for the start in either direction. So the first page
// never has the integer 0, as in Kvrocks.
func (r *intRange) parsePage(args [][]byte) Error {
	offset, offsetOK := parseSortedInt(args[0])
	limit, limitOK := parseSortedInt(args[1])
	cursor, ok := uint64(0), offsetOK && limitOK
	if ok && len(args) > 2 {
		if len(args) != 4 || !is(args[2], "CURSOR") {
			return ErrSyntax
		}
		cursor, ok = parseSortedInt(args[3])
	}
	switch r.offset, r.limit = offset, limit; {
	case !ok:
		return ErrNotInteger
	case r.reverse && cursor != 0:
		r.high, r.openHigh = cursor, true
	default:
		r.low, r.openLow = cursor, true
	}
	return ""
}

// parseBounds parses "min max [LIMIT offset count]", with max first for a reverse range.
func (r *intRange) parseBounds(args [][]byte) Error {
	low, high := args[0], args[1]
	if r.reverse {
		low, high = high, low
	}
	parse := func(b []byte, n *uint64, open *bool) (ok bool) {
		b, *open = bytes.CutPrefix(b, []byte("("))
		*n, ok = parseSortedInt(b)
		return ok
	}
	switch {
	case string(low) == "+inf" || string(high) == "-inf":
		return errMinAboveMax
	case string(low) != "-inf" && !parse(low, &r.low, &r.openLow):
		return "ERR the min isn't integer"
	case string(high) != "+inf" && !parse(high, &r.high, &r.openHigh):
		return "ERR the max isn't integer"
	case len(args) == 2:
		return ""
	case len(args) != 5 || !is(args[2], "LIMIT"):
		return ErrSyntax
	}
	offset, offsetOK := datatype.ParseInt(args[3])
	count, countOK := datatype.ParseInt(args[4])
	if !offsetOK || !countOK {
		return ErrNotInteger
	}
	r.offset, r.limit = uint64(max(offset, 0)), uint64(max(count, 0))
	return ""
}

// onIntRange returns a command that lists integers. parse gets the arguments after the key.
func onIntRange(parse func(*intRange, [][]byte) Error, reverse bool) func(*Ctx) {
	return onData(func(c *Ctx, w *dataCall) {
		r := intRange{high: math.MaxUint64, reverse: reverse}
		if refusal := parse(&r, c.Args[2:]); refusal != "" {
			c.fail(refusal)
		} else if ints, ok := openSortedInts(c, w, nil); ok {
			r.reply(c.Out, &ints)
		}
	})
}

func (r *intRange) reply(out *Reply, ints *datatype.SortedInts) {
	var text [20]byte
	at, seen, listed := out.Len(), uint64(0), 0
	for n := range ints.Range(r.low, r.high, r.reverse) {
		if r.openLow && n == r.low || r.openHigh && n == r.high {
			continue
		}
		if seen++; seen <= r.offset {
			continue
		}
		out.Bulk(strconv.AppendUint(text[:0], n, 10))
		if listed++; uint64(listed) == r.limit || out.Overflowed() {
			break
		}
	}
	out.insertArray(at, listed)
}
