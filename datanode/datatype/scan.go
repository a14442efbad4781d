package datatype

import "encoding/binary"

// The members of a large collection are ordered by their hash codes, so the cursor of HSCAN, SSCAN and ZSCAN is simply
// the hash code of the next member. It depends on nothing but that member, and is valid on every node and at any time.
// A step never ends between two members with the same code. A member that exists during the whole scan is therefore
// returned exactly once, and the code of the next member is never 0, which is the cursor of the start and of the end.

// scanStep decides where one call of a scan ends.
type scanStep struct {
	left int64  // The number of members that remain to be examined.
	last uint32 // The hash code of the last member, once left is 0.
	next uint32 // The cursor of the next call.
}

// tryInclude reports whether the next member belongs to this step.
func (s *scanStep) tryInclude(member []byte) bool {
	if s.left > 1 {
		s.left--
		return true
	}
	code := hashCode(member)
	if s.left == 0 && code != s.last {
		s.next = code
		return false
	}
	s.left, s.last = 0, code
	return true
}

// boundAtCursor returns the lower bound of the rows that a cursor has not passed yet.
func (c *collection) boundAtCursor(cursor uint32) []byte {
	if cursor == 0 {
		return nil
	}
	c.Buf.member = binary.BigEndian.AppendUint32(c.Buf.member[:0], cursor)
	return c.Buf.member
}

// Scan examines about count fields from a cursor on, calls fn for those that haven't expired, and returns the next
// cursor. count must be positive. A small hash is returned in one call. The result is 0 if fn returns false.
func (h *Hash) Scan(cursor uint32, count int64, fn func(field, value []byte) bool) (next uint32) {
	if !h.IsLarge() || cursor == 0 && h.fitsListpack() {
		h.Each(fn)
		return 0
	}
	step := scanStep{left: count}
	if h.hasExpired {
		h.eachIncludingExpiredFrom(h.boundAtCursor(cursor), func(field, value []byte, ms int64) bool {
			return step.tryInclude(field) && (ms != 0 && ms <= h.Tx.Now() || fn(field, value))
		})
		return step.next
	}
	for name, value := range h.memberRows(h.boundAtCursor(cursor)) {
		if field := h.memberFromRowName(name); !step.tryInclude(field) || !fn(field, value) {
			break
		}
	}
	return step.next
}

// Scan is like Hash.Scan. A small set is returned in the order of InSetOrder.
func (s *Set) Scan(cursor uint32, count int64, fn func(member []byte) bool) (next uint32) {
	if !s.IsLarge() || cursor == 0 && s.fitsCompactEncoding() {
		InSetOrder(s.Each, fn)
		return 0
	}
	step := scanStep{left: count}
	for name := range s.memberRows(s.boundAtCursor(cursor)) {
		if member := s.memberFromRowName(name); !step.tryInclude(member) || !fn(member) {
			break
		}
	}
	return step.next
}

// Scan is like Hash.Scan. A small sorted set is returned in the order of its scores.
func (z *ZSet) Scan(cursor uint32, count int64, fn func(member []byte, score float64) bool) (next uint32) {
	if !z.IsLarge() || cursor == 0 && z.fitsListpack() {
		z.Walk(z.FullSpan(), false, 0, -1, fn)
		return 0
	}
	step := scanStep{left: count}
	for name, value := range z.memberRows(z.boundAtCursor(cursor)) {
		score, err := decodeScore(value)
		check(err)
		if member := z.memberFromRowName(name); !step.tryInclude(member) || !fn(member, score) {
			break
		}
	}
	return step.next
}
