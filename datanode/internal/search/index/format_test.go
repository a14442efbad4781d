package index

import (
	"bytes"
	"cmp"
	"math"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/store"
)

func TestTermsAndNumbersKeepTheirOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		terms := rapid.SliceOf(rapid.ByteMax(3))
		a, b := terms.Draw(t, "a"), terms.Draw(t, "b")
		rowA, rowB := append(appendTerm(nil, a), 0xff), append(appendTerm(nil, b), 0xff)
		if term, n := decodeTerm(rowA); term != string(a) || n != len(rowA)-1 || bytes.Compare(rowA, rowB) != bytes.Compare(a, b) {
			t.Errorf("the rows are %q and %q, and the first is read as %q", rowA, rowB, term)
		}
		numbers := rapid.OneOf(rapid.Float64(), rapid.SampledFrom([]float64{math.Inf(-1), math.Copysign(0, -1), 0, math.Inf(1)}))
		x, y := numbers.Draw(t, "x"), numbers.Draw(t, "y")
		if fromOrderedBits(orderedBits(x)) != x || cmp.Compare(orderedBits(x), orderedBits(y)) != cmp.Compare(x, y) {
			t.Errorf("the bits are %x and %x", orderedBits(x), orderedBits(y))
		}
	})
}

// FuzzRows requires that a decoder panics with nothing but a store.Damage.
func FuzzRows(f *testing.F) {
	def, err := schema.Parse(bytes.Fields([]byte("i SCHEMA a TAG")))
	if err != nil {
		f.Fatal(err)
	}
	ix := &Index{ID: 7, Def: def, Aliases: strings.Fields("a b")}
	f.Add(ix.encode())
	f.Add(ix.encodeRecord([]byte("key"), &source{fields: []fieldValues{{true, [][]byte{[]byte("red")}}}}, textSize{}))
	f.Add((&receipt{vectors: make([]vectorReceipt, 1)}).encode())
	f.Fuzz(func(t *testing.T, row []byte) {
		try := func(decode func()) {
			defer func() {
				switch r := recover().(type) {
				case nil, store.Damage:
				default:
					t.Error(r)
				}
			}()
			decode()
		}
		try(func() { _, _ = decodeIndex(row) })
		try(func() { decodeReceipt(row) })
		try(func() { decodeTerm(row) })
		try(func() { new(decodeRecord(row)).value(2) })
	})
}
