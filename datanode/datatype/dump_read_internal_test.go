package datatype

import (
	"encoding/binary"
	"errors"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// Compressed strings whose total size exceeds the transaction limit are refused before they are decompressed.
func TestDumpUnpacksNoMoreThanARun(t *testing.T) {
	const packed = "\xc3\x03\x02\x01ab" // "ab", LZF-compressed
	var buf []byte
	r := &dumpReader{Decoder: decoder([]byte(packed + packed)), unpacked: store.MaxTxBytes - 3}
	if got := r.readString(&buf); string(got) != "ab" || r.Err != nil {
		t.Fatalf("%q, %v", got, r.Err)
	}
	if got := r.readString(&buf); got != nil || !errors.Is(r.Err, store.ErrTooLarge) {
		t.Errorf("%q, %v", got, r.Err)
	}
}

// Each member's row repeats the key's name. So a small dump with many members is refused if the name is long enough to make its rows
// exceed the transaction limit.
func TestDumpOfManySmallRows(t *testing.T) {
	const members = 1 << 16
	for form, rows := range map[rdb.Type]int{rdb.TypeSet: 1, rdb.TypeZSet: 2} {
		body := binary.BigEndian.AppendUint32([]byte{0x80}, members)
		for i := range uint32(members) {
			if body = binary.BigEndian.AppendUint32(append(body, 4), i); form == rdb.TypeZSet {
				body = append(body, make([]byte, 8)...)
			}
		}
		d := Dump{form: form, kind: store.TypeSet, body: body}
		if form == rdb.TypeZSet {
			d.kind = store.TypeZSet
		}
		const most = store.MaxSpillBytes / members
		for length, err := range map[int]error{1: nil, most/rows - 50: nil, most/rows + 1: store.ErrTooLarge} {
			if _, got := d.validateAndMeasure(make([]byte, length), 0); !errors.Is(got, err) {
				t.Errorf("form %d at a name of %d bytes: %v", form, length, got)
			}
		}
	}
}
