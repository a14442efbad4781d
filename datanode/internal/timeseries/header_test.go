package timeseries

import (
	"encoding/hex"
	"math"
	"reflect"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
)

// fullHeader uses every field, and belongs to a series with one chunk before its tail.
func fullHeader() header {
	h := header{
		Options: Options{RetentionMS: 100, Duplicates: Sum, IgnoreMS: 3, IgnoreValue: 2, ChunkBytes: 48, Uncompressed: true},
		samples: 7, oldestEnd: 9, linksNumber: 4,
		rules: []Rule{{
			Func: aggregate.TWA, Buckets: aggregate.Buckets{Duration: 10, Align: 1}, Start: 11,
			State: aggregate.State{Count: 1, Value: 2, Second: -2, Since: 11, Time: 12, Entered: true, Overflowed: true},
		}},
	}
	h.tail = encode(&h.encoder, nil, []chunk.Sample{{Time: 10, Value: 0.5}, {Time: 12, Value: -2}})
	return h
}

func rowOf(data []byte) *store.Row { return &store.Row{Spread: true, Count: 1, Data: data} }

// Key rows are stored, so their bytes must never change.
func TestHeaderFormat(t *testing.T) {
	const want = "0c00000000000000" + "00000000000000c0" + "2e640709020127" + "3003400401" + "6d0a010c0140c0010b0c" + "0ae2010ad227"
	h, decoded := fullHeader(), header{}
	row := rowOf(h.appendTo(nil))
	if got := hex.EncodeToString(row.Data); got != want || CheckRow(row) != nil {
		t.Errorf("got %s (%v), want %s", got, CheckRow(row), want)
	}
	if err := decoded.decode(row); err != nil || !reflect.DeepEqual(decoded, h) {
		t.Errorf("%+v became %+v (%v)", h, decoded, err)
	}
	for n := range row.Data {
		if CheckRow(rowOf(row.Data[:n])) == nil {
			t.Errorf("the first %d bytes are accepted", n)
		}
	}
}

func TestCheckRowFindsContradictions(t *testing.T) {
	for name, damage := range map[string]func(*header){
		"policy":           func(h *header) { h.Duplicates++ },
		"retention":        func(h *header) { h.RetentionMS = -1 },
		"empty chunk":      func(h *header) { h.samples = 2 },
		"overlap":          func(h *header) { h.oldestEnd = 10 },
		"encoder":          func(h *header) { h.encoder.Digits++ },
		"last sample":      func(h *header) { h.encoder.Last.Value++ },
		"source and rules": func(h *header) { h.hasSource = true },
		"no links row":     func(h *header) { h.linksNumber = 0 },
		"function":         func(h *header) { h.rules[0].Func = 0 },
		"duration":         func(h *header) { h.rules[0].Duration = 0 },
	} {
		h := fullHeader()
		if damage(&h); CheckRow(rowOf(h.appendTo(nil))) == nil {
			t.Errorf("%s: the row is accepted", name)
		}
	}
}

// A row that is accepted must take another sample.
func FuzzKeyRow(f *testing.F) {
	seed := fullHeader()
	f.Add(seed.appendTo(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		var h header
		if CheckRow(rowOf(data)) != nil || h.decode(rowOf(data)) != nil || max(h.encoder.Last.Time, h.samples) == math.MaxInt64 {
			return
		}
		h.tail = h.encoder.Append(h.tail, chunk.Sample{Time: math.MaxInt64, Value: 1.5})
		h.samples++
		if err := CheckRow(rowOf(h.appendTo(nil))); err != nil {
			t.Fatalf("%+v: %v", h, err)
		}
	})
}
