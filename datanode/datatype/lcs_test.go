package datatype_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// LCS is limited by the product of the lengths. Within the limit, its result has the reported length and is a subsequence of both strings.
func TestLCSUpToItsBound(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for _, tt := range []struct {
		a, b          int64
		fits, lengths bool
	}{
		{4096, 4095, true, true}, {4096, 4096, true, true}, {4097, 4096, false, true}, {1, 1 << 24, true, true}, {0, datatype.MaxStringBytes, true, true},
		{1 << 14, 1 << 13, false, true}, {1<<14 + 1, 1 << 13, false, false}, {datatype.MaxStringBytes, datatype.MaxStringBytes, false, false},
	} {
		if fits, lengths := datatype.LCSFits(tt.a, tt.b, false), datatype.LCSFits(tt.a, tt.b, true); fits != tt.fits || lengths != tt.lengths {
			t.Errorf("%d and %d bytes: %v, and the length alone %v", tt.a, tt.b, fits, lengths)
		}
	}
	b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
	text := func(n int) []byte {
		s := make([]byte, n)
		for i := range s {
			s[i] = 'a' + byte(rng.IntN(4))
		}
		return s
	}
	within := func(part, whole []byte) bool {
		for _, c := range part {
			at := bytes.IndexByte(whole, c)
			if at < 0 {
				return false
			}
			whole = whole[at+1:]
		}
		return true
	}
	b.write(t, func(s datatype.Space) {
		for _, n := range [][2]int{{0, 0}, {0, 5}, {1, 1}, {3, 9}, {50, 40}, {1000, 999}} {
			x, y := text(n[0]), text(n[1])
			l := s.LCS(x, y)
			common, _ := l.Backtrack()
			if l.Len() != datatype.LCSLen(x, y) || l.Len() != datatype.LCSLen(y, x) || !within(common, x) || !within(common, y) || n[0] > 100 && l.Len() < 500 {
				t.Errorf("of %d and %d bytes it is %q", n[0], n[1], common)
			}
		}
	})
}
