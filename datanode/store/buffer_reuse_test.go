package store_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// fillWith writes many small values, all made of letter, to another namespace. They occupy many chunks of the write buffer.
func fillWith(t *testing.T, s *store.Store, letter byte) {
	t.Helper()
	for i := range 100 {
		if err := put(s, tenant+1, fmt.Sprint(i), bytes.Repeat([]byte{letter}, 2000)); err != nil {
			t.Fatal(err)
		}
	}
}

// A reader sees the same rows even after their write buffer has been flushed and later buffers have been filled. The buffer
// is released when the reader ends.
func TestReadersHoldTheirBuffers(t *testing.T) {
	const rows = 100
	value := func(i int) string { return strings.Repeat(fmt.Sprint(i, " "), 300) }
	begin := func(s *store.Store, tx *store.Tx) { s.Namespace(tenant).Begin(tx, store.TxOptions{}) }
	walk := func(tx *store.Tx, i int) (value []byte) {
		for _, v := range tx.SubRows(tx.DB(0), []byte("c"), 1, store.SubEntry, store.Bounds{From: entryName(i)}) {
			return bytes.Clone(v)
		}
		return nil
	}
	get := func(tx *store.Tx, i int) []byte {
		v, _ := tx.GetSubRow(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(i))
		return v
	}
	still := func(s *store.Store, tx *store.Tx) {
		if err := s.Namespace(tenant).BeginSnapshot(tx); err != nil {
			panic(err)
		}
	}
	for _, reader := range []struct {
		name  string
		begin func(*store.Store, *store.Tx)
		read  func(tx *store.Tx, i int) []byte
	}{{"walks", begin, walk}, {"gets", begin, get}, {"still walks", still, walk}, {"still gets", still, get}} {
		t.Run(reader.name, func(t *testing.T) {
			s := storetest.Open(t)
			for i := range rows {
				write(t, s, tenant, func(tx *store.Tx) {
					tx.PutSubRow(tx.DB(0), []byte("c"), 1, store.SubEntry, entryName(i), []byte(value(i)))
				})
			}
			released := s.NewestReleased()
			var tx store.Tx
			reader.begin(s, &tx)
			for i := range rows {
				if got := reader.read(&tx, i); string(got) != value(i) {
					t.Errorf("row %d is %.20q", i, got)
					break
				}
				if i < 3 {
					if err := s.FlushBuffers(t.Context()); err != nil {
						t.Error(err)
					}
					fillWith(t, s, 'x')
				}
			}
			if released() {
				t.Error("the buffer was released under its reader")
			}
			if tx.End(); !released() {
				t.Error("the buffer is held after its reader has ended")
			}
		})
	}
}

// If a write buffer is sealed during a log append, the entry is encoded in that buffer's memory but applied to the next
// buffer. Its rows must survive the reuse of the first buffer's memory.
func TestSealDuringAnAppend(t *testing.T) {
	var hook atomic.Pointer[func()] // Called once, during the next write to the log.
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWriteAt && strings.HasSuffix(op.Path, ".log") {
			if call := hook.Swap(nil); call != nil {
				(*call)()
			}
		}
		return nil
	}))
	s := storetest.OpenWith(t, storetest.Options(t, fs, "data"))
	for round := range sizetest.Pick(t, 3, 10) { // Repeated, because which chunk is reused, and when, is random.
		fillWith(t, s, 'x')
		released, want := s.NewestReleased(), strings.Repeat(fmt.Sprint(round), 100)
		hook.Store(new(s.Seal))
		if err := put(s, tenant, "k", []byte(want)); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the sealed buffer's release", released)
		fillWith(t, s, 'y')
		fillWith(t, s, 'z')
		if got := dump(s, tenant, 0); len(got) != 1 || got["k"] != want {
			t.Fatalf("round %d: %.20q", round, got)
		}
	}
}
