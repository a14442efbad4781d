package store_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// writeAndAbort runs f in an exclusive transaction, and ends it without a commit.
func writeAndAbort(s *store.Store, f func(tx *store.Tx)) {
	var tx store.Tx
	s.Namespace(tenant).Begin(&tx, store.TxOptions{Exclusive: true})
	defer tx.End()
	f(&tx)
}

// sparseSet is the model of a set in which most members get deleted.
type sparseSet struct {
	rng  *rand.Rand
	here map[int]bool
}

const sparseSetSize = 3000

func (m *sparseSet) name(i int) []byte { return fmt.Appendf(nil, "%06d", i) }

func (m *sparseSet) change(tx *store.Tx, i int, exists bool) {
	if exists {
		tx.PutSubRow(tx.DB(0), rankedKey, rankedVersion, store.SubMember, m.name(i), nil)
	} else {
		tx.DeleteSubRow(tx.DB(0), rankedKey, rankedVersion, store.SubMember, m.name(i))
	}
	m.here[i] = exists
}

// ask scans a random range, in a random direction and with a random limit, and compares the result with the model.
func (m *sparseSet) ask(t *testing.T, tx *store.Tx) {
	t.Helper()
	from, to, most := m.rng.IntN(sparseSetSize), m.rng.IntN(sparseSetSize), 1+m.rng.IntN(50)
	if from > to || m.rng.IntN(3) == 0 {
		from, to = 0, sparseSetSize
	}
	var want []string
	for i := from; i < to; i++ {
		if m.here[i] {
			want = append(want, string(m.name(i)))
		}
	}
	b := store.Bounds{From: m.name(from), To: m.name(to), Reverse: m.rng.IntN(2) == 0}
	if b.Reverse {
		slices.Reverse(want)
	}
	var got []string
	for name := range tx.SubRows(tx.DB(0), rankedKey, rankedVersion, store.SubMember, b) {
		if got = append(got, string(name)); len(got) == most {
			break
		}
	}
	if want = want[:min(len(want), most)]; !slices.Equal(got, want) {
		t.Fatalf("from %d to %d, reverse %v: %q, want %q", from, to, b.Reverse, got, want)
	}
}

// Scans that skip tombstone spans miss no member: inside a transaction that changes rows, after a commit or an abort, and on a replica.
func TestTombstoneSpans(t *testing.T) {
	m := &sparseSet{rng: rand.New(rand.NewPCG(8, 5)), here: make(map[int]bool)}
	primary := storetest.Open(t)
	replica := storetest.OpenReplica(t, storetest.Options(t, vfs.NewMem(), "data"))
	some := func(tx *store.Tx) {
		for range 1 + m.rng.IntN(20) {
			m.change(tx, m.rng.IntN(sparseSetSize), m.rng.IntN(3) == 0)
			m.ask(t, tx)
		}
	}
	for round := range sizetest.Pick(t, 15, 150) {
		write(t, primary, tenant, func(tx *store.Tx) {
			if round%30 == 0 {
				for i := range sparseSetSize {
					m.change(tx, i, true)
				}
			}
			if round%10 == 0 { // Delete most of the members.
				for i := range sparseSetSize {
					if m.rng.IntN(100) > 0 {
						m.change(tx, i, false)
					}
				}
			}
			some(tx)
			count := uint64(0)
			for _, exists := range m.here {
				if exists {
					count++
				}
			}
			tx.Put(tx.DB(0), rankedKey, store.Row{Type: store.TypeSet, Spread: true, Version: rankedVersion, Count: count, Bytes: count * uint64(len(m.name(0)))})
		})
		committed := make(map[int]bool)
		maps.Copy(committed, m.here)
		writeAndAbort(primary, some)
		m.here = committed
		look := func(tx *store.Tx) {
			for range 20 {
				m.ask(t, tx)
			}
		}
		read(primary, tenant, look)
		if round%7 == 0 {
			if _, err := primary.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		primary.StopWrites(store.Quiesced)
		catchUp(t, primary, replica, m.rng)
		primary.ResumeAsPrimary()
		read(replica, tenant, look)
	}
}

// A scan from one end of a collection doesn't step over the same tombstones again, even when few rows remain. It still finds
// rows that are later inserted at that end, and rows whose deletion was aborted.
func TestScansSkipTombstonesOnce(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, reverse := range []bool{false, true} {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.WriteBufferBytes = 16 << 20 // Large, so that tombstones stay in the write buffer.
		s := storetest.OpenWith(t, o)
		m := &ranked{}
		const rows, part = 20_000, 500
		name := func(i int) string { // Row 0 is at the end from which rows are deleted.
			if reverse {
				i = rows - 1 - i
			}
			return fmt.Sprintf("%06d%0100d", i, 0)
		}
		first := func(tx *store.Tx) string {
			for name := range tx.SubRows(tx.DB(0), rankedKey, rankedVersion, store.SubScore, store.Bounds{Reverse: reverse}) {
				return string(name)
			}
			return ""
		}
		check := func(tx *store.Tx, want string) {
			t.Helper()
			if got := first(tx); got != want {
				t.Fatalf("reverse %v: %.6s is the first row, want %.6s", reverse, got, want)
			}
		}
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range rows {
				m.flip(tx, name(i))
			}
		})
		if _, err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		blocks := func() int64 { c := s.Metrics().BlockCache; return c.Hits + c.Misses }
		start := blocks()
		read(s, tenant, func(tx *store.Tx) {
			for range tx.SubRows(tx.DB(0), rankedKey, rankedVersion, store.SubScore, store.Bounds{}) {
				continue
			}
		})
		before := blocks()
		for i := 0; i < rows-part; i += part {
			write(t, s, tenant, func(tx *store.Tx) {
				check(tx, name(i))
				for j := range part {
					m.flip(tx, name(i+j))
				}
			})
		}
		if n, all := blocks()-before, before-start; n > 2*all {
			t.Errorf("reverse %v: %d blocks are looked at to find the first rows, and %d to scan all rows", reverse, n, all)
		}
		left := slices.Clone(m.names)
		writeAndAbort(s, func(tx *store.Tx) {
			for i := range part / 2 {
				m.flip(tx, name(rows-part+i))
			}
			check(tx, name(rows-part/2))
		})
		m.names = left
		for _, i := range []int{rows - part, 5, 3} {
			write(t, s, tenant, func(tx *store.Tx) {
				if i < rows-part {
					m.flip(tx, name(i))
				}
				check(tx, name(i))
			})
			read(s, tenant, func(tx *store.Tx) { check(tx, name(i)) })
		}
	}
}

