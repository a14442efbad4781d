package datatype

import (
	"github.com/atolldb/atoll/datanode/internal/storage/trim"
	"github.com/atolldb/atoll/datanode/store"
)

// Trim says which of the first entries of a stream have to go.
type Trim struct {
	ByLength bool
	Length   uint64   // ByLength: how many stay
	Before   StreamID // else: entries with lower ids go
	// Approx trims in multiples of TrimStep, unless all entries go, so up to TrimStep-1 extra entries may stay. As in
	// Redis, that is only so for KeepRef.
	Approx bool
	// Limit bounds the number of entries removed, and 0 means no limit. It is rounded down to a multiple of TrimStep,
	// unless it covers all entries.
	Limit uint64
	Refs  RefPolicy
	// Recurring means that the trim is repeated as entries are added, so an approximate one may leave work to the next.
	Recurring bool
}

// TrimStep is the granularity of approximate trimming. It equals the default number of entries in a Redis stream node.
const TrimStep = 100

// cut describes the entries that a trim removes.
type cut struct {
	n     uint64   // entries that go
	bytes uint64   // of their rows
	first StreamID // the first one that stays, 0-0 if none does
	names []byte   // of the rows, if they are few
}

// Trim removes entries from the front and returns their number. With a policy other than KeepRef it can panic as a
// Deleter does.
func (s *Stream) Trim(t Trim) uint64 {
	count := s.row.Count
	most := count // The maximum number of entries to remove.
	if t.ByLength {
		most -= min(t.Length, count)
	}
	if t.Limit != 0 && t.Limit < count {
		most = min(most, t.Limit-t.Limit%TrimStep)
	}
	if most == 0 || !t.ByLength && !s.First.Less(t.Before) {
		return 0
	}
	if t.Approx && t.Recurring && !store.TrimBudget(s.Tx).AllowsOptional(most) {
		return 0
	}
	if t.Refs == KeepRef {
		return s.applyTrim(s.planTrim(most, t))
	}
	// A Deleter makes its stream escape to the heap. Giving it a copy saves an allocation when XADD has no such policy.
	escaping := *s
	n := escaping.trimWithRefPolicy(t, most)
	*s = escaping
	return n
}

// trimWithRefPolicy removes up to most entries under the policy DelRef or Acked, and returns their number.
func (s *Stream) trimWithRefPolicy(t Trim, most uint64) uint64 {
	d := s.NewDeleter(t.Refs, nil)
	if t.Refs == Acked {
		return d.trimAcked(t, most)
	}
	c := s.planTrim(most, t)
	d.dropReferences(c)
	s.applyTrim(c)
	d.Save() // Saving reuses the buffer that holds c.names, so it comes last.
	return c.n
}

// planTrim describes the removal of up to n entries. It scans the entries that go, or those that stay if they are
// fewer. It scans nothing if all entries of a large stream go.
func (s *Stream) planTrim(n uint64, t Trim) cut {
	count, inSteps := s.row.Count, t.Approx && t.Refs == KeepRef
	if n == count && count > trim.RowsMax && (t.ByLength || s.Last.Less(t.Before)) {
		return cut{n: count, bytes: s.row.Bytes - s.row.Groups}
	}
	if inSteps && n < count {
		n -= n % TrimStep
	}
	if stay := count - n; t.ByLength && n > trim.RowsMax && stay < n {
		return s.planTrimFromBack(n, stay)
	}
	c := s.planTrimFromFront(n, t)
	if inSteps && c.n%TrimStep != 0 && c.n < count {
		c = s.planTrimFromFront(c.n-c.n%TrimStep, t)
	}
	return c
}

// planTrimFromFront computes which entries to remove by scanning from the front. It stops after n entries, or at the first
// entry that t keeps.
func (s *Stream) planTrimFromFront(n uint64, t Trim) cut {
	var c cut
	names := s.Buf.edit[:0]
	if n > 0 {
		s.eachRow(StreamID{}, MaxStreamID, false, func(id StreamID, value []byte) bool {
			if c.n == n || !t.ByLength && !id.Less(t.Before) {
				c.first = id
				return false
			}
			if c.n < trim.RowsMax {
				names = id.appendBigEndian(names)
			}
			c.n++
			c.bytes += streamIDSize + uint64(len(value))
			return true
		})
	}
	s.Buf.edit = names
	if c.n <= trim.RowsMax {
		c.names = names
	}
	return c
}

// planTrimFromBack describes the removal of the first n entries. It scans only the stay entries that remain, from the back.
func (s *Stream) planTrimFromBack(n, stay uint64) cut {
	c := cut{n: n, bytes: s.row.Bytes - s.row.Groups}
	s.eachRow(StreamID{}, MaxStreamID, true, func(id StreamID, value []byte) bool {
		c.bytes -= streamIDSize + uint64(len(value))
		c.first = id
		stay--
		return stay > 0
	})
	return c
}

// applyTrim removes the first entries.
func (s *Stream) applyTrim(c cut) uint64 {
	if c.n == 0 {
		return 0
	}
	if store.TrimBudget(s.Tx).Spend(c.n) {
		c.names = nil
	}
	for names := c.names; len(names) > 0; names = names[streamIDSize:] {
		s.Tx.DeleteSubRow(s.DB, s.key, s.row.Version, store.SubEntry, names[:streamIDSize])
	}
	if c.names == nil {
		s.Buf.from, s.Buf.to = s.First.appendBigEndian(s.Buf.from[:0]), c.first.appendBigEndian(s.Buf.to[:0])
		if c.n == s.row.Count {
			s.Buf.to = append(s.Last.appendBigEndian(s.Buf.to[:0]), 0)
		}
		s.Tx.DeleteSubRowRange(s.DB, s.key, s.row.Version, store.SubEntry, s.Buf.from, s.Buf.to)
	}
	s.row.Count -= c.n
	s.row.Bytes -= c.bytes
	s.First, s.changed, s.entriesChanged = c.first, true, true
	return c.n
}
