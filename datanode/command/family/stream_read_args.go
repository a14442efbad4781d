package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
)

const (
	errUnbalanced = Error("ERR Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified.")
	errUnevenRead = Error("ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified.")
	errReadGroup  = Error("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.")
	errReadNoAck  = Error("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.")
	errReadNew    = Error("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
	errReadLast   = Error("ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.")
	errReadTop    = Error("ERR The + ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The + ID would just return an empty result set.")
	errNoGroupArg = Error("ERR Missing GROUP option for XREADGROUP")
)

// streamKeys finds the keys of XREAD and XREADGROUP, which are the first half of the arguments after STREAMS.
func streamKeys(args [][]byte, dst []int) []int {
	at, _ := findStreams(args)
	if n := len(args) - at; at > 0 && n%2 == 0 {
		for i := range n / 2 {
			dst = append(dst, at+i)
		}
	}
	return dst
}

// streamsWait reports whether XREAD or XREADGROUP has the BLOCK option.
func streamsWait(args [][]byte) bool {
	_, blocks := findStreams(args)
	return blocks
}

// findStreams returns the position of the first key, or 0 if there is no STREAMS keyword, and whether BLOCK precedes
// the keys.
func findStreams(args [][]byte) (at int, blocks bool) {
	for i := 1; i < len(args); i++ {
		switch {
		case is(args[i], "BLOCK"):
			blocks = true
			i++
		case is(args[i], "COUNT"), is(args[i], "CLAIM"):
			i++
		case is(args[i], "GROUP"):
			i += 2
		case is(args[i], "NOACK"):
		case is(args[i], "STREAMS"):
			return i + 1, blocks
		default:
			return 0, blocks
		}
	}
	return 0, blocks
}

// parse reads the options, and returns where the keys start, or replies with an error.
func (r *streamRead) parse(c *Ctx) (at int, ok bool) {
	for i := 1; i < len(c.Args); i++ {
		arg, more := c.Args[i], len(c.Args)-i-1
		switch {
		case more > 0 && is(arg, "BLOCK"):
			i++
			if r.blockMS, ok = c.parseBlockTimeout(i); !ok {
				return 0, false
			}
			r.blocks = true
		case more > 0 && is(arg, "COUNT"):
			i++
			if r.count, ok = c.parseInt(i); !ok {
				return 0, false
			}
		case more > 0 && is(arg, "CLAIM"):
			i++
			if !r.parseClaim(c, i) {
				return 0, false
			}
		case more > 0 && is(arg, "STREAMS"):
			if more%2 != 0 && r.grouped {
				c.fail(errUnevenRead)
				return 0, false
			}
			if more%2 != 0 {
				c.fail(errUnbalanced)
				return 0, false
			}
			if r.grouped && r.group == nil {
				c.fail(errNoGroupArg)
				return 0, false
			}
			r.keys = c.Args[i+1 : i+1+more/2]
			return i + 1 + more/2, true
		case more > 1 && is(arg, "GROUP"):
			if !r.grouped {
				c.fail(errReadGroup)
				return 0, false
			}
			r.group, r.consumer = c.Args[i+1], c.Args[i+2]
			i += 2
		case is(arg, "NOACK"):
			if !r.grouped {
				c.fail(errReadNoAck)
				return 0, false
			}
			r.noAck = true
		default:
			c.fail(ErrSyntax)
			return 0, false
		}
	}
	c.fail(ErrSyntax)
	return 0, false
}

// parseBlockTimeout reads how long to wait, in milliseconds, or replies with an error.
func (c *Ctx) parseBlockTimeout(at int) (int64, bool) {
	n, ok := datatype.ParseInt(c.Args[at])
	switch {
	case !ok:
		c.fail("ERR timeout is not an integer or out of range")
	case n < 0:
		c.fail(errTimeoutMinus)
	case n > math.MaxInt64-c.Tx.StartTime():
		c.fail(errTimeoutRange)
	default:
		return n, true
	}
	return 0, false
}

// resolveIDs parses the ids that start at Args[at], resolves "$", and checks that the group exists in every stream, or
// replies with an error.
func (r *streamRead) resolveIDs(c *Ctx, space datatype.Space, at int) bool {
	r.after = make([]datatype.StreamID, len(r.keys))
	for i, key := range r.keys {
		if !c.mayReadKey(key) {
			continue
		}
		s, err := space.Stream(key)
		if err != nil && !r.skipsWrongType(c) {
			c.Fail(err)
			return false
		}
		ok := false
		if r.grouped {
			if !s.HasGroup(r.group) {
				c.Out.Error("NOGROUP No such key '" + cText(key) + "' or consumer group '" + cText(r.group) + "' in XREADGROUP with GROUP option")
				return false
			}
		}
		switch word := cText(c.Args[at+i]); {
		case word == "$" && r.grouped:
			c.fail(errReadLast)
			return false
		case word == "$":
			r.after[i] = s.Last
		case word == "+" && r.grouped:
			c.fail(errReadTop)
			return false
		case word == "+": // Read the last entry or, if the stream is empty, the next new entry.
			r.after[i] = s.Last
			if top, ok := s.LastEntryID(); ok {
				r.after[i], _ = top.Prev()
			}
		case word == ">" && !r.grouped:
			c.fail(errReadNew)
			return false
		case word == ">":
			r.after[i] = newEntries
		default:
			if r.after[i], ok = c.parseExactID(at + i); !ok {
				return false
			}
		}
	}
	return true
}
