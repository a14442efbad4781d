package writebuffer_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store/writebuffer"
	"github.com/cockroachdb/pebble/v2"
)

// A buffer that reuses the memory of released buffers allocates little, and contains none of their rows.
func TestMemoryIsUsedAgain(t *testing.T) {
	const entries, rowsEach, buffers = 500, 10, 20
	memory := writebuffer.NewMemory(1 << 20)
	var batches [2][entries]batch
	for i := range 2 * entries * rowsEach {
		batches[i%2][i/2%entries].add(pebble.InternalKeyKindSet, fmt.Sprint("key:", i), strings.Repeat("v", 200))
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	filled := 0
	for n := range buffers {
		b := memory.New(entries * rowsEach)
		for _, e := range batches[n%2] {
			if err := b.Add(append(append(b.Alloc(12+len(e.b)), 0, 0, 0, 0, 0, 0, 0, 0, rowsEach, 0, 0, 0), e.b...), 0); err != nil {
				t.Fatal(err)
			}
		}
		rows := 0
		err := b.All(nil, func(writebuffer.Row) error { rows++; return nil })
		former := fmt.Appendf(nil, "key:%d", 1-n%2)
		if _, _, known := b.Get(b.Hash(former), former); err != nil || known || rows != entries*rowsEach {
			t.Fatalf("buffer %d: %d rows, %s is known: %v, %v", n, rows, former, known, err)
		}
		filled += b.Size()
		if b.Release(); b.Retain() {
			t.Fatal("a buffer is held after its last release")
		}
	}
	runtime.ReadMemStats(&after)
	// Generous, because under the race detector sync.Pool drops a quarter of its items.
	if made := int(after.TotalAlloc - before.TotalAlloc); made > filled*2/3 {
		t.Errorf("%d bytes were allocated for buffers of %d", made, filled)
	}
}

// A new buffer reuses the index of a released buffer that was sized for as many rows.
func TestIndexIsUsedAgain(t *testing.T) {
	const rows = 100_000
	memory := writebuffer.NewMemory(64 << 20)
	memory.New(rows).Release()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	memory.New(rows).Release()
	runtime.ReadMemStats(&after)
	if made := after.TotalAlloc - before.TotalAlloc; made > rows {
		t.Errorf("%d bytes were allocated", made)
	}
}

// The memory in which a released buffer retained old row versions for a view is reused by the next buffer.
func TestOldVersionsAreKeptAgain(t *testing.T) {
	const rows = 50_000
	memory := writebuffer.NewMemory(64 << 20)
	var sets, removal batch
	for i := range rows {
		sets.add(pebble.InternalKeyKindSet, fmt.Sprint("key:", i), "v")
	}
	removal.add(pebble.InternalKeyKindRangeDelete, "k", "l")
	var before, after runtime.MemStats
	for range 2 {
		b := memory.New(rows)
		if err := b.Add(append(make([]byte, 12), sets.b...), 0); err != nil {
			t.Fatal(err)
		}
		b.View()
		runtime.ReadMemStats(&before)
		if err := b.Add(append(make([]byte, 12), removal.b...), 0); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		b.Release()
	}
	if made := after.TotalAlloc - before.TotalAlloc; made > rows {
		t.Errorf("%d bytes were allocated", made)
	}
}
