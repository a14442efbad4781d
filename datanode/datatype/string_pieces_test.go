package datatype_test

import (
	"bytes"
	"errors"
	"runtime"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"pgregory.net/rapid"
)

// A string behaves like a byte slice, whether it is in one row or in 16-byte pieces, in one transaction or across many. The counters are
// exact after each commit.
func TestStringModel(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(3, 40)}
	key := []byte("string")
	rapid.Check(t, func(t *rapid.T) {
		b.write(t, func(s datatype.Space) { s.Tx.FlushAll() })
		var model []byte
		for range rapid.IntRange(1, 12).Draw(t, "runs") {
			b.write(t, func(s datatype.Space) {
				for range rapid.IntRange(1, 5).Draw(t, "commands") {
					model = changeString(t, s, key, model)
					readString(t, s, key, model)
				}
			})
			b.write(t, func(s datatype.Space) { readString(t, s, key, model) })
			if err := datatypetest.Check(b.store, namespace, 0); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func changeString(t *rapid.T, s datatype.Space, key, model []byte) []byte {
	text := bytes.Repeat([]byte(rapid.SampledFrom([]string{"a", "\x00", "words ", "\xff"}).Draw(t, "text")), rapid.SampledFrom([]int{1, 5, 16, 40, 200}).Draw(t, "times"))
	at := rapid.SampledFrom([]int{0, 3, 15, 16, 17, 39, 64, 100, 1000}).Draw(t, "at")
	grown := func(n int) []byte { return append(bytes.Clone(model), make([]byte, max(n-len(model), 0))...) }
	switch rapid.IntRange(0, 5).Draw(t, "change") {
	case 0:
		model = bytes.Clone(text)
		s.SetString(key, text, 0)
		clear(text) // The caller may reuse the buffer.
		return model
	case 1:
		s.SetStringNoCopy(key, text, 0)
		return text
	case 2:
		if n, err := s.Append(key, text); err != nil || n != int64(len(model)+len(text)) {
			t.Fatalf("append: %d, %v", n, err)
		}
		return append(bytes.Clone(model), text...)
	case 3:
		model = grown(at + len(text))
		copy(model[at:], text)
		if n, err := s.SetRange(key, int64(at), text); err != nil || n != int64(len(model)) {
			t.Fatalf("set range: %d, %v, want %d", n, err, len(model))
		}
	case 4:
		old := datatype.Bit(model, int64(at*8+3))
		model = grown(at + 1)
		model[at] |= 1 << 4
		if got, err := s.SetBit(key, int64(at*8+3), 1); err != nil || got != old {
			t.Fatalf("set bit: %d, %v", got, err)
		}
	case 5:
		edit, err := s.EditString(key, int64(at), 20)
		if err != nil || !bytes.Equal(edit.Data, grown(at + 20)[at:at+20]) || edit.Grown() != (at+20 > len(model)) {
			t.Fatalf("%q, %v", edit.Data, err)
		}
		edit.Data[7]++
		edit.Save()
		model = grown(at + 20)
		model[at+7]++
	}
	return model
}

func readString(t *rapid.T, s datatype.Space, key, model []byte) {
	value, ok, err := s.String(key)
	if err != nil || ok != (model != nil) || !bytes.Equal(value, model) {
		t.Fatalf("%q, %v, %v, want %q", value, ok, err, model)
	}
	row, _, _ := s.StringRow(key)
	from := rapid.IntRange(0, len(model)).Draw(t, "from")
	to := rapid.IntRange(from, len(model)+3).Draw(t, "to")
	var part []byte
	for p := range s.StringParts(key, &row, int64(from), int64(to)) {
		part = append(part, p...)
	}
	if to = min(to, len(model)); !bytes.Equal(part, model[from:to]) {
		t.Fatalf("bytes %d to %d are %q, want %q", from, to, part, model[from:to])
	}
	if to > from {
		first, last, set := int64(from)*8+2, int64(to)*8-2, int64(0)
		at := int64(-1)
		for i := first; i <= last; i++ {
			if datatype.Bit(model, i) == 1 {
				set++
			} else if at < 0 {
				at = i
			}
		}
		if n, zero := s.CountBits(key, &row, first, last), s.FindBit(key, &row, 0, first, last); n != set || zero != at {
			t.Fatalf("%d bits from %d to %d, the first zero at %d, want %d and %d", n, first, last, zero, set, at)
		}
	}
}

// A piece that is longer than the string's row allows is reported as damage.
func TestPiecesOfAWrongLength(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(3, 40)}
	key, value := []byte("string"), bytes.Repeat([]byte("v"), 1000)
	b.write(t, func(s datatype.Space) {
		s.SetString(key, value, 0)
		row, _, _ := s.StringRow(key)
		s.Tx.PutSubRow(s.DB, key, row.Version, store.SubMember, []byte{0, 0, 0, 0, 0, 0, 0, 9}, value)
		defer func() {
			if d, ok := recover().(store.Damage); !ok || !errors.Is(d, store.ErrDamage) {
				t.Errorf("%v", d)
			}
		}()
		_, _, _ = s.String(key)
		t.Error("it is read")
	})
}

// A string with a long key name stays in one row. Each piece's row would repeat the name, which would take more space than the pieces.
func TestLongNamesKeepStringsTogether(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
	value := bytes.Repeat([]byte("v"), 2<<20)
	b.write(t, func(s datatype.Space) {
		for _, length := range []int{1, 1 << 10, 1<<10 + 1} {
			key := bytes.Repeat([]byte("k"), length)
			s.SetStringNoCopy(key, value, 0)
			if row, _, _ := s.StringRow(key); row.Spread != (length <= 1<<10) {
				t.Errorf("a key of %d bytes: in pieces is %v", length, row.Spread)
			}
			if n, err := s.Append(key, []byte("w")); err != nil || n != 2<<20+1 {
				t.Errorf("append: %d, %v", n, err)
			}
		}
		from, to := []byte("k"), bytes.Repeat([]byte("l"), 1<<20) // In pieces, the string would take half a gigabyte.
		if !s.Rename(from, to) {
			t.Error("the key is gone")
		}
		if got, _, err := s.String(to); err != nil || len(got) != 2<<20+1 || got[2<<20] != 'w' {
			t.Errorf("the renamed one has %d bytes, %v", len(got), err)
		}
	})
	if err := datatypetest.Check(b.store, namespace, 0); err != nil {
		t.Error(err)
	}
}

// TestLongStringIsNoHLL checks that a long string is rejected as a HyperLogLog by its first bytes, without loading it. A HyperLogLog that
// is stored in pieces is still accepted.
func TestLongStringIsNoHLL(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(3, 40)}
	key := []byte("string")
	b.write(t, func(s datatype.Space) {
		e, err := s.EditHLL(key)
		if err != nil {
			t.Fatal(err)
		}
		e.Save()
		if _, err := s.SetRange(key, 1<<10, []byte("more")); err != nil {
			t.Fatal(err)
		}
	})
	b.write(t, func(s datatype.Space) {
		row, _, err := s.StringRow(key)
		if err != nil || !row.Spread {
			t.Fatalf("the string is not in pieces: %v", err)
		}
		if _, ok, err := s.HLL(key); !ok || err != nil {
			t.Errorf("a HyperLogLog in pieces: %v, %v", ok, err)
		}
	})
	b.limits = datatype.DefaultLimits
	b.write(t, func(s datatype.Space) { s.SetStringNoCopy(key, make([]byte, 16<<20), 0) })
	b.write(t, func(s datatype.Space) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, read := s.HLL(key)
		_, edit := s.EditHLL(key)
		runtime.ReadMemStats(&after)
		if !errors.Is(read, datatype.ErrNotHLL) || !errors.Is(edit, datatype.ErrNotHLL) {
			t.Errorf("zeros: %v, %v", read, edit)
		}
		if n := after.TotalAlloc - before.TotalAlloc; n > 8<<20 {
			t.Errorf("it took %d bytes to find out", n)
		}
	})
}

