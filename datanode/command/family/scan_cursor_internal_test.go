package family

import (
	"bytes"
	"math/big"
	"strconv"
	"testing"
)

// FuzzCursor checks that any input that parseCursor accepts is parsed to the right number, without allocating.
func FuzzCursor(f *testing.F) {
	for _, s := range []string{"0", "", "+7", "-0", "-1", "007", "9007199254740993", "9223372036854775807", "9223372036854775808", "1x", " 1", "+", "--1"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		number, ok := parseCursor(b)
		if !ok {
			return
		}
		digits := bytes.TrimPrefix(bytes.TrimPrefix(b, []byte("+")), []byte("-"))
		want, whole := new(big.Int).SetString("0"+string(digits), 10)
		if !whole || !want.IsInt64() || want.Int64() != number || bytes.IndexByte(digits, '_') >= 0 {
			t.Errorf("%q is cursor %d", b, number)
		}
		if n := testing.AllocsPerRun(1, func() { parseCursor(b) }); n != 0 {
			t.Errorf("%v allocations for %d bytes", n, len(b))
		}
	})
}

// FuzzCursorTable opens and continues scans in any order. A cursor must be found only by its own scan, and the table must stay within its
// bounds.
func FuzzCursorTable(f *testing.F) {
	f.Add([]byte{0, 1, 2, 3, 4, 5})
	f.Add(bytes.Repeat([]byte{0, 9}, 600))
	f.Fuzz(func(t *testing.T, steps []byte) {
		table, numbers, dbs := NewCursors(), []uint64{0}, map[uint64]int{}
		for i, step := range steps {
			db := int(step / 2 % 3)
			if step%2 == 0 {
				n := table.Add(db, ScanPosition{After: make([]byte, int(step)*64)})
				numbers, dbs[n] = append(numbers, n), db
			} else {
				n := numbers[int(step)*7%len(numbers)]
				if _, ok := resolve(table, n, db); ok && n != 0 && dbs[n] != db { // Cursor 0 starts a scan of any database.
					t.Errorf("cursor %d is of another database", n)
				}
			}
			fresh, used := &table.fresh, &table.used
			if fresh.Len() > cursorsFreshMax || fresh.bytes > cursorFreshBytesMax || used.Len() > cursorsUsedMax || used.bytes > cursorUsedBytesMax ||
				len(table.open) != used.Len()+fresh.Len() {
				t.Fatalf("after %d steps: %d cursors, %d used, %d and %d bytes", i, len(table.open), used.Len(), fresh.bytes, used.bytes)
			}
		}
	})
}

func resolve(table *Cursors, number uint64, db int) (at ScanPosition, ok bool) {
	at, err := table.Resolve(strconv.AppendUint(nil, number, 10), db)
	return at, err == nil
}
