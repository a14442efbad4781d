package writeindex

import (
	"fmt"
	"math/bits"
	"slices"
	"testing"
)

// In any order of insertion, the tree stays balanced, and a pinned view keeps its rows.
func TestIndexStaysBalanced(t *testing.T) {
	const n = 1000
	for name, order := range map[string]func(i int) int{
		"ascending":  func(i int) int { return i },
		"descending": func(i int) int { return n - 1 - i },
		"inwards":    func(i int) int { return []int{i / 2, n - 1 - i/2}[i%2] },
		"scattered":  func(i int) int { return i * 617 % n },
	} {
		var x Index
		var pinned View
		var want []string
		for i := range n {
			if i == n/2 {
				pinned = x.Pin()
			}
			key := fmt.Sprintf("%04d", order(i))
			if x.Set(Row{Key: []byte(key), State: Written}); i < n/2 {
				want = append(want, key)
			}
		}
		if height := int(x.root.height); height > bits.Len(n)*3/2 {
			t.Errorf("%s: the height is %d", name, height)
		}
		var got []string
		pinned.Each(nil, []byte("z"), Live, func(r *Row) { got = append(got, string(r.Key)) })
		if slices.Sort(want); !slices.Equal(got, want) {
			t.Errorf("%s: the pinned view has %q", name, got)
		}
		if c := x.View().Count([]byte("0100"), []byte("0900")); c != (Counts{Written: 800}) {
			t.Errorf("%s: the count is %+v", name, c)
		}
	}
}
