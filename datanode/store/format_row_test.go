package store_test

import (
	"errors"
	"reflect"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
)

// rows maps stored encodings of key rows to their meaning. These bytes exist on users' disks, so they must always decode this way.
var rows = map[string]store.Row{
	"\x01value":                                        {Type: store.TypeString, Data: []byte("value")},
	"\x21\x00\x00\x00\x00\x00\x00\x01\x00v":            {Type: store.TypeString, ExpireMS: 256, Data: []byte("v")},
	"\x04\x01\x00\x01a":                                {Type: store.TypeList, Data: []byte("\x01\x00\x01a")},
	"\x12\x00\x00\x00\x00\x00\x00\x00\x07\x80\x01\x05": {Type: store.TypeHash, Spread: true, Version: 7, Count: 128, Bytes: 5},
	"\x14\x00\x00\x00\x00\x00\x00\x00\x07\x03\x1b\x80\x00\x00\x00\x00\x00\x00\x02": {Type: store.TypeList, Spread: true, Version: 7, Count: 3, Bytes: 27, Head: 1<<63 + 2},
	"\x34\x00\x00\x00\x00\x00\x00\x00\x09\x00\x00\x00\x00\x00\x00\x00\x07\x01\x08\x7f\xff\xff\xff\xff\xff\xff\xff": {Type: store.TypeList, Spread: true, ExpireMS: 9, Version: 7,
		Count: 1, Bytes: 8, Head: 1<<63 - 1},
	"\x14\x00\x00\x00\x00\x00\x00\x00\x07\x03\x1b\x80\x00\x00\x00\x00\x00\x00\x00\x02\x05": {Type: store.TypeList, Spread: true, Version: 7, Count: 3, Bytes: 27,
		Head: 1 << 63, Data: []byte("\x02\x05")},
	"\x42\x00\x00\x00\x00\x00\x00\x01\x00\x00data":                                 {Type: store.TypeHash, NextMS: 256, Data: []byte("data")},
	"\x62\x00\x00\x00\x00\x00\x00\x00\x09\x00\x00\x00\x00\x00\x00\x01\x00\x05data": {Type: store.TypeHash, ExpireMS: 9, NextMS: 256, LastMS: 260, Data: []byte("data")},
	"\x52\x00\x00\x00\x00\x00\x00\x01\x00\x01\x00\x00\x00\x00\x00\x00\x00\x07\x80\x01\x05\x02": {Type: store.TypeHash, Spread: true, NextMS: 256, LastMS: 256, Version: 7,
		Count: 128, Bytes: 5, Timed: 2},
	"\x11\x00\x00\x00\x00\x00\x00\x00\x07\x03\x1b\x0c\x80\x80\x04": {Type: store.TypeString, Spread: true, Version: 7, Count: 3, Bytes: 27, Piece: 12, Length: 1 << 16},
	"\x16\x00\x00\x00\x00\x00\x00\x00\x07\x02\x30\x07data":         {Type: store.TypeStream, Spread: true, Version: 7, Count: 2, Bytes: 48, Groups: 7, Data: []byte("data")},
}

// A list's gaps follow its head. A run or a gap without indexes is damage.
func TestListGaps(t *testing.T) {
	const head = "\x14\x00\x00\x00\x00\x00\x00\x00\x07\x06\x36\x7f\xff\xff\xff\xff\xff\xff\xfd" // 6 elements from ListHead-3 on
	const gaps = "\x01\x02\x06\x80\x01"
	runs := [][2]uint64{{store.ListHead - 3, 2}, {store.ListHead + 1, 3}, {store.ListHead + 132, 1}}
	c, want := store.Codec{}, store.Row{Type: store.TypeList, Spread: true, Version: 7, Bytes: 54}
	var layout store.ListLayout
	for _, run := range runs {
		for i := range run[1] {
			layout.Append(run[0]+i, 1)
		}
	}
	layout.ApplyTo(&want)
	if got := string(c.AppendRow(nil, &want)); got != head+gaps {
		t.Errorf("the row is written %q, want %q", got, head+gaps)
	}
	if got, err := listRuns([]byte(head + gaps)); err != nil || !reflect.DeepEqual(got, runs) {
		t.Errorf("the runs are %x, %v; want %x", got, err, runs)
	}
	for _, bad := range []string{
		"\x01", "\x01\x80", "\x01\x00", "\x05\x01", "\x07\x01", "\x06\x01", "\x01\x02\x00\x01", "\x01\x02\x08\x01",
		"\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
	} {
		if got, err := listRuns([]byte(head + bad)); !errors.Is(err, store.ErrDamage) {
			t.Errorf("the gaps %q give the runs %x, %v", bad, got, err)
		}
	}
}

// listRuns returns the index and length of each run in a list's key row.
func listRuns(v []byte) (runs [][2]uint64, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = r.(store.Damage).Err
		}
	}()
	r, err := store.Codec{}.DecodeRow(v)
	if err != nil || !r.Spread || r.Type != store.TypeList {
		return nil, err
	}
	for index, count := range r.ListRuns {
		runs = append(runs, [2]uint64{index, count})
	}
	return runs, nil
}

func TestRows(t *testing.T) {
	c := store.Codec{}
	for v, want := range rows {
		got, err := c.DecodeRow([]byte(v))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q reads %+v, %v; want %+v", v, got, err, want)
		}
		if again := string(c.AppendRow(nil, &want)); again != v {
			t.Errorf("%+v is written %q, want %q", want, again, v)
		}
		if !want.Spread {
			continue
		}
		head := len(v) - len(want.Data) // Data takes all bytes after the header, so a cut there is undetectable.
		if r, err := c.DecodeRow([]byte(v + "\x00")); err == nil && want.Data == nil {
			t.Errorf("%q and a byte more read %+v", v, r)
		}
		for n := range head {
			if r, err := c.DecodeRow([]byte(v[:n])); err == nil {
				t.Errorf("%q, cut at %d, reads %+v", v, n, r)
			}
		}
	}
}

// FuzzRow checks that any input that decodes as a row survives another round of encoding and decoding.
func FuzzRow(f *testing.F) {
	for v := range rows {
		f.Add([]byte(v))
	}
	c := store.Codec{}
	f.Fuzz(func(t *testing.T, v []byte) {
		r, err := c.DecodeRow(v)
		if err != nil {
			return
		}
		runs, _ := listRuns(v)
		for i := 1; i < len(runs); i++ {
			if runs[i][0] <= runs[i-1][0]+runs[i-1][1] || runs[i][1] == 0 {
				t.Fatalf("%q has the runs %x", v, runs)
			}
		}
		again, err := c.DecodeRow(c.AppendRow(nil, &r))
		if err != nil || !reflect.DeepEqual(again, r) {
			t.Fatalf("%q reads %+v, and again %+v, %v", v, r, again, err)
		}
	})
}