// A long range is read from the write buffer as far as its pieces are there, and from Pebble after that.
func TestPiecesInTheWriteBuffer(t *testing.T) {
	const pieces, pieceBytes = 20, 4 << 10
	b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
	key, model := []byte("bitmap"), make([]byte, pieces*pieceBytes)
	change := func(from, to int, fill byte) {
		copy(model[from:to], bytes.Repeat([]byte{fill}, to-from))
		b.write(t, func(s datatype.Space) {
			if _, err := s.SetRange(key, int64(from), model[from:to]); err != nil {
				t.Fatal(err)
			}
		})
	}
	verify := func() {
		b.store.Namespace(namespace).Begin(&b.tx, store.TxOptions{Hashes: []uint64{store.HashKey(0, key)}})
		defer b.tx.End()
		s := b.space()
		row, _, _ := s.StringRow(key)
		for _, from := range []int{0, 100, 3*pieceBytes + 7} {
			var got []byte
			for part := range s.StringParts(key, &row, int64(from), int64(len(model)-1)) {
				got = append(got, part...)
			}
			if !bytes.Equal(got, model[from:len(model)-1]) {
				t.Errorf("the bytes from %d differ", from)
			}
		}
	}
	change(len(model)-1, len(model), 1)
	change(0, pieceBytes+10, 2) // A short piece, and then missing ones.
	verify()
	change(0, len(model), 3)
	verify()
	if _, err := b.store.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	verify()
	change(0, 5*pieceBytes, 4)
	change(7*pieceBytes, 8*pieceBytes, 5)
	verify()
}

// Counting and searching step over whole words, which must not hide a bit at any offset.
func TestSingleBitInLongStrings(t *testing.T) {
	const length = 150
	var s datatype.Space
	for offset := range int64(8 * length) {
		for bit, others := range []byte{0xff, 0} {
			row := store.Row{Data: bytes.Repeat([]byte{others}, length)}
			row.Data[offset/8] ^= 0x80 >> (offset % 8)
			start := offset % 11 * offset / 11
			wantCount := []int64{8*length - start - 1, 1}[bit]
			if n := s.CountBits(nil, &row, start, 8*length-1); n != wantCount {
				t.Fatalf("with a single %d at %d, %d bits are set from %d, want %d", bit, offset, n, start, wantCount)
			}
			if at := s.FindBit(nil, &row, byte(bit), start, 8*length-1); at != offset {
				t.Fatalf("the %d at %d is found at %d", bit, offset, at)
			}
			if at := s.FindBit(nil, &row, byte(bit), start, offset-1); offset > start && at != -1 {
				t.Fatalf("the %d at %d is found at %d, in a range that ends before it", bit, offset, at)
			}
		}
	}
}
