package datatype_test

import (
	"bytes"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// Changes in place touch neither a value that the caller has lent, nor the stored value if the transaction is discarded.
func TestEditsChangeOnlyPrivateMemory(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(3, 100)}
	key := []byte("k")
	for _, size := range []int{90, 1000} {
		value := bytes.Repeat([]byte{'v'}, size)
		edit := func(s datatype.Space) {
			for offset := range int64(40) {
				if _, err := s.SetRange(key, offset, []byte("x")); err != nil {
					t.Fatal(err)
				}
				s.Tx.ReuseReplacedValues()
			}
		}
		b.write(t, func(s datatype.Space) {
			s.SetStringNoCopy(key, value, 0)
			edit(s)
		})
		if bytes.Contains(value, []byte("x")) {
			t.Errorf("a lent value of %d bytes was changed", size)
		}
		b.write(t, func(s datatype.Space) { s.SetString(key, value, 0) })
		b.store.Namespace(namespace).Begin(&b.tx, store.TxOptions{Exclusive: true})
		edit(b.space())
		b.tx.End()
		b.read(key, func(s datatype.Space) {
			if got, _, _ := s.String(key); !bytes.Equal(got, value) {
				t.Errorf("a discarded transaction has left %.50q", got)
			}
		})
	}
}

// What a command has read stays valid until it ends, however often it writes the key.
func TestPutKeepsValuesOfTheSameCommand(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
	key, next := []byte("k"), byte(0)
	b.write(t, func(s datatype.Space) {
		set := func() {
			next++
			s.SetString(key, bytes.Repeat([]byte{next}, 200), 0)
		}
		for set(); next < 20; s.Tx.ReuseReplacedValues() {
			old, _, _ := s.String(key)
			want := bytes.Clone(old)
			for range 3 {
				set()
			}
			if !bytes.Equal(old, want) {
				t.Fatalf("value %d was overwritten", want[0])
			}
		}
	})
}

// A piece that a transaction has only read so far is written once a Bloom filter sets a bit in it.
func TestSetBitAfterGetPiece(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(3, 40)}
	key := []byte("k")
	b.write(t, func(s datatype.Space) { s.SetString(key, make([]byte, 200), 0) })
	b.write(t, func(s datatype.Space) {
		row, _, _ := s.StringRow(key)
		s.CountBits(key, &row, 0, 7)
		s.Tx.SetBit(s.DB, key, &row, 0)
	})
	b.read(key, func(s datatype.Space) {
		if got, _, _ := s.String(key); got[0] != 1 {
			t.Error("the bit was lost")
		}
	})
}
