// Package index keeps search indexes as rows of the store. It stores their definitions, updates their rows when a document changes,
// indexes existing keys in the background, and reads the rows for queries. Start reading at update.go.
package index

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// The name of a row begins with its index's id (8 bytes) and one of these kinds. A field is its number as a varint. A document
// is its number in 8 bytes, and keeps that number until it leaves the index. The kinds are part of the stored format.
//
// Ids and documents' numbers come from a counter that all tenants share. With a fixed size, they don't make a tenant's bytes depend on others.
const (
	rowBackfill = 'b' // 0 (8) -> Progress, while existing keys are being indexed.
	rowRecord   = 'd' // document -> Record.
	rowFailure  = 'f' // inverted document number -> Failure.
	rowReceipt  = 'k' // key -> receipt.
	rowMissing  = 'm' // field | document -> nothing.
	rowNumber   = 'n' // field | number or geohash (8) | document -> nothing.
	rowStem     = 'r' // term | document -> occurrences (text.go).
	rowStats    = 's' // stripe (8) -> a share of Stats.
	rowTag      = 't' // field | term | document -> the tag in lower case, if that differs from the term.
	rowVector   = 'v' // field | a row of package vector.
	rowWord     = 'w' // term | document -> occurrences.
)

// droppedID is the id of no index. Its rows are named by the ids (8) of dropped indexes whose rows remain to be deleted.
// No id begins with store.PendingPrefix either, which precedes the markers of pending.go.
const droppedID = 0

func appendField(b []byte, kind byte, field int) []byte { return appendInt(append(b, kind), field) }

// appendTerm appends a word or a tag so that terms keep their order, and none is a prefix of another.
func appendTerm(b, term []byte) []byte { return append(appendEscaped(b, term), 0) }

// appendEscaped appends s without zero bytes: 0 becomes 1 1, and 1 becomes 1 2.
func appendEscaped(b, s []byte) []byte {
	for _, c := range s {
		if c <= 1 {
			b, c = append(b, 1), c+1
		}
		b = append(b, c)
	}
	return b
}

// decodeTerm returns the term at the start of b, and the length of its encoding.
func decodeTerm(b []byte) (term string, n int) {
	if n = bytes.IndexByte(b, 0); n < 0 {
		table.Damaged("a term")
	}
	out := make([]byte, 0, 64)
	for i := 0; i < n; i++ {
		c := b[i]
		if c == 1 {
			i++
			c = b[i] - 1
		}
		out = append(out, c)
	}
	return string(out), n + 1
}

// orderedBits maps numbers to integers that have the same order. Both zeros map to one integer.
func orderedBits(x float64) uint64 {
	if x < 0 {
		return ^math.Float64bits(x)
	}
	return math.Float64bits(x) | 1<<63
}

func fromOrderedBits(bits uint64) float64 {
	if bits>>63 == 0 {
		return math.Float64frombits(^bits)
	}
	return math.Float64frombits(bits &^ (1 << 63))
}

func appendInt(b []byte, n int) []byte       { return binary.AppendUvarint(b, uint64(n)) }
func appendFixed(b []byte, n uint64) []byte  { return binary.BigEndian.AppendUint64(b, n) }
func appendFloat(b []byte, x float64) []byte { return appendFixed(b, math.Float64bits(x)) }

func appendString[T string | []byte](b []byte, s T) []byte { return append(appendInt(b, len(s)), s...) }

// decoder reads what the append functions have written. Its methods call table.Damaged if the value is too short.
type decoder []byte

func (d *decoder) take(n int) []byte {
	if n < 0 || n > len(*d) {
		table.Damaged("a row's value")
	}
	b := (*d)[:n:n]
	*d = (*d)[n:]
	return b
}

func (d *decoder) int() int {
	n, width := binary.Uvarint(*d)
	if width <= 0 {
		table.Damaged("a row's value")
	}
	*d = (*d)[width:]
	return int(n)
}

func (d *decoder) fixed() uint64  { return binary.BigEndian.Uint64(d.take(8)) }
func (d *decoder) float() float64 { return math.Float64frombits(d.fixed()) }
func (d *decoder) string() []byte { return d.take(d.int()) }