// A transaction that deletes the rows between tombstone spans doesn't rescan all its own deletions for each span. A long key
// that is inserted into a span isn't retained as the span's bound.
func TestTombstoneSpansCostLittle(t *testing.T) {
	s := storetest.Open(t)
	m := &sparseSet{here: make(map[int]bool)}
	const left = 120
	rows := sizetest.Pick(t, 24_000, 60_000)
	save := func(tx *store.Tx, count, bytes int) {
		tx.Put(tx.DB(0), rankedKey, store.Row{Type: store.TypeSet, Spread: true, Version: rankedVersion, Count: uint64(count), Bytes: uint64(bytes)})
	}
	write(t, s, tenant, func(tx *store.Tx) {
		for i := range rows {
			m.change(tx, i, true)
		}
		save(tx, rows, 6*rows)
	})
	write(t, s, tenant, func(tx *store.Tx) {
		for i := range rows {
			if i%left != 0 {
				m.change(tx, i, false)
			}
		}
		save(tx, rows/left, 6*rows/left)
	})
	write(t, s, tenant, func(tx *store.Tx) {
		for name := range tx.SubRows(tx.DB(0), rankedKey, rankedVersion, store.SubMember, store.Bounds{}) {
			tx.DeleteSubRow(tx.DB(0), rankedKey, rankedVersion, store.SubMember, name)
		}
		save(tx, 0, 0)
		if n := tx.WritesScanned(); n > 100*100 {
			t.Errorf("walks look at %d of %d rows", n, rows/left)
		}
	})
	read(s, tenant, func(tx *store.Tx) {
		for name := range tx.SubRows(tx.DB(0), rankedKey, rankedVersion, store.SubMember, store.Bounds{}) {
			t.Errorf("%q is left", name)
		}
	})
	write(t, s, tenant, func(tx *store.Tx) {
		const members, long = 100, 10_000
		for i := range members {
			tx.PutSubRow(tx.DB(0), rankedKey, rankedVersion, store.SubMember, fmt.Appendf(nil, "%0*d", long, i), nil)
		}
		save(tx, members, members*long)
	})
	if counted, held := s.TombstoneSpanBytes(); max(counted, held) > 64<<10 || counted < 1 {
		t.Errorf("%d bytes are counted, and %d held", counted, held)
	}
}
