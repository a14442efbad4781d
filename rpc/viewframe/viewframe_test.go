package viewframe

import (
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// The frames contain all records in order. No frame exceeds the size limit, unless a single record does. Only the first frame
// has Full set, and only the last has Last set.
func TestCutter(t *testing.T) {
	for _, sizes := range [][]int{nil, {1}, {40, 40}, {40, 50, 10}, {300}, {10, 300, 10}, {90, 1, 1, 1, 1, 1, 1, 1}} {
		var got []*atollpb.ViewFrame
		c := &Cutter{Full: true, Revision: 7, BytesMax: 100, RecordBytes: 4, Send: func(f *atollpb.ViewFrame) error {
			got = append(got, f)
			return nil
		}}
		c.UpdateFrame(func(f *atollpb.ViewFrame) { f.Cluster = &atollpb.ClusterInfo{} })
		for _, n := range sizes {
			c.AddRemovedToken(strings.Repeat("x", n))
		}
		if err := c.End(); err != nil {
			t.Fatal(err)
		}
		var left []int
		for i, f := range got {
			if f.Full != (i == 0) || (f.Cluster != nil) != (i == 0) || f.Last != (i == len(got)-1) || f.Revision != 7 {
				t.Errorf("%d: frame %d of %d is %v", sizes, i, len(got), f)
			}
			bytes := 0
			for _, id := range f.RemovedTokens {
				left = append(left, len(id))
				bytes += len(id) + 4
			}
			if bytes > 104 && len(f.RemovedTokens) > 1 {
				t.Errorf("%d: frame %d has %d bytes", sizes, i, bytes)
			}
		}
		if len(left) != len(sizes) {
			t.Errorf("%d became %d", sizes, left)
		}
		for i := range left {
			if left[i] != sizes[i] {
				t.Errorf("%d became %d", sizes, left)
			}
		}
	}
}

// After Send has failed, no more frames are sent.
func TestCutterStops(t *testing.T) {
	gone, sent := errors.New("gone"), 0
	c := &Cutter{BytesMax: 10, Send: func(*atollpb.ViewFrame) error { sent++; return gone }}
	for range 5 {
		c.AddRemovedToken("0123456789")
	}
	if err := c.End(); !errors.Is(err, gone) || sent != 1 {
		t.Errorf("%d frames were sent, and the error is %v", sent, err)
	}
}
