package store_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const red, blue store.Tag = 7, 1<<64 - 1

// putTagged writes a value with one tag, and with further metadata of the given size.
func putTagged(tx *store.Tx, key string, tag store.Tag, metadataBytes int) {
	r := store.Row{Type: keytype.TimeSeries, Spread: true, Version: tx.NewCollectionVersion()}
	for _, row := range [][2][]byte{{store.TagName(tag)}, {{1}, make([]byte, metadataBytes)}} {
		tx.PutSubRow(tx.DB(0), []byte(key), r.Version, store.SubGroup, row[0], row[1])
		r.Groups += store.SubSizeAt([]byte(key), store.SubGroup, row[0], row[1])
	}
	r.Bytes = r.Groups
	tx.Put(tx.DB(0), []byte(key), r)
}

func tagged(tx *store.Tx, tag store.Tag) (keys []string) {
	for key := range store.Indexes(tx, tx.DB(0)).Snapshot().Tagged(tag) {
		keys = append(keys, string(key))
	}
	return keys
}

func TestTagsEndWithTheirValues(t *testing.T) {
	for _, size := range []int{0, 300 << 10, 9 << 20} { // Swept row by row, swept by range, and spilled.
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			if size > 1<<20 {
				sizetest.MediumOrLong(t)
			}
			s := storetest.Open(t)
			write(t, s, tenant, func(tx *store.Tx) {
				before := tagged(tx, red)
				for _, key := range []string{"kept", "deleted", "replaced", "temporary"} {
					putTagged(tx, key, red, size)
				}
				if got := tagged(tx, red); len(before) != 0 || len(got) != 4 {
					t.Errorf("the transaction finds %q before its writes, and %q after them", before, got)
				}
				tx.Delete(tx.DB(0), []byte("temporary"))
			})
			write(t, s, tenant, func(tx *store.Tx) {
				tx.Delete(tx.DB(0), []byte("deleted"))
				putTagged(tx, "replaced", blue, 0)
			})
			var failed store.Tx
			s.Namespace(tenant).Begin(&failed, store.TxOptions{Exclusive: true})
			putTagged(&failed, "uncommitted", red, size)
			failed.End()
			eventually(t, "only current values are in the tag index", func() (ok bool) {
				s.Sweep(t.Context(), new(store.Tx))
				read(s, tenant, func(tx *store.Tx) { ok = fmt.Sprint(tagged(tx, red), tagged(tx, blue)) == "[kept] [replaced]" })
				return ok
			})
		})
	}
}

func TestVerifyComparesTagsWithTheirIndex(t *testing.T) {
	const kindGroup, kindTag = 0x07, 0x0b
	for kind, want := range map[byte]string{kindGroup: "doesn't have that tag", kindTag: "missing from the tag index"} {
		fs := vfs.NewMem()
		o := storetest.Options(t, fs, "data")
		s := storetest.OpenWith(t, o)
		write(t, s, tenant, func(tx *store.Tx) { putTagged(tx, "k", red, 0) })
		err := s.Close()
		if _, found := verify(t, o); err != nil || len(found) > 0 {
			t.Fatalf("before the damage: %v, %+v", err, found)
		}
		err = withPebble(fs, store.Codec{}.Comparer(), func(db *pebble.DB) error {
			return db.DeleteRange([]byte{tenant, 0, kind}, []byte{tenant, 0, kind + 1}, pebble.NoSync)
		})
		if _, found := verify(t, o); !slices.ContainsFunc(found, func(f replog.Finding) bool { return strings.Contains(f.What, want) }) {
			t.Errorf("found %+v (%v), want %q", found, err, want)
		}
	}
}

func TestOnlyLiveValuesForbidASplit(t *testing.T) {
	s := storetest.Open(t)
	write(t, s, tenant, func(tx *store.Tx) { putTagged(tx, "source", store.TagCrossSlot, 0) })
	if err := s.Namespace(tenant).CheckSplit(); !errors.Is(err, store.ErrCrossSlotRule) || !strings.Contains(err.Error(), "source") {
		t.Errorf("with the value: %v", err)
	}
	write(t, s, tenant, func(tx *store.Tx) { tx.Delete(tx.DB(0), []byte("source")) })
	if err := s.Namespace(tenant).CheckSplit(); err != nil {
		t.Errorf("after its deletion: %v", err)
	}
}

// The sweeper may delete an index row and its garbage marker after a split has read the row.
func TestSweptValueDoesNotForbidASplit(t *testing.T) {
	s, key := storetest.Open(t), []byte("source")
	var row store.Row
	write(t, s, tenant, func(tx *store.Tx) { putTagged(tx, "source", store.TagCrossSlot, 0) })
	write(t, s, tenant, func(tx *store.Tx) {
		row, _ = tx.Get(tx.DB(0), key)
		tx.Delete(tx.DB(0), key)
	})
	eventually(t, "the value is swept", func() (swept bool) {
		s.Sweep(t.Context(), new(store.Tx))
		read(s, tenant, func(tx *store.Tx) { swept = len(tagged(tx, store.TagCrossSlot)) == 0 })
		return swept
	})
	read(s, tenant, func(tx *store.Tx) {
		if err := store.CheckCrossSlotRow(tx.DB(0), key, row.Version); err != nil {
			t.Error(err)
		}
	})
}
