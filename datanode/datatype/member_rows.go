package datatype

import (
	"encoding/binary"
	"iter"

	"github.com/cespare/xxhash/v2"

	"github.com/atolldb/atoll/datanode/store"
)

// hashPrefixSize is the length of the hash code at the start of a member's row name. The member itself follows. So the
// rows of sets, sorted sets and hashes are in pseudo-random order, and a seek to a random prefix finds a random member.
const hashPrefixSize = 4

// rowName returns the name of a member's or field's row. It is valid until the next call.
func (c *collection) rowName(member []byte) []byte {
	c.Buf.member = appendRowName(c.Buf.member[:0], member)
	return c.Buf.member
}

func appendRowName(dst, member []byte) []byte {
	return append(binary.BigEndian.AppendUint32(dst, hashCode(member)), member...)
}

func hashCode(member []byte) uint32 { return uint32(xxhash.Sum64(member) >> 32) }

// ExpectMembers asks tx to prefetch members or fields of the collection at key. positions holds the indexes of their
// names in args.
func ExpectMembers(tx *store.Tx, db store.DB, key []byte, args [][]byte, positions []int) {
	version, spread := tx.CachedCollectionVersion(db, key)
	if !spread {
		return
	}
	var name [hashPrefixSize + store.PrefetchNameMax]byte
	for _, at := range positions {
		if len(args[at]) <= store.PrefetchNameMax {
			tx.QueueMemberPrefetch(db, key, version, appendRowName(name[:0], args[at]))
		}
	}
}

// PreloadMembers is like ExpectMembers, but adds the members' rows to a Preload. metaOnly means that only the sizes of their
// values are needed.
func PreloadMembers(p *store.Preload, db int, key []byte, args [][]byte, positions []int, metaOnly bool) {
	version, spread := p.CollectionVersion(db, key)
	if !spread {
		return
	}
	var name [hashPrefixSize + store.PrefetchNameMax]byte
	for _, at := range positions {
		if len(args[at]) <= store.PrefetchNameMax {
			p.AddMember(db, key, version, appendRowName(name[:0], args[at]), metaOnly)
		}
	}
}

// memberFromRowName returns the member that a row's name ends with.
func (c *collection) memberFromRowName(rowName []byte) []byte {
	if len(rowName) < hashPrefixSize {
		check(errCorrupt)
	}
	return rowName[hashPrefixSize:]
}

// memberSize returns the size of a member's row (name plus value), and whether the row exists.
func (c *collection) memberSize(member []byte) (uint64, bool) { return c.subRowSize(c.rowName(member)) }

// boundAfterMember returns the lower bound of the rows that follow a member's row, or nil for a nil member.
func (c *collection) boundAfterMember(member []byte) []byte {
	if member == nil {
		return nil
	}
	return append(c.rowName(member), 0)
}

// memberRows yields the members' rows, starting at the row name from. For a large packed value, these are the rows that it would have.
func (c *collection) memberRows(from []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		if c.largePacked {
			c.eachIndexedRow(from, yield)
			return
		}
		c.Tx.SubRows(c.DB, c.key, c.row.Version, store.SubMember, store.Bounds{From: from})(yield)
	}
}

// randomSteps bounds how many members a random pick skips after it seeks to a random hash code. Without skipping, a
// member's probability would be proportional to the gap between its hash code and the previous one, and these gaps vary
// by 100%. Skipping averages over 8 gaps, which reduces the variation to about a third.
const randomSteps = 8

// RandomMember returns a copy of a random member or field name, using one seek. IsLarge must be true, and the collection must
// not be empty.
func (c *collection) RandomMember(random func(int64) int64) []byte {
	if c.largePacked {
		return append([]byte{}, c.memberAt(c.offsetOf(int(random(c.Len()))))...)
	}
	from := binary.BigEndian.AppendUint32(nil, uint32(random(1<<32)))
	for member := range c.sampleFrom(from, random(min(randomSteps, int64(c.row.Count))), 1) {
		return append([]byte{}, member...)
	}
	check(errCorrupt)
	return nil
}

// sampleFrom seeks to from, skips steps members, and yields the next members. It wraps around at the end.
func (c *collection) sampleFrom(from []byte, steps int64, members int) iter.Seq[[]byte] {
	return func(yield func(member []byte) bool) {
		for range 2 {
			for name := range c.memberRows(from) {
				if steps--; steps >= 0 {
					continue
				}
				if members--; !yield(c.memberFromRowName(name)) || members == 0 {
					return
				}
			}
			from = nil
		}
	}
}
